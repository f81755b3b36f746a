// Seeds of stream-cluster-run.ts. MIDGE_SEEDS says how many, MIDGE_FIRST_SEED with which they begin.

import { test } from "bun:test";
import { ClusterRun } from "./stream-cluster-run.ts";

const seeds = process.env["MIDGE_SEEDS"];
const firstSeed = Number(process.env["MIDGE_FIRST_SEED"] ?? 1);

test.each([
  ["servers failed", "faults", 2],
  ["happened to disks and clocks", "hazards", 1],
  ["was ordered", "orders", 1],
  ["happened between two clusters", "regions", 1],
  ["happened between a hub and its leaf node", "leafnodes", 1],
] as const)(
  "what was acknowledged is there, and reaches the consumer, whatever %s",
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
