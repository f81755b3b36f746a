// Collects the responses to numbered notices. A round ends when all parties have agreed, when one refuses, or at its time limit.

import type { Timers } from "../../../ports/timers.ts";

type Outcome = "agreed" | "refused" | "expired";

interface Round<Party> {
  readonly awaited: Set<Party>;
  /** The clusters of the parties that have responded. */
  readonly clusters: Set<string>;
  readonly timer: Disposable;
  readonly onDone: (outcome: Outcome, clusters: readonly string[]) => void;
}

export class Rounds<Party> implements Disposable {
  readonly #timers: Timers;
  readonly #open: Map<number, Round<Party>> = new Map();
  #last = 0;

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  /** Returns the number that the responses must carry. */
  begin(parties: readonly Party[], maxMillis: number, onDone: Round<Party>["onDone"]): number {
    const round = ++this.#last;
    const timer = this.#timers.after(maxMillis, () => this.end(round, "expired"));
    this.#open.set(round, { awaited: new Set(parties), clusters: new Set(), timer, onDone });
    return round;
  }

  onResponse(round: number, party: Party, agrees: boolean, cluster?: string): void {
    const open = this.#open.get(round);
    if (cluster !== undefined) {
      open?.clusters.add(cluster);
    }
    if (open?.awaited.delete(party) && (open.awaited.size === 0 || !agrees)) {
      this.end(round, agrees ? "agreed" : "refused");
    }
  }

  /** No round waits for this party any longer. */
  onLost(party: Party): void {
    for (const round of this.#open.keys()) {
      this.onResponse(round, party, true);
    }
  }

  end(round: number, outcome: Outcome): void {
    const open = this.#open.get(round);
    this.#open.delete(round);
    open?.timer[Symbol.dispose]();
    open?.onDone(outcome, [...open.clusters]);
  }

  [Symbol.dispose](): void {
    for (const { timer } of this.#open.values()) {
      timer[Symbol.dispose]();
    }
    this.#open.clear();
  }
}
