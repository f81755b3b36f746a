// Plays seeded sequences of JetStream administration and work on real processes of any server
// program, and prints the counts of its findings. It exits with 1 if a sequence fails.
// Usage: bun test/compare/sequences.ts [--server PROGRAM | --simulated] [--seed 1] [--runs 200]
// [--variant NAME] [--without FEATURE,...] [--jobs 4] [--shrink] [--verbose] [--json FILE]

import { rmSync } from "node:fs";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { BunHost } from "../../src/host/bun-host.ts";
import { simulatedServers } from "../simulation/api/simulated-sequences.ts";
import { type Variant, variants } from "../support/sequences/breaks.ts";
import {
  type Deploy,
  failuresOf,
  playBoth,
  scriptOf,
  shrink,
  variantOf,
} from "../support/sequences/sequence-run.ts";
import { ServerCluster } from "../support/server-cluster.ts";
import { serverCommand } from "../support/server-process.ts";
import { print } from "./estates/command-line.ts";

const maxBatchSize = 50;

const { values: flags } = parseArgs({
  options: {
    // The default is MIDGE_SERVER, or else the sources.
    server: { type: "string" },
    simulated: { type: "boolean", default: false },
    seed: { type: "string", default: "1" },
    runs: { type: "string", default: "200" },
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

const realServers: Deploy = async (size, use) => {
  await using cluster = new ServerCluster({
    command: flags.server === undefined ? serverCommand() : [resolve(flags.server)],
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

async function playBatch(variant: Variant, seeds: readonly number[]): Promise<void> {
  const deploy = flags.simulated ? simulatedServers(seeds[0] ?? 0) : realServers;
  const scripts = seeds.map((seed) => scriptOf(seed, variant, flags.without.split(",")));
  const players = await playBoth(deploy, scripts, variant);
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
const batches = [...Map.groupBy(all, (seed) => chosen ?? variantOf(seed))]
  .flatMap(([variant, seeds]) =>
    [...Map.groupBy(seeds, (_, at) => Math.floor(at / maxBatchSize)).values()].map(
      (batch) => [variant, batch] as const,
    ),
  )
  .values();

async function work(): Promise<void> {
  for (const [variant, seeds] of batches) {
    await playBatch(variant, seeds).catch((failure: Error) => {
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

// Simulations that share a process would change each other's order of promises.
await Promise.all(Array.from({ length: flags.simulated ? 1 : Number(flags.jobs) }, work));
for (const kind of [...seedsByKind.keys()].sort()) {
  const seeds = seedsByKind.get(kind)?.sort((one, other) => one - other) ?? [];
  print(`${kind}: ${seeds.length} (seeds ${seeds.join(", ")})`);
}
print(`${failed.size} of ${all.length} sequences failed`);
if (flags.json !== undefined) {
  await Bun.write(flags.json, JSON.stringify(faults));
}
process.exit(failed.size === 0 ? 0 : 1);
