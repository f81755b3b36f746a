// Queues the Raft groups that have work, and limits the time that one turn spends on all of them.
// After a slow sync, every busy group has entries to send and to apply at once.

import { required } from "../base/assert.ts";
import { type Scheduler, TimeSlice } from "../base/scheduler.ts";

/**
 * Work for one group can cause more work. At most this many rounds run in one turn, and the rest in
 * the next.
 */
const maxRounds = 8;

interface QueuedGroup {
  isTouched: boolean;
  readonly hasUnapplied: boolean;
}

export class GroupTurns<Group extends QueuedGroup> {
  /**
   * When it is spent, the remaining groups wait for the next turn. It is renewed before the
   * journal's write, and after it.
   */
  readonly slice: TimeSlice;
  readonly #work: (group: Group, storesFirst: boolean) => void;
  readonly #touched: Group[] = [];
  /**
   * Followers that apply committed entries while the disk syncs their new ones, for which the
   * leader is waiting.
   */
  readonly #unapplied: Group[] = [];
  /**
   * How many of the first groups in `#touched` were already waiting when the journal became free.
   */
  #awaited = 0;

  constructor(scheduler: Scheduler, work: (group: Group, storesFirst: boolean) => void) {
    this.slice = new TimeSlice(scheduler, "replication");
    this.#work = work;
  }

  get isEmpty(): boolean {
    return this.#touched.length === 0;
  }

  /**
   * The next batch must wait. A leader sends entries only while the journal is free, so the last
   * groups might never get to.
   */
  get blocksJournal(): boolean {
    return this.#awaited > 0;
  }

  add(group: Group): void {
    if (!group.isTouched) {
      group.isTouched = true;
      this.#touched.push(group);
    }
  }

  beforeWrite(isJournalFree: boolean): void {
    const touched = this.#touched;
    this.#awaited ||= isJournalFree ? touched.length : 0;
    this.slice.renew();
    for (let round = 0; touched.length > 0 && round < maxRounds; round++) {
      for (let left = touched.length; left > 0; left--) {
        // A single group does not need the clock.
        if (touched.length > 1 && this.slice.isSpent) {
          return;
        }
        const group = required(touched.shift(), "the list of touched groups has shrunk");
        this.#awaited = Math.max(0, this.#awaited - 1);
        group.isTouched = false;
        this.#work(group, isJournalFree);
        if (group.hasUnapplied) {
          this.#unapplied.push(group);
        }
      }
    }
  }

  afterWrite(): void {
    const unapplied = this.#unapplied;
    this.slice.renew();
    for (let group = unapplied.shift(); group !== undefined; group = unapplied.shift()) {
      if (unapplied.length > 0 && this.slice.isSpent) {
        this.add(group);
      } else {
        this.#work(group, false);
      }
    }
  }
}
