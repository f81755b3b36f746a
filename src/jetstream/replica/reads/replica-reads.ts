// Decides when a replica may respond to gets, using a read index (read-queue.ts). By default the
// replica requests one if another server has sent anything in the account since the last one, or if
// that one is getting old; otherwise reads are local. With linearizable reads, every get waits for
// a read index that was requested after the get arrived.

import type { ReplicaGroup } from "../../../replication/replica-group.ts";
import { lastGetsMillis, leavingReplicaMillis } from "../../failover/timing.ts";
import { type ReadMode, readModeOf } from "../../stream/config/read-config.ts";
import type { ReadGate, WaitingSize } from "../../stream/read/read-gate.ts";
import type { Stream } from "../../stream/stream.ts";
import { ReadQueue } from "./read-queue.ts";

const maxStaleMillis = 3000;
/**
 * A read index of this age is renewed in the background, so that steady readers never wait for it.
 */
const renewMillis = 1000;
/**
 * Where stale reads are allowed, a read waits this long for the entries that the replica has
 * already received.
 */
const maxStaleWaitMillis = 250;

/**
 * After a download from the bucket has failed, a follower leaves direct gets to the other replicas
 * for this long.
 */
const bucketPauseMillis = 30_000;

/** A read index, with the time and the count of link reads at which it was requested. */
interface Confirmed {
  readonly index: number;
  readonly millis: number;
  readonly linkReads: number;
}

export class ReplicaReads implements ReadGate {
  readonly #stream: Stream;
  readonly #isVerified: () => boolean;
  readonly #queue: ReadQueue<ReplicaGroup>;
  #isServing = false;
  /**
   * A read timed out. The replica leaves direct gets to the others until it has caught up with a
   * read index.
   */
  #isSuspended = false;
  #isRemoved = false;
  /** This follower would make gets wait for its disk, which is much slower than the leader's. */
  #isYielding = false;
  #leaderSeenMillis = 0;
  #confirmed: Confirmed | null = null;
  #failedDownloads = 0;
  #downloadFailedMillis = Number.NEGATIVE_INFINITY;

  /**
   * `isVerified` is false while the store may contain messages whose removal was lost to damage.
   */
  constructor(stream: Stream, isVerified: () => boolean) {
    this.#stream = stream;
    this.#isVerified = isVerified;
    this.#queue = new ReadQueue({
      clock: stream.clock,
      timers: stream.timers,
      onRequest: () => {
        const requested = { millis: this.#now, linkReads: this.#linkReads };
        return (index) => {
          this.#confirmed = { ...requested, index };
        };
      },
      onLate: () => this.#onLate(),
    });
    stream.readGate = this;
    const { tier } = stream.store;
    if (tier !== undefined) {
      tier.isCurrentAt = (millis): boolean => this.#isCurrentAt(millis);
    }
  }

  /**
   * Called every second. An unverified replica, even the leader, leaves linearizable direct gets to
   * the others.
   */
  checkVerified(): void {
    this.#stream.direct.withhold(this.#isUnfit);
  }

  /**
   * Called every second on a follower. Subscribes to direct gets while the replica is fit to answer
   * them.
   */
  maintain(group: ReplicaGroup | null): void {
    this.#queue.group = group;
    const now = this.#now;
    if (group?.isServed) {
      this.#leaderSeenMillis = now;
      this.#reviewDisk(group);
      this.#isServing ||= !this.#isLeaving && group.hasCaughtUp && group.isUpToDate;
    }
    if (this.#isSuspended) {
      this.#isSuspended = !this.#hasAppliedRecentIndex(now);
      this.#queue.requestIndex();
    }
    const isCutOff = this.#isSuspended || now - this.#leaderSeenMillis >= maxStaleMillis;
    const isFit = isCutOff ? this.#allowsStale : !this.#lacksBucket(now);
    this.#subscribe(this.#isServing && isFit);
  }

  #lacksBucket(now: number): boolean {
    const reads = this.#stream.store.tier?.reads;
    if (reads !== undefined && reads.failedDownloads > this.#failedDownloads) {
      this.#failedDownloads = reads.failedDownloads;
      this.#downloadFailedMillis = now;
    }
    return Boolean(reads?.error) && now - this.#downloadFailedMillis < bucketPauseMillis;
  }

  /**
   * Called when this replica becomes the leader. From then on the stream manages the subscriptions
   * itself.
   */
  lead(group: ReplicaGroup | null): void {
    this.#queue.group = group;
    this.#isServing = true;
    this.#isYielding = false;
    this.#isSuspended = false;
    this.checkVerified();
    this.#stream.direct.advertise(true);
    this.#stream.direct.serveOrigin("");
  }

  stopLeading(): void {
    this.#leaderSeenMillis = this.#now;
    this.#stopIfLeaving();
  }

  /**
   * A removed follower gets no read index any more, so it leaves its gets to the other replicas
   * beforehand. If the leader stays, there is no successor to wait for, and the removal is
   * imminent.
   */
  setLeaving(isLeaving: boolean, isLeaderStaying: boolean): void {
    if (isLeaving !== this.#isRemoved) {
      this.#isRemoved = isLeaving;
      this.#stopIfLeaving(isLeaderStaying ? 0 : this.#successorMillis);
    }
  }

  get #isLeaving(): boolean {
    return this.#isRemoved || this.#isYielding;
  }

  /** A mirror cannot pass its waiting gets on, so it continues to serve them. */
  #reviewDisk({ paths, id, leader }: ReplicaGroup): void {
    const isYielding =
      paths.hasUnfitDisk(id) && !paths.hasUnfitDisk(leader) && this.#stream.config.mirror === null;
    if (isYielding !== this.#isYielding) {
      this.#isYielding = isYielding;
      this.#stopIfLeaving();
    }
  }

  /** The time in which a new leader subscribes to direct gets. */
  get #successorMillis(): number {
    return leavingReplicaMillis + 3 * (this.#queue.group?.paths.maxRoundTripMillis ?? 0);
  }

  #stopIfLeaving(millis: number = this.#successorMillis): void {
    if (this.#isLeaving) {
      const { timers, direct } = this.#stream;
      const mustStop = (): boolean => this.#isLeaving && this.#queue.group?.isLeading !== true;
      timers.after(millis, () => {
        if (mustStop()) {
          direct.advertise(false);
        }
      });
      timers.after(millis + lastGetsMillis, () => {
        if (mustStop()) {
          this.stop();
        }
        direct.advertise(true);
      });
    }
  }

  /** The replica is halted or closed, or a snapshot is replacing its contents. */
  stop(): void {
    this.#isServing = false;
    this.#confirmed = null;
    this.#stream.direct.end();
    this.#queue.clear(this.#allowsStale);
  }

  applied(index: number): void {
    this.#queue.applied(index);
  }

  mustWait(): boolean {
    const group = this.#queue.group;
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
    if (now - confirmed.millis > renewMillis && !this.#queue.isRequesting) {
      this.#queue.requestIndex();
    }
    return false;
  }

  wait(size: WaitingSize, onDone: (mayAnswer: boolean) => void): void {
    const queue = this.#queue;
    if (!this.#isServing || this.#isUnfit) {
      // The replica may have been stopped in the turn in which the requests arrived.
      onDone(false);
    } else if (queue.isFull) {
      onDone(this.#allowsStale);
    } else if (this.#allowsStale) {
      queue.add(size, onDone, queue.group?.log.lastIndex ?? 0, maxStaleWaitMillis);
    } else if (this.#mode === "linearizable") {
      queue.add(size, (mayAnswer) => (mayAnswer ? this.#confirm(size, onDone) : onDone(false)));
    } else {
      queue.add(size, onDone);
    }
  }

  #confirm(size: WaitingSize, onDone: (mayAnswer: boolean) => void): void {
    const stream = this.#stream;
    const conclude = (isAssigned: boolean): void =>
      onDone(isAssigned && this.#isServing && stream.isAlive);
    const assignments = stream.assignments();
    if (assignments === null) {
      conclude(true);
    } else {
      assignments.confirm(stream, this.#queue.group, size, conclude);
    }
  }

  get #isUnfit(): boolean {
    return this.#mode === "linearizable" && !this.#isVerified();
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

  /**
   * Requests a read index if the last one does not show that the replica has every entry committed
   * before this time.
   */
  #isCurrentAt(millis: number): boolean {
    const confirmed = this.#confirmed;
    if (confirmed === null || confirmed.millis < millis) {
      this.#queue.requestIndex();
      return false;
    }
    return confirmed.index <= (this.#queue.group?.applied ?? 0);
  }

  #hasAppliedRecentIndex(now: number): boolean {
    const confirmed = this.#confirmed;
    return (
      confirmed !== null &&
      now - confirmed.millis <= maxStaleMillis &&
      confirmed.index <= (this.#queue.group?.applied ?? 0)
    );
  }

  #subscribe(isServing: boolean): void {
    const { direct, config, origins } = this.#stream;
    direct.serveOwnName(isServing && config.allowDirect);
    direct.serveOrigin(isServing ? origins.servedOrigin() : "");
  }

  #onLate(): boolean {
    if (!(this.#allowsStale || this.#queue.group?.isLeading)) {
      this.#isSuspended = true;
      this.#subscribe(false);
    }
    return this.#allowsStale;
  }
}
