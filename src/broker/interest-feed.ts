// Tells whoever watches an account what changed of the interest in it, once at the end of each turn. Who listens to what,
// the fabric knows; accounts that nobody watches cost nothing. Links to other servers are told by the fabric itself, when it
// is asked here.

import { TurnBudget, type TurnClock } from "../base/turn-budget.ts";
import type { AccountIndex, Fabric, InterestChange, SlotIndex } from "../wasm/fabric.ts";
import type { AccountShare } from "../wasm/links.ts";

/** So many are told in one turn at most, the others in the next. */
const maxChangesPerTurn = 4096;
/** Told before the time of the turn is looked at. */
const changesPerClockCheck = 32;
/** A link that has more than this to read is told what stood here before it only when it has read that. */
const maxPendingBytes = 1024 * 1024;

/** `isIncomplete` changes name no account and are told to all. */
export type OnInterestChange = (change: InterestChange) => void;

export class InterestFeed {
  readonly #fabric: Fabric;
  readonly #wantTurnEnd: () => void;
  readonly #whenWritable: (slot: SlotIndex, onWritable: () => void) => void;
  readonly #budget: TurnBudget;
  readonly #watchers: Map<AccountIndex, Set<OnInterestChange>> = new Map();
  /** Links that are told of interest; true while they were not told all that stood there before them. */
  readonly #links: Map<SlotIndex, boolean> = new Map();

  constructor(
    fabric: Fabric,
    wantTurnEnd: () => void,
    whenWritable: (slot: SlotIndex, onWritable: () => void) => void = (_slot, goOn) => goOn(),
    clock: TurnClock = { monotonicMillis: () => 0 },
  ) {
    this.#budget = new TurnBudget(clock);
    this.#fabric = fabric;
    this.#wantTurnEnd = wantTurnEnd;
    this.#whenWritable = whenWritable;
  }

  /** From now on the link is told who listens here, beginning with what there is. */
  advertiseToLink(slot: SlotIndex, share?: AccountShare): void {
    this.#fabric.links.tell(slot, share);
    this.#links.set(slot, true);
    this.#wantTurnEnd();
  }

  /** It is about to be closed, or has another beginning. */
  forgetLink(slot: SlotIndex): void {
    this.#links.delete(slot);
  }

  /** Changes from now on. Disposing ends that. */
  watch(account: AccountIndex, onChange: OnInterestChange): Disposable {
    let watchers = this.#watchers.get(account);
    if (watchers === undefined) {
      watchers = new Set();
      this.#watchers.set(account, watchers);
      this.#fabric.watchInterest(account, true);
    }
    // Its own function, so that one may watch twice.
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

  /** The account is about to be closed. */
  closeAccount(account: AccountIndex): void {
    this.#watchers.delete(account);
  }

  /** At the end of each turn. */
  turnEnded(): void {
    if (this.#watchers.size === 0 && this.#links.size === 0) {
      return;
    }
    this.#budget.renew();
    for (let left = maxChangesPerTurn; left > 0; left--) {
      if (left % changesPerClockCheck === 0 && this.#budget.isSpent) {
        break;
      }
      const change = this.#fabric.takeInterestChange();
      if (change === null) {
        this.#tellMore();
        return;
      }
      this.#sendChange(change);
    }
    this.#wantTurnEnd();
  }

  #tellMore(): void {
    for (const [slot, hasMore] of this.#links) {
      if (hasMore) {
        this.#sendBatch(slot);
      }
    }
  }

  #sendBatch(slot: SlotIndex): void {
    if (this.#fabric.pendingBytes(slot) > maxPendingBytes) {
      this.#whenWritable(slot, this.#wantTurnEnd);
      return;
    }
    const hasMore = this.#fabric.links.tellMore(slot);
    this.#links.set(slot, hasMore);
    if (hasMore) {
      this.#wantTurnEnd();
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
