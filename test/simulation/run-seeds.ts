// Runs the seeds that the command line names (FIRST COUNT), and prints each failure with its
// history.

export interface SeededRun {
  readonly history: readonly string[];
  run(): Promise<void>;
}

/** WASM memories hide the garbage from the collector's heuristics, so it is called by hand. */
const collectEvery = 8;
const reportEvery = 100;

/** Returns the exit code, which is 1 if a seed failed. */
export async function runSeeds(runOf: (seed: number) => SeededRun): Promise<number> {
  const [first = 1, count = 100] = process.argv.slice(2, 4).map(Number);
  const failed: number[] = [];
  for (let done = 1; done <= count; done++) {
    const seed = first + done - 1;
    const run = runOf(seed);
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
      process.stdout.write(
        `\n${done} seeds, ${cost}, ${failed.length} failed ${failed.join(" ")}\n`,
      );
    }
  }
  return failed.length > 0 ? 1 : 0;
}
