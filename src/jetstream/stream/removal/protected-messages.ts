// Tracks expired messages whose removal is delayed because a consumer must first store a dead
// letter for them. This file does not know where dead letters go or why a message is being removed.

import type { FilterGroups } from "../filter-groups.ts";
import type { StreamListener } from "../stream-listener.ts";

/**
 * While this many messages are protected, expiry pauses and the stream keeps its other expired
 * messages.
 */
const maxProtected = 1000;

/** Lets a listener delay the removal of a message that matches its filter. */
export interface RemovalGuard {
  /**
   * Called for an expired message that matches the listener's filter. Returning true keeps it until
   * it is released or checked again.
   */
  protects(sequence: number): boolean;
}

export class ProtectedMessages {
  /** Called when a message is released. It may be removed unless another guard protects it. */
  onReleased: (sequence: number) => void = () => undefined;
  readonly #groups: FilterGroups;
  readonly #guards: Map<StreamListener, RemovalGuard> = new Map();
  readonly #sequences: Set<number> = new Set();

  constructor(groups: FilterGroups) {
    this.#groups = groups;
  }

  /** Whether any listener must be consulted before an expired message is removed. */
  get hasGuards(): boolean {
    return this.#guards.size > 0;
  }

  get isFull(): boolean {
    return this.#sequences.size >= maxProtected;
  }

  get size(): number {
    return this.#sequences.size;
  }

  get sequences(): readonly number[] {
    return [...this.#sequences];
  }

  has(sequence: number): boolean {
    return this.#sequences.has(sequence);
  }

  /**
   * Registers a guard until the result is disposed. Messages that it still protects then are
   * removed at their next check.
   */
  keep(listener: StreamListener, guard: RemovalGuard): Disposable {
    this.#guards.set(listener, guard);
    return { [Symbol.dispose]: (): void => void this.#guards.delete(listener) };
  }

  /**
   * Calls every matching guard, without stopping at the first that protects the message, so that
   * none waits for another.
   */
  protects(sequence: number, subject: string): boolean {
    let isProtected = false;
    for (const group of this.#groups.matching(subject)) {
      for (const listener of [...group.listeners]) {
        isProtected = (this.#guards.get(listener)?.protects(sequence) ?? false) || isProtected;
      }
    }
    if (isProtected) {
      this.#sequences.add(sequence);
    } else {
      this.#sequences.delete(sequence);
    }
    return isProtected;
  }

  release(sequence: number): void {
    if (this.#sequences.delete(sequence)) {
      this.onReleased(sequence);
    }
  }

  /** Stops tracking a message that has been removed for any reason. */
  forget(sequence: number): void {
    this.#sequences.delete(sequence);
  }
}
