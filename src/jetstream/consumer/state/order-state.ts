// Keeps the part of a ledger that only an ordered or fair consumer has, or one that goes back
// for the jobs of added subjects. It consists of sequences and knows no keys, so replicas,
// retention and backups can use it without reading messages.

import { SequenceSet } from "../../../base/sequence-set.ts";

/**
 * The most memory for an ordered or fair consumer's set of backlogged messages, which takes about
 * one bit per sequence that it spans.
 */
export const maxBackloggedSetBytes: number = 16 * 1024 * 1024;

/** What a fair consumer knew when its filter last changed, unless its stream is a work queue. */
export interface FilterChange {
  /** The added subjects were searched from this sequence on. */
  readonly from: number;
  /** The last consumer sequence at that time. */
  readonly deliveredConsumer: number;
  /** The messages at or after `from` that were delivered under any of the replaced filters. */
  readonly delivered: SequenceSet;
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
  /** It is not stored, so a wider filter may repeat messages after a recovery. */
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
    // The kept part is copied, because a restored set may have any number of members above the
    // stream's end.
    const kept: (readonly [number, number])[] = [];
    this.backlogged.eachRun(
      (first, end) => first <= last && kept.push([first, Math.min(end, last)]) > 0,
    );
    this.backlogged.clear();
    for (const [first, end] of kept) {
      this.backlogged.addRange(first, end);
    }
    this.blocked.removeRange(last + 1, Number.MAX_SAFE_INTEGER);
    this.lastBacklogged = Math.min(this.lastBacklogged, last);
  }
}

function firstIn(set: SequenceSet, from: number): number {
  const first = set.size === 0 ? -1 : set.nextPresent(from);
  return first < 0 ? Number.POSITIVE_INFINITY : first;
}
