// Keeps the in-memory state of one segment file: its sequence range, live counts and cached blocks.
// It also derives the file's name and header, but performs no I/O.

import { SequenceSet } from "../../base/sequence-set.ts";
import type { Block } from "../block/block.ts";
import type { RecordChecksum } from "../log/record-checksum.ts";
import type { Load } from "./cold-reads.ts";
import { encodeHeader, headerBytes, type SegmentHeader } from "./segment-header.ts";
import type { SegmentTable } from "./segment-table.ts";

export interface SegmentOrigin {
  readonly number: number;
  readonly lastNumber: number;
  readonly path: string;
  readonly isSealed: boolean;
  readonly firstSequence: number;
}

export class Segment {
  readonly number: number;
  /** After compaction, this segment covers the segment numbers from `number` to `lastNumber`. */
  readonly lastNumber: number;
  readonly path: string;
  readonly isSealed: boolean;
  /**
   * No message in this segment has a lower sequence. It is lowered when a message is restored whose
   * own segment was deleted.
   */
  firstSequence: number;
  /** The sequence of the segment's last message; 0 if it has none. */
  lastSequence = 0;
  /** The offset at which the records end. */
  end: number = headerBytes;
  /** The number of live messages, and the total size of their records. */
  live = 0;
  liveBytes = 0;
  /** Null if the table has not been loaded or was evicted. */
  table: SegmentTable | null = null;
  readonly blocks: Map<number, Block> = new Map();
  /** The loads of cold ranges, by file offset. Null if there are none. */
  loads: Map<number, Load> | null = null;
  /** True once a message has been read from the segment. */
  wasRead = false;
  /** The removals in this segment's tombstones. For a finished segment, null means unknown. */
  removed: SequenceSet | null = null;
  removedBelow = 0;
  /** The number of tombstones written since the log was opened. */
  tombstones = 0;
  /**
   * Records that the file lacks and that were restored, by sequence. They are kept here until the
   * segment is rewritten.
   */
  restored: Map<number, Uint8Array<ArrayBuffer>> | null = null;
  /** True if a compaction wrote the file. */
  isCompacted = false;
  /** A compaction since startup has left out all messages below this sequence. */
  compactedBelow = 0;
  /**
   * What a compaction since startup had to keep besides messages, mostly tombstones for earlier
   * segments.
   */
  keptBytes = 0;
  /** True once damage in the file has been found and reported. */
  isDamaged = false;
  /**
   * True once the scrubber has identified all messages lost to the damage. It then skips the
   * segment until the next startup.
   */
  isExamined = false;
  /**
   * True if no more missing messages are expected to be restored, so that the segment may be
   * rewritten despite its damage.
   */
  isRepaired = false;

  constructor(origin: SegmentOrigin) {
    this.number = origin.number;
    this.lastNumber = origin.lastNumber;
    this.path = origin.path;
    this.isSealed = origin.isSealed;
    this.firstSequence = origin.firstSequence;
  }

  noteRemoved(first: number, last: number): void {
    this.tombstones++;
    this.removed ??= new SequenceSet();
    if (first === last) {
      this.removed.add(first);
    } else {
      this.removed.addRange(first, last);
    }
  }
}

const suffix = ".log";
const nameDigits = 10;

export function segmentName(number: number): string {
  return `${String(number).padStart(nameDigits, "0")}${suffix}`;
}

/** Returns null for a file name that is not that of a segment. */
export function segmentNumber(name: string): number | null {
  const match = /^(\d{10})\.log$/.exec(name);
  return match?.[1] === undefined ? null : Number(match[1]);
}

/**
 * Encodes the header of a segment that is written by appending. `firstSequence` is the log's first
 * live sequence.
 */
export function headerOf(
  segment: SegmentOrigin,
  {
    salt,
    firstSequence,
    previousEnd,
  }: Pick<SegmentHeader, "salt" | "firstSequence" | "previousEnd">,
  checksum: RecordChecksum,
): Uint8Array {
  const { number, lastNumber, isSealed, firstSequence: nextSequence } = segment;
  const own = { number, lastNumber, isSealed, isCompacted: false, nextSequence };
  const log = { salt, previousEnd, firstSequence: Math.min(firstSequence, nextSequence) };
  return encodeHeader({ ...own, ...log }, checksum);
}
