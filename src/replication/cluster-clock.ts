// Provides the wall clock of JetStream and MQTT. It is the host's clock, unless that disagrees
// with a majority of the meta group. Then it shows the majority's time (decision 0104).

import { bigNanosPerMilli } from "../base/time-units.ts";
import type { Clock, ClockAgreement } from "../ports/clock.ts";
import type { PeerId } from "./replica-id.ts";

/** Two clocks agree if they differ by no more than this. */
const maxClockOffsetMillis = 10_000;
/** A wrong clock must come this close to be used again, so that its state does not alternate. */
const recoveredOffsetMillis = 5000;
/** A server that reaches no majority after its start deletes by its own clock after this long. */
const maxComparisonWaitMillis = 300_000;
/** After a start, schedules and pauses wait this long for the clocks of the other servers. */
const maxPendingMillis = 10_000;
/** The majority's time is not adjusted for smaller changes, which network delays cause too. */
const minAdjustmentMillis = 500;

/**
 * A clock is represented by its origin: its wall time when the local monotonic clock was zero.
 * A step of the host's clock does not affect the stored origins, so it is corrected at once.
 */
export class ClusterClock implements Clock {
  readonly host: Clock;
  maxAheadMillis = 0;
  agreement: ClockAgreement = "majority";
  /** Has the running peers. The origin is null if the peer's release does not send its time. */
  readonly #origins: Map<PeerId, number | null> = new Map();
  /** The last origin that a majority agreed on. It stays valid while there is no majority. */
  #agreed: number | null = null;
  #toleranceMillis = maxClockOffsetMillis;
  #firstReviewMillis: number | null = null;
  /** The host's time at the last reading, and the correction that applies to it. */
  #readMillis = Number.NaN;
  #correctionMillis = 0;

  constructor(host: Clock) {
    this.host = host;
  }

  monotonicMillis(): number {
    return this.host.monotonicMillis();
  }

  wallMillis(): number {
    const millis = this.host.wallMillis();
    return millis + this.#correctionAt(millis);
  }

  wallNanos(): bigint {
    const nanos = this.host.wallNanos();
    const millis = this.#agreed === null ? 0 : this.#correctionAt(Number(nanos / bigNanosPerMilli));
    return millis === 0 ? nanos : nanos + BigInt(millis) * bigNanosPerMilli;
  }

  /** How far the host's clock is ahead of the majority's time, or 0 if they agree. */
  get offsetMillis(): number {
    return 0 - this.#correctionAt(this.host.wallMillis());
  }

  /** How far the peer's clock is ahead of the majority's time, or 0 if not known to disagree. */
  offsetOf(peer: PeerId): number {
    const origin = this.#origins.get(peer) ?? null;
    const offset = origin === null || this.#agreed === null ? 0 : origin - this.#agreed;
    return Math.abs(offset) > maxClockOffsetMillis ? offset : 0;
  }

  /**
   * How far this clock is ahead of the time that the peer uses, even if the two count as agreeing.
   * It includes a heartbeat's delay, and is 0 without a heartbeat.
   */
  millisAheadOf(peer: PeerId): number {
    const origin = this.#origins.get(peer) ?? null;
    const own = this.wallMillis() - this.monotonicMillis();
    return origin === null ? 0 : own - origin + this.offsetOf(peer);
  }

  /** Takes the time of a heartbeat. One that may have been delayed cannot prove a disagreement. */
  receive(peer: PeerId, wallMillis: number, isRecent: boolean): void {
    if (wallMillis === 0) {
      this.#origins.set(peer, null);
    } else if (isRecent || Math.abs(wallMillis - this.wallMillis()) <= minAdjustmentMillis) {
      this.#origins.set(peer, wallMillis - this.monotonicMillis());
    }
  }

  forget(peer: PeerId): void {
    this.#origins.delete(peer);
  }

  /** Returns to the host's clock, because no more heartbeats will arrive. */
  reset(): void {
    this.#origins.clear();
    this.#trustHost();
  }

  #trustHost(): void {
    this.#agreed = null;
    this.#firstReviewMillis = null;
    this.agreement = "majority";
    this.maxAheadMillis = 0;
  }

  /** Compares the clocks of the voters, of which this server may be one. */
  review(self: PeerId, voters: readonly PeerId[]): void {
    if (voters.every((peer) => peer === self)) {
      this.#trustHost();
      return;
    }
    const now = this.monotonicMillis();
    const own = this.host.wallMillis() - now;
    const quorum = (voters.length >> 1) + 1;
    const running = voters.filter((peer) => peer === self || this.#origins.has(peer));
    const origins = running.flatMap((peer) =>
      peer === self ? own : (this.#origins.get(peer) ?? []),
    );
    const hasMajority = this.#follow(own, origins, quorum);
    this.#firstReviewMillis ??= now;
    const isComplete = running.length === voters.length;
    // A server that is down still counts towards the majority that it was part of.
    if (hasMajority || (this.#agreed !== null && !isComplete)) {
      this.agreement = "majority";
    } else {
      const isEarly = now - this.#firstReviewMillis < maxPendingMillis;
      this.agreement = isEarly && !isComplete ? "pending" : "none";
    }
    if (this.#agreed !== null) {
      this.maxAheadMillis = 0;
    } else if (running.length < quorum && now - this.#firstReviewMillis < maxComparisonWaitMillis) {
      this.maxAheadMillis = Number.POSITIVE_INFINITY;
    } else {
      const ahead = origins.reduce((max, origin) => Math.max(max, own - origin), 0);
      this.maxAheadMillis = ahead > maxClockOffsetMillis ? Math.round(ahead) : 0;
    }
  }

  /** Returns whether a majority agrees now. */
  #follow(own: number, origins: readonly number[], quorum: number): boolean {
    const hasQuorum = (origin: number, toleranceMillis: number): boolean =>
      origins.filter((other) => Math.abs(other - origin) <= toleranceMillis).length >= quorum;
    this.#readMillis = Number.NaN;
    if (hasQuorum(own, this.#toleranceMillis)) {
      this.#agreed = own;
      this.#toleranceMillis = maxClockOffsetMillis;
      return true;
    }
    const candidates = origins.filter((one) => one !== own && hasQuorum(one, maxClockOffsetMillis));
    const median = candidates.sort((one, other) => one - other)[candidates.length >> 1];
    if (median !== undefined) {
      const change = median - (this.#agreed ?? Number.NEGATIVE_INFINITY);
      // A delayed heartbeat makes a clock seem to be behind, but never ahead.
      if (change > minAdjustmentMillis || change < -recoveredOffsetMillis) {
        this.#agreed = median;
      }
      this.#toleranceMillis = recoveredOffsetMillis;
    }
    return median !== undefined;
  }

  #correctionAt(hostMillis: number): number {
    if (this.#agreed === null) {
      return 0;
    }
    if (hostMillis !== this.#readMillis) {
      const millis = Math.round(this.#agreed + this.monotonicMillis() - hostMillis);
      this.#readMillis = hostMillis;
      this.#correctionMillis = Math.abs(millis) > this.#toleranceMillis ? millis : 0;
    }
    return this.#correctionMillis;
  }
}
