// Clusters whose meta group orders streams to be made, moved and deleted while servers fail: each server ends with exactly the
// replicas that it should have.

import { test } from "bun:test";
import { MetaRun } from "./meta-run.ts";

const seeds = Number(process.env["MIDGE_SEEDS"] ?? 8);
const firstSeed = Number(process.env["MIDGE_FIRST_SEED"] ?? 1);

test("servers follow the meta group's assignments under random faults", () => {
  for (let seed = firstSeed; seed < firstSeed + seeds; seed++) {
    const run = new MetaRun(seed);
    try {
      run.play();
    } catch (failure) {
      const told = `seed ${seed}: ${String(failure)}\n${run.history.join("\n")}`;
      throw new Error(told, { cause: failure });
    }
  }
}, 600_000);
