// Releases the slots of closed connections. Removing very many subscriptions takes several turns,
// during which nothing is delivered to the slot.

import type { JobQueue } from "../../base/scheduler.ts";
import type { Fabric } from "../../wasm/fabric.ts";
import type { SlotIndex } from "../../wasm/fabric-handles.ts";

export class ClosingSlots {
  readonly #fabric: Pick<Fabric, "closeSlot" | "silenceSlot">;
  readonly #work: JobQueue;
  /** The slots that still have subscriptions. */
  readonly #slots: Set<SlotIndex> = new Set();
  /** The slots whose subscriptions must outlast their connection. */
  readonly #kept: Map<SlotIndex, Disposable> = new Map();

  constructor(fabric: Pick<Fabric, "closeSlot" | "silenceSlot">, work: JobQueue) {
    this.#fabric = fabric;
    this.#work = work;
  }

  /**
   * If the slot's connection closes, its subscriptions stay advertised until the result is disposed
   * of.
   */
  keepInterest(slot: SlotIndex): Disposable {
    const kept: Disposable = {
      [Symbol.dispose]: (): void => {
        // After `finish`, the slot may belong to another connection.
        if (this.#kept.get(slot) === kept) {
          this.#kept.delete(slot);
          if (this.#slots.delete(slot)) {
            this.close(slot);
          }
        }
      },
    };
    this.#kept.set(slot, kept);
    return kept;
  }

  close(slot: SlotIndex): void {
    if (this.#kept.has(slot)) {
      this.#fabric.silenceSlot(slot);
      this.#slots.add(slot);
    } else if (!this.#fabric.closeSlot(slot)) {
      this.#slots.add(slot);
      this.#work.add("unsubscribe", () => this.#releaseMore(slot));
    }
  }

  /**
   * Releases all slots immediately. Needed before closing an account in which they may have
   * subscriptions.
   */
  finish(): void {
    for (const slot of this.#slots) {
      while (!this.#fabric.closeSlot(slot)) {}
      this.#kept.delete(slot);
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
