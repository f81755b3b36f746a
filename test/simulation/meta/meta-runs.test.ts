// Runs seeded simulations in which the meta group creates, moves and deletes streams while servers fail. Each server must end
// with exactly its assigned replicas.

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
