import { expect, test } from "bun:test";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { writeDocuments } from "../../../bench/report/documents.ts";
import type { Results } from "../../../bench/report/results.ts";
import {
  bothSynced,
  comparisons,
  connectionMemory,
  defaults,
  floorServer,
  idleMemory,
  kinds,
  plannedRows,
} from "../../../bench/report/rows.ts";
import type { Pair } from "../../../bench/report/statistics.ts";
import { root } from "../../../bench/support/arguments.ts";
import type { Figures, Run } from "../../../bench/support/harness.ts";

const documents = ["README.md", "docs/BENCHMARKS.md", "docs/benchmarks.svg"];
const builds = "Midge 9.8.7 and nats-server 6.5.4";

function runOf(figure: string, mine: number, theirs: number): Run {
  return { Midge: { [figure]: mine }, "nats-server": { [figure]: theirs } };
}

function written(rows: Results["rows"], incomplete: readonly string[] = []): string[] {
  const directory = mkdtempSync(join(tmpdir(), "midge-report-"));
  try {
    const results = {
      checksums: ["abc", "def"],
      pairs: 5,
      failures: [],
      builds,
      machine: "2 cores",
      date: "2030-01-01",
      busyCores: [0],
      rows,
    };
    writeDocuments(results, incomplete, directory);
    return documents.map((path) => readFileSync(join(directory, path), "utf8").replace(/ +/g, " "));
  } finally {
    rmSync(directory, { recursive: true });
  }
}

test("the README's headlines have the same figures and builds as the tables", () => {
  const rows = {
    "core 1x1, 16 B": [9e6, 10e6, 12.3e6, 13e6, 40e6].map((rate) =>
      runOf("rate, /s", rate, 4.56e6),
    ),
    "failover by kill": [0.7, 0.1].map((pause) => runOf("publish stayed pause, s", pause, 8)),
    "slow subscriber": [7, 30, 9].map((delay) => runOf("longest delay, ms", delay, 1500)),
    footprint: [
      {
        Midge: { [idleMemory]: 77.7, [connectionMemory]: 3.21 },
        "nats-server": { [idleMemory]: 11.1, [connectionMemory]: 32.1 },
      },
    ],
    "light use": [runOf("Memory of one server, MiB", 88.8, 22.2)],
  };
  expect(plannedRows([], 1).map(({ name }) => name)).toContainValues(Object.keys(rows));
  const [readme, tables] = written(rows);
  expect(readme).toMatch(/ 12\.3 million messages .* against 4\.56 million/);
  expect(tables).toContain("| 16 B to one subscriber | 12.3M | 4.56M |");
  expect(readme).toContain("pauses for 0.70 s, against 8.00 s");
  expect(tables).toContain("| Go: publish and wait | 0.70 | 8.00 |");
  expect(readme).toContain(
    "77.7 MiB, against 11.1 MiB. Each connection adds 3.21 KiB, against 32.1 KiB",
  );
  expect(tables).toContain(`| ${idleMemory} | 77.7 | 11.1 |`);
  expect(tables).toContain("| Memory of one server, MiB | 88.8 | 22.2 |");
  expect(readme).toContain("peaks at 9 ms, against 1500 ms");
  expect(tables).toContain("| Its longest delay, ms | 9 (7–30) | 1500 (1500–1500) | 3 |");
  expect(readme).toContain(builds);
  expect(tables).toContain(builds);
});

test("the table, the chart and the README agree on a row's range and outcome", () => {
  const runs = (...rates: number[]): Run[] => rates.map((rate) => runOf("rate, /s", rate, 100));
  const [readme, tables, chart = ""] = written({
    "core 1x1, 16 B": runs(50, 200, 200, 200, 400),
    "core 1x1, 1 KiB": runs(25, 40, 40, 40, 50),
  });
  expect(tables).toContain("| 200 | 100 | 2.00x (0.50–4.00) | level |");
  expect(tables).toContain("| 40.0 | 100 | 0.40x (0.25–0.50) | slower |");
  expect(readme).toContain("| Routing core messages and requests | - | - |");
  expect(chart).toMatch(/>2\.00x \(0\.50–4\.00\)<.*\n.*>level</);
  const tick = (text: string): string => new RegExp(`x="(\\d+)".*>${text}<`).exec(chart)?.[1] ?? "";
  const whiskers = [...chart.matchAll(/d="M(\d+) .*H(\d+)/g)].map((match) => match.slice(1));
  expect(whiskers).toEqual([["1/2", "4"].map(tick), ["1/4", "1/2"].map(tick)]);
});

test("the README's table spans all rows of a kind, with the defaults and with both synced", () => {
  const rows: Record<string, Run[]> = {};
  const lines = comparisons.flatMap((one) => one.lines).filter(({ kind }) => kind === "waiting");
  for (const { row, prefix } of lines) {
    const ratesOf = (server: string, rate: number): Figures => ({
      ...rows[row]?.[0]?.[server],
      [`${prefix}rate, /s`]: rate,
    });
    rows[row] = new Array(5).fill({
      Midge: ratesOf("Midge", prefix === "job " ? 100 : 600),
      "nats-server": ratesOf("nats-server", 800),
      "nats-server synced": ratesOf("nats-server synced", 200),
    });
  }
  rows["local floor"] = [{ [floorServer]: { "publish-1 rate, /s": 700 } }];
  const [readme, tables] = written(rows);
  expect(readme).toContain("each acknowledgement | 0.13–0.75x | 0.50–3.00x |");
  expect(readme).toMatch(
    /stores 600 messages .* is 700\. nats-server stores 200 with syncs, and 800 /,
  );
  expect(tables).toContain("| Local disk | 700 | 600 | 200 | 800 |");
});

test("a kind of work has the same rows in both columns of the README, or none with both synced", () => {
  const rowsOf = (kind: string, pair: Pair): string[] =>
    comparisons
      .flatMap((one) => (one.pair === pair ? one.lines : []))
      .flatMap((line) => (line.kind === kind ? [line.row + line.prefix] : []));
  for (const kind of Object.keys(kinds)) {
    expect(rowsOf(kind, defaults)).not.toBeEmpty();
    expect([[], rowsOf(kind, defaults)]).toContainEqual(rowsOf(kind, bothSynced));
  }
});

test("a rate with four pairs is published nowhere", () => {
  const texts = written({ "core 1x1, 16 B": new Array(4).fill(runOf("rate, /s", 7.77e6, 1e6)) });
  expect(texts.join()).not.toMatch(/7\.77|NaN|Infinity|undefined/);
});

test("every rate has a table, and its two servers run one after the other in every pass", () => {
  const rows = plannedRows(
    ["Midge", "nats-server"].map((name) => ({ name, command: [] })),
    1,
  );
  const [, tables] = written({});
  for (const { region, pair, lines } of comparisons) {
    expect(tables).toContain(`<!-- report: ${region} -->`);
    for (const line of lines) {
      const row = rows.find(({ name }) => name === line.row);
      const names = row?.contestants.map(({ name }) => name) ?? [];
      expect(names).toContainValues([...pair]);
      expect(Math.abs(names.indexOf(pair[0]) - names.indexOf(pair[1]))).toBe(1);
      expect(row?.maxRuns).toBeUndefined();
    }
  }
});

test("the published documents name the same builds", () => {
  const named = documents.map(
    (path) =>
      /Midge \d\S+ and nats-server [\d.]+\d/.exec(readFileSync(join(root, path), "utf8"))?.[0],
  );
  expect([...new Set(named)]).toEqual([expect.any(String)]);
});

test("no figure of an earlier build remains if rows were not measured", () => {
  const [readme, tables] = written({}, ["footprint"]);
  expect(readme).toContain("an idle server needs - MiB");
  expect(tables).toContain('Runs of "footprint" are missing.');
  // The only numbers left in the tables are counts of zero runs.
  expect(tables).not.toMatch(/\| (?!0 )[\d.,]+[kMx]? [|(]/);
});
