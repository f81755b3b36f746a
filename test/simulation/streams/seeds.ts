// Runs many seeds of the whole-server simulation, and prints each failure with its history:
//
//   bun test/simulation/streams/seeds.ts FIRST COUNT [STORY]
//
// Without a story, the seed decides it. The exit code is 1 if a seed failed.

import { type AnyStory, runOf } from "./stories.ts";

/** WASM memories hide the garbage from the collector's heuristics, so it is called by hand. */
const collectEvery = 8;
const reportEvery = 100;

const [first = 1, count = 100] = process.argv.slice(2, 4).map(Number);
const story = process.argv[4] as AnyStory | undefined;
const failed: number[] = [];

for (let done = 1; done <= count; done++) {
  const seed = first + done - 1;
  const run = runOf(seed, story);
  try {
    await run.run();
  } catch (failure) {
    failed.push(seed);
    process.stdout.write(`\nseed ${seed}: ${String(failure)}\n  ${run.history.join("\n  ")}\n`);
  }
  if (done % collectEvery === 0) {
    Bun.gc(true);
  }
  if (done % reportEvery === 0 || done === count) {
    const { user, system } = process.cpuUsage();
    const cost = `${Math.round((user + system) / 1000 / done)} CPU-ms each`;
    process.stdout.write(`\n${done} seeds, ${cost}, ${failed.length} failed ${failed.join(" ")}\n`);
  }
}
process.exit(failed.length > 0 ? 1 : 0);
