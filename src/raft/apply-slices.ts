// Divides the committed backlog of a member that is catching up into slices, so that applying it
// does not make one turn long.

import { noBytes } from "./entry.ts";
import type { RaftLog } from "./log.ts";

/** A slice ends with the entry that reaches either limit. */
export const maxSliceEntries = 512;
export const maxSliceBytes: number = 256 * 1024;

export interface EntryCosts {
  /** The fraction of a slice that the entry takes regardless of its length, from 0 to 1. */
  sliceShare?(entry: Uint8Array): number;
  /**
   * Returns true if applying the entry now would wait for the disk. `onLoaded` is then called once,
   * in a later turn.
   */
  load?(entry: Uint8Array, onLoaded: () => void): boolean;
}

/**
 * The index of the first entry after `start` that reaches either limit, or `end` if that comes
 * first.
 */
export function endOfSlice(
  log: RaftLog,
  start: number,
  end: number,
  maxEntries: number,
  maxBytes: number,
  costs?: EntryCosts,
): number {
  const last = Math.min(end, start + maxEntries);
  let index = start;
  for (let bytes = 0; index < last && bytes < maxBytes;) {
    const entry = log.at(++index)?.bytes ?? noBytes;
    bytes += Math.max(entry.length, (costs?.sliceShare?.(entry) ?? 0) * maxBytes);
  }
  return index;
}

export class ApplySlices {
  readonly #onPaused: (resume: () => void) => void;
  readonly #costs: EntryCosts | undefined;
  #isPaused = false;
  /** The end of the backlog when the last slice was taken. */
  #backlogEnd = 0;

  /** `onPaused` must call `resume` in a later turn, and then take the member's actions. */
  constructor(onPaused: (resume: () => void) => void, costs?: EntryCosts) {
    this.#costs = costs;
    this.#onPaused = onPaused;
  }

  /** Whether the last slice has left entries after `applied`. */
  hasRest(applied: number): boolean {
    return applied < this.#backlogEnd;
  }

  /** Returns the index up to which to apply now, between `applied` and `end`. */
  take(log: RaftLog, applied: number, end: number, hasCaughtUp: boolean): number {
    if (this.#isPaused) {
      return applied;
    }
    // Live entries extend the slice, so that the backlog shrinks at any publish rate.
    const start = applied + (hasCaughtUp ? Math.max(0, end - this.#backlogEnd) : 0);
    const index = endOfSlice(log, start, end, maxSliceEntries, maxSliceBytes, this.#costs);
    this.#backlogEnd = end;
    if (index < end) {
      this.#pause();
    }
    return index;
  }

  #pause(): void {
    this.#isPaused = true;
    this.#onPaused(() => {
      this.#isPaused = false;
    });
  }
}
