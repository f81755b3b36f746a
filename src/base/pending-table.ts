// Keeps pending requests, or other entries that wait for a limited time. An entry and its timer
// always end together.

import { required } from "./assert.ts";
import type { TimerSource } from "./timer.ts";

export class PendingTable<Key, Value> {
  readonly #entries: Map<Key, { readonly value: Value; readonly timer: Disposable }> = new Map();

  get size(): number {
    return this.#entries.size;
  }

  /**
   * Replaces any entry with this key. At the timeout, the entry is removed before `onTimeout` is
   * called.
   */
  add(key: Key, value: Value, timers: TimerSource, millis: number, onTimeout?: () => void): void {
    this.take(key);
    const timer = timers.after(millis, () => {
      this.#entries.delete(key);
      onTimeout?.();
    });
    this.#entries.set(key, { value, timer });
  }

  get(key: Key): Value | undefined {
    return this.#entries.get(key)?.value;
  }

  /** Oldest first. */
  keys(): Key[] {
    return [...this.#entries.keys()];
  }

  /** Removes the entry and cancels its timeout. */
  take(key: Key): Value | undefined {
    const entry = this.#entries.get(key);
    this.#entries.delete(key);
    entry?.timer[Symbol.dispose]();
    return entry?.value;
  }

  takeAll(): Value[] {
    return this.keys().map((key) => required(this.take(key), "a listed key has an entry"));
  }
}
