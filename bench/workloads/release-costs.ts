// Compares the CPU time of ordinary operations in the working tree with the previous release, and
// exits with 1 if one has regressed. Its arguments are passed to bench/costs.

import { exitWith, root } from "../support/arguments.ts";
import { generator } from "../support/generators.ts";
import { compiled, previousRelease } from "../support/release-builds.ts";

const maxRatio = 1.3;
/** One round of a large row is long enough to warm a server up. */
const passes = [
  { size: "usual", warm: 4, rounds: 3 },
  { size: "x10", warm: 0, rounds: 1 },
] as const;

/** Prints the table, and returns the rows that failed or cost too much. */
async function rejectedRows(command: string[]): Promise<string[]> {
  const costs = Bun.spawn(command);
  let table = "";
  for await (const text of costs.stdout.pipeThrough(new TextDecoderStream())) {
    process.stdout.write(text);
    table += text;
  }
  const lines = table
    .split("\n")
    .filter((line) => line.endsWith(" ABOVE") || line.includes(" FAILED on "));
  if ((await costs.exited) !== (lines.length > 0 ? 1 : 0)) {
    exitWith("bench/costs did not finish");
  }
  return lines.map((line) => line.slice(0, line.indexOf(" ")));
}

const servers = [compiled(root), previousRelease()];
for (const { size, warm, rounds } of passes) {
  const flags = [`-max=${maxRatio}`, `-warm=${warm}`, `-rounds=${rounds}`];
  const program = [generator("costs"), ...flags, ...process.argv.slice(2)];
  const suspects = await rejectedRows([...program, "-reuse", `-size=${size}`, ...servers]);
  if (suspects.length > 0) {
    // The speed of a virtual CPU varies by more than the limit from one run to the next. Builds
    // that run at the same time on one CPU see the same speed.
    const confirmed = await rejectedRows([
      ...["taskset", "-c", "0", ...program, "-together"],
      ...["-runs=3", `-rounds=${2 * rounds}`, `-only=${suspects.join()}`, ...servers],
    ]);
    process.exitCode ||= confirmed.length > 0 ? 1 : 0;
  }
}
