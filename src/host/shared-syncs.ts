// Coalesces syncs of the same object. Requests that arrive while a sync is running all share the next sync.

import type { DiskError } from "../base/server-error.ts";
import type { OnSynced } from "../ports/disk.ts";

type Begin = (onSynced: OnSynced) => void;

interface Sync {
  readonly begin: Begin;
  readonly callbacks: OnSynced[];
}

export class SharedSyncs {
  /** Has a key for each running sync. The value is the next sync for that key, or null if none is queued. */
  readonly #running: Map<string, Sync | null> = new Map();

  /**
   * Requests a sync. Returns false if the request joined a sync that is already queued, in which case `begin` is never called.
   */
  join(key: string, begin: Begin, onDone: OnSynced): boolean {
    const next = this.#running.get(key);
    if (next === undefined) {
      this.#start(key, { begin, callbacks: [onDone] });
    } else if (next === null) {
      this.#running.set(key, { begin, callbacks: [onDone] });
    } else {
      next.callbacks.push(onDone);
    }
    return next === undefined || next === null;
  }

  #start(key: string, { begin, callbacks }: Sync): void {
    this.#running.set(key, null);
    begin((failure: DiskError | null) => {
      const next = this.#running.get(key) ?? null;
      if (next === null) {
        this.#running.delete(key);
      } else {
        this.#start(key, next);
      }
      for (const onDone of callbacks) {
        onDone(failure);
      }
    });
  }
}
