// Runs seeded simulations in which the meta group creates, moves and deletes streams while servers
// fail. Each server must end with exactly its assigned replicas.

import { test } from "bun:test";
import { seeds } from "../../support/seeds.ts";
import { MetaRun } from "./meta-run.ts";

test("servers follow the meta group's assignments under random faults", () => {
  for (const seed of seeds(8)) {
    const run = new MetaRun(seed);
    try {
      run.play();
    } catch (failure) {
      const told = `seed ${seed}: ${String(failure)}\n${run.history.join("\n")}`;
      throw new Error(told, { cause: failure });
    }
  }
}, 600_000);
