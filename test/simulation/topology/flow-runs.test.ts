// Random topologies that are disturbed under traffic, each from one seed.

import { expect, test } from "bun:test";
import { seeds } from "../../support/seeds.ts";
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
  for (const seed of seeds(20)) {
    await play(seed);
  }
}, 600_000);
