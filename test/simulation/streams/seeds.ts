// Runs many seeds of the whole-server simulation, and prints each failure with its history:
//
//   bun test/simulation/streams/seeds.ts FIRST COUNT [STORY]
//
// Without a story, the seed decides it. The exit code is 1 if a seed failed.

import { runSeeds } from "../run-seeds.ts";
import { type AnyStory, runOf } from "./runs/stories.ts";

const story = process.argv[4] as AnyStory | undefined;
process.exit(await runSeeds((seed) => runOf(seed, story)));
