// Runs seeded simulations of a JetStream server that restarts and loses power.

import { expect, test } from "bun:test";
import { pickedSeeds } from "../../support/seeds.ts";
import { StreamRun } from "./stream-run.ts";

/** The first four cover push consumers of each kind, queue groups and memory streams. */
const picked = [4, 13, 15, 28, 101, 102, 103];
const longestMillis = 300_000;

test.each(pickedSeeds(picked))(
  "streams keep their guarantees across restarts and power failures (MIDGE_SEED=%p)",
  async (seed) => {
    // Print the seed first, because a failing run may never end.
    process.stdout.write(`MIDGE_SEED=${seed}\n`);
    const run = new StreamRun(seed);
    expect(await run.broken()).toBeNull();
    const { published, batches, consumed, lives } = run.counts;
    expect(Math.min(published, batches, consumed, lives)).toBeGreaterThan(1);
  },
  longestMillis,
);

test(
  "a run is reproducible: the same seed gives the same bytes",
  async () => {
    const digests: string[] = [];
    for (const seed of [3, 3]) {
      const run = new StreamRun(seed);
      await run.broken();
      digests.push(run.simulation.digest());
    }
    expect(digests[0]).toBe(digests[1]);
  },
  longestMillis,
);

test(
  "the checker detects a server that acknowledges unsynced messages",
  async () => {
    const run = new StreamRun(3, { syncIntervalMillis: 120_000 });
    expect(await run.broken()).toStartWith("seed 3, ");
  },
  longestMillis,
);
