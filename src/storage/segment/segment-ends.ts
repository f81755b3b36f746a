// Builds the header of a new segment and writes the footer of a finished one.

import { SequenceSet } from "../../base/sequence-set.ts";
import type { LogDeps } from "../log/log-deps.ts";
import type { RecordChecksum } from "../log/record-checksum.ts";
import type { Segment } from "./segment.ts";
import { encodeFooter } from "./segment-footer.ts";
import { encodeHeader } from "./segment-header.ts";
import type { SegmentReader } from "./segment-reader.ts";

export interface Beginning {
  readonly salt: bigint;
  /** The log's first live sequence. */
  readonly firstSequence: number;
  /** The offset at which the previous segment's records end; 0 if there is no previous segment. */
  readonly previousEnd: number;
  readonly checksum: RecordChecksum;
}

export function beginning(segment: Segment, log: Beginning): Uint8Array {
  const { salt, previousEnd, checksum } = log;
  return encodeHeader(
    {
      isSealed: segment.isSealed,
      isCompacted: false,
      salt,
      number: segment.number,
      lastNumber: segment.lastNumber,
      firstSequence: Math.min(log.firstSequence, segment.firstSequence),
      nextSequence: segment.firstSequence,
      previousEnd,
    },
    checksum,
  );
}

/** Writes the footer of a finished segment. It is only an optimization, so it is not synced. Throws DiskError. */
export function writeEnding(
  { checksum, files }: LogDeps,
  reader: SegmentReader,
  finished: Segment | null,
  nextSequence: number,
): void {
  const table = finished?.table ?? null;
  if (finished === null || table === null) {
    return;
  }
  const { removedBelow } = finished;
  // Derived from the next sequence, so that it is correct even if the last messages are unreadable.
  const lastSequence = nextSequence - 1;
  const removed = finished.removed ?? new SequenceSet();
  const footer = encodeFooter(
    { table, removed, removedBelow, lastSequence },
    reader.salt,
    checksum,
  );
  files.file(finished.path).write(footer, 0, footer.length, finished.end);
  reader.keepTable(finished, table);
}
