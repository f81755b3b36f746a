// Turns the results of bench/report.ts into the chart, the tables and the README's headline
// figures. The texts replace the marked regions of the documents.

import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { required } from "../../src/base/assert.ts";
import { root } from "../support/arguments.ts";
import { type Run, samplesOf } from "../support/harness.ts";
import { amount, median, ratio, table } from "../support/table.ts";
import { type ChartLine, chart } from "./chart.ts";
import {
  applications,
  cloudWrites,
  connectionMemory,
  coreBursts,
  idleMemory,
  reads,
  streamBursts,
  type Titles,
  writes,
} from "./rows.ts";

export interface Results {
  /** Identifies the executables, so that the results of two builds are never mixed. */
  readonly checksums: string;
  readonly builds: string;
  readonly machine: string;
  readonly date: string;
  /** The load of other processes before each row. */
  readonly busyCores: number[];
  readonly rows: Record<string, readonly Run[]>;
}

/** One line of a table. The names of its figures begin with `prefix`. */
interface Line {
  readonly title: string;
  readonly runs: readonly Run[];
  readonly prefix: string;
}

type Pair = readonly [mine: string, theirs: string];
type Column = readonly [heading: string, cell: (line: Line) => string];

const defaults: Pair = ["Midge", "nats-server"];
const bothSynced: Pair = ["Midge", "nats-server synced"];
const neitherSynced: Pair = ["Midge unsynced", "nats-server"];
const rate = "rate, /s";
const kill = "failover by kill";

function samples({ runs, prefix }: Line, server: string, figure: string): number[] {
  return samplesOf(runs, server, prefix + figure);
}

function medians(line: Line, [mine, theirs]: Pair, figure: string): [number, number] {
  return [median(samples(line, mine, figure)), median(samples(line, theirs, figure))];
}

function both(
  heading: string,
  figure: string,
  format: (values: number[]) => string,
  pair = defaults,
): Column[] {
  return pair.map((server, at) => [
    `${defaults[at]}${heading}`,
    (line) => {
      const values = samples(line, server, figure);
      return values.length === 0 ? "-" : format(values);
    },
  ]);
}

const middle = (values: number[]): string => amount(median(values));
const millis = (micros: number[]): string => amount(median(micros) / 1000);
const millions = (values: number[]): string => amount(median(values) / 1e6);
const longest = (values: number[]): string => Math.max(...values).toFixed(2);
const total = (values: number[]): string => `${values.reduce((sum, one) => sum + one)}`;

function ratioOf(heading: string, figure: string, pair = defaults): Column {
  return [heading, (line) => ratio(...medians(line, pair, figure))];
}

function countOf(heading: string, figure: string, servers: readonly string[] = defaults): Column {
  return [
    heading,
    (line) => `${Math.min(...servers.map((one) => samples(line, one, figure).length))}`,
  ];
}

function rateColumns(pair: Pair, ...more: Column[]): Column[] {
  return [
    ...both(", per second", rate, middle, pair),
    ratioOf("Rate ratio", rate, pair),
    ratioOf("CPU ratio", "cpu, µs", pair),
    ...more,
    countOf("Runs", rate, pair),
  ];
}

function tableOf(heading: string, lines: readonly Line[], columns: readonly Column[]): string {
  const cells = lines.map((line) => [line.title, ...columns.map(([, cell]) => cell(line))]);
  return table([heading, ...columns.map(([name]) => name)], cells);
}

/** Returns the lines of a row that measures several workloads. */
function linesIn({ rows }: Results, row: string, titles: Titles): Line[] {
  return Object.entries(titles)
    .filter(([name]) => row !== "R3 reads" || name !== "object-8MiB")
    .map(([name, title]) => ({ title, runs: rows[row] ?? [], prefix: `${name} ` }));
}

function burstLines({ rows }: Results, titles: Titles, servers = ""): Line[] {
  return Object.entries(titles)
    .filter(([name]) => name.startsWith(servers))
    .map(([name, title]) => ({ title, runs: rows[name] ?? [], prefix: "" }));
}

function forBothSizes(linesOf: (size: string) => readonly Line[]): Line[] {
  return ["R1", "R3"].flatMap((size) =>
    linesOf(size).map((line) => ({ ...line, title: `${size}: ${line.title}` })),
  );
}

function methodOf(
  { builds, date, machine, busyCores }: Results,
  incomplete: readonly string[],
): string {
  return [
    `All figures are from ${builds}, measured on ${date} with ${machine}.`,
    `Between the measurements, other processes used a median of ${median(busyCores).toFixed(1)} cores.`,
    ...incomplete.map((name) => `A run of "${name}" failed or did not start.`),
  ].join("\n");
}

function headlinesOf({ rows, builds }: Results): string {
  const pairOf = (row: string, figure: string, format: (values: number[]) => string): string[] =>
    both("", figure, format).map(([, cell]) =>
      cell({ title: row, runs: rows[row] ?? [], prefix: "" }),
    );
  const routed = pairOf("core 1x1, 16 B", rate, millions);
  const pause = pairOf(kill, "publish stayed pause, s", longest);
  const idle = pairOf("footprint", idleMemory, middle);
  const connection = pairOf("footprint", connectionMemory, middle);
  return [
    `- **Routing:** ${routed[0]} million messages of 16 bytes per second to one subscriber, against ${routed[1]} million for nats-server.`,
    `- **Failover:** after \`kill -9\` of a stream's leader, a Go publisher on another server pauses for ${pause[0]} s, against ${pause[1]} s. Other clients [can wait longer](docs/BENCHMARKS.md#failover).`,
    `- **Memory:** an idle server needs ${idle[0]} MiB, against ${idle[1]} MiB. Each connection adds ${connection[0]} KiB, against ${connection[1]} KiB.`,
    "",
    `These figures compare the Linux executables of ${builds}.`,
  ].join("\n");
}

function tablesOf(results: Results): Record<string, string> {
  const lines = (row: string, titles: Titles): Line[] =>
    forBothSizes((size) => linesIn(results, `${size} ${row}`, titles));
  const everyday = [...lines("writes", writes), ...lines("reads", reads)];
  const cloud = (pair: Pair): string =>
    tableOf("Workload", lines("cloud", cloudWrites), rateColumns(pair));
  const apps = linesIn(results, kill, applications);
  const failover = (side: string): string =>
    tableOf("Application", apps, [
      ...both(" pause, s", `${side} pause, s`, longest),
      ...both(" errors", `${side} errors`, total),
      ...both(" wrong results", `${side} wrong results`, total),
      countOf("Kills", `${side} errors`),
    ]);
  const allFigures = (row: string): string => {
    const runs = results.rows[row] ?? [];
    const figures = Object.keys(runs[0]?.["Midge"] ?? {}).map((title) => ({
      title,
      runs,
      prefix: title,
    }));
    return tableOf("Measurement", figures, both("", "", middle));
  };
  const device = lines("device bytes per payload byte", {
    ingest: "Bulk load of 4 KiB messages",
    batches: "Batches of 50 × 1 KiB",
  }).map((line) => ({ ...line, prefix: line.prefix.trim() }));
  return {
    everyday: tableOf(
      "Workload",
      everyday,
      rateColumns(defaults, ratioOf("Memory ratio", "rss, MiB")),
    ),
    synced: tableOf("Workload", lines("writes", writes), rateColumns(bothSynced)),
    latency: tableOf("Workload", everyday, [
      ...both(" p50, ms", "p50, µs", millis),
      ...both(" p99, ms", "p99, µs", millis),
    ]),
    "cloud-defaults": cloud(defaults),
    "cloud-synced": cloud(bothSynced),
    "cloud-unsynced": cloud(neitherSynced),
    device: tableOf("Workload", device, [
      ["Device bytes per payload byte", (line) => middle(samples(line, "Midge", ""))],
    ]),
    core: tableOf("Messages", burstLines(results, coreBursts), rateColumns(defaults)),
    pipelined: tableOf(
      "Workload",
      forBothSizes((size) => burstLines(results, streamBursts, size)),
      rateColumns(defaults),
    ),
    footprint: allFigures("footprint"),
    "light-use": allFigures("light use"),
    "failover-stayed": failover("stayed"),
    "failover-went": failover("went"),
  };
}

function chartOf(results: Results): string {
  const bars = (line: Line, size = ""): ChartLine => {
    const cloud = { ...line, runs: results.rows[`${size} cloud`] ?? [] };
    const rates = [
      ...[defaults, bothSynced].map((pair) => medians(line, pair, rate)),
      ...[defaults, bothSynced, neitherSynced].map((pair) => medians(cloud, pair, rate)),
    ];
    return { title: line.title, ratios: rates.map(([mine, theirs]) => mine / theirs) };
  };
  const sizes = Object.entries({ R1: "One server", R3: "Three servers, three replicas" });
  const lines = sizes.flatMap(([size, title]) => [
    { title },
    ...[
      ...linesIn(results, `${size} writes`, writes),
      ...burstLines(results, streamBursts, size),
      ...linesIn(results, `${size} reads`, reads),
    ].map((line) => bars(line, size)),
  ]);
  const columns = [
    ...["default settings", "both synced"].map((text) => ["Local disk,", text]),
    ...["default settings", "both synced", "neither synced"].map((text) => ["Cloud volume,", text]),
  ];
  return chart(
    `${results.builds}, with ${results.machine}. The cloud volume is simulated.`,
    columns,
    [
      ...lines,
      { title: "Bursts of core NATS" },
      ...burstLines(results, coreBursts).map((line) => bars(line)),
    ],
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
