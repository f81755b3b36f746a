// Tracks changes of subscription interest for links and watched accounts. Each combination of
// subject, queue group and source is reported once, and only if its weight differs from the last
// report.

import { type InterestChange, interestSource } from "../../src/wasm/fabric.ts";
import type { AccountIndex } from "../../src/wasm/fabric-handles.ts";

/** Equals MAX_INTEREST_CHANGES in assembly/memory/layout.ts. */
const maxChanges = 65_536;

export interface Interest extends Pick<InterestChange, "account" | "subject" | "queue" | "source"> {
  /** The leaf node's cluster, which distinguishes interest from different leaf nodes. */
  readonly origin: string;
}

/** Receives the net changes and advertises them to links. */
export interface Advertising {
  isAdvertised(account: AccountIndex): boolean;
  changed(interest: Interest, before: number, weight: number): void;
}

interface Noted {
  readonly interest: Interest;
  readonly before: number;
}

const incomplete: InterestChange = {
  account: 0 as AccountIndex,
  subject: "",
  queue: "",
  source: interestSource.local,
  weight: 0,
  isIncomplete: true,
};

type Changes = Map<string, Noted>;

export class PlainInterestFeed {
  readonly watched: Set<AccountIndex> = new Set();
  readonly #weightOf: (interest: Interest) => number;
  /**
   * Pending changes by account, subject, queue, source and origin, each with its weight before the
   * first change.
   */
  readonly #forLinks: Changes = new Map();
  readonly #forWatchers: Changes = new Map();
  #hasMissed = false;
  advertising: Advertising | null = null;

  constructor(weightOf: (interest: Interest) => number) {
    this.#weightOf = weightOf;
  }

  /** Runs `change`, and records it if it alters the weight of the interest. */
  around(of: Interest, change: () => void): void {
    const { account, subject, queue, source, origin } = of;
    const lists: Changes[] = [];
    if (this.advertising?.isAdvertised(account)) {
      lists.push(this.#forLinks);
    }
    if (this.watched.has(account)) {
      lists.push(this.#forWatchers);
    }
    if (lists.length === 0) {
      change();
      return;
    }
    const interest = { account, subject, queue, source, origin };
    const key = JSON.stringify([account, subject, queue, source, origin]);
    const before = this.#weightOf(interest);
    if (lists.some((list) => list.size === maxChanges && !list.has(key))) {
      this.#makeRoom();
    }
    change();
    if (this.#weightOf(interest) !== before) {
      for (const list of lists.filter((one) => !one.has(key))) {
        list.set(key, { interest, before });
      }
    }
  }

  /** Advertises the pending changes, so that links receive them before anything written later. */
  advertisePending(): void {
    for (const { interest, before } of this.#forLinks.values()) {
      const weight = this.#weightOf(interest);
      if (weight !== before) {
        this.advertising?.changed(interest, before, weight);
      }
    }
    this.#forLinks.clear();
  }

  /** Empties the lists of pending changes when one reaches its limit. */
  #makeRoom(): void {
    this.advertisePending();
    for (const { interest, before } of this.#forWatchers.values()) {
      this.#hasMissed ||= this.#weightOf(interest) !== before && this.watched.has(interest.account);
    }
    this.#forWatchers.clear();
  }

  take(): InterestChange | null {
    this.advertisePending();
    for (const [key, { interest, before }] of this.#forWatchers) {
      this.#forWatchers.delete(key);
      const weight = this.#weightOf(interest);
      const { account, subject, queue, source } = interest;
      if (weight !== before && this.watched.has(account)) {
        return { account, subject, queue, source, weight, isIncomplete: false };
      }
    }
    const isIncomplete = this.#hasMissed;
    this.#hasMissed = false;
    return isIncomplete ? incomplete : null;
  }

  closeAccount(account: AccountIndex): void {
    this.watched.delete(account);
    for (const list of [this.#forLinks, this.#forWatchers]) {
      for (const [key, { interest }] of list) {
        if (interest.account === account) {
          list.delete(key);
        }
      }
    }
  }
}
