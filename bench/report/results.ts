// Defines the saved results of bench/report.ts, and measures the runs that they lack.

import { type Contestant, type Row, type Run, runOnce } from "../support/harness.ts";

/** A rate with fewer pairs of runs is not published. */
export const minPairs = 5;

export interface Results {
  /** The SHA-256 of Midge and of nats-server, so that the results of two builds are never mixed. */
  readonly checksums: readonly string[];
  readonly builds: string;
  readonly machine: string;
  readonly date: string;
  /** How often each rate is to be measured. */
  readonly pairs: number;
  /** The load of other processes after each run. */
  readonly busyCores: number[];
  /** The row and the contestant of each failure, even if a later attempt succeeded. */
  readonly failures: string[];
  /** The runs in which every contestant succeeded. */
  readonly rows: Record<string, readonly Run[]>;
}

export interface PlannedRow extends Row {
  /** Contestants that are compared with each other are adjacent. */
  readonly contestants: readonly Contestant[];
  /** Limits the repetitions of a slow row that measures no rate. */
  readonly maxRuns?: number;
}

export function missingRuns({ pairs, rows }: Results, row: PlannedRow): number {
  return Math.min(pairs, row.maxRuns ?? pairs) - (rows[row.name]?.length ?? 0);
}

/**
 * Attempts each missing run once. It makes passes over all rows, so that a slow minute of the
 * machine affects only one run of a row, and reverses the contestants in every second run.
 */
export async function measureMissing(
  results: Results,
  rows: readonly PlannedRow[],
  afterRun: () => Promise<void>,
): Promise<void> {
  const passes = Array.from({ length: results.pairs }, (_, pass) =>
    rows.filter((row) => pass < missingRuns(results, row)),
  );
  for (const row of passes.flat()) {
    const earlier = results.rows[row.name] ?? [];
    const order = earlier.length % 2 === 0 ? row.contestants : row.contestants.toReversed();
    const run = await runOnce(row, order);
    const failed = order.filter(({ name }) => run[name]?.["failed"]);
    results.failures.push(...failed.map(({ name }) => `"${row.name}" on ${name}`));
    if (failed.length === 0) {
      results.rows[row.name] = [...earlier, run];
    }
    await afterRun();
  }
}
