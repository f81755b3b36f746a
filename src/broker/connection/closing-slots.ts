// Releases the slots of closed connections. Removing very many subscriptions takes several turns, during which nothing is
// delivered to the slot.

import type { TurnWork } from "../../base/turn-work.ts";
import type { Fabric, SlotIndex } from "../../wasm/fabric.ts";

export class ClosingSlots {
  readonly #fabric: Pick<Fabric, "closeSlot">;
  readonly #work: TurnWork;
  /** The slots that still have subscriptions. */
  readonly #slots: Set<SlotIndex> = new Set();

  constructor(fabric: Pick<Fabric, "closeSlot">, work: TurnWork) {
    this.#fabric = fabric;
    this.#work = work;
  }

  close(slot: SlotIndex): void {
    if (!this.#fabric.closeSlot(slot)) {
      this.#slots.add(slot);
      this.#work.add(() => this.#releaseMore(slot));
    }
  }

  /** Releases all slots immediately. Needed before closing an account in which they may have subscriptions. */
  finish(): void {
    for (const slot of this.#slots) {
      while (!this.#fabric.closeSlot(slot)) {}
    }
    this.#slots.clear();
  }

  /** Returns whether there is more to do. */
  #releaseMore(slot: SlotIndex): boolean {
    while (this.#slots.has(slot)) {
      if (this.#fabric.closeSlot(slot)) {
        this.#slots.delete(slot);
      } else if (this.#work.isSpent) {
        return true;
      }
    }
    return false;
  }
}
