// Runs many seeds of the volume simulation, and prints each failure with its history:
//
//   bun test/simulation/streams/volume-seeds.ts FIRST COUNT

import { runSeeds } from "../run-seeds.ts";
import { VolumeRun } from "./runs/volume-run.ts";

process.exit(await runSeeds((seed) => new VolumeRun(seed)));
