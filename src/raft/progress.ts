// Tracks the leader's view of one follower and limits the data in flight to it. A follower whose
// log position is unknown is probed with one message at a time. A follower that needs compacted
// entries must install a snapshot first.

import { assert } from "../base/assert.ts";
import { FollowerLag } from "./follower-lag.ts";
import type { MemberId } from "./members.ts";
import type { Appended } from "./message.ts";
import { localPaths, type Paths } from "./paths.ts";

/** Limits on the unacknowledged entries in flight to a follower on the local network. */
const maxWindowBytes = 4 * 1024 * 1024;
const maxWindowMessages = 128;
/**
 * Each tick of distance adds this many messages to the window, and this many bytes if the path
 * carries them.
 */
const messagesPerTick = 512;
const bytesPerTick = 32 * 1024 * 1024;
/** Messages count as lost after this many ticks and two round trips without a response. */
const responseTimeoutTicks = 5;
/**
 * A follower counts as stalled after this many ticks and two round trips in which it needed data
 * and took none.
 */
const stallTicks = 50;

interface Sent {
  readonly index: number;
  readonly bytes: number;
}

export class Progress {
  readonly id: MemberId;
  readonly lag: FollowerLag;
  /** The follower's durable log matches the leader's up to this index. */
  match = 0;
  /** The index of the next entry to send: match < next <= the leader's last index + 1. */
  next: number;
  mode: "probing" | "replicating" | "snapshot" = "probing";
  /** The last read round that the follower confirmed. */
  round = 0;
  /**
   * True from the time the leader keeps entries for a later message until the follower catches up
   * or is probed.
   */
  isDeferred = false;
  /** Orders the followers by when their match index last advanced. */
  advancedAt = 0;
  /**
   * The total size of the leader's proposals when the follower was last sent the end of the log.
   */
  sentUpToBytes = 0;
  /** The commit index in the last message. */
  sentCommitted = 0;
  #knownCommitted = 0;
  #sentRound = 0;
  #isAwaited = false;
  /**
   * The messages in flight, by ascending index between `match` and `next`. It is empty unless the
   * mode is "replicating".
   */
  readonly #sent: Sent[] = [];
  #sentBytes = 0;
  #ticks = 0;
  #idleTicks = 0;
  /** The index of the last snapshot that the follower was sent a part of. */
  #snapshotIndex = 0;
  readonly #paths: Paths;

  constructor(id: MemberId, next: number, paths: Paths = localPaths) {
    this.id = id;
    this.#paths = paths;
    this.next = next;
    this.lag = new FollowerLag(this, paths);
  }

  /** The follower's applied index, as far as its responses show. */
  get applied(): number {
    return Math.min(this.match, this.#knownCommitted);
  }

  /** The follower will need the entries after this index. */
  get neededIndex(): number {
    return Math.max(this.match, this.#snapshotIndex);
  }

  /** For how long the follower has been stalled, or 0 if it is not. */
  get stalledTicks(): number {
    return this.#idleTicks >= stallTicks + 2 * this.#paths.delayTicks(this.id)
      ? this.#idleTicks
      : 0;
  }

  snapshotAdvanced(index: number): void {
    this.#snapshotIndex = index;
    this.#idleTicks = 0;
  }

  assertWithin(lastIndex: number): void {
    assert(this.match < this.next, "a follower's match index has passed its next index");
    assert(this.next <= lastIndex + 1, "a follower's next index is beyond the log");
    assert(
      this.#sent.length > 0 ? this.mode === "replicating" : this.#sentBytes === 0,
      "a follower's window is inconsistent",
    );
  }

  /** True if the window allows more entries in flight. */
  get hasRoom(): boolean {
    const excessBytes = this.#sentBytes - maxWindowBytes;
    const excessMessages = this.#sent.length - maxWindowMessages;
    if (excessBytes < 0 && excessMessages < 0) {
      return true;
    }
    const ticks = this.#paths.distanceTicks(this.id);
    return (
      excessBytes < Math.min(ticks * bytesPerTick, this.#paths.windowBytes(this.id)) &&
      excessMessages < ticks * messagesPerTick
    );
  }

  /**
   * True if a message should be sent now: a probe, entries up to `last`, a new commit index or a
   * new read round.
   */
  isDue(last: number, committed: number, round: number): boolean {
    if (this.mode !== "replicating") {
      return !this.#isAwaited;
    }
    const isBehind = this.next <= last && this.hasRoom;
    return isBehind || this.sentCommitted < committed || this.#sentRound < round;
  }

  /** True if the follower has acknowledged the whole log, the commit index and the read round. */
  isDone(lastIndex: number, committed: number, round: number): boolean {
    return this.match === lastIndex && this.#knownCommitted >= committed && this.round >= round;
  }

  appendSent(last: number, bytes: number, committed: number, round: number): void {
    this.#isAwaited = true;
    this.sentCommitted = committed;
    this.#sentRound = round;
    if (this.mode === "replicating" && last >= this.next) {
      this.next = last + 1;
      this.#sent.push({ index: last, bytes });
      this.#sentBytes += bytes;
    }
  }

  snapshotSent(): void {
    this.mode = "snapshot";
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
    this.#idleTicks = index > this.match || index >= this.next - 1 ? 0 : this.#idleTicks;
    this.#forget(index);
    if (index >= this.match) {
      // The follower needs the present commit index to know when it has caught up.
      this.sentCommitted = this.mode === "snapshot" ? 0 : this.sentCommitted;
      this.match = index;
      this.next = Math.max(this.next, index + 1);
      this.#isAwaited = false;
      this.mode = "replicating";
    }
  }

  /**
   * The follower rejected an append because it lacks the entry at `previous`; it may have the one
   * at `common`. A rejection at or below `match` means that the follower lost entries it had
   * acknowledged. If such a rejection was merely delayed, believing it only causes entries to be
   * sent again.
   */
  refused(previous: number, common: number): void {
    const isStale = previous === 0 || (this.mode === "probing" && previous !== this.next - 1);
    if (isStale || this.mode === "snapshot") {
      return;
    }
    if (previous <= this.match) {
      this.match = 0;
      this.lag.entriesLost();
      this.#knownCommitted = 0;
    }
    this.probe();
    this.next = Math.max(this.match, Math.min(common, previous - 1)) + 1;
    this.lag.hintedIndex = this.next - 1;
  }

  /** Returns to probing, because the messages in flight may have been lost. */
  probe(): void {
    if (this.mode === "replicating") {
      this.next = this.match + 1;
    }
    this.mode = "probing";
    this.isDeferred = false;
    this.#isAwaited = false;
    this.#ticks = 0;
    this.#forget(Number.POSITIVE_INFINITY);
  }

  /** Called on each tick while `isDone` is false. */
  tick(): void {
    if (this.#paths.freeBytes(this.id) === 0) {
      // The last message is still being sent.
      this.#ticks = 0;
      return;
    }
    this.#ticks++;
    this.#idleTicks++;
    if (this.#ticks >= responseTimeoutTicks + Math.floor(2 * this.#paths.delayTicks(this.id))) {
      this.probe();
    }
  }

  #forget(upTo: number): void {
    while (this.#sent[0] !== undefined && this.#sent[0].index <= upTo) {
      this.#sentBytes -= this.#sent.shift()?.bytes ?? 0;
    }
  }
}
