// Runs a few seeds of each story of stream-cluster-run.ts. MIDGE_SEEDS sets their number, and MIDGE_FIRST_SEED the first one.

import { expect, spyOn, test } from "bun:test";
import { ChangesWriter } from "../../../src/jetstream/replica/changes-writer.ts";
import { Linger } from "../../../src/replication/linger.ts";
import { ClusterRun } from "./stream-cluster-run.ts";

const seeds = process.env["MIDGE_SEEDS"];
const firstSeed = Number(process.env["MIDGE_FIRST_SEED"] ?? 1);

test.each([
  ["crashes and partitions", "faults", 3],
  ["damaged files while a replica lags", "damage", 6],
  ["wiped disks", "wipes", 3],
  ["faults of a work queue's servers", "queues", 4],
  ["faults of a bucket's servers", "buckets", 2],
  ["stream churn and meta leader changes", "churn", 2],
  ["membership changes", "orders", 2],
  ["faults between two clusters", "regions", 1],
  ["faults between a hub and its leaf nodes", "leafnodes", 1],
] as const)(
  "acknowledged messages survive %s, and all replicas agree",
  async (_what, story, usual) => {
    const end = firstSeed + Number(seeds ?? usual);
    for (let seed = firstSeed; seed < end; seed++) {
      const run = new ClusterRun(seed, story);
      try {
        await run.run();
      } catch (failure) {
        const told = `seed ${seed}: ${String(failure)}\n${run.history.join("\n")}`;
        throw new Error(told, { cause: failure });
      }
    }
  },
  600_000,
);

test("acknowledged messages survive faults of a busy leader that batches and delays changes", async () => {
  using taken = spyOn(ChangesWriter.prototype, "take");
  using expired = spyOn(Linger.prototype, "expire");
  for (let seed = firstSeed; seed < firstSeed + Number(seeds ?? 2); seed++) {
    await new ClusterRun(seed, "busy").run();
  }
  expect(taken.mock.calls.length).toBeGreaterThan(100);
  expect(expired.mock.results.some(({ value }) => value === true)).toBe(true);
}, 600_000);
