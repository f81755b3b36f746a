import { expect, test } from "bun:test";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Results, writeDocuments } from "../../../bench/report/documents.ts";
import { connectionMemory, idleMemory, plannedRows } from "../../../bench/report/rows.ts";
import type { Run } from "../../../bench/support/harness.ts";

const builds = "Midge 9.8.7 and nats-server 6.5.4";

function runOf(figure: string, mine: number, theirs: number): Run {
  return { Midge: { [figure]: mine }, "nats-server": { [figure]: theirs } };
}

function written(rows: Results["rows"], incomplete: readonly string[] = []): string[] {
  const directory = mkdtempSync(join(tmpdir(), "midge-report-"));
  try {
    const results = {
      checksums: "",
      builds,
      machine: "2 cores",
      date: "2030-01-01",
      busyCores: [0],
      rows,
    };
    writeDocuments(results, incomplete, directory);
    return ["README.md", "docs/BENCHMARKS.md"].map((path) =>
      readFileSync(join(directory, path), "utf8").replace(/ +/g, " "),
    );
  } finally {
    rmSync(directory, { recursive: true });
  }
}

test("the README's headlines have the same figures and builds as the tables", () => {
  const rows = {
    "core 1x1, 16 B": [9e6, 12.3e6, 40e6].map((rate) => runOf("rate, /s", rate, 4.56e6)),
    "failover by kill": [0.7, 0.1].map((pause) => runOf("publish stayed pause, s", pause, 8)),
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
  expect(readme).toContain(builds);
  expect(tables).toContain(builds);
});

test("no figure of an earlier build remains if rows were not measured", () => {
  const [readme, tables] = written({}, ["footprint"]);
  expect(readme).toContain("an idle server needs - MiB");
  expect(tables).toContain('A run of "footprint" failed or did not start.');
  // The only numbers left in the tables are counts of zero runs.
  expect(tables).not.toMatch(/\| (?!0 )[\d.,]+[kMx]? \|/);
});
