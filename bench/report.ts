// Measures one build beside nats-server, and rewrites the chart, the tables in docs/BENCHMARKS.md
// and the headline figures in README.md. bench/README.md describes the options.

import { existsSync, mkdirSync, readFileSync, renameSync, statSync, writeFileSync } from "node:fs";
import { cpus, tmpdir, totalmem } from "node:os";
import { join } from "node:path";
import { writeDocuments } from "./report/documents.ts";
import { measureMissing, minPairs, missingRuns, type Results } from "./report/results.ts";
import { plannedRows } from "./report/rows.ts";
import { exitWith, readArguments, root } from "./support/arguments.ts";
import { executableOf, generator, outputDirectory, outputOf } from "./support/generators.ts";
import type { Contestant } from "./support/harness.ts";

const idleSampleMillis = 100;

const words = process.argv.slice(2);
const { contestants, reference, runs, scale, only, isQuick, isSelected } = readArguments([
  ...(words.includes("--quick") ? [] : [`--runs=${minPairs}`]),
  ...words.filter((word) => word !== "--resume" && word !== "--render"),
]);
const isResumed = words.includes("--resume");
const isPreview = isQuick || runs < minPairs;
const directory = isPreview ? join(outputDirectory, "preview") : outputDirectory;
const resultsPath = join(directory, "results.json");
const rows = plannedRows(contestants, scale);

function buildOf(server: Contestant): string {
  const path = executableOf(server);
  const { text } = outputOf([path, "--version"]);
  const [, version] =
    /\(midge ([^)]+)/.exec(text) ?? /: v(\S+)/.exec(text) ?? exitWith(`${path} reports no version`);
  return `${server.name} ${version}`;
}

function savedResults(): Results {
  const saved = existsSync(resultsPath) ? JSON.parse(readFileSync(resultsPath, "utf8")) : {};
  return "pairs" in saved ? saved : exitWith(`${resultsPath} has no results of an earlier run`);
}

function openResults(): Results {
  const checksums = contestants.map((one) =>
    Bun.SHA256.hash(readFileSync(executableOf(one)), "hex"),
  );
  const machine = `${cpus().length} cores (${cpus()[0]?.model}) and ${Math.round(totalmem() / 2 ** 30)} GiB of memory`;
  if (isResumed || only !== "") {
    const saved = savedResults();
    return Bun.deepEquals([saved.checksums, saved.machine], [checksums, machine])
      ? saved
      : exitWith(
          `the saved results need the same executables of ${saved.builds}, and ${saved.machine}`,
        );
  }
  const builds = contestants.map(buildOf).join(" and ");
  const date = new Date().toISOString().slice(0, 10);
  return { checksums, builds, machine, date, pairs: runs, busyCores: [], failures: [], rows: {} };
}

/** Returns how many cores other processes use. */
async function busyCores(): Promise<number> {
  const busyMillis = (): number =>
    cpus().reduce((sum, { times }) => sum + times.user + times.nice + times.sys, 0);
  const before = busyMillis();
  await Bun.sleep(idleSampleMillis);
  return (busyMillis() - before) / idleSampleMillis;
}

function prepare(): void {
  if (reference === null || process.getuid?.() !== 0) {
    exitWith(
      "the report needs --reference with the path of nats-server, and root for the simulated volumes",
    );
  }
  if (scale !== 1 && !isQuick) {
    exitWith("the documents describe runs of the usual length, so another length needs --quick");
  }
  for (const name of ["go-client", "costs", "maintenance", "natsload", "durable-floor"] as const) {
    generator(name);
  }
  // The first run should not wait for the disk writes of a build.
  outputOf(["sync", "-f", tmpdir()]);
  mkdirSync(directory, { recursive: true });
}

async function measure(): Promise<Results> {
  prepare();
  const modified = (): string =>
    contestants.map((one) => statSync(executableOf(one)).mtimeMs).join();
  const modifiedAtStart = modified();
  const measured = openResults();
  const selected = rows.filter(({ name }) => isSelected(name));
  for (const { name } of isResumed ? [] : selected) {
    measured.rows[name] = [];
  }
  if (existsSync(resultsPath)) {
    writeFileSync(join(directory, "previous-results.json"), readFileSync(resultsPath));
  }
  const save = async (): Promise<void> => {
    if (modified() !== modifiedAtStart) {
      exitWith("an executable changed during the measurement, so the last run was not saved");
    }
    measured.busyCores.push(await busyCores());
    writeFileSync(`${resultsPath}.new`, JSON.stringify(measured));
    renameSync(`${resultsPath}.new`, resultsPath);
  };
  await measureMissing(measured, selected, save);
  // A single failure gets a second attempt. The documents still mention it.
  await measureMissing(
    measured,
    selected.filter((row) => missingRuns(measured, row) === 1),
    save,
  );
  return measured;
}

const results = words.includes("--render") ? savedResults() : await measure();
const incomplete = rows.filter((row) => missingRuns(results, row) > 0).map(({ name }) => name);
process.stdout.write(`${writeDocuments(results, incomplete, isPreview ? directory : root)}\n`);
if (incomplete.length > 0) {
  process.stdout.write("To measure the missing runs, repeat the command with --resume.\n");
  process.exitCode = 1;
}
