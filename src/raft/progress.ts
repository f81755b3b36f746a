// What a leader knows of one follower, and how much it may send unasked. A follower whose log is not known yet is probed with
// one message at a time; one that lacks what the log no longer has must take a copy of the state first.

import type { Appended } from "./message.ts";

/** Entries on their way to one follower. */
const maxWindowBytes = 4 * 1024 * 1024;
const maxWindowMessages = 128;
/** Without an answer for so long, what was sent counts as lost. */
const responseTimeoutTicks = 5;

interface Sent {
  readonly index: number;
  readonly bytes: number;
}

export class Progress {
  /** Up to here it has what the leader has, durable. */
  match = 0;
  /** What is sent next. */
  next: number;
  mode: "probing" | "replicating" | "copying" = "probing";
  /** The last round that it answered. */
  round = 0;
  #knownCommitted = 0;
  #sentRound = 0;
  #sentCommitted = 0;
  #isAwaited = false;
  readonly #sent: Sent[] = [];
  #sentBytes = 0;
  #ticks = 0;

  constructor(next: number) {
    this.next = next;
  }

  /** Up to where it has applied everything, as far as it said. */
  get applied(): number {
    return Math.min(this.match, this.#knownCommitted);
  }

  /** More entries may be on their way. */
  get hasRoom(): boolean {
    return this.#sentBytes < maxWindowBytes && this.#sent.length < maxWindowMessages;
  }

  /** Something is to be sent, and may be: entries up to `last`, or that so much is committed. */
  isDue(last: number, committed: number, round: number): boolean {
    if (this.mode !== "replicating") {
      return !this.#isAwaited;
    }
    const isBehind = this.next <= last && this.hasRoom;
    return isBehind || this.#sentCommitted < committed || this.#sentRound < round;
  }

  /** It has, and has said, everything there is. */
  isDone(lastIndex: number, committed: number, round: number): boolean {
    return this.match === lastIndex && this.#knownCommitted >= committed && this.round >= round;
  }

  appendSent(last: number, bytes: number, committed: number, round: number): void {
    this.#isAwaited = true;
    this.#sentCommitted = committed;
    this.#sentRound = round;
    if (this.mode === "replicating" && last >= this.next) {
      this.next = last + 1;
      this.#sent.push({ index: last, bytes });
      this.#sentBytes += bytes;
    }
  }

  snapshotSent(): void {
    this.mode = "copying";
    this.#isAwaited = true;
    this.#forget(Number.POSITIVE_INFINITY);
  }

  answered(answer: Appended): void {
    const { isAccepted, index, committed, round } = answer;
    this.round = Math.max(this.round, round);
    this.#knownCommitted = Math.max(this.#knownCommitted, committed);
    if (!isAccepted) {
      return;
    }
    this.#ticks = 0;
    this.#forget(index);
    if (index >= this.match) {
      this.match = index;
      this.next = Math.max(this.next, index + 1);
      this.#isAwaited = false;
      this.mode = "replicating";
    }
  }

  /**
   * The follower rejected an append because it lacks the entry at `previous`; it may have the one at `common`. A rejection at or below
   * `match` means that the follower lost entries it had acknowledged. If such a rejection was merely delayed, believing it only causes
   * entries to be sent again.
   */
  refused(previous: number, common: number): void {
    const isStale = previous === 0 || (this.mode === "probing" && previous !== this.next - 1);
    if (isStale || this.mode === "copying") {
      return;
    }
    if (previous <= this.match) {
      this.match = 0;
      this.#knownCommitted = 0;
    }
    this.probe();
    this.next = Math.max(this.match, Math.min(common, previous - 1)) + 1;
  }

  /** What is on its way may be lost. */
  probe(): void {
    if (this.mode === "replicating") {
      this.next = this.match + 1;
    }
    this.mode = "probing";
    this.#isAwaited = false;
    this.#ticks = 0;
    this.#forget(Number.POSITIVE_INFINITY);
  }

  /** Called while it is not done. */
  tick(): void {
    this.#ticks++;
    if (this.#ticks >= responseTimeoutTicks) {
      this.probe();
    }
  }

  #forget(upTo: number): void {
    while (this.#sent[0] !== undefined && this.#sent[0].index <= upTo) {
      this.#sentBytes -= this.#sent.shift()?.bytes ?? 0;
    }
  }
}
