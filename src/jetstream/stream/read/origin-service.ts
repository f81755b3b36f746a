// Subscribes a mirror to the direct gets of its origin, except while the origin has linearizable reads, which a mirror cannot give.

import type { Timers } from "../../../ports/timers.ts";

/** How often the origin's configuration is checked, because the origin may be on another server. */
const checkMillis = 1000;

export class OriginService implements Disposable {
  readonly #isAllowed: () => boolean;
  readonly #subscribe: () => Disposable;
  readonly #timer: Disposable;
  #subscriptions: Disposable | null = null;

  constructor(timers: Timers, isAllowed: () => boolean, subscribe: () => Disposable) {
    this.#isAllowed = isAllowed;
    this.#subscribe = subscribe;
    this.#timer = timers.every(checkMillis, () => this.check());
    this.check();
  }

  /** Subscribes or unsubscribes according to the origin's current configuration. Returns whether requests may be served. */
  check(): boolean {
    if (this.#isAllowed()) {
      this.#subscriptions ??= this.#subscribe();
      return true;
    }
    this.#unsubscribe();
    return false;
  }

  [Symbol.dispose](): void {
    this.#timer[Symbol.dispose]();
    this.#unsubscribe();
  }

  #unsubscribe(): void {
    this.#subscriptions?.[Symbol.dispose]();
    this.#subscriptions = null;
  }
}
