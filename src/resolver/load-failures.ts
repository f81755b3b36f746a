// Remembers the accounts whose JWT was found but cannot be loaded, for the log and `midge doctor`.

import type { AccountLoadFailure } from "../auth/jwt/account-resolver.ts";
import { isTimeError } from "../auth/jwt/jwt.ts";
import { loggable } from "../base/loggable.ts";
import type { Log } from "../ports/log.ts";

/** Beyond this number, the oldest failure is forgotten. */
const maxLoadFailures = 1024;

export class LoadFailures {
  readonly #log: Log;
  readonly #failures: Map<string, AccountLoadFailure> = new Map();

  constructor(log: Log) {
    this.#log = log;
  }

  get all(): readonly AccountLoadFailure[] {
    return [...this.#failures.values()];
  }

  /** Logs the failure unless it is already known, because each login attempt repeats it. */
  add(account: string, error: string): void {
    const reason = loggable(error);
    if (this.#failures.get(account)?.reason === reason) {
      return;
    }
    const isOutOfDate = isTimeError(error);
    this.#failures.set(account, { account, reason, isOutOfDate });
    const [oldest] = this.#failures.keys();
    if (this.#failures.size > maxLoadFailures && oldest !== undefined) {
      this.#failures.delete(oldest);
    }
    const text = `Account [${loggable(account)}] could not be loaded: ${reason}`;
    this.#log[isOutOfDate ? "warn" : "error"](text);
  }

  has(account: string): boolean {
    return this.#failures.has(account);
  }

  /** Returns whether the account had failed. */
  delete(account: string): boolean {
    return this.#failures.delete(account);
  }

  clear(): void {
    this.#failures.clear();
  }
}
