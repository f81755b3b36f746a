// Describes a batch of a segmented log between its encoding and its write, and finishes the segment
// before a batch that begins a new one.

import { atOnce } from "../../base/gradual.ts";
import { SequenceSet } from "../../base/sequence-set.ts";
import type { Segment } from "../segment/segment.ts";
import { encodeFooter } from "../segment/segment-footer.ts";
import type { SegmentReader } from "../segment/segment-reader.ts";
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

/** Writes the footer. It is only an optimization, so it is not synced. Throws DiskError. */
export function finishSegment(
  { files, checksum }: LogDeps,
  reader: SegmentReader,
  finished: Segment,
  next: Segment,
): void {
  const { table, removedBelow } = finished;
  if (table !== null) {
    // Derived from the next sequence, so that it is correct even if the last messages are
    // unreadable.
    const lastSequence = next.firstSequence - 1;
    const removed = finished.removed ?? new SequenceSet();
    const contents = { table, removed, removedBelow, lastSequence };
    const footer = atOnce(encodeFooter(contents, reader.salt, checksum));
    files.file(finished.path).write(footer, 0, footer.length, finished.end);
    reader.keepTable(finished, table);
  }
}
