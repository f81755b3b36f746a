// Stores and compares the configured starts of a source, `opt_start_seq` and `opt_start_time`.
// Applications compute them whenever they declare a stream, so a start is often not a request to
// move.

import { bigNanosPerMicro } from "../../../base/time-units.ts";
import type { StreamSourceConfig } from "../config/stream-config.ts";
import type { OriginHistory } from "./origin-history.ts";

/** A position remembers its first configured start and the latest ones, this many in all. */
export const maxStarts = 16;

const timeMark = "@";

/** The parts of a position that a start is compared with. */
export interface Progress {
  readonly sequence: number;
  readonly from: number;
  readonly starts: readonly string[];
  readonly history: OriginHistory;
}

/** The configured start in its stored form, which is "" if there is none. */
export function startOf({ optStartSequence, optStartTimeNanos }: StreamSourceConfig): string {
  if (optStartSequence > 0n) {
    return String(optStartSequence);
  }
  return optStartTimeNanos === null ? "" : `${timeMark}${optStartTimeNanos}`;
}

/** 0 unless the start is a sequence. */
export function sequenceIn(start: string): number {
  return /^\d{1,20}$/.test(start) ? Number(start) : 0;
}

/** In nanoseconds. Null unless the start is a time. */
export function timeIn(start: string): bigint | null {
  return /^@-?\d{1,30}$/.test(start) ? BigInt(start.slice(timeMark.length)) : null;
}

/** Appends a start. The absence of one is recorded only as the first. */
export function withStart(starts: readonly string[], start: string): readonly string[] {
  const [first, ...later] = starts;
  if (first === undefined) {
    return [start];
  }
  if (start === "" || start === starts.at(-1)) {
    return starts;
  }
  return [first, ...later.filter((one) => one !== start).slice(2 - maxStarts), start];
}

/** The first origin sequence that is still to be copied, or 0 if the origin has never responded. */
export function nextOf({ sequence, from }: Progress): number {
  return sequence > 0 ? sequence + 1 : from;
}

/** Whether beginning at this start could skip messages that the position has yet to copy. */
export function isForward(start: string, position: Progress): boolean {
  const next = nextOf(position);
  const nanos = timeIn(start);
  if (next === 0 || nanos === null) {
    return next > 0 && sequenceIn(start) > next;
  }
  const first = timeIn(position.starts[0] ?? "");
  if (first !== null && nanos <= first) {
    return false;
  }
  return position.sequence === 0 || nanos / bigNanosPerMicro > position.history.lastMicros;
}
