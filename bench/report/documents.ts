// Turns the results of bench/report.ts into the chart, the tables and the README's headline
// figures. The texts replace the marked regions of the documents.

import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { required } from "../../src/base/assert.ts";
import { root } from "../support/arguments.ts";
import { type Run, samplesOf } from "../support/harness.ts";
import { amount, median, table } from "../support/table.ts";
import { idleCpu } from "../workloads/idle.ts";
import { chart } from "./chart.ts";
import { minPairs, type Results } from "./results.ts";
import {
  applications,
  bothSynced,
  type Comparison,
  comparisons,
  connectionMemory,
  defaults,
  everyday,
  floorServer,
  floors,
  idleMemory,
  kinds,
  type Line,
  restSeconds,
  runSeconds,
  warmUpSeconds,
} from "./rows.ts";
import {
  outcomeOf,
  type Pair,
  rangeText,
  ratiosOf,
  ratioText,
  type Spread,
  spreadOf,
} from "./statistics.ts";

interface MeasuredLine extends Line {
  readonly runs: readonly Run[];
}

type Column = readonly [heading: string, cell: (line: MeasuredLine) => string];
type Format = (values: number[]) => string;

const rate = "rate, /s";
const kill = "failover by kill";
const slow = "slow subscriber";
const longestDelay = "longest delay, ms";

const middle: Format = (values) => amount(median(values));
const millis: Format = (micros) => amount(median(micros) / 1000);
const millions: Format = (values) => amount(median(values) / 1e6);
const longest: Format = (values) => Math.max(...values).toFixed(2);
const total: Format = (values) => `${values.reduce((sum, one) => sum + one)}`;
const whole: Format = (values) => median(values).toFixed(0);
const withRange: Format = (values) =>
  `${whole(values)} (${Math.min(...values).toFixed(0)}–${Math.max(...values).toFixed(0)})`;

function lineOf({ rows }: Results, row: string, prefix = "", title = prefix): MeasuredLine {
  return { title, row, prefix, runs: rows[row] ?? [] };
}

/** Omits the runs of a rate that has too few pairs. Only a preview plans fewer than `minPairs`. */
function rateLine({ rows, pairs }: Results, line: Line, pair: Pair): MeasuredLine {
  const runs = rows[line.row] ?? [];
  const hasEnough = ratiosOf(runs, pair, line.prefix + rate).length >= Math.min(pairs, minPairs);
  return { ...line, runs: hasEnough ? runs : [] };
}

function rateLines(results: Results, { lines, pair }: Comparison): MeasuredLine[] {
  return lines.map((line) => rateLine(results, line, pair));
}

function ratioOf({ runs, prefix }: MeasuredLine, pair: Pair, figure = rate): Spread | null {
  const ratios = ratiosOf(runs, pair, prefix + figure);
  return ratios.length === 0 ? null : spreadOf(ratios);
}

function cellOf(
  { runs, prefix }: MeasuredLine,
  server: string,
  figure: string,
  format: Format,
): string {
  const values = samplesOf(runs, server, prefix + figure);
  return values.length === 0 ? "-" : format(values);
}

function both(heading: string, figure: string, format: Format, pair = defaults): Column[] {
  return pair.map((server, at) => [
    `${defaults[at]}${heading}`,
    (line) => cellOf(line, server, figure, format),
  ]);
}

function ratioColumn(heading: string, figure: string, pair: Pair, format = ratioText): Column {
  return [
    heading,
    (line) => {
      const ratio = ratioOf(line, pair, figure);
      return ratio === null ? "-" : format(ratio);
    },
  ];
}

function tableOf(
  heading: string,
  lines: readonly MeasuredLine[],
  columns: readonly Column[],
): string {
  const cells = lines.map((line) => [line.title, ...columns.map(([, cell]) => cell(line))]);
  return table([heading, ...columns.map(([name]) => name)], cells);
}

function rateTable(results: Results, comparison: Comparison): string {
  const { pair } = comparison;
  return tableOf("Workload", rateLines(results, comparison), [
    ...both(", per second", rate, middle, pair),
    ratioColumn("Rate ratio", rate, pair),
    ratioColumn("Midge is", rate, pair, outcomeOf),
    ratioColumn("CPU ratio", "cpu, µs", pair),
    ...(comparison === everyday ? [ratioColumn("Memory ratio", "rss, MiB", pair)] : []),
  ]);
}

function methodOf(results: Results, incomplete: readonly string[]): string {
  const { builds, checksums, date, machine, busyCores, pairs, failures, rows } = results;
  const durations = defaults.flatMap((server) =>
    samplesOf(Object.values(rows).flat(), server, "duration, s"),
  );
  const { min, max } = spreadOf(durations);
  return [
    `All figures are from ${builds}, measured on ${date} with ${machine}.`,
    `The SHA-256 of Midge's executable begins with \`${checksums[0]?.slice(0, 16)}\`.`,
    `Between the measurements, other processes used a median of ${median(busyCores).toFixed(1)} cores.`,
    ...failures.map((run) => `A run of ${run} failed, and its pair was discarded.`),
    ...incomplete.map((name) => `Runs of "${name}" are missing.`),
    "",
    `Each rate is the median of ${pairs} runs. The servers run in pairs, one after the other, and the order alternates.`,
    "A ratio is computed for each pair, and shown as the median with the range in parentheses.",
    "A row is *level* if the range of its rate ratio includes 1.",
    `The Go client measures each workload for ${runSeconds} s, after a warm-up of ${warmUpSeconds} s.`,
    ...(durations.length > 0
      ? [`The bursts lasted from ${min.toFixed(1)} to ${max.toFixed(1)} s.`]
      : []),
  ].join("\n");
}

/** A cell has the lowest and the highest of its rows' median ratios, unless a row is missing. */
function kindsTable(results: Results): string {
  const cell = (kind: string, pair: Pair): string => {
    const medians = comparisons
      .flatMap((one) => (one.pair === pair ? rateLines(results, one) : []))
      .filter((line) => line.kind === kind)
      .map((line) => ratioOf(line, pair)?.median ?? Number.NaN);
    return medians.length === 0 || medians.some(Number.isNaN) ? "-" : rangeText(spreadOf(medians));
  };
  return table(
    ["Midge's rate as a multiple of nats-server's", "Default settings", "Both synced"],
    Object.entries(kinds).map(([kind, title]) => [
      title,
      cell(kind, defaults),
      cell(kind, bothSynced),
    ]),
  );
}

/** Returns the rates of the floor, Midge, nats-server with syncs, and nats-server without. */
function floorCells(results: Results, { floor, row }: (typeof floors)[number]): string[] {
  const line = rateLine(results, lineOf(results, row, "publish-1 "), bothSynced);
  const servers = [...bothSynced, defaults[1]];
  return [
    cellOf(lineOf(results, floor, "publish-1 "), floorServer, rate, middle),
    ...servers.map((server) => cellOf(line, server, rate, middle)),
  ];
}

function headlinesOf(results: Results): string {
  const cells = (line: MeasuredLine, figure: string, format: Format): string[] =>
    defaults.map((server) => cellOf(line, server, figure, format));
  const routed = cells(
    rateLine(results, lineOf(results, "core 1x1, 16 B"), defaults),
    rate,
    millions,
  );
  const delay = cells(lineOf(results, slow), longestDelay, whole);
  const pause = cells(lineOf(results, kill), "publish stayed pause, s", longest);
  const idle = cells(lineOf(results, "footprint"), idleMemory, middle);
  const connection = cells(lineOf(results, "footprint"), connectionMemory, middle);
  const [floor, mine, synced, unsynced] = floors.flatMap((one) => floorCells(results, one));
  return [
    kindsTable(results),
    "",
    "Each cell spans the workloads of its kind. Only ordinary writes are also measured with both synced.",
    "",
    `- **One waiting publisher:** Midge stores ${mine} messages per second. The disk's [floor](docs/BENCHMARKS.md#the-floor) for a server that syncs is ${floor}. nats-server stores ${synced} with syncs, and ${unsynced} without.`,
    `- **Routing:** ${routed[0]} million messages of 16 bytes per second to one subscriber, against ${routed[1]} million for nats-server.`,
    `- **Isolation:** beside a [slow subscriber](docs/BENCHMARKS.md#a-slow-subscriber), the delay of a healthy one peaks at ${delay[0]} ms, against ${delay[1]} ms.`,
    `- **Failover:** after \`kill -9\` of a stream's leader, a Go publisher on another server pauses for ${pause[0]} s, against ${pause[1]} s. Other clients [can wait longer](docs/BENCHMARKS.md#failover).`,
    `- **Memory:** an idle server needs ${idle[0]} MiB, against ${idle[1]} MiB. Each connection adds ${connection[0]} KiB, against ${connection[1]} KiB.`,
    "",
    `These figures compare the Linux executables of ${results.builds}, on a machine with ${results.machine}.`,
    `Each rate is from ${results.pairs} alternating pairs of runs, and is *level* if the range of their ratios includes 1.`,
  ].join("\n");
}

function tablesOf(results: Results): Record<string, string> {
  const count = ({ runs }: MeasuredLine): string => `${runs.length}`;
  const apps = Object.entries(applications).map(([name, title]) =>
    lineOf(results, kill, `${name} `, title),
  );
  const failover = (side: string): string =>
    tableOf("Application", apps, [
      ...both(" pause, s", `${side} pause, s`, longest),
      ...both(" errors", `${side} errors`, total),
      ...both(" wrong results", `${side} wrong results`, total),
      ["Kills", count],
    ]);
  const allFigures = (row: string): string => {
    // The rest is too short for the CPU time of idle servers.
    const names = Object.keys(results.rows[row]?.[0]?.["Midge"] ?? {}).filter(
      (name) => name !== idleCpu,
    );
    return tableOf(
      "Measurement",
      names.map((name) => lineOf(results, row, name)),
      both("", "", middle),
    );
  };
  const device = ["R1", "R3"].flatMap((size) =>
    Object.entries({ ingest: "Bulk load of 4 KiB messages", batches: "Batches of 50 × 1 KiB" }).map(
      ([name, title]) =>
        lineOf(results, `${size} device bytes per payload byte`, name, `${size}: ${title}`),
    ),
  );
  const delays = [
    lineOf(results, slow, "p99 delay, ms", "Delay of the healthy subscriber, p99, ms"),
    lineOf(results, slow, longestDelay, "Its longest delay, ms"),
    lineOf(results, slow, "slow consumers", "Slow consumers that the server counted"),
  ];
  return {
    ...Object.fromEntries(comparisons.map((one) => [one.region, rateTable(results, one)])),
    floor: table(
      ["Messages per second", "Floor", ...bothSynced, "nats-server unsynced"],
      floors.map((one) => [one.title, ...floorCells(results, one)]),
    ),
    latency: tableOf("Workload", rateLines(results, everyday), [
      ...both(" p50, ms", "p50, µs", millis),
      ...both(" p99, ms", "p99, µs", millis),
    ]),
    device: tableOf("Workload", device, [
      ["Device bytes per payload byte", (line) => cellOf(line, "Midge", "", middle)],
    ]),
    "slow-subscriber": tableOf("Median and range", delays, [
      ...both("", "", withRange),
      ["Runs", count],
    ]),
    footprint: allFigures("footprint"),
    "light-use": `${allFigures("light use")}\n\nMemory is read ${restSeconds} s after the last put.`,
    "failover-stayed": failover("stayed"),
    "failover-went": failover("went"),
  };
}

function chartOf(results: Results): string {
  return chart(
    `${results.pairs} pairs of runs of ${results.builds}, with ${results.machine}.`,
    comparisons.map((one) => ({
      title: one.title,
      lines: rateLines(results, one).map((line) => ({
        title: line.title,
        ratio: ratioOf(line, one.pair),
      })),
    })),
  );
}

/** Writes the documents below `directory`, and returns a summary. */
export function writeDocuments(
  results: Results,
  incomplete: readonly string[],
  directory: string,
): string {
  const method = methodOf(results, incomplete);
  const regions: Record<string, string> = {
    ...tablesOf(results),
    method,
    headlines: headlinesOf(results),
  };
  mkdirSync(join(directory, "docs"), { recursive: true });
  writeFileSync(join(directory, "docs", "benchmarks.svg"), chartOf(results));
  for (const path of ["README.md", "docs/BENCHMARKS.md"]) {
    const text = readFileSync(join(root, path), "utf8").replace(
      /<!-- report: ([a-z-]+) -->[^<]*<!-- end -->/g,
      (_, name: string) =>
        `<!-- report: ${name} -->\n\n${required(regions[name], `no region ${name}`)}\n\n<!-- end -->`,
    );
    writeFileSync(join(directory, path), text);
  }
  return `Wrote README.md, docs/BENCHMARKS.md and docs/benchmarks.svg in ${directory}.\n${method}`;
}
