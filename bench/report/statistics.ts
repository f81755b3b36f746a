// Summarizes repeated measurements. A ratio is computed within each pair of runs, so that a change
// in the machine's speed between pairs cancels out.

import type { Run } from "../support/harness.ts";
import { median } from "../support/table.ts";

/** The names of two contestants. */
export type Pair = readonly [mine: string, theirs: string];
export type Outcome = "faster" | "level" | "slower";

export interface Spread {
  readonly median: number;
  readonly min: number;
  readonly max: number;
}

export function spreadOf(values: readonly number[]): Spread {
  return { median: median(values), min: Math.min(...values), max: Math.max(...values) };
}

/** Returns a ratio for each run in which both contestants have the figure. */
export function ratiosOf(runs: readonly Run[], [mine, theirs]: Pair, figure: string): number[] {
  return runs
    .map((run) => Number(run[mine]?.[figure]) / Number(run[theirs]?.[figure]))
    .filter((ratio) => Number.isFinite(ratio) && ratio > 0);
}

function digits(ratio: number): string {
  return ratio.toFixed(ratio >= 10 ? 1 : 2);
}

/** Classifies a ratio of rates by its range as printed, so that a range from 1.00 is level. */
export function outcomeOf({ min, max }: Spread): Outcome {
  if (Number(digits(min)) > 1) {
    return "faster";
  }
  return Number(digits(max)) < 1 ? "slower" : "level";
}

export function rangeText({ min, max }: Spread): string {
  return digits(min) === digits(max) ? `${digits(min)}x` : `${digits(min)}–${digits(max)}x`;
}

export function ratioText(ratio: Spread): string {
  return `${digits(ratio.median)}x (${digits(ratio.min)}–${digits(ratio.max)})`;
}
