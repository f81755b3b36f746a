// Runs seeded cluster simulations with every kind of failure.

import { test } from "bun:test";
import { seeds } from "../../support/seeds.ts";
import { runCluster } from "./cluster-run.ts";
import { SuperclusterWorld } from "./supercluster-world.ts";

test("random clusters deliver messages once and in order, and recover from faults", async () => {
  for (const seed of seeds(100)) {
    await runCluster(seed);
  }
}, 600_000);

test("random superclusters deliver messages once and in order, recover, and prefer local queue members", async () => {
  for (const seed of seeds(100)) {
    await runCluster(seed, new SuperclusterWorld(seed));
  }
}, 600_000);
