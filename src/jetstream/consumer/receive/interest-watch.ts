// Watches for subscribers on the literal deliver subject and queue group of push consumers, which are only active while they have
// one. A watch is rechecked when the account reports an interest change on its subject.

import type { AccountClient } from "../../client/account-client.ts";

interface Watch {
  readonly queue: string;
  readonly onChange: (isThere: boolean) => void;
  isThere: boolean;
}

/** The watches in one account, by subject. */
class AccountWatches {
  readonly #accountClient: AccountClient;
  readonly #bySubject: Map<string, Set<Watch>> = new Map();
  readonly #feed: Disposable;

  constructor(accountClient: AccountClient) {
    this.#accountClient = accountClient;
    this.#feed = accountClient.watchInterest((subject) => this.#changed(subject));
  }

  add(subject: string, watch: Watch): void {
    const watches = this.#bySubject.get(subject);
    if (watches === undefined) {
      this.#bySubject.set(subject, new Set([watch]));
    } else {
      watches.add(watch);
    }
  }

  /** Returns false if the account has no watches left. */
  remove(subject: string, watch: Watch): boolean {
    const watches = this.#bySubject.get(subject);
    if (watches?.delete(watch) && watches.size === 0) {
      this.#bySubject.delete(subject);
    }
    if (this.#bySubject.size > 0) {
      return true;
    }
    this.#feed[Symbol.dispose]();
    return false;
  }

  #changed(subject: string | null): void {
    if (subject === null) {
      for (const one of [...this.#bySubject.keys()]) {
        this.#lookAt(one);
      }
    } else {
      this.#lookAt(subject);
    }
  }

  #lookAt(subject: string): void {
    for (const watch of [...(this.#bySubject.get(subject) ?? [])]) {
      const isThere = this.#accountClient.hasListener(subject, watch.queue);
      if (isThere !== watch.isThere) {
        watch.isThere = isThere;
        watch.onChange(isThere);
      }
    }
  }
}

export class InterestWatch {
  readonly #accounts: Map<AccountClient, AccountWatches> = new Map();

  /** Calls `onChange` whenever the interest changes. `isThere` is the current state, and `queue` is "" for no queue group. */
  watch(
    accountClient: AccountClient,
    subject: string,
    queue: string,
    isThere: boolean,
    onChange: (isThere: boolean) => void,
  ): Disposable {
    let watches = this.#accounts.get(accountClient);
    if (watches === undefined) {
      watches = new AccountWatches(accountClient);
      this.#accounts.set(accountClient, watches);
    }
    const watch: Watch = { queue, onChange, isThere };
    watches.add(subject, watch);
    return {
      [Symbol.dispose]: (): void => {
        if (this.#accounts.get(accountClient)?.remove(subject, watch) === false) {
          this.#accounts.delete(accountClient);
        }
      },
    };
  }
}
