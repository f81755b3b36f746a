// Uses read index requests to prove that this server's meta state includes everything that was
// committed before some moment.

import type { Timers } from "../../ports/timers.ts";
import type { ReplicaGroup } from "../../replication/replica-group.ts";

export class StateCurrency {
  readonly #timers: Timers;
  readonly #group: () => ReplicaGroup | null;
  readonly #onProven: () => void;
  /**
   * The callers of `whenUpToDate` that the open read index request covers, and the index once it is
   * known.
   */
  #read: { readonly waiting: readonly (() => void)[]; index: number } | null = null;
  #nextRead: (() => void)[] = [];
  /** For each stream group, the last term that `isCurrentFor` was called with, and the result. */
  #checkedTerms: WeakMap<object, { term: number; isCurrent: boolean }> = new WeakMap();

  /**
   * `group` returns the local replica of the meta group. `onProven` is called when a check that
   * returned false becomes true.
   */
  constructor(timers: Timers, group: () => ReplicaGroup | null, onProven: () => void) {
    this.#timers = timers;
    this.#group = group;
    this.#onProven = onProven;
  }

  get isAwaited(): boolean {
    return this.#read !== null;
  }

  /** Whether the state includes what was committed before this server started. */
  get isProven(): boolean {
    return this.#isCheckedIn(this, 0);
  }

  /**
   * Calls back once the state includes every entry that was committed before this call. That needs
   * a meta leader with a quorum.
   */
  whenUpToDate(onDone: () => void): void {
    this.#nextRead.push(onDone);
    this.advance();
  }

  /**
   * Whether the state includes every assignment that earlier leaders of a stream's group may have
   * carried out. A leader with an older state would undo their work.
   */
  isCurrentFor(group: ReplicaGroup): boolean {
    return this.#isCheckedIn(group, group.term);
  }

  /** Called after entries were applied, and on every tick. */
  advance(): void {
    const group = this.#group();
    if (this.#read !== null && (group?.applied ?? 0) >= this.#read.index) {
      const { waiting } = this.#read;
      this.#read = null;
      for (const onDone of waiting) {
        onDone();
      }
    }
    if (group !== null && this.#read === null && this.#nextRead.length > 0) {
      const read = { waiting: this.#nextRead, index: Number.POSITIVE_INFINITY };
      this.#read = read;
      this.#nextRead = [];
      group.readIndex.request((index) => {
        read.index = index;
        this.#timers.endOfTurn(() => this.advance());
      });
    }
  }

  /**
   * The local replica was removed. The callers of the open request wait for a request of its
   * successor.
   */
  restart(): void {
    this.#checkedTerms = new WeakMap();
    this.#nextRead = [...(this.#read?.waiting ?? []), ...this.#nextRead];
    this.#read = null;
  }

  #isCheckedIn(asker: object, term: number): boolean {
    const known = this.#checkedTerms.get(asker);
    if (known?.term === term) {
      return known.isCurrent;
    }
    const check = { term, isCurrent: false };
    this.#checkedTerms.set(asker, check);
    this.whenUpToDate(() => {
      check.isCurrent = true;
      this.#onProven();
    });
    return false;
  }
}
