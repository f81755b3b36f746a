// Runs seeded histories of nats-server stores and backups, and reports where Midge reads them
// differently than nats-server. docs/internals/import.md describes the options:
//
//   bun test/histories/main.ts [--first 1] [--count 200] [--jobs 12] [--only standalone|clusters] \
//     [--keep NAME] NATS_SERVER...

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { clusterEvery, History, type NatsServer } from "./history.ts";
import { keepHistory } from "./kept-histories.ts";

const supportedVersions: readonly number[] = [9, 10, 11, 12, 14, 15];

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    first: { type: "string", default: "1" },
    count: { type: "string", default: "200" },
    jobs: { type: "string", default: "12" },
    only: { type: "string" },
    keep: { type: "string" },
  },
});

function print(...lines: readonly string[]): void {
  process.stdout.write(`${lines.join("\n  ")}\n`);
}

function natsServerAt(path: string): NatsServer {
  const text = Bun.spawnSync([path, "--version"]).stdout.toString();
  return { path, version: Number(/v2\.(\d+)\./.exec(text)?.[1]) };
}

const servers = positionals
  .map((path) => natsServerAt(resolve(path)))
  .sort((one, other) => one.version - other.version);
const absent = supportedVersions.filter((one) => !servers.some(({ version }) => version === one));
if (absent.length > 0) {
  print(`not tested: nats-server ${absent.map((version) => `2.${version}`).join(", ")}`);
}
if (servers.length === 0) {
  print("name the executables of one or more nats-server versions as arguments");
  process.exit(2);
}

/** A history is incomplete if nats-server itself failed, so that there is nothing to compare. */
type Result = "agrees" | "differs" | "incomplete";

const results: Record<Result, number[]> = { agrees: [], differs: [], incomplete: [] };

async function run(seed: number): Promise<Result> {
  const root = mkdtempSync(join(tmpdir(), `midge-history-${seed}-`));
  const history = new History(seed, servers, root);
  const linesOf = (failure: unknown): string[] => String(failure).trim().split("\n").slice(-4);
  const outcome = await history.record().catch(linesOf);
  const isComplete = !Array.isArray(outcome);
  if (isComplete && values.keep !== undefined) {
    keepHistory(values.keep, outcome, join(root, "original"));
  }
  const lines = isComplete ? await history.compare(outcome).catch(linesOf) : outcome;
  writeFileSync(join(root, "history.txt"), history.notes.join("\n"));
  if (lines.length === 0) {
    const { remedies, reproduced } = history;
    if (remedies.length > 0) {
      print(`seed ${seed}: agrees after ${remedies.join(" and ")}`);
    }
    if (reproduced.length > 0) {
      print(`seed ${seed}: agrees with a further restart of nats-server (${root})`, ...reproduced);
    } else {
      rmSync(root, { recursive: true });
    }
    return "agrees";
  }
  const result = isComplete ? "differs" : "incomplete";
  const steps = history.notes.filter((note) => !note.startsWith(" "));
  print(`seed ${seed}: ${result} (${root})`, steps.join("; "), ...lines);
  return result;
}

const [first, count, jobs] = [Number(values.first), Number(values.count), Number(values.jobs)];

/** Each incomplete history is replaced by one of the same kind from the next `count` seeds. */
async function runKind(isClustered: boolean, concurrency: number): Promise<void> {
  const seedsFrom = (start: number): number[] =>
    Array.from({ length: count }, (_, at) => start + at).filter(
      (seed) => (seed % clusterEvery === 0) === isClustered,
    );
  const [queue, spares] = [seedsFrom(first), seedsFrom(first + count)];
  const drain = async (): Promise<void> => {
    for (let seed = queue.shift(); seed !== undefined; seed = queue.shift()) {
      const result = await run(seed);
      results[result].push(seed);
      queue.push(...spares.splice(0, result === "incomplete" ? 1 : 0));
    }
  };
  await Promise.all(Array.from({ length: concurrency }, drain));
}

// Clusters mostly wait for elections, so more of them run at once.
await Promise.all([
  values.only === "standalone" || runKind(true, jobs),
  values.only === "clusters" || runKind(false, Math.ceil(jobs / 4)),
]);
const { agrees, differs, incomplete } = results;
print(
  `${agrees.length} histories agree, ${differs.length} differ [${differs}], and nats-server did not complete ${incomplete.length} [${incomplete}]`,
);
process.exit(differs.length > 0 || agrees.length === 0 ? 1 : 0);
