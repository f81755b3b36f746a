// Finds the keys of a fair consumer that have the most undelivered messages, for its status.

import type { FairStatus } from "./fair-status.ts";
import type { Key, KeyQueues } from "./key-queues.ts";
import { maxKeysShown } from "./order-status.ts";

/** With more keys than this, a result is reused, because finding it visits every key. */
const maxKeysAlwaysVisited = 4096;
const reuseMillis = 1000;

type Ranking = Omit<FairStatus, "limit">;

export class TopKeys {
  readonly #textOf: (key: Key) => string | null;
  #last: Ranking | null = null;
  #lastMillis = 0;

  constructor(textOf: (key: Key) => string | null) {
    this.#textOf = textOf;
  }

  of(queues: KeyQueues, now: number): Ranking {
    const isCostly = queues.size > maxKeysAlwaysVisited;
    if (this.#last !== null && isCostly && now - this.#lastMillis < reuseMillis) {
      return this.#last;
    }
    const ranking = this.#rank(queues);
    this.#last = isCostly ? ranking : null;
    this.#lastMillis = now;
    return ranking;
  }

  #rank(queues: KeyQueues): Ranking {
    const top: Key[] = [];
    let waitingKeys = 0;
    let threshold = 0;
    for (const key of queues.keys) {
      const waiting = queues.queuedOf(key);
      waitingKeys += waiting > 0 ? 1 : 0;
      if (waiting > threshold) {
        top.splice(top.findLastIndex((one) => queues.queuedOf(one) >= waiting) + 1, 0, key);
        top.length = Math.min(top.length, maxKeysShown);
        const last = top[maxKeysShown - 1];
        threshold = last === undefined ? 0 : queues.queuedOf(last);
      }
    }
    const topKeys = top.map((key) => {
      const { hash } = key;
      return {
        // The record of a finished key is reused for another one.
        text: (): string | null => (key.hash === hash ? this.#textOf(key) : null),
        waiting: queues.queuedOf(key),
        inFlight: key.occupants,
      };
    });
    return { waitingKeys, topKeys };
  }
}
