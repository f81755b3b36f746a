// Runs many seeds of the tiered storage simulation, and prints each failure with its history and
// how often each event occurred:
//
//   bun test/simulation/tier/seeds.ts FIRST COUNT
//
// The exit code is 1 if a seed failed.

import { runSeeds } from "../run-seeds.ts";
import { TierRun } from "./tier-run.ts";

const counts = new Map<string, number>();
const code = await runSeeds((seed) => new TierRun(seed, counts));
const lines = [...counts].map(([event, count]) => `${event}: ${count}`);
process.stdout.write(`${lines.sort().join(", ")}\n`);
process.exit(code);
