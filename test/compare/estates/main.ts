// Moves seeded estates between nats-server and Midge, and fails if a move changes anything that its
// plan did not name: MIDGE_REFERENCE=... bun test/compare/estates/main.ts [--to midge|nats] [--jobs
// N] [--verbose] [SEED|FIRST-LAST ...].

import assert from "node:assert/strict";
import { parseArgs } from "node:util";
import { Dice, hashOf } from "../../fuzz/delivery-dice.ts";
import { serverCommand } from "../../support/server-process.ts";
import { hasReference, referenceCommand } from "../both-servers.ts";
import { chosenSeeds, print } from "./command-line.ts";
import { type Slot, startServers } from "./servers.ts";
import { Trial } from "./trial.ts";

/** Every so many seeds, the hubs are clusters of three servers. */
const clusterInterval = 20;

const { values: flags, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    to: { type: "string", multiple: true, default: ["midge", "nats"] },
    // A seed spends most of its time waiting for sources to reconnect.
    jobs: { type: "string", default: "8" },
    verbose: { type: "boolean", default: false },
  },
});

/** Calls `count` for the result, and for everything that was moved or refused. */
async function runSeed(
  target: string,
  { seed, open }: Slot,
  count: (what: string) => void,
): Promise<void> {
  await using servers = await open();
  const trial = new Trial(new Dice(hashOf(`estate ${seed}`)), servers);
  try {
    const result = await trial.run(target === "midge");
    print(`${result} --to ${target} ${seed}`);
    count(`estates ${result}`);
    for (const reason of trial.refusals) {
      count(`refusals: ${reason.replace(/\d+/g, "N")}`);
    }
    for (const { account, inputs, consumers } of result === "moved" ? trial.estate.streams : []) {
      count(account === "leaf" ? "streams on the leaf node" : "streams moved");
      for (const input of inputs) {
        count(`mirrors or sources from ${input.stream.account} to ${account}`);
      }
      for (const consumer of consumers) {
        count(`consumers moved (${consumer.deliver_subject ? "push" : "pull"})`);
      }
    }
  } finally {
    if (flags.verbose) {
      const streams = trial.estate.streams.map(({ config, consumers }) =>
        JSON.stringify({ config, consumers }),
      );
      for (const line of [...streams, ...trial.transcript].flatMap((text) =>
        text.trim().split("\n"),
      )) {
        print(`[${target} ${seed}] ${line}`);
      }
    }
  }
}

async function runDirection(target: string, seeds: readonly number[]): Promise<void> {
  assert.ok(target === "midge" || target === "nats", "--to takes midge or nats");
  const counts = new Map<string, number>();
  const count = (what: string): void => void counts.set(what, (counts.get(what) ?? 0) + 1);
  const work = async (queue: Iterable<Slot>): Promise<void> => {
    for (const slot of queue) {
      await runSeed(target, slot, count).catch((failure: Error) => {
        print(`FAILED --to ${target} ${slot.seed}: ${failure.message}`);
        count("estates FAILED");
        process.exitCode = 1;
      });
    }
  };
  const from = target === "midge" ? referenceCommand : serverCommand();
  const to = target === "midge" ? serverCommand() : referenceCommand;
  for (const [size, group] of Map.groupBy(seeds, (seed) =>
    seed % clusterInterval === 0 ? 3 : 1,
  )) {
    await using resources = new AsyncDisposableStack();
    const queue = (await startServers(resources, { from, to, size, seeds: group })).values();
    await Promise.all(Array.from({ length: Number(flags.jobs) }, () => work(queue)));
  }
  print(`to ${target}:`);
  for (const [what, times] of [...counts].sort()) {
    print(`${String(times).padStart(6)} ${what}`);
  }
}

if (!hasReference) {
  print("skipped: MIDGE_REFERENCE names no nats-server to migrate from");
  process.exit(0);
}
const chosen = chosenSeeds(positionals);
await Promise.all(flags.to.map((target) => runDirection(target, chosen)));
process.exit();
