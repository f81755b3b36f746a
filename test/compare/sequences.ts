// Plays seeded sequences of JetStream administration and work on real processes of any server
// program, and prints the counts of its findings. It exits with 1 if a sequence fails.
// Usage: bun test/compare/sequences.ts [--server PROGRAM | --simulated] [--seed 1] [--runs 200]
// [--copies] [--oracle PROGRAM] [--variant NAME] [--without FEATURE,...] [--jobs 4] [--shrink]
// [--verbose] [--json FILE]

import { rmSync } from "node:fs";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { BunHost } from "../../src/host/bun-host.ts";
import { simulatedServers } from "../simulation/api/simulated-sequences.ts";
import { type Variant, variants } from "../support/sequences/breaks.ts";
import type { Expected } from "../support/sequences/player.ts";
import type { Feature, Script } from "../support/sequences/script.ts";
import {
  askOracle,
  type Deploy,
  failuresOf,
  play,
  playBoth,
  scriptOf,
  shrink,
  variantOf,
} from "../support/sequences/sequence-run.ts";
import { ServerCluster } from "../support/server-cluster.ts";
import { serverCommand } from "../support/server-process.ts";
import { print } from "./estates/command-line.ts";

const maxBatchSize = 50;
/**
 * nats-server lacks the first two features. It redelivers to a returning push subscriber only after
 * the ack wait, applies limits before a rollup, and checks expected sequences before duplicates.
 */
const differingFeatures: readonly Feature[] = ["order", "dead", "push", "rollup", "expect"];

const { values: flags } = parseArgs({
  options: {
    // The default is MIDGE_SERVER, or else the sources.
    server: { type: "string" },
    simulated: { type: "boolean", default: false },
    seed: { type: "string", default: "1" },
    runs: { type: "string", default: "200" },
    // Every stream is a work queue with workers and a mirror or source.
    copies: { type: "boolean", default: false },
    // A nats-server that plays the runs without breaks, and so supplies the expected results.
    oracle: { type: "string" },
    // By default, the seed selects the variant.
    variant: { type: "string" },
    // nats-server lacks the features "order" and "dead".
    without: { type: "string", default: "" },
    // The number of batches that run at once.
    jobs: { type: "string", default: "4" },
    // Prints the fewest steps with which each sequence still fails.
    shrink: { type: "boolean", default: false },
    verbose: { type: "boolean", default: false },
    // Writes the failures to this file, for the comparison of releases.
    json: { type: "string" },
  },
});
const host = new BunHost();

const realServers =
  (program: string | undefined): Deploy =>
  async (size, use) => {
    await using cluster = new ServerCluster({
      command: program === undefined ? serverCommand() : [resolve(program)],
      names: Array.from({ length: size }, (_, index) => `s${index}`),
      config: (index) => `server_tags: [s${index}]`,
    });
    await use({
      host,
      address: (index) => ({ host: "127.0.0.1", port: cluster.ports[index] ?? 0 }),
      start: async () => {
        await cluster.startAll();
        await cluster.untilHealthy();
      },
      stop: (index, how) => cluster.stop(index, how === "kill" ? "SIGKILL" : "SIGTERM"),
      wipe: (index) => rmSync(join(cluster.directory, `s${index}`), { recursive: true }),
    });
  };

const failed = new Set<number>();
const faults: Record<string, string> = {};
/** The seeds with each kind of finding. */
const seedsByKind = new Map<string, number[]>();

/** The oracle's results, by the seeds of a batch. */
const oracleRuns = new Map<readonly number[], readonly Expected[]>();

function scriptsOf(variant: Variant, seeds: readonly number[]): readonly Script[] {
  const without = [...flags.without.split(","), ...(flags.oracle ? differingFeatures : [])];
  return seeds.map((seed) => scriptOf(seed, variant, { without, isQueueCopy: flags.copies }));
}

async function playOnOracle(variant: Variant, seeds: readonly number[]): Promise<void> {
  oracleRuns.set(seeds, await askOracle(realServers(flags.oracle), scriptsOf(variant, seeds)));
}

async function playBatch(variant: Variant, seeds: readonly number[]): Promise<void> {
  const deploy = flags.simulated ? simulatedServers(seeds[0] ?? 0) : realServers(flags.server);
  const [scripts, expected] = [scriptsOf(variant, seeds), oracleRuns.get(seeds)];
  const players = await (expected
    ? play(deploy, scripts, variant, expected)
    : playBoth(deploy, scripts, variant));
  for (const [at, player] of players.entries()) {
    const seed = seeds[at] ?? 0;
    for (const { step, kind, detail, isAllowed } of player.findings) {
      const label = `${isAllowed ? "allowed" : "FAILED"}: ${kind}`;
      seedsByKind.getOrInsert(label, []).push(seed);
      print(`seed ${seed} (${variant.name}), step ${step}: ${label}: ${detail}`);
    }
    for (const { step, kind, detail } of failuresOf(player)) {
      failed.add(seed);
      faults[`seed ${seed} (${variant.name}): ${kind}`] ??= `step ${step}: ${detail}`;
    }
    const isShrunk = flags.shrink && failed.has(seed);
    if (isShrunk || flags.verbose) {
      const { history } = isShrunk ? await shrink(deploy, player, variant) : player;
      print([`seed ${seed}:`, ...history].join("\n  "));
    }
  }
  print(`played ${seeds.length} of ${variant.name}, from seed ${seeds[0]} to ${seeds.at(-1)}`);
}

const chosen = variants.find(({ name }) => name === flags.variant);
if (flags.variant !== undefined && chosen === undefined) {
  print(`the variants are ${variants.map(({ name }) => name).join(", ")}`);
  process.exit(2);
}
const all = Array.from({ length: Number(flags.runs) }, (_, at) => Number(flags.seed) + at);
const batches = [...Map.groupBy(all, (seed) => chosen ?? variantOf(seed))].flatMap(
  ([variant, seeds]) =>
    [...Map.groupBy(seeds, (_, at) => Math.floor(at / maxBatchSize)).values()].map(
      (batch) => [variant, batch] as const,
    ),
);

async function work(
  waiting: Iterable<(typeof batches)[number]>,
  playOne: typeof playBatch,
): Promise<void> {
  for (const [variant, seeds] of waiting) {
    await playOne(variant, seeds).catch((failure: Error) => {
      print(`a batch of the variant ${variant.name} did not finish: ${failure.stack}`);
      seedsByKind.getOrInsert("FAILED: unfinished batch", []).push(...seeds);
      // The name includes the process, so that another run's unfinished batch cannot excuse it.
      faults[`process ${process.pid} did not finish ${variant.name}`] = failure.message;
      for (const seed of seeds) {
        failed.add(seed);
      }
    });
  }
}

async function inJobs(jobs: number, playOne: typeof playBatch): Promise<void> {
  const waiting = batches.values();
  await Promise.all(Array.from({ length: jobs }, () => work(waiting, playOne)));
}

if (flags.oracle !== undefined) {
  await inJobs(Number(flags.jobs), playOnOracle);
}
// Simulations that share a process would change each other's order of promises.
await inJobs(flags.simulated ? 1 : Number(flags.jobs), playBatch);
for (const kind of [...seedsByKind.keys()].sort()) {
  const seeds = seedsByKind.get(kind)?.sort((one, other) => one - other) ?? [];
  print(`${kind}: ${seeds.length} (seeds ${seeds.join(", ")})`);
}
print(`${failed.size} of ${all.length} sequences failed`);
if (flags.json !== undefined) {
  await Bun.write(flags.json, JSON.stringify(faults));
}
process.exit(failed.size === 0 ? 0 : 1);
