// Remembers which publish each recent sequence of a replicated stream came from. A receipt is the
// hash of the publish's reply subject, and is kept with its sender: the server that brought the
// publish into the cluster. With the receipts of a failed leader, its successor can tell whether a
// repeated publish is stored (docs/internals/repeated-publishes.md).

import type { ReplyRows } from "../../../base/answers.ts";
import { assert } from "../../../base/assert.ts";
import { unknownSender } from "../../stream/publish/message-draft.ts";
import { maxReceiptMillis, sequenceSampleMillis } from "../timing.ts";
import { receiptOf } from "./receipt-hashes.ts";

/** The receipts that one replica keeps, at twelve bytes each. It is a power of two. */
export const maxReceipts: number = 256 * 1024;
/** The latest receipts that are searched for a reply subject that is used again. */
const comparedReceipts = 8;
const minCapacity = 16;
/** Stands for a message without a reply subject. */
const noReceipt = 0;
const empty: Float64Array = new Float64Array(0);
const noSenders: Int32Array = new Int32Array(0);

export class Receipts {
  /** The sequences above `after`, up to `last`, are covered. */
  after = 0;
  last = 0;
  /** No sequence above this one has a receipt. */
  lastWithReceipt = 0;
  /** Called for a publish that its entry server could not have repeated. */
  onUnrepeatable: () => void = () => undefined;
  /**
   * On a leader: the term that wrote the end of the log which it has inherited, and that log's last
   * sequence.
   */
  predecessor: { readonly term: number; readonly lastSequence: number } = {
    term: 0,
    lastSequence: 0,
  };
  /**
   * On a leader: the start and the exclusive end of each recent range of sequences whose publishes
   * entered the cluster here.
   */
  readonly #own: number[] = [];
  /** When this replica last began to serve as the leader. */
  #servedMillis = 0;
  /** Indexed by the low bits of the sequence. */
  #ring: Float64Array = empty;
  /** Indexed like the ring. */
  #senders: Int32Array = noSenders;
  /** Oldest first. A publish that was sent after `millis` cannot have `sequence` or a lower one. */
  readonly #samples: { readonly millis: number; readonly sequence: number }[] = [];
  /** The sequences of a range by their receipts. It exists only while repeated publishes arrive. */
  #index: { readonly sequences: Map<number, number>; after: number; last: number } | null = null;

  /** Forgets all receipts, and continues after this sequence. */
  restart(sequence: number): void {
    this.after = sequence;
    this.last = sequence;
    this.lastWithReceipt = 0;
    this.#ring = empty;
    this.#senders = noSenders;
    this.#index = null;
  }

  /**
   * Keeps the receipts of the committed messages, if they are complete and `areValid`. The later
   * sequences will be assigned again.
   */
  lead(lastSequence: number, areValid: boolean, nowMillis: number): void {
    if (!areValid || lastSequence < this.after || lastSequence > this.last) {
      this.restart(lastSequence);
    }
    this.last = lastSequence;
    this.lastWithReceipt = Math.min(this.lastWithReceipt, lastSequence);
    this.#servedMillis = nowMillis;
    this.#index = null;
  }

  at(sequence: number): number {
    return this.#ring[sequence & (this.#ring.length - 1)] ?? noReceipt;
  }

  /** The result is meaningful only for a sequence that has a receipt. */
  senderAt(sequence: number): number {
    return this.#senders[sequence & (this.#senders.length - 1)] ?? unknownSender;
  }

  /** Covers the sequences up to this one, as messages without a reply subject. */
  extendTo(sequence: number): void {
    const { last } = this;
    if (sequence < last || sequence - last >= maxReceipts) {
      this.restart(sequence);
      return;
    }
    this.after = Math.max(this.after, sequence - maxReceipts);
    if (sequence - this.after > this.#ring.length) {
      this.#resize(sequence - this.after);
    }
    const ring = this.#ring;
    for (let next = last + 1; next <= sequence; next++) {
      ring[next & (ring.length - 1)] = noReceipt;
    }
    this.last = sequence;
  }

  /** The sequence must be covered, and above those that were set before. */
  set(sequence: number, receipt: number, sender: number): void {
    this.#senders[sequence & (this.#senders.length - 1)] = sender;
    this.#ring[sequence & (this.#ring.length - 1)] = receipt;
    this.lastWithReceipt = sequence;
  }

  /** Records publishes with consecutive sequences. */
  addRows(
    firstSequence: number,
    rows: ReplyRows,
    firstRow: number,
    count: number,
    sender: number,
  ): void {
    this.extendTo(firstSequence - 1);
    this.extendTo(firstSequence + count - 1);
    assert(firstSequence > this.after, "a run is longer than the receipts that are kept");
    const { bytes } = rows;
    let haveReplies = true;
    for (let at = 0; at < count; at++) {
      const length = rows.replyLength(firstRow + at);
      if (length > 0) {
        this.set(
          firstSequence + at,
          receiptOf(bytes, rows.replyStart(firstRow + at), length),
          sender,
        );
      } else {
        haveReplies = false;
      }
    }
    if (!haveReplies || this.#isLastReused) {
      this.onUnrepeatable();
    }
  }

  get #isLastReused(): boolean {
    const receipt = this.at(this.last);
    const first = Math.max(this.after + 1, this.last - comparedReceipts);
    for (let sequence = first; sequence < this.last; sequence++) {
      if (this.at(sequence) === receipt) {
        return true;
      }
    }
    return false;
  }

  add(sequence: number, receipt: number, sender: number): void {
    this.extendTo(sequence - 1);
    this.extendTo(sequence);
    this.set(sequence, receipt, sender);
  }

  /** Records that the publishes with these sequences entered the cluster at this server. */
  addOwn(firstSequence: number, count: number): void {
    const own = this.#own;
    if (own.at(-1) === firstSequence) {
      own[own.length - 1] = firstSequence + count;
    } else {
      own.push(firstSequence, firstSequence + count);
    }
  }

  /** Call this when the leadership ends. */
  *takeOwn(lowestSequence: number): Generator<number> {
    const own = this.#own.splice(0);
    for (let at = 0; at < own.length; at += 2) {
      for (let next = Math.max(lowestSequence, own[at] ?? 0); next < (own[at + 1] ?? 0); next++) {
        yield next;
      }
    }
  }

  /** Call this when the replica has applied the messages up to this sequence. */
  applied(sequence: number, millis: number): void {
    const last = this.#samples.at(-1);
    if (
      last === undefined ||
      (sequence > last.sequence && millis - last.millis >= sequenceSampleMillis)
    ) {
      this.#samples.push({ millis, sequence });
    }
  }

  /** Call this once a second. */
  expire(nowMillis: number): void {
    const samples = this.#samples;
    const oldest = samples.findLastIndex(({ millis }) => millis <= nowMillis - maxReceiptMillis);
    if (oldest >= 0) {
      samples.splice(0, oldest);
      this.after = Math.min(this.last, Math.max(this.after, samples[0]?.sequence ?? 0));
    }
    const applied = samples.at(-1)?.sequence ?? 0;
    // A range is a pair of bounds, and is dropped only when both are applied.
    const bounds = 1 + this.#own.findLastIndex((sequence) => sequence <= applied);
    this.#own.splice(0, bounds - (bounds % 2));
    this.#index = null;
    if (4 * Math.max(minCapacity, this.last - this.after) <= this.#ring.length) {
      this.#resize(this.last - this.after);
    }
  }

  /**
   * The lowest sequence that a publish of this age can have. The entry server has measured the age
   * after this leader began to serve, so the publish is no older than that moment less the age,
   * however long its way here was.
   */
  lowestSequenceFor(ageMillis: number): number {
    const sentMillis = this.#servedMillis - ageMillis;
    return 1 + (this.#samples.findLast(({ millis }) => millis < sentMillis)?.sequence ?? 0);
  }

  /**
   * Returns the last sequence with this receipt, 0 if there is none, and null if that is unknown.
   */
  find(receipt: number, lowestSequence: number): number | null {
    const bound = lowestSequence - 1;
    const after = Math.max(bound, this.after);
    const sequence = this.#indexFrom(after).get(receipt) ?? 0;
    if (sequence > after) {
      return sequence;
    }
    const isCovered = bound >= this.after;
    return isCovered ? 0 : null;
  }

  #indexFrom(after: number): ReadonlyMap<number, number> {
    if (this.#index === null || this.#index.last < this.after) {
      this.#index = { sequences: new Map(), after: this.last, last: this.last };
    }
    const index = this.#index;
    for (; index.after > after; index.after--) {
      const receipt = this.at(index.after);
      index.sequences.set(receipt, index.sequences.get(receipt) ?? index.after);
    }
    while (index.last < this.last) {
      index.sequences.set(this.at(++index.last), index.last);
    }
    return index.sequences;
  }

  #resize(count: number): void {
    const ring = new Float64Array(2 ** Math.ceil(Math.log2(Math.max(minCapacity, count))));
    const senders = new Int32Array(ring.length);
    for (let sequence = this.after + 1; sequence <= this.last; sequence++) {
      ring[sequence & (ring.length - 1)] = this.at(sequence);
      senders[sequence & (ring.length - 1)] = this.senderAt(sequence);
    }
    this.#ring = ring;
    this.#senders = senders;
  }
}
