// Keeps the part of a ledger that only an ordered or fair consumer has, or one that goes back
// for the jobs of added subjects. It consists of sequences and knows no keys, so replicas,
// retention and backups can use it without reading messages.

import { SequenceSet } from "../../../base/sequence-set.ts";
import { VarintReader } from "../../../formats/varint-reader.ts";
import { VarintWriter } from "../../../formats/varint-writer.ts";

/**
 * The most memory for an ordered or fair consumer's set of backlogged messages, which takes about
 * one bit per sequence that it spans.
 */
export const maxBackloggedSetBytes: number = 16 * 1024 * 1024;
/** A consumer measures its sets only at intervals, so a stored one may be above the limit. */
export const maxLoadedSetBytes: number = 2 * maxBackloggedSetBytes;

/** What a fair consumer knew when its filter last changed, unless its stream is a work queue. */
export interface FilterChange {
  /** The added subjects were searched from this sequence on. */
  readonly from: number;
  /** The last consumer sequence at that time. */
  readonly deliveredConsumer: number;
  /** The messages at or after `from` that were delivered under any of the replaced filters. */
  readonly delivered: SequenceSet;
}

export function dumpFilterChange({ from, deliveredConsumer, delivered }: FilterChange): Uint8Array {
  const writer = new VarintWriter();
  writer.number(from - 1);
  writer.number(deliveredConsumer);
  const set = delivered.dump();
  writer.range(set, 0, set.length);
  return writer.bytes;
}

/** Returns null if the bytes are malformed. */
export function loadFilterChange(bytes: Uint8Array): FilterChange | null {
  const reader = new VarintReader(bytes);
  const from = reader.number() + 1;
  const deliveredConsumer = reader.number();
  const delivered = SequenceSet.load(reader.range(), maxLoadedSetBytes);
  return delivered === null || reader.isBroken ? null : { from, deliveredConsumer, delivered };
}

export class OrderState {
  /**
   * The messages that were passed over because their key was busy, the consumer is fair, or the
   * filter did not match them yet. They are neither delivered nor acknowledged.
   */
  readonly backlogged: SequenceSet;
  /**
   * The messages that ran out of deliveries and block their key. The ledger also lists them as
   * exceeded.
   */
  readonly blocked: SequenceSet;
  /** The highest sequence that was ever backlogged. It may be above the highest delivered one. */
  lastBacklogged: number;
  /** Only snapshots store it, so write one after setting it. */
  filterChange: FilterChange | null = null;
  /** Notified when a message stops being pending, blocked or exceeded. */
  listener: { onLeft(sequence: number): void } | null = null;

  constructor(
    backlogged: SequenceSet = new SequenceSet(),
    blocked: SequenceSet = new SequenceSet(),
    lastBacklogged = 0,
  ) {
    this.backlogged = backlogged;
    this.blocked = blocked;
    this.lastBacklogged = lastBacklogged;
  }

  /**
   * Returns the lowest backlogged or blocked sequence at or after `from`, or Infinity if there is
   * none.
   */
  firstFrom(from: number): number {
    return Math.min(firstIn(this.backlogged, from), firstIn(this.blocked, from));
  }

  clear(): void {
    this.backlogged.clear();
    this.blocked.clear();
    this.lastBacklogged = 0;
    this.filterChange = null;
  }

  /** Forgets the messages above `last`. */
  cutTo(last: number): void {
    const kept = partUpTo(this.backlogged, last);
    this.backlogged.clear();
    kept.eachRun((first, end) => {
      this.backlogged.addRange(first, end);
      return true;
    });
    this.blocked.removeRange(last + 1, Number.MAX_SAFE_INTEGER);
    this.lastBacklogged = Math.min(this.lastBacklogged, last);
    this.filterChange &&= filterChangeUpTo(this.filterChange, last);
  }
}

/** Returns a copy without the messages above `last`, whose sequences will be used again. */
export function filterChangeUpTo(change: FilterChange, last: number): FilterChange {
  const delivered = partUpTo(change.delivered, last);
  return { ...change, from: Math.min(change.from, last + 1), delivered };
}

/** The part is copied, because a restored set may have any number of members above `last`. */
function partUpTo(set: SequenceSet, last: number): SequenceSet {
  const part = new SequenceSet();
  set.eachRun((first, end) => {
    if (first <= last) {
      part.addRange(first, Math.min(end, last));
    }
    return end < last;
  });
  return part;
}

function firstIn(set: SequenceSet, from: number): number {
  const first = set.size === 0 ? -1 : set.nextPresent(from);
  return first < 0 ? Number.POSITIVE_INFINITY : first;
}
