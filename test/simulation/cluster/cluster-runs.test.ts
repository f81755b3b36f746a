// Runs seeded cluster simulations with every kind of failure. MIDGE_SEEDS sets the number of seeds and MIDGE_FIRST_SEED the
// first.

import { test } from "bun:test";
import { runCluster } from "./cluster-run.ts";
import { SuperclusterWorld } from "./supercluster-world.ts";

const seeds = Number(process.env["MIDGE_SEEDS"] ?? 100);
const firstSeed = Number(process.env["MIDGE_FIRST_SEED"] ?? 1);

test(`${seeds} random clusters deliver messages once and in order, and recover from faults`, async () => {
  for (let seed = firstSeed; seed < firstSeed + seeds; seed++) {
    await runCluster(seed);
  }
}, 600_000);

test(`${seeds} random superclusters deliver messages once and in order, recover, and prefer local queue members`, async () => {
  for (let seed = firstSeed; seed < firstSeed + seeds; seed++) {
    await runCluster(seed, new SuperclusterWorld(seed));
  }
}, 600_000);
