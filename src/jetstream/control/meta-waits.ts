// Waits for things to happen in the meta group: for a proposal to be committed or discarded, and
// for the applied state to meet a condition. Every wait ends.

import { assert } from "../../base/assert.ts";
import type { Timers } from "../../ports/timers.ts";
import type { MetaGroup } from "../meta-group/meta-group.ts";

/** How long a wait lasts on a server that is not the meta leader. */
const followerWaitMillis = 4000;
/**
 * A follower that hangs delays a reply by at most `appliedCheckMillis * maxAppliedChecks` and a
 * round trip.
 */
const appliedCheckMillis = 2;
const maxAppliedChecks = 250;

/** "discarded": another leader's entry took its place in the log, so it will never be applied. */
type ProposalOutcome = "committed" | "discarded" | "unknown";

interface Wait {
  readonly isMet: () => boolean;
  readonly end: (isMet: boolean) => void;
}

export class MetaWaits {
  readonly #meta: MetaGroup;
  readonly #timers: Timers;
  readonly #waits: Set<Wait> = new Set();
  #uncommitted = 0;

  constructor(meta: MetaGroup, timers: Timers) {
    this.#meta = meta;
    this.#timers = timers;
  }

  get appliedIndex(): number {
    return this.#meta.group?.applied ?? 0;
  }

  get hasUncommitted(): boolean {
    return this.#uncommitted > 0;
  }

  /** Call after the meta group applied entries. */
  check(): void {
    for (const wait of [...this.#waits]) {
      if (this.#waits.has(wait) && wait.isMet()) {
        wait.end(true);
      }
    }
  }

  /** `onDone` gets false after a timeout, which does not expire while `mayExtend` is true. */
  when(
    isMet: () => boolean,
    onDone: (isMet: boolean) => void,
    mayExtend = (): boolean => false,
  ): void {
    if (isMet()) {
      onDone(true);
      return;
    }
    const timer = this.#timers.every(followerWaitMillis, () => {
      if (!mayExtend()) {
        wait.end(isMet());
      }
    });
    const end = (result: boolean): void => {
      this.#waits.delete(wait);
      timer[Symbol.dispose]();
      onDone(result);
    };
    const wait: Wait = { isMet, end };
    this.#waits.add(wait);
  }

  /** Waits for the entry that this server proposed last. */
  whenDecided(onDone: (outcome: ProposalOutcome) => void): void {
    const { group } = this.#meta;
    if (group === null) {
      onDone("unknown");
      return;
    }
    const { term } = group;
    const index = group.log.lastIndex;
    // Once an entry of a later term is applied, no entry of this term can follow it.
    const isDecided = (): boolean =>
      group.applied >= index || group.log.termAt(group.applied) > term;
    this.#uncommitted++;
    const decided = (isMet: boolean): void => {
      assert(this.#uncommitted > 0, "a proposal is decided once");
      this.#uncommitted--;
      const found = group.applied >= index ? group.log.termAt(index) : term + 1;
      if (!isMet || (found < 0 && group.term !== term)) {
        onDone("unknown");
      } else {
        onDone(found === term || found < 0 ? "committed" : "discarded");
      }
    };
    this.when(isDecided, decided, () => group.isLeading && group.term === term);
  }

  /** Waits, briefly, until every live server has applied what this one has. */
  whenAppliedEverywhere(onDone: () => void): void {
    const index = this.appliedIndex;
    const check = (checksLeft: number): void => {
      const { group } = this.#meta;
      if (checksLeft === 0 || group?.isLeading !== true || group.isAppliedByAll(index)) {
        onDone();
      } else {
        this.#timers.after(appliedCheckMillis, () => check(checksLeft - 1));
      }
    };
    const roundTripMillis = this.#meta.group?.paths.maxRoundTripMillis ?? 0;
    check(maxAppliedChecks + Math.floor(roundTripMillis / appliedCheckMillis));
  }
}
