// Runs seeded leaf node simulations with every kind of failure.

import { test } from "bun:test";
import { seeds } from "../../support/seeds.ts";
import { runCluster } from "../cluster/cluster-run.ts";
import { LeafnodeWorld } from "./leafnode-world.ts";

test("random leaf node trees deliver messages once and in order, and recover from faults", async () => {
  for (const seed of seeds(50)) {
    await runCluster(seed, new LeafnodeWorld(seed));
  }
}, 600_000);

test("a queue message for a leaf node that was just lost may be overtaken, but is not repeated", async () => {
  const seed = 199_913_787;
  await runCluster(seed, new LeafnodeWorld(seed));
});
