// Notifies the watchers of an account about changes in its subscription interest, at the end of
// each turn. Accounts without watchers cost nothing. The fabric tracks the interest and, when
// called from here, advertises it to links itself.

import { type Scheduler, TimeSlice } from "../base/scheduler.ts";
import type { Fabric, InterestChange } from "../wasm/fabric.ts";
import type { AccountIndex, SlotIndex } from "../wasm/fabric-handles.ts";
import type { AccountShare } from "../wasm/fabric-links.ts";

/** The maximum number of changes reported in one turn. The rest follow in the next. */
const maxChangesPerTurn = 4096;
/** The number of changes reported between checks of the turn's time budget. */
const changesPerClockCheck = 32;
/** While a link has more than this pending, sending it the initial interest is paused. */
const maxPendingBytes = 1024 * 1024;

/** A change with `isIncomplete` names no account and is sent to all watchers. */
export type OnInterestChange = (change: InterestChange) => void;

export class InterestFeed {
  readonly #fabric: Fabric;
  readonly #wantTurnEnd: () => void;
  readonly #whenWritable: (slot: SlotIndex, onWritable: () => void) => void;
  readonly #slice: TimeSlice | null;
  readonly #watchers: Map<AccountIndex, Set<OnInterestChange>> = new Map();
  /** The links to which interest is advertised. */
  readonly #links: Set<SlotIndex> = new Set();
  /**
   * The links that have not been sent all initial interest yet, and the callback that waits for it.
   */
  readonly #starting: Map<SlotIndex, (() => void) | null> = new Map();

  constructor(
    fabric: Fabric,
    wantTurnEnd: () => void,
    whenWritable: (slot: SlotIndex, onWritable: () => void) => void = (_slot, onWritable) =>
      onWritable(),
    scheduler: Scheduler | null = null,
  ) {
    this.#slice = scheduler && new TimeSlice(scheduler, "connections");
    this.#fabric = fabric;
    this.#wantTurnEnd = wantTurnEnd;
    this.#whenWritable = whenWritable;
  }

  /** Starts advertising interest to the link, beginning with the existing subscriptions. */
  advertiseToLink(slot: SlotIndex, share?: AccountShare): void {
    this.#fabric.links.startAdvertising(slot, share);
    this.#links.add(slot);
    this.#starting.set(slot, null);
    this.#wantTurnEnd();
  }

  /** Whether the link has yet to be sent some of the initial interest. */
  isStarting(slot: SlotIndex): boolean {
    return this.#starting.has(slot);
  }

  /** Calls back when the link has been sent all initial interest. Replaces an earlier callback. */
  whenAdvertised(slot: SlotIndex, onAdvertised: () => void): void {
    if (this.#starting.has(slot)) {
      this.#starting.set(slot, onAdvertised);
    } else {
      onAdvertised();
    }
  }

  /** Call this when the link is about to be closed or restarted. */
  forgetLink(slot: SlotIndex): void {
    this.#links.delete(slot);
    this.#starting.delete(slot);
  }

  /** Reports changes from now on, until the result is disposed of. */
  watch(account: AccountIndex, onChange: OnInterestChange): Disposable {
    let watchers = this.#watchers.get(account);
    if (watchers === undefined) {
      watchers = new Set();
      this.#watchers.set(account, watchers);
      this.#fabric.watchInterest(account, true);
    }
    // Wrap the callback, so that the same one can be registered twice.
    const own: OnInterestChange = (change) => onChange(change);
    watchers.add(own);
    return { [Symbol.dispose]: (): void => this.#leave(account, own) };
  }

  #leave(account: AccountIndex, own: OnInterestChange): void {
    const watchers = this.#watchers.get(account);
    if (watchers?.delete(own) && watchers.size === 0) {
      this.#watchers.delete(account);
      this.#fabric.watchInterest(account, false);
    }
  }

  /** Call this before the account is closed. */
  closeAccount(account: AccountIndex): void {
    this.#watchers.delete(account);
  }

  /** Called at the end of each turn. */
  turnEnded(): void {
    if (this.#watchers.size === 0 && this.#links.size === 0) {
      return;
    }
    this.#slice?.renew();
    for (let left = maxChangesPerTurn; left > 0; left--) {
      const change = this.#fabric.takeInterestChange();
      if (change === null) {
        this.#advertiseMore();
        return;
      }
      // Most turns have no change, and then need not read the clock.
      const isSpent = left % changesPerClockCheck === 0 && this.#slice?.isSpent;
      this.#sendChange(change);
      if (isSpent) {
        break;
      }
    }
    this.#wantTurnEnd();
  }

  #advertiseMore(): void {
    if (this.#starting.size > 0) {
      for (const slot of this.#starting.keys()) {
        this.#sendBatch(slot);
      }
    }
  }

  #sendBatch(slot: SlotIndex): void {
    if (this.#fabric.pendingBytes(slot) > maxPendingBytes) {
      this.#whenWritable(slot, this.#wantTurnEnd);
      return;
    }
    if (this.#fabric.links.advertiseMore(slot)) {
      this.#wantTurnEnd();
    } else {
      this.#starting.get(slot)?.();
      this.#starting.delete(slot);
    }
  }

  #sendChange(change: InterestChange): void {
    const sent = change.isIncomplete
      ? [...this.#watchers.values()].flatMap((watchers) => [...watchers])
      : [...(this.#watchers.get(change.account) ?? [])];
    for (const onChange of sent) {
      onChange(change);
    }
  }
}
