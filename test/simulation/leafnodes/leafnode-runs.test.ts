// Runs seeded leaf node simulations with every kind of failure. MIDGE_SEEDS sets the number of seeds and MIDGE_FIRST_SEED the
// first.

import { test } from "bun:test";
import { runCluster } from "../cluster/cluster-run.ts";
import { LeafnodeWorld } from "./leafnode-world.ts";

const seeds = Number(process.env["MIDGE_SEEDS"] ?? 50);
const firstSeed = Number(process.env["MIDGE_FIRST_SEED"] ?? 1);

test(`${seeds} random leaf node trees deliver messages once and in order, and recover from faults`, async () => {
  for (let seed = firstSeed; seed < firstSeed + seeds; seed++) {
    await runCluster(seed, new LeafnodeWorld(seed));
  }
}, 600_000);
