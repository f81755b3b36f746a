// Messages that are too old and stay a little: a consumer that was not done with them has them stored elsewhere first. It
// does not know where, nor why a message goes.

import type { FilterGroups } from "./filter-groups.ts";
import type { StreamListener } from "./stream-listener.ts";

/** As long as so many stay, no others are looked at: the stream keeps what is too old. */
const maxHeld = 1000;

/** Whoever has a say before a message of a listener goes. */
export interface RemovalGuard {
  /** The listener wants the subject, and the message is too old. True: it stays, until released or asked for again. */
  holds(sequence: number): boolean;
}

export class HeldMessages {
  /** A message may go, unless others hold it. */
  onReleased: (sequence: number) => void = () => undefined;
  readonly #groups: FilterGroups;
  readonly #guards: Map<StreamListener, RemovalGuard> = new Map();
  readonly #held: Set<number> = new Set();

  constructor(groups: FilterGroups) {
    this.#groups = groups;
  }

  /** Whether somebody is to be asked. */
  get hasGuards(): boolean {
    return this.#guards.size > 0;
  }

  get isFull(): boolean {
    return this.#held.size >= maxHeld;
  }

  get size(): number {
    return this.#held.size;
  }

  get sequences(): readonly number[] {
    return [...this.#held];
  }

  has(sequence: number): boolean {
    return this.#held.has(sequence);
  }

  /** Disposing ends it. What was held for it goes when it is asked for again. */
  keep(listener: StreamListener, guard: RemovalGuard): Disposable {
    this.#guards.set(listener, guard);
    return { [Symbol.dispose]: (): void => void this.#guards.delete(listener) };
  }

  /** Asks all whom it concerns, so that none waits for another. */
  holds(sequence: number, subject: string): boolean {
    let isHeld = false;
    for (const group of this.#groups.matching(subject)) {
      for (const listener of [...group.listeners]) {
        isHeld = (this.#guards.get(listener)?.holds(sequence) ?? false) || isHeld;
      }
    }
    if (isHeld) {
      this.#held.add(sequence);
    } else {
      this.#held.delete(sequence);
    }
    return isHeld;
  }

  release(sequence: number): void {
    if (this.#held.delete(sequence)) {
      this.onReleased(sequence);
    }
  }

  /** It is gone, by whatever. */
  forget(sequence: number): void {
    this.#held.delete(sequence);
  }
}
