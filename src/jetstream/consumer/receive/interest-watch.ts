// Watches for subscribers on the literal deliver subject and queue group of push consumers, which
// are only active while they have one. A watch is rechecked when the account reports an interest
// change on its subject.

import type { AccountClient } from "../../client/account-client.ts";

export interface Watch {
  /** "" for no queue group. */
  readonly queue: string;
  /** The last known state. `onChange` is called when it changes. */
  hasListener: boolean;
  readonly onChange: (hasListener: boolean) => void;
}

interface AccountWatches {
  readonly bySubject: Map<string, Set<Watch>>;
  readonly feed: Disposable;
}

export class InterestWatch {
  readonly #accounts: Map<AccountClient, AccountWatches> = new Map();

  watch(client: AccountClient, subject: string, watch: Watch): Disposable {
    const { bySubject, feed } = this.#accounts.get(client) ?? this.#open(client);
    const watches = bySubject.get(subject) ?? new Set();
    bySubject.set(subject, watches.add(watch));
    return {
      [Symbol.dispose]: (): void => {
        if (watches.delete(watch) && watches.size === 0) {
          bySubject.delete(subject);
          if (bySubject.size === 0) {
            feed[Symbol.dispose]();
            this.#accounts.delete(client);
          }
        }
      },
    };
  }

  #open(client: AccountClient): AccountWatches {
    const bySubject = new Map<string, Set<Watch>>();
    const feed = client.watchInterest((change) => {
      for (const subject of change.isIncomplete ? [...bySubject.keys()] : [change.subject]) {
        for (const watch of [...(bySubject.get(subject) ?? [])]) {
          if (client.hasListener(subject, watch.queue) !== watch.hasListener) {
            watch.hasListener = !watch.hasListener;
            watch.onChange(watch.hasListener);
          }
        }
      }
    });
    this.#accounts.set(client, { bySubject, feed });
    return { bySubject, feed };
  }
}
