// Goes over the records of segments in order and gives each message that still counts to whoever rebuilds what is known
// of them; and tells of those that must have stood where nothing can be read.

import type { SequenceSet } from "../../base/sequence-set.ts";
import type { Segment } from "../segment/segment.ts";
import type { SegmentReader } from "../segment/segment-reader.ts";
import {
  fieldOffset,
  maxSkippedSequences,
  readUint64,
  recordKind,
  recordOverhead,
} from "./record.ts";
import type { RecordVisitor } from "./record-walk.ts";

export interface RecoveryVisitor {
  /** A whole record of a message, right and not removed; in order of sequence. */
  message(bytes: Uint8Array, view: DataView, at: number): void;
  /** The next message has at least this sequence. The time is that of the last message until then; 0 is not known. */
  skipped(next: number, timeMicros: number, restNanos: number): void;
  /** Messages that were stored and cannot be read. */
  lost(first: number, last: number): void;
}

export interface WalkRules {
  /** What the log's tombstones say. */
  readonly removed: SequenceSet;
  readonly removedBelow: number;
  /** Messages that count even if a tombstone covers them. */
  readonly kept: SequenceSet;
  /** Other replicas can tell lost from removed, so every sequence that damage may have hit is reported as lost. */
  readonly isReplicated: boolean;
}

/** More sequences are not believed to be missing before a message: its number must be wrong. */
const plausibleGap = 1_000_000;

export class LogWalk implements RecordVisitor {
  readonly #reader: SegmentReader;
  readonly #removed: SequenceSet;
  readonly #removedBelow: number;
  readonly #kept: SequenceSet;
  readonly #isReplicated: boolean;
  readonly #visitor: RecoveryVisitor;
  #segment: Segment | null = null;
  /** What the next message should be. */
  #next: number;
  /** A stretch that cannot be read, not accounted for yet: its bytes, and what its first record seems to be. */
  #pendingBytes = 0;
  #pendingSequence = 0;
  #mayBeChange = false;
  #isPendingMessage = false;
  damagedBytes = 0;

  constructor(
    reader: SegmentReader,
    { removed, removedBelow, kept, isReplicated }: WalkRules,
    next: number,
    visitor: RecoveryVisitor,
  ) {
    this.#reader = reader;
    this.#removed = removed;
    this.#removedBelow = removedBelow;
    this.#kept = kept;
    this.#isReplicated = isReplicated;
    this.#next = next;
    this.#visitor = visitor;
  }

  get nextSequence(): number {
    return this.#next;
  }

  /** What comes now stands in this segment. */
  enter(segment: Segment): void {
    if (segment.firstSequence > this.#next) {
      // Whole segments are missing, or their ends.
      this.#account(segment.firstSequence - 1);
    } else {
      this.#accountUnknown(segment.firstSequence);
    }
    this.#segment = segment;
  }

  /** What comes now stands in this segment, behind what is known of it. */
  resume(segment: Segment): void {
    this.#segment = segment;
  }

  /** The log ends here. */
  end(): void {
    // If nothing else tells of the numbers that were given, tombstones do.
    let given = 0;
    if (this.#pendingBytes > 0) {
      this.#removed.eachRun((_first, last) => {
        given = last;
        return true;
      });
    }
    if (given >= this.#next) {
      this.#account(given);
    }
    this.#accountUnknown(Number.MAX_SAFE_INTEGER);
  }

  record(bytes: Uint8Array, view: DataView, at: number): void {
    const isOpen = this.#reader.each(bytes, view, at, (inner, innerView, place) => {
      this.#inner(inner, innerView, place);
    });
    if (!isOpen) {
      // A frame tells the last sequence in it.
      this.#pendingBytes += view.getUint32(at, true);
      this.#account(readUint64(view, at + fieldOffset.timeMicros));
    }
  }

  damaged(bytes: Uint8Array, view: DataView, from: number, to: number): void {
    if (this.#pendingBytes === 0) {
      const isHead = from + recordOverhead <= to;
      const length = isHead ? view.getUint32(from, true) : 0;
      const kind = bytes[from + fieldOffset.kind] ?? 0;
      this.#mayBeChange = to - from === recordOverhead || (length === recordOverhead && kind > 1);
      this.#isPendingMessage = kind === recordKind.message && !this.#mayBeChange;
      this.#pendingSequence = isHead
        ? this.#reader.sequenceThatFits(bytes, from, to, this.#next) ||
          readUint64(view, from + fieldOffset.sequence)
        : 0;
    }
    this.#pendingBytes += to - from;
  }

  #inner(bytes: Uint8Array, view: DataView, at: number): void {
    const kind = bytes[at + fieldOffset.kind];
    const sequence = readUint64(view, at + fieldOffset.sequence);
    if (kind === recordKind.skipped) {
      this.#accountUnknown(sequence);
      this.#next = Math.max(this.#next, sequence);
      this.#skip(sequence, view, at);
    } else if (kind === recordKind.message || kind === recordKind.erased) {
      this.#message(bytes, view, at, sequence);
    } else if (kind === recordKind.footer && this.#pendingBytes > 0 && sequence >= this.#next) {
      // The segment was finished: this was the last message in it, unless that could not be read even then.
      this.#account(sequence);
    }
  }

  #message(bytes: Uint8Array, view: DataView, at: number, sequence: number): void {
    if (sequence < this.#next) {
      return;
    }
    this.#accountBefore(sequence, view.getUint16(at + fieldOffset.leftOut, true));
    this.#next = sequence + 1;
    const segment = this.#segment;
    if (segment !== null) {
      segment.lastSequence = sequence;
    }
    const isLive =
      bytes[at + fieldOffset.kind] === recordKind.message &&
      ((sequence >= this.#removedBelow && !this.#removed.has(sequence)) ||
        this.#kept.has(sequence));
    if (isLive) {
      if (segment !== null) {
        segment.live++;
        segment.liveBytes += view.getUint32(at, true);
      }
      this.#visitor.message(bytes, view, at);
    } else {
      this.#skip(sequence + 1, view, at);
    }
  }

  /** A record that stands for messages that are not there any more tells of their time all the same. */
  #skip(next: number, view: DataView, at: number): void {
    const timeMicros = readUint64(view, at + fieldOffset.timeMicros);
    this.#visitor.skipped(next, timeMicros, view.getUint16(at + fieldOffset.restNanos, true));
  }

  /** A message behind what cannot be read tells how many there must have been. */
  #accountBefore(sequence: number, leftOut: number): void {
    if (this.#pendingBytes === 0) {
      return;
    }
    if (leftOut === maxSkippedSequences) {
      this.#accountUnknown(sequence);
    } else {
      this.#account(sequence - leftOut - 1);
    }
  }

  /** Nobody tells how many messages cannot be read: as many as the first of them says, if it can be believed. */
  #accountUnknown(behind: number): void {
    if (this.#pendingBytes === 0) {
      return;
    }
    if (this.#isReplicated) {
      // At the end of the log a wrong guess would use up a sequence. The Raft log or a snapshot brings what is really missing there.
      const isNextMessage = this.#isPendingMessage && this.#pendingSequence === this.#next;
      const last = isNextMessage ? this.#next : this.#next - 1;
      this.#account(behind < Number.MAX_SAFE_INTEGER ? behind - 1 : last);
      return;
    }
    const sequence = this.#pendingSequence;
    const isPlausible =
      sequence >= this.#next && sequence < behind && sequence - this.#next < plausibleGap;
    const last = isPlausible ? sequence : Math.min(this.#next, behind - 1);
    this.#account(this.#mayBeChange ? this.#next - 1 : last);
  }

  /** All up to `last` are missing; what was removed is not missed, and not the bytes that held nothing else. */
  #account(last: number): void {
    const sequence = this.#pendingSequence;
    // Numbers before the first one that cannot be read were left out, if that one can be believed.
    const isBelieved = this.#pendingBytes > 0 && sequence <= last && !this.#isReplicated;
    const first = isBelieved ? sequence : this.#next;
    const from = Math.max(this.#next, this.#removedBelow, first);
    let isMissed = last < this.#next;
    for (let at = this.#removed.nextAbsent(from); at <= last; ) {
      const removed = this.#removed.nextPresent(at);
      const end = removed < 0 ? last : Math.min(last, removed - 1);
      this.#visitor.lost(at, end);
      isMissed = true;
      at = this.#removed.nextAbsent(end + 1);
    }
    this.damagedBytes += isMissed ? this.#pendingBytes : 0;
    this.#pendingBytes = 0;
    this.#next = Math.max(this.#next, last + 1);
    this.#visitor.skipped(this.#next, 0, 0);
  }
}
