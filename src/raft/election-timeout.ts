// Counts the ticks until a member without a leader campaigns. The timeout adapts to the distance of
// the voters and to slow disks.

import type { IntegerSource } from "../base/ids.ts";
import type { MemberStore } from "./member-store.ts";
import type { MemberId } from "./members.ts";
import type { Paths } from "./paths.ts";

/**
 * The election timeout: a minimum number of ticks without a leader, plus a random jitter. Both grow
 * by two round trips to a quorum.
 */
const minElectionTicks = 5;
const electionJitterTicks = 10;
/**
 * After this many terms without a leader, each further one doubles the timeout, because a slow disk
 * may delay every vote beyond it.
 */
const termsBeforeBackoff = 2;
const maxBackoff = 8;
/**
 * A vote whose sync takes longer than this extends the timeout, up to the limit, because the other
 * members must sync theirs too.
 */
const slowSyncTicks = 3;
const maxExtendedTicks = 100;
/** The delay between the campaigns of successive voters, in addition to two round trips. */
const minTurnTicks = 2;

export interface ElectionTimeoutDeps {
  readonly self: MemberId;
  readonly store: MemberStore;
  readonly paths: Paths;
  readonly draw: IntegerSource;
  /** Members whose servers have missed their heartbeats. */
  readonly silent: ReadonlySet<MemberId>;
}

export class ElectionTimeout {
  /** The ticks that are left. */
  ticks = 0;
  /** For how long this member has been waiting for its disk during an election. */
  syncTicks = 0;
  readonly #deps: ElectionTimeoutDeps;
  /** The terms that this member has entered since it last knew a leader, and the last of them. */
  #leaderlessTerms = 0;
  #countedTerm = 0;

  constructor(deps: ElectionTimeoutDeps) {
    this.#deps = deps;
  }

  /** The delay between the campaigns of successive voters. */
  get turnTicks(): number {
    return minTurnTicks + this.#campaignTicks;
  }

  /** Returns true if the timeout has expired. */
  tick(): boolean {
    const { isSyncing, log, state } = this.#deps.store;
    this.syncTicks = isSyncing && log.lastTerm < state.term ? this.syncTicks + 1 : 0;
    if (this.syncTicks > slowSyncTicks) {
      this.ticks += this.ticks < maxExtendedTicks ? 3 : 0;
      return false;
    }
    return --this.ticks <= 0;
  }

  restart(hasLeader: boolean): void {
    const { self, paths, draw } = this.#deps;
    const ticks = this.#campaignTicks;
    this.countTerm(hasLeader);
    const backoff = Math.min(
      maxBackoff,
      2 ** Math.max(0, this.#leaderlessTerms - termsBeforeBackoff),
    );
    const yielded = paths.handicapOf(self) > 0 ? electionJitterTicks : 0;
    this.ticks =
      yielded + backoff * (minElectionTicks + ticks + draw.below(electionJitterTicks + ticks));
  }

  /**
   * Call after `restart` when this member has granted its vote. The candidate's first entries need
   * a round trip, which the timeout does not cover if the nearest quorum is much nearer.
   */
  waitFor(candidate: MemberId): void {
    this.ticks += Math.max(0, Math.floor(this.#roundTripTicks(candidate)) - this.#campaignTicks);
  }

  countTerm(hasLeader: boolean): void {
    const { term } = this.#deps.store.state;
    if (hasLeader) {
      this.#leaderlessTerms = 0;
    } else if (term !== this.#countedTerm) {
      this.#leaderlessTerms++;
    }
    this.#countedTerm = term;
  }

  /** One slow response counts for little, so as not to delay a failover. */
  #roundTripTicks(id: MemberId): number {
    const { paths } = this.#deps;
    return Math.min(paths.delayTicks(id), 4 * paths.distanceTicks(id));
  }

  /** Two round trips to the nearest quorum, for a pre-vote and a vote. */
  get #campaignTicks(): number {
    const { self, store, silent } = this.#deps;
    const { voters } = store.log.members;
    const delays = voters
      .filter((id) => id !== self && !silent.has(id))
      .map((id) => this.#roundTripTicks(id))
      .sort((one, other) => one - other);
    return Math.floor(2 * (delays[(voters.length >> 1) - 1] ?? 0));
  }
}
