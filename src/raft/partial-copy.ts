// Records that a snapshot may have put a member's stored state ahead of its log (decision 0081). If
// the other members keep their logs only in memory, the entries in between can be lost everywhere,
// and the next leader's entries would contradict that state.

import type { MemberStore } from "./member-store.ts";

export class PartialCopy {
  readonly #store: MemberStore;
  /** The change that stored `hasPartialCopy`. */
  #change = 0;
  /** The highest index of a snapshot of which the state has a part. */
  #index = 0;

  constructor(store: MemberStore) {
    this.#store = store;
  }

  /** Whether the state may store parts of a snapshot now. */
  get isAllowed(): boolean {
    const { cache, state, storedChange } = this.#store;
    return (
      cache.policy?.isDiscardable !== true ||
      (state.hasPartialCopy === true && storedChange >= this.#change)
    );
  }

  /** Called before a snapshot is requested. */
  begin(): void {
    const store = this.#store;
    if (store.cache.policy?.isDiscardable === true && store.state.hasPartialCopy !== true) {
      store.save({ hasPartialCopy: true });
      this.#change = store.wantedChange;
    }
  }

  /**
   * Called before the state stores a part of the snapshot at this index. Returns false if it must
   * not.
   */
  admit(index: number): boolean {
    this.#index = Math.max(this.#index, this.isAllowed ? index : 0);
    return this.isAllowed;
  }

  /** Called when the member has caught up with a leader. */
  end(applied: number): void {
    if (applied >= this.#index) {
      this.#store.save({ hasPartialCopy: false });
    }
  }
}
