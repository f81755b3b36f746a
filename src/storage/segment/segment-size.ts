// How large a segment gets before the next one is begun: large where much is kept, so that there are few files; small
// where little is, so that what does not count any more goes soon. And when one is so empty that it is written anew.

import type { Segment } from "./segment.ts";

export interface SegmentLimits {
  /** A segment is never finished before it has this size. */
  readonly minBytes: number;
  /** And always when it has this. */
  readonly maxBytes: number;
  /** In between it must have been begun so long ago. */
  readonly minMillis: number;
}

export const segmentLimits: SegmentLimits = {
  minBytes: 1 << 20,
  maxBytes: 1 << 25,
  minMillis: 1000,
};

/** In between, a segment is finished when it is this share of what counts. */
const share = 4;
/** A segment is sparse when less than one of so many bytes counts. */
const sparseShare = 2;
/** Smaller ones are not worth it. */
const minSparseBytes = 4096;

export function isSegmentFull(
  limits: SegmentLimits,
  bytes: number,
  liveBytes: number,
  ageMillis: number,
): boolean {
  return (
    bytes >= limits.maxBytes ||
    (bytes >= limits.minBytes && bytes * share >= liveBytes && ageMillis >= limits.minMillis)
  );
}

export function isSparse(segment: Segment): boolean {
  return segment.end >= minSparseBytes && segment.liveBytes * sparseShare < segment.end;
}
