// A tiered stream gives the same results as a local one under random faults, and after a crash at
// any step of a fixed story.

import { expect, test } from "bun:test";
import { allSeeds, scaled } from "../../support/seeds.ts";
import type { Counts } from "./tier-faults.ts";
import { TierRun } from "./tier-run.ts";

const usualSeeds = 54;
const expectedEvents = [
  "kill",
  "power loss",
  "clean stop",
  "blackout",
  "wipe",
  "partial failure",
  "lasting failure",
  "two uploaders",
  "crash at bucket",
  "crash at disk",
  "lost reply",
  "late of put",
  "unavailable",
  "short body",
  "stall",
  "outage of put",
  "outage of getRange",
  "removal during an upload",
  "erasure",
  "tier switched on",
  "scaled to 1",
  "restore of a prefix",
  "restore after a step",
  "key rotation",
  "short listing",
  "vanished object",
  "clock step",
];

async function explained<T>(name: string, run: TierRun, result: Promise<T>): Promise<T> {
  try {
    return await result;
  } catch (cause) {
    throw new Error(`${name}: ${String(cause)}\n${run.history.join("\n")}`, { cause });
  } finally {
    // WASM memories hide the garbage from the collector's heuristics.
    Bun.gc(false);
  }
}

test("a tiered stream equals its oracle under all kinds of faults", async () => {
  const counts: Counts = new Map();
  const seeds = allSeeds(usualSeeds);
  for (const seed of seeds) {
    const run = new TierRun(seed, counts);
    await explained(`seed ${seed}`, run, run.run());
  }
  const occurred = [...counts.keys()];
  const missing = expectedEvents.filter((event) => !occurred.some((one) => one.startsWith(event)));
  expect(seeds.length < usualSeeds ? [] : missing).toEqual([]);
}, 600_000);

test("recovery subtracts the right subjects if the checkpoint has a message that its object lacks", async () => {
  const run = new TierRun(538, new Map());
  await explained("seed 538", run, run.run());
}, 60_000);

// Three servers take many more steps. A large enough MIDGE_SCALE visits each of them too.
test.each([
  [1, "kill", 1],
  [1, "power loss", 1],
  [3, "kill", 16],
  [3, "power loss", 16],
] as const)(
  "with %i replicas, a stream survives a %s at each bucket request and disk change",
  async (servers, ending, usualStride) => {
    const stride = Math.ceil((100 * usualStride) / scaled(100));
    let step = 1;
    for (let hasCrashed = true; hasCrashed; step += stride) {
      const run = new TierRun(1, new Map(), servers);
      hasCrashed = await explained(`step ${step}`, run, run.runWithCrash(step, ending));
    }
    expect(step).toBeGreaterThan(50);
  },
  600_000,
);
