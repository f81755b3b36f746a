// Runs the rows of a benchmark on each server in turn, and prints the medians side by side. A run
// that fails is reported and sets the exit code, and the other runs continue.

import { amount, median, ratio, table } from "./table.ts";

export interface Contestant {
  readonly name: string;
  readonly command: readonly string[];
  /**
   * Settings for the `jetstream` block. Only the Go client's workloads and the bursts apply them.
   */
  readonly jetstream?: string;
}

/** Values by their name and unit. */
export type Figures = Readonly<Record<string, number>>;
/** The figures of one run of a row, by the name of the contestant. */
export type Run = Readonly<Record<string, Figures>>;

export interface Row {
  readonly name: string;
  /**
   * Starts fresh servers and measures them. Returns no figures if the row does not apply to the
   * contestant.
   */
  readonly measure: (contestant: Contestant) => Figures | Promise<Figures>;
}

/** Reports a failure, and returns the figure that marks its run. */
export function failed(reason: unknown): Figures {
  process.stderr.write(`  FAILED: ${reason}\n`);
  process.exitCode = 1;
  return { failed: 1 };
}

export async function runOnce(row: Row, contestants: readonly Contestant[]): Promise<Run> {
  const run: Record<string, Figures> = {};
  for (const contestant of contestants) {
    process.stderr.write(`${Math.round(process.uptime())} s: ${row.name}: ${contestant.name}\n`);
    run[contestant.name] = await Promise.try(() => row.measure(contestant)).catch(failed);
  }
  return run;
}

/** Returns a figure's value in each run that measured it. */
export function samplesOf(runs: readonly Run[], contestant: string, figure: string): number[] {
  return runs.map((run) => run[contestant]?.[figure] ?? Number.NaN).filter(Number.isFinite);
}

export async function compare(
  rows: readonly Row[],
  contestants: readonly Contestant[],
  count: number,
): Promise<void> {
  const lines: string[][] = [];
  const names = contestants.map(({ name }) => name);
  for (const row of rows) {
    const runs: Run[] = [];
    while (runs.length < count) {
      runs.push(await runOnce(row, contestants));
    }
    for (const figure of new Set(runs.flatMap((run) => Object.values(run).flatMap(Object.keys)))) {
      const values = names.map((name) => median(samplesOf(runs, name, figure)));
      const [first = 0, ...others] = values;
      if (values.some(Number.isFinite)) {
        lines.push([
          `${row.name}: ${figure}`,
          ...values.map(amount),
          ...others.map((other) => ratio(first, other)),
        ]);
      }
    }
  }
  const head = ["Measurement", ...names, ...names.slice(1).map((name) => `${names[0]} / ${name}`)];
  process.stdout.write(`\n${table(head, lines)}\n`);
}
