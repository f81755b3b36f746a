// Decides when a segment is full and when it is sparse enough to compact. Large streams get large
// segments, to limit the number of files; small streams get small ones, so that the space of
// removed messages is released soon.

import type { Segment } from "./segment.ts";

export interface SegmentLimits {
  /** A segment is never full below this size. */
  readonly minBytes: number;
  /** A segment is always full at this size. */
  readonly maxBytes: number;
  /** Between those sizes, a segment must be at least this old to be full. */
  readonly minMillis: number;
}

export const segmentLimits: SegmentLimits = {
  minBytes: 1 << 20,
  maxBytes: 1 << 25,
  minMillis: 1000,
};

/** Between the size limits, a segment is full when it reaches 1/`share` of the log's live bytes. */
const share = 4;
/**
 * A segment with this many tombstones is full, because its footer lists them and is written in one
 * turn.
 */
const fullTombstones = 65_536;
/** A segment is sparse when less than 1/`sparseShare` of its bytes are live. */
const sparseShare = 2;
/** On a full volume, a segment is compacted when this share of it is removed messages. */
const minGapShare = 1 / 16;
/** Smaller segments are not worth compacting. */
const minSparseBytes = 4096;
/** A compacted segment is a remnant below 1/`remnantShare` of the smallest full segment. */
const remnantShare = 8;

export function isSegmentFull(
  limits: SegmentLimits,
  { end: bytes, tombstones }: Pick<Segment, "end" | "tombstones">,
  liveBytes: number,
  ageMillis: number,
): boolean {
  return (
    bytes >= limits.maxBytes ||
    tombstones >= fullTombstones ||
    (bytes >= limits.minBytes && bytes * share >= liveBytes && ageMillis >= limits.minMillis)
  );
}

/** What a compaction has left counts however small it is, so that such files are merged. */
export function isSparse({ liveBytes, keptBytes, end }: Segment): boolean {
  return liveBytes * sparseShare < end && (end >= minSparseBytes || keptBytes > 0);
}

/** Whether a segment that is not sparse is still worth compacting on a full volume. */
export function hasGaps({ keptBytes, end }: Segment, liveBytes: number): boolean {
  return end - liveBytes - keptBytes > Math.max(end * minGapShare, minSparseBytes);
}

/** The size of a copy of the live records. In a compressed segment they may exceed its file. */
export function copiedBytesOf(segments: readonly Segment[]): number {
  return segments.reduce((sum, { liveBytes, end }) => sum + Math.min(liveBytes, end), 0);
}

/**
 * Remnants are merged even if all their messages are live. Otherwise every message that outlives
 * its neighbours would keep a file.
 */
export function isRemnant(
  limits: SegmentLimits,
  { isCompacted, end, liveBytes }: Segment,
): boolean {
  return isCompacted && Math.max(end, liveBytes) * remnantShare < limits.minBytes;
}

/**
 * Whether a sparse segment would shrink enough on its own. Its tombstones are needed until the
 * log's first sequence has passed them.
 */
export function wouldShrink(segment: Segment, liveBytes: number, firstSequence: number): boolean {
  const { keptBytes, end, removed } = segment;
  if (end < minSparseBytes) {
    return false;
  }
  return (
    (liveBytes + keptBytes) * sparseShare < end ||
    (removed !== null && removed.size > 0 && removed.nextPresent(firstSequence) < 0)
  );
}
