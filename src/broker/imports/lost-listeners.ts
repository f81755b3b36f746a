// Tracks, per account, the reply subjects that recently lost a subscriber. It watches the interest feed only for accounts with
// pending responses.

import type { Account } from "../../accounts/account.ts";
import { matches } from "../../subjects/overlap.ts";
import { hasWildcard } from "../../subjects/subject.ts";
import type { InterestChange } from "../../wasm/fabric.ts";
import type { InterestFeed } from "../interest-feed.ts";

/** Beyond this many lost patterns in one account, patterns are not matched and every reply subject counts as affected. */
const maxPatterns = 64;

interface Awaiting {
  /** The number of pending responses destined for this account. */
  count: number;
  readonly feed: Disposable;
}

interface Lost {
  readonly subjects: Set<string>;
  readonly patterns: string[];
}

export class LostListeners {
  readonly #feed: InterestFeed;
  readonly #onLost: () => void;
  readonly #awaiting: Map<Account, Awaiting> = new Map();
  readonly #lost: Map<Account, Lost> = new Map();
  #isAnywhere = false;

  /** `onLost` is called whenever interest is lost. */
  constructor(feed: InterestFeed, onLost: () => void) {
    this.#feed = feed;
    this.#onLost = onLost;
  }

  /** Counts one more pending response destined for the account. */
  enter(account: Account): void {
    const awaiting = this.#awaiting.get(account);
    if (awaiting !== undefined) {
      awaiting.count += 1;
      return;
    }
    const feed = this.#feed.watch(account.index, (change) => this.#changed(account, change));
    this.#awaiting.set(account, { count: 1, feed });
  }

  leave(account: Account): void {
    const awaiting = this.#awaiting.get(account);
    if (awaiting !== undefined) {
      awaiting.count -= 1;
      if (awaiting.count === 0) {
        awaiting.feed[Symbol.dispose]();
        this.#awaiting.delete(account);
      }
    }
  }

  /** Whether a subscription that matched this reply subject was removed. Others may remain. */
  has(account: Account, reply: string): boolean {
    const lost = this.#lost.get(account);
    return (
      this.#isAnywhere ||
      (lost !== undefined &&
        (lost.subjects.has(reply) ||
          lost.patterns.length > maxPatterns ||
          lost.patterns.some((pattern) => matches(pattern, reply))))
    );
  }

  clear(): void {
    this.#lost.clear();
    this.#isAnywhere = false;
  }

  #changed(account: Account, { subject, weight, isIncomplete }: InterestChange): void {
    if (isIncomplete) {
      this.#isAnywhere = true;
    } else if (weight > 0) {
      return;
    } else {
      this.#add(account, subject);
    }
    this.#onLost();
  }

  #add(account: Account, subject: string): void {
    let lost = this.#lost.get(account);
    if (lost === undefined) {
      lost = { subjects: new Set(), patterns: [] };
      this.#lost.set(account, lost);
    }
    if (!hasWildcard(subject)) {
      lost.subjects.add(subject);
    } else if (lost.patterns.length <= maxPatterns) {
      lost.patterns.push(subject);
    }
  }
}
