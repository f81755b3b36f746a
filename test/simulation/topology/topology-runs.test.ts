// Random topologies, each from one seed.

import { test } from "bun:test";
import { seeds } from "../../support/seeds.ts";
import { TopologyRun } from "./topology-run.ts";

test("random topologies deliver what a single server delivers, and heal within 2 s", async () => {
  for (const seed of seeds(40)) {
    const run = new TopologyRun(seed);
    try {
      await run.play();
    } catch (cause) {
      throw new Error(`seed ${seed}: ${String(cause)}\n${run.history.join("\n")}`, { cause });
    }
  }
}, 600_000);
