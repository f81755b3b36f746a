// Random topologies that are disturbed under traffic, each from one seed.

import { expect, test } from "bun:test";
import { pickedSeeds, seeds } from "../../support/seeds.ts";
import { FlowRun } from "./flow-run.ts";

async function play(seed: number): Promise<void> {
  const run = new FlowRun(seed);
  try {
    await run.play();
  } catch (cause) {
    throw new Error(`seed ${seed}: ${String(cause)}\n${run.history.join("\n")}`, { cause });
  }
  expect(run.requiredDeliveries, `seed ${seed}`).toBeGreaterThan(0);
}

test("undisturbed paths deliver every message once while links change", async () => {
  for (const seed of seeds(16, 101)) {
    await play(seed);
  }
}, 600_000);

// These reach a leaf cluster that loses one server (49) or its routes (2), a paused hub whose name
// has two addresses (5), a hub cluster that a starting server renames (30), and a paused leaf node
// whose queue group has another member beside a plain subscriber (140).
// They end with a reload that removes routes (2, 49) and a failover with a late INFO (30).
test.each(pickedSeeds([2, 5, 30, 49, 140]))(
  "seed %d, which once found a fault, passes",
  play,
  120_000,
);
