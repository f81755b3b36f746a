// Describes a batch of a segmented log between its encoding and its write, and finishes the segment
// before a batch that begins a new one.

import { atOnce } from "../../base/gradual.ts";
import { SequenceSet } from "../../base/sequence-set.ts";
import type { Sealer } from "../crypto/sealing.ts";
import { minStoredRatio } from "../segment/record-heads.ts";
import type { Segment } from "../segment/segment.ts";
import { encodeFooter } from "../segment/segment-footer.ts";
import type { SegmentReader } from "../segment/segment-reader.ts";
import type { StoredPage } from "../segment/segment-table.ts";
import { encodeHeads } from "../segment/stored-heads.ts";
import type { LogDeps } from "./log-deps.ts";
import type { EncodedRecords } from "./log-writer.ts";

/** A batch that takes no more changes. */
export interface ClosedBatch {
  readonly records: EncodedRecords;
  readonly ticket: number;
  /** Null unless the batch begins its segment's file. */
  readonly header: Uint8Array | null;
  /** The previous segment, if it still needs its footer. */
  readonly finished: Segment | null;
}

/**
 * Writes the heads and the footer. They are only optimizations, so they are not synced. Throws
 * DiskError.
 */
export function finishSegment(
  { files, checksum, space }: LogDeps,
  reader: SegmentReader,
  sealer: Sealer | null,
  finished: Segment,
  next: Segment,
): void {
  const { table, removedBelow } = finished;
  if (table !== null) {
    const pages = reader.heads.takeFinished(finished.firstSequence, next.firstSequence);
    const parts: Uint8Array[] = [];
    const stored: StoredPage[] = [];
    let offset = finished.end;
    for (const page of space.isLow ? [] : pages) {
      const record = encodeHeads(page, sealer, reader.salt, checksum);
      const { length } = record;
      // The records may be compressed much better than their heads.
      if ((offset + length - finished.end) * minStoredRatio > finished.end) {
        break;
      }
      parts.push(record);
      stored.push({ first: page.first, end: page.end, offset, length });
      offset += length;
    }
    table.heads = stored;
    // Derived from the next sequence, so that it is correct even if the last messages are
    // unreadable.
    const lastSequence = next.firstSequence - 1;
    const removed = finished.removed ?? new SequenceSet();
    const contents = { table, removed, removedBelow, lastSequence };
    parts.push(atOnce(encodeFooter(contents, reader.salt, checksum)));
    files.file(finished.path).writeAll(parts, finished.end);
    reader.keepTable(finished, table);
  }
}
