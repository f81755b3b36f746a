// Measures one build beside nats-server, and rewrites the chart, the tables in docs/BENCHMARKS.md
// and the headline figures in README.md.
//
//   bun run bench report --server MIDGE --reference NATS_SERVER [--only ROW,...] [--quick]
//
// `--only` measures those rows again and keeps the others. `--quick` writes to a preview directory
// instead of the documents.

import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { cpus, totalmem } from "node:os";
import { join } from "node:path";
import { type Results, writeDocuments } from "./report/documents.ts";
import { type PlannedRow, plannedRows } from "./report/rows.ts";
import { exitWith, readArguments, root } from "./support/arguments.ts";
import { executableOf, generator, outputDirectory, outputOf } from "./support/generators.ts";
import { type Contestant, runOnce } from "./support/harness.ts";

/** No row starts unless it is expected to end within this time. */
const maxSeconds = 810;
const idleSampleMillis = 150;

const { contestants, reference, runs, scale, only, isQuick, isSelected } = readArguments();
if (reference === null || process.getuid?.() !== 0) {
  exitWith(
    "the report needs --reference with the path of nats-server, and root for the simulated volumes",
  );
}
if (scale !== 1 && !isQuick) {
  exitWith("the documents describe runs of the usual length, so another length needs --quick");
}
const directory: string = isQuick ? join(outputDirectory, "preview") : outputDirectory;
const resultsPath: string = join(directory, "results.json");

function buildOf(server: Contestant): string {
  const path = executableOf(server);
  const { text } = outputOf([path, "--version"]);
  const [, version] =
    /\(midge ([^)]+)/.exec(text) ?? /: v(\S+)/.exec(text) ?? exitWith(`${path} reports no version`);
  return `${server.name} ${version}`;
}

function openResults(): Results {
  const checksums = contestants.map((one) => Bun.hash(readFileSync(executableOf(one)))).join();
  if (only === "") {
    const machine = `${cpus().length} cores (${cpus()[0]?.model}) and ${Math.round(totalmem() / 2 ** 30)} GiB of memory`;
    const date = new Date().toISOString().slice(0, 10);
    return {
      checksums,
      builds: contestants.map(buildOf).join(" and "),
      machine,
      date,
      busyCores: [],
      rows: {},
    };
  }
  const saved: Results | null = existsSync(resultsPath)
    ? JSON.parse(readFileSync(resultsPath, "utf8"))
    : null;
  return saved?.checksums === checksums
    ? saved
    : exitWith("--only needs the results of an earlier run with the same executables");
}

/** Returns how many cores other processes use. */
async function busyCores(): Promise<number> {
  const busyMillis = (): number =>
    cpus().reduce((sum, { times }) => sum + times.user + times.nice + times.sys, 0);
  const before = busyMillis();
  await Bun.sleep(idleSampleMillis);
  return (busyMillis() - before) / idleSampleMillis;
}

const results: Results = openResults();
const rows: readonly PlannedRow[] = plannedRows(contestants, scale);
const lastSeconds = new Map<PlannedRow, number>();
mkdirSync(directory, { recursive: true });
for (const name of ["go-client", "maintenance", "natsload"] as const) {
  generator(name);
}
for (let pass = 0; pass < runs; pass++) {
  for (const row of rows.filter(
    ({ name, isRepeated }) => isSelected(name) && (pass === 0 || isRepeated),
  )) {
    const began = process.uptime();
    if (began + (lastSeconds.get(row) ?? 0) < maxSeconds) {
      results.busyCores.push(await busyCores());
      const earlier = pass === 0 ? [] : (results.rows[row.name] ?? []);
      results.rows[row.name] = [...earlier, await runOnce(row, row.contestants)];
      writeFileSync(resultsPath, JSON.stringify(results));
      lastSeconds.set(row, process.uptime() - began);
    }
  }
}

const incomplete: readonly string[] = rows
  .map(({ name }) => name)
  .filter(
    (name) =>
      results.rows[name]?.some((run) => Object.values(run).some((figures) => figures["failed"])) ??
      true,
  );
process.stdout.write(`${writeDocuments(results, incomplete, isQuick ? directory : root)}\n`);
if (incomplete.length > 0) {
  process.stdout.write(`To measure these rows again, add --only "${incomplete}"\n`);
  process.exitCode = 1;
}
