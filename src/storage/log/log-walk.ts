// Scans segments in order during recovery. It passes each live message to a visitor that rebuilds
// the index, and reports the messages that must have been in unreadable ranges.

import type { SequenceSet } from "../../base/sequence-set.ts";
import type { Segment } from "../segment/segment.ts";
import type { RecordVisit, SegmentReader } from "../segment/segment-reader.ts";
import {
  fieldOffset,
  maxSkippedSequences,
  readUint64,
  recordKind,
  recordOverhead,
} from "./record.ts";
import type { RecordVisitor } from "./record-walk.ts";

export interface RecoveryVisitor {
  /** Receives the verified record of a live message. Messages arrive in sequence order. */
  message(bytes: Uint8Array, view: DataView, at: number): void;
  /**
   * Reports that the next message has a sequence of at least `next`. The time is that of the
   * previous message, or 0 if unknown.
   */
  skipped(next: number, timeMicros: number, restNanos: number): void;
  /** Reports messages that were stored but are unreadable. */
  lost(first: number, last: number): void;
}

export interface WalkRules {
  /** The removals recorded by the log's tombstones. */
  readonly removed: SequenceSet;
  readonly removedBelow: number;
  /** Messages that are live even if a tombstone covers them. */
  readonly kept: SequenceSet;
  /**
   * Other replicas can tell lost from removed, so every sequence that damage may have hit is
   * reported as lost.
   */
  readonly isReplicated: boolean;
}

/**
 * At the end of the log, a damaged record's sequence is not trusted if it implies a gap this large.
 */
const plausibleGap = 1_000_000;

export class LogWalk implements RecordVisitor {
  readonly #reader: SegmentReader;
  readonly #rules: WalkRules;
  readonly #visitor: RecoveryVisitor;
  #segment: Segment | null = null;
  /** The expected sequence of the next message. */
  #next: number;
  /**
   * An unreadable range that is not yet accounted for: its size, and the apparent sequence and kind
   * of its first record.
   */
  #pendingBytes = 0;
  #pendingSequence = 0;
  #mayBeChange = false;
  #isPendingMessage = false;
  readonly #visitInner: RecordVisit = (bytes, view, at) => this.#inner(bytes, view, at);
  damagedBytes = 0;

  constructor(reader: SegmentReader, rules: WalkRules, next: number, visitor: RecoveryVisitor) {
    this.#reader = reader;
    this.#rules = rules;
    this.#next = next;
    this.#visitor = visitor;
  }

  get nextSequence(): number {
    return this.#next;
  }

  /** Starts scanning a segment from its beginning. */
  enter(segment: Segment): void {
    if (segment.firstSequence > this.#next) {
      // Whole segments, or the ends of segments, are missing.
      this.#account(segment.firstSequence - 1);
    } else {
      this.#accountUnknown(segment.firstSequence);
    }
    this.#segment = segment;
  }

  /** Starts scanning a segment from the checkpoint's position. */
  resume(segment: Segment): void {
    this.#segment = segment;
  }

  /** Finishes the scan at the end of the log. */
  end(): void {
    // After damage at the end of the log, only tombstones show which sequences were assigned.
    let given = 0;
    if (this.#pendingBytes > 0) {
      this.#rules.removed.eachRun((_first, last) => {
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
    if (!this.#reader.each(bytes, view, at, this.#visitInner)) {
      // A frame's header contains its last sequence.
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
      // The footer contains the segment's last sequence, unless that message was already unreadable
      // when the segment was finished.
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
    const { removed, removedBelow, kept } = this.#rules;
    const isLive =
      bytes[at + fieldOffset.kind] === recordKind.message &&
      ((sequence >= removedBelow && !removed.has(sequence)) || kept.has(sequence));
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

  /**
   * Reports the time from a record that is not a live message, so that the stream's last timestamp
   * survives.
   */
  #skip(next: number, view: DataView, at: number): void {
    const timeMicros = readUint64(view, at + fieldOffset.timeMicros);
    this.#visitor.skipped(next, timeMicros, view.getUint16(at + fieldOffset.restNanos, true));
  }

  /**
   * Uses the first message after an unreadable range to determine which sequences the range
   * contained.
   */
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

  /**
   * Accounts for an unreadable range whose last sequence is unknown, using its first record's
   * sequence if that is plausible.
   */
  #accountUnknown(below: number): void {
    if (this.#pendingBytes === 0) {
      return;
    }
    if (this.#rules.isReplicated) {
      // At the end of the log a wrong guess would use up a sequence. The Raft log or a snapshot
      // restores anything that is missing there.
      const isNextMessage = this.#isPendingMessage && this.#pendingSequence === this.#next;
      const last = isNextMessage ? this.#next : this.#next - 1;
      this.#account(below < Number.MAX_SAFE_INTEGER ? below - 1 : last);
      return;
    }
    const sequence = this.#pendingSequence;
    const limit = below < Number.MAX_SAFE_INTEGER ? below : this.#next + plausibleGap;
    const isPlausible = sequence >= this.#next && sequence < limit;
    const last = isPlausible ? sequence : Math.min(this.#next, below - 1);
    this.#account(this.#mayBeChange ? this.#next - 1 : last);
  }

  /**
   * Reports the missing sequences up to `last` as lost. Removed messages are not lost, and a range
   * with only those is not counted as damage.
   */
  #account(last: number): void {
    const sequence = this.#pendingSequence;
    // If the first unreadable record's sequence is plausible, the sequences before it were skipped
    // rather than lost.
    const isTrusted = this.#pendingBytes > 0 && sequence <= last && !this.#rules.isReplicated;
    const first = isTrusted ? sequence : this.#next;
    const from = Math.max(this.#next, this.#rules.removedBelow, first);
    let isMissed = last < this.#next;
    for (let at = this.#rules.removed.nextAbsent(from); at <= last;) {
      const removed = this.#rules.removed.nextPresent(at);
      const end = removed < 0 ? last : Math.min(last, removed - 1);
      this.#visitor.lost(at, end);
      isMissed = true;
      at = this.#rules.removed.nextAbsent(end + 1);
    }
    this.damagedBytes += isMissed ? this.#pendingBytes : 0;
    this.#pendingBytes = 0;
    this.#next = Math.max(this.#next, last + 1);
    this.#visitor.skipped(this.#next, 0, 0);
  }
}
