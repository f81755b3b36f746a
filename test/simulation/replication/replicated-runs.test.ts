// Clusters of three to five servers with replicated stores, from one seed each: processes, power, network, disks and clocks fail,
// replicas are lost and moved. Nothing acknowledged is missing, no history splits, and a healed cluster has everything again.

import { test } from "bun:test";
import { ReplicatedRun } from "./replicated-run.ts";

const seeds = Number(process.env["MIDGE_SEEDS"] ?? 15);
const firstSeed = Number(process.env["MIDGE_FIRST_SEED"] ?? 1);

test("a cluster loses no committed entry under random faults", () => {
  for (let seed = firstSeed; seed < firstSeed + seeds; seed++) {
    const run = new ReplicatedRun(seed);
    try {
      run.play();
    } catch (failure) {
      const told = `seed ${seed}: ${String(failure)}\n${run.history.join("\n")}`;
      throw new Error(told, { cause: failure });
    }
  }
}, 600_000);
