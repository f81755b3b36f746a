// Decides when a replica may respond to gets, using a read index (replication/read-index.ts). By default the replica requests one if
// another server has sent anything in the account since the last one, or if that one is getting old; otherwise reads are local. With
// linearizable reads, every get waits for a read index that was requested after the get arrived.

import type { ReplicaGroup } from "../../replication/replica-group.ts";
import { type ReadMode, readModeOf } from "../stream/config/read-config.ts";
import type { ReadGate, WaitingSize } from "../stream/read/read-gate.ts";
import type { Stream } from "../stream/stream.ts";

const maxStaleMillis = 3000;
/** A read index of this age is renewed in the background, so that steady readers never wait for it. */
const renewMillis = 1000;
/** Long enough for an election. A read that waited so long is refused. */
const maxWaitMillis = 3000;
/** Where stale reads are allowed, a read waits this long for the entries that the replica has already received. */
const maxStaleWaitMillis = 250;
const retryMillis = 100;
const maxWaitingReads = 100_000;
const maxWaitingBytes = 32 * 1024 * 1024;

/** One or more requests that arrived in the same turn. */
interface WaitingRead {
  readonly size: WaitingSize;
  /** The index that must be applied first. Infinite until a read index covers this read. */
  index: number;
  readonly deadlineMillis: number;
  readonly onDone: (mayAnswer: boolean) => void;
}

/** When a read index was requested. */
interface Moment {
  readonly millis: number;
  readonly linkReads: number;
}

export class ReplicaReads implements ReadGate {
  readonly #stream: Stream;
  #group: ReplicaGroup | null = null;
  #isServing = false;
  /** A read timed out. The replica leaves direct gets to the others until it has caught up with a read index. */
  #isSuspended = false;
  #leaderSeenMillis = 0;
  #requested: Moment | null = null;
  #confirmed: (Moment & { readonly index: number }) | null = null;
  #waiting: WaitingRead[] = [];
  #waitingCount = 0;
  #waitingBytes = 0;
  #timer: Disposable | null = null;

  constructor(stream: Stream) {
    this.#stream = stream;
    stream.readGate = this;
  }

  /** Called every second on a follower. Subscribes to direct gets while the replica is fit to answer them. */
  tend(group: ReplicaGroup | null): void {
    this.#group = group;
    const now = this.#now;
    if (group?.isServed) {
      this.#leaderSeenMillis = now;
      this.#isServing ||= group.isWhole && group.isUpToDate;
    }
    if (this.#isSuspended) {
      this.#isSuspended = !this.#hasAppliedRecentIndex(now);
      this.#requestIndex();
    }
    const isCutOff = this.#isSuspended || now - this.#leaderSeenMillis >= maxStaleMillis;
    this.#subscribe(this.#isServing && (this.#allowsStale || !isCutOff));
  }

  /** Called when this replica becomes the leader. From then on the stream manages the subscriptions itself. */
  lead(group: ReplicaGroup | null): void {
    this.#group = group;
    this.#isServing = true;
    this.#isSuspended = false;
    this.#stream.direct.serveOrigin("");
  }

  stopLeading(): void {
    this.#leaderSeenMillis = this.#now;
  }

  /** The replica is halted, or a snapshot is about to replace its contents. */
  stop(): void {
    this.#isServing = false;
    this.#confirmed = null;
    this.#requested = null;
    this.#stream.direct.end();
    this.#release(() => true, this.#allowsStale);
  }

  applied(index: number): void {
    if (this.#waiting.length > 0) {
      this.#release((read) => read.index <= index, true);
    }
  }

  mustWait(): boolean {
    const group = this.#group;
    if (group === null) {
      return false;
    }
    const mode = this.#mode;
    if (mode === "linearizable") {
      return true;
    }
    if (mode === "stale") {
      return !group.isLeading && group.applied < group.log.lastIndex;
    }
    const now = this.#now;
    const confirmed = this.#confirmed;
    if (confirmed?.linkReads !== this.#linkReads || !this.#hasAppliedRecentIndex(now)) {
      return true;
    }
    if (now - confirmed.millis > renewMillis && this.#requested === null) {
      this.#requestIndex();
    }
    return false;
  }

  wait(size: WaitingSize, onDone: (mayAnswer: boolean) => void): void {
    const allowsStale = this.#allowsStale;
    if (!this.#isServing) {
      // The replica was stopped in the turn in which the requests arrived.
      onDone(false);
      return;
    }
    if (this.#waitingCount >= maxWaitingReads || this.#waitingBytes >= maxWaitingBytes) {
      onDone(allowsStale);
      return;
    }
    this.#waitingCount += size.count;
    this.#waitingBytes += size.byteLength;
    this.#waiting.push({
      size,
      index: allowsStale ? (this.#group?.log.lastIndex ?? 0) : Number.POSITIVE_INFINITY,
      deadlineMillis: this.#now + (allowsStale ? maxStaleWaitMillis : maxWaitMillis),
      onDone,
    });
    this.#timer ??= this.#stream.timers.every(retryMillis, () => this.#checkWaiting());
    if (allowsStale) {
      this.applied(this.#group?.applied ?? 0);
    } else if (this.#requested === null) {
      this.#requestIndex();
    }
  }

  get #now(): number {
    return this.#stream.clock.monotonicMillis();
  }

  get #linkReads(): number {
    return this.#stream.accountClient.linkReads;
  }

  get #mode(): ReadMode {
    return readModeOf(this.#stream.config);
  }

  get #allowsStale(): boolean {
    return this.#mode === "stale";
  }

  #hasAppliedRecentIndex(now: number): boolean {
    const confirmed = this.#confirmed;
    return (
      confirmed !== null &&
      now - confirmed.millis <= maxStaleMillis &&
      confirmed.index <= (this.#group?.applied ?? 0)
    );
  }

  #subscribe(isServing: boolean): void {
    const { direct, config, origins } = this.#stream;
    direct.serveOwn(isServing && config.allowDirect);
    direct.serveOrigin(isServing ? origins.answersFor() : "");
  }

  /** One request is open at a time. It covers the reads that wait now; later ones share the next. */
  #requestIndex(): void {
    if (this.#requested !== null) {
      this.#group?.readIndex.retry();
      return;
    }
    const requested = { millis: this.#now, linkReads: this.#linkReads };
    const covered = this.#waiting.filter(isUncovered);
    this.#requested = requested;
    this.#group?.readIndex.request(this.#mode !== "linearizable", (index) => {
      if (this.#requested !== requested) {
        return;
      }
      this.#requested = null;
      this.#confirmed = { ...requested, index };
      for (const read of covered) {
        read.index = index;
      }
      this.applied(this.#group?.applied ?? 0);
      if (this.#waiting.some(isUncovered)) {
        this.#requestIndex();
      }
    });
  }

  #checkWaiting(): void {
    const now = this.#now;
    const isLate = (read: WaitingRead): boolean => read.deadlineMillis <= now;
    if (!this.#allowsStale && !this.#group?.isLeading && this.#waiting.some(isLate)) {
      this.#isSuspended = true;
      this.#subscribe(false);
    }
    this.#release(isLate, this.#allowsStale);
    if (this.#waiting.some(isUncovered)) {
      this.#requestIndex();
    } else if (this.#waiting.length === 0) {
      this.#timer?.[Symbol.dispose]();
      this.#timer = null;
    }
  }

  #release(isDue: (read: WaitingRead) => boolean, mayAnswer: boolean): void {
    const due = this.#waiting.filter(isDue);
    if (due.length > 0) {
      this.#waiting = this.#waiting.filter((read) => !isDue(read));
      for (const { size, onDone } of due) {
        this.#waitingCount -= size.count;
        this.#waitingBytes -= size.byteLength;
        onDone(mayAnswer);
      }
    }
  }
}

function isUncovered({ index }: WaitingRead): boolean {
  return index === Number.POSITIVE_INFINITY;
}
