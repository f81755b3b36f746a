// Retries the lookup of accounts that are needed although none of their users has to log in on this
// server: the system account, and the exporters of loaded accounts.

import { backoffMillis } from "../base/backoff.ts";
import { Timer, type TimerSource } from "../base/timer.ts";

const firstLookupRetryMillis = 1000;
const maxLookupRetryMillis = 60_000;

export interface AwaitedAccountsDeps {
  readonly timers: TimerSource;
  /** The accounts that are needed and not loaded. They bound the number of awaited accounts. */
  needed(): ReadonlySet<string>;
  /** Resolves to whether a later attempt may succeed where this one failed. Never rejects. */
  retry(account: string): Promise<boolean>;
}

export class AwaitedAccounts implements Disposable {
  readonly #deps: AwaitedAccountsDeps;
  readonly #accounts: Set<string> = new Set();
  readonly #timer = new Timer();
  #attempt = 0;
  #isRetrying = false;

  constructor(deps: AwaitedAccountsDeps) {
    this.#deps = deps;
  }

  [Symbol.dispose](): void {
    this.#timer.close();
    this.#accounts.clear();
  }

  has(account: string): boolean {
    return this.#accounts.has(account);
  }

  add(account: string): void {
    if (!this.#accounts.has(account)) {
      this.#accounts.add(account);
      this.#attempt = 0;
      this.#schedule();
    }
  }

  #schedule(): void {
    if (!this.#isRetrying && this.#accounts.size > 0) {
      const millis = backoffMillis(firstLookupRetryMillis, maxLookupRetryMillis, this.#attempt++);
      this.#timer.start(this.#deps.timers, millis, () => void this.#retryAll());
    }
  }

  async #retryAll(): Promise<void> {
    this.#isRetrying = true;
    const needed = this.#deps.needed();
    for (const account of [...this.#accounts]) {
      const isWanted = this.#accounts.has(account) && needed.has(account);
      if (!(isWanted && (await this.#deps.retry(account)))) {
        this.#accounts.delete(account);
      }
    }
    this.#isRetrying = false;
    this.#schedule();
  }
}
