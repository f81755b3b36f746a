// Records what an entry server knows about one failure of a stream's leader: how and when it was
// detected, and which publishes the leader has not answered. Those come from a search of the
// traffic log, which takes several turns.

import { assert } from "../../../base/assert.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { LostPublishes } from "../publishes/lost-publishes.ts";
import type { NoticedFailure } from "../pulls/forwarded-pulls.ts";
import { maxDetectionMillis, repeatWindowMillis } from "../timing.ts";
import type { Sender } from "./holding-deps.ts";
import type { SearchResult } from "./log-search.ts";

/** One period in which a server leads a stream. */
export interface Tenure {
  readonly leader: Sender;
  /** Chosen by the leader, and different for each of its tenures. */
  readonly number: number;
  /**
   * The leader has sent the notice "left": it has replied to everything, so nothing needs to be
   * repeated.
   */
  hasEndedCleanly: boolean;
}

/**
 * "closed": a route to the leader has closed. "silent": it does not respond. "replaced": it was
 * deposed, or has a successor.
 */
export type FailureCause = "closed" | "silent" | "replaced";

type Search =
  | { readonly kind: "running"; readonly waiting: (() => void)[] }
  | { readonly kind: "finished"; readonly areRepeatable: boolean };

interface Deps {
  readonly clock: Pick<Clock, "monotonicMillis">;
  readonly maxRoundTripMillis: () => number;
}

const notYet: number = Number.POSITIVE_INFINITY;

export class LeaderFailure implements NoticedFailure {
  readonly tenure: Tenure;
  readonly cause: FailureCause;
  readonly noticedMillis: number;
  /** The leader may have failed up to this long before `noticedMillis`. */
  readonly delayMillis: number;
  /** When the next leader's subscription interest arrived. */
  replacedMillis: number = notYet;
  /** Silence was the only sign of the failure, so the leader has lost nothing if it continues. */
  #isOnlySilent: boolean;
  #search: Search = { kind: "running", waiting: [] };
  #publishes: LostPublishes | null = null;

  /** With `isRemote`, the leader is in another cluster. */
  constructor(deps: Deps, tenure: Tenure, cause: FailureCause, isRemote: boolean) {
    this.tenure = tenure;
    this.cause = cause;
    this.noticedMillis = deps.clock.monotonicMillis();
    this.#isOnlySilent = cause === "silent";
    if (isRemote) {
      // This server may have no link to the leader, and then learns of the failure only from the
      // successor.
      this.delayMillis = repeatWindowMillis(deps.maxRoundTripMillis());
    } else {
      this.delayMillis = cause === "closed" ? 0 : maxDetectionMillis;
    }
  }

  get isSearching(): boolean {
    return this.#search.kind === "running";
  }

  /** Whether every unanswered publish could be repeated to a successor. */
  get arePublishesRepeatable(): boolean {
    assert(this.#search.kind === "finished", "the lost publishes are known only after the search");
    return this.#search.areRepeatable;
  }

  get hasPublishes(): boolean {
    return this.#publishes !== null;
  }

  /** The caller must repeat them or give them up. */
  takePublishes(): LostPublishes | null {
    const publishes = this.#publishes;
    this.#publishes = null;
    return publishes;
  }

  finishSearch({ publishes, areRepeatable }: SearchResult): void {
    assert(this.#search.kind === "running", "the traffic log is searched once for each failure");
    const { waiting } = this.#search;
    this.#search = { kind: "finished", areRepeatable };
    this.#publishes = publishes;
    for (const onSearched of waiting) {
      onSearched();
    }
  }

  /** Calls back at once if the search has finished. */
  whenSearched(onSearched: () => void): void {
    if (this.#search.kind === "running") {
      this.#search.waiting.push(onSearched);
    } else {
      onSearched();
    }
  }

  /** The stream has lost or changed its leader again before the recovery from this failure. */
  prolong(isOnlySilent: boolean): void {
    this.replacedMillis = notYet;
    if (!isOnlySilent) {
      this.#isOnlySilent = false;
    }
  }

  noteNextLeader(nowMillis: number): void {
    this.replacedMillis = Math.min(this.replacedMillis, nowMillis);
  }

  /**
   * False if the failure was a false alarm: the leader has left in good order, or was only silent
   * and still leads.
   */
  mayHaveLostPulls(present: Tenure): boolean {
    const hasContinued = this.#isOnlySilent && this.tenure === present;
    return !(hasContinued || this.tenure.hasEndedCleanly);
  }
}
