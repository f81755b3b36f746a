// What changed of the interest in watched accounts: each subject, group and source once, if its weight is another than
// when it was told last.

import { type AccountIndex, type InterestChange, interestSource } from "../../src/wasm/fabric.ts";

/** As INTEREST_CHANGES_MAX of assembly/memory/layout.ts. */
const maxChanges = 65_536;

export interface Interest extends Pick<InterestChange, "account" | "subject" | "queue" | "source"> {
  /** Leaf nodes are told apart by their cluster. */
  readonly origin: string;
}

/** Who hears at once of what is settled. */
export interface Telling {
  isTold(account: AccountIndex): boolean;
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
  /** By account, subject, queue and source: what it was before the first change. */
  readonly #forLinks: Changes = new Map();
  readonly #forWatchers: Changes = new Map();
  #hasMissed = false;
  telling: Telling | null = null;

  constructor(weightOf: (interest: Interest) => number) {
    this.#weightOf = weightOf;
  }

  /** Makes a change, and notes it when it makes a difference. */
  around(of: Interest, change: () => void): void {
    const { account, subject, queue, source, origin } = of;
    const lists: Changes[] = [];
    if (this.telling?.isTold(account)) {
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

  /** What changed until now; links hear of it before whatever follows. */
  tellLinks(): void {
    for (const { interest, before } of this.#forLinks.values()) {
      const weight = this.#weightOf(interest);
      if (weight !== before) {
        this.telling?.changed(interest, before, weight);
      }
    }
    this.#forLinks.clear();
  }

  /** There are too many to keep. */
  #makeRoom(): void {
    this.tellLinks();
    for (const { interest, before } of this.#forWatchers.values()) {
      this.#hasMissed ||= this.#weightOf(interest) !== before && this.watched.has(interest.account);
    }
    this.#forWatchers.clear();
  }

  take(): InterestChange | null {
    this.tellLinks();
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
