// Runs a few seeds of each story of stream-cluster-run.ts. MIDGE_SEEDS sets their number, and MIDGE_FIRST_SEED the first one.

import { test } from "bun:test";
import { ClusterRun } from "./stream-cluster-run.ts";

const seeds = process.env["MIDGE_SEEDS"];
const firstSeed = Number(process.env["MIDGE_FIRST_SEED"] ?? 1);

test.each([
  ["crashes and partitions", "faults", 3],
  ["damaged files while a replica lags", "damage", 6],
  ["wiped disks", "wipes", 3],
  ["faults of a work queue's servers", "queues", 4],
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
