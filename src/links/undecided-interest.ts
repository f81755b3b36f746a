// Handles remote interest that the fabric does not apply itself: interest that needs a permission
// check, and interest in accounts that this server has not loaded yet. The latter is buffered until
// the account is opened.

import type { Account } from "../accounts/account.ts";
import type { AccountRegistry } from "../accounts/account-registry.ts";
import type { Permissions } from "../accounts/permissions.ts";
import { assert } from "../base/assert.ts";
import type { Connection } from "../broker/connection/connection.ts";
import { accountOfField } from "../protocol/account-field.ts";
import type { Fabric } from "../wasm/fabric.ts";
import { noSlot, type SlotIndex } from "../wasm/fabric-handles.ts";

/**
 * The limit on buffered interest for unknown accounts. A peer that exceeds it must resend its
 * interest when an account is opened.
 */
const maxBufferedEntries = 1_000_000;

/** A route or gateway connection on which another server advertises its interest. */
export interface InterestSender {
  readonly connection: Connection;
  /** Has the account of a dedicated route. On other connections, every line names its account. */
  readonly poolSlot: { readonly account: Account | null } | null;
  log(level: "debug", text: string): void;
}

export interface UndecidedInterestDeps {
  readonly fabric: Fabric;
  readonly accounts: AccountRegistry;
  /** The permissions that limit remote interest; null allows everything. */
  readonly permissions: () => Permissions | null;
}

interface RemoteInterest {
  readonly isWanted: boolean;
  readonly account: string;
  /** The cluster, subject and queue group, separated by spaces. Each is "" if absent. */
  readonly key: string;
  readonly weight: number;
}

/** Maps interest keys to weights. */
type Kept = Map<string, number>;

export class UndecidedInterest {
  readonly #deps: UndecidedInterestDeps;
  readonly #kept: Map<string, Map<InterestSender, Kept>> = new Map();
  /** The connections that sent more interest than could be buffered. */
  readonly #overflowed: Set<InterestSender> = new Set();
  #count = 0;

  constructor(deps: UndecidedInterestDeps) {
    this.#deps = deps;
  }

  /** Handles a line. Returns false if the line is not about interest. */
  take(route: InterestSender, line: string): boolean {
    const own = route.poolSlot?.account ?? null;
    const advertised = readInterest(line, own === null);
    if (advertised === null) {
      return false;
    }
    const account = own ?? this.#deps.accounts.find(accountOfField(advertised.account));
    if (account?.isOpen) {
      this.#apply(route, account, advertised);
    } else {
      this.#keep(route, advertised);
    }
    return true;
  }

  #apply(
    route: InterestSender,
    account: Account,
    { isWanted, key, weight }: Omit<RemoteInterest, "account">,
  ): void {
    const { fabric, permissions } = this.#deps;
    const [cluster = "", subject = "", queue = ""] = key.split(" ");
    const interest = {
      link: route.connection.slot,
      account: account.index,
      subject,
      queue,
      cluster,
    };
    if (!isWanted) {
      fabric.links.unsubscribe(interest);
    } else if (permissions()?.maySubscribe(subject, queue) === false) {
      route.log("debug", `Can not export "${subject}", ignoring remote subscription request`);
    } else {
      fabric.links.subscribe({ ...interest, weight });
    }
  }

  // --- accounts that are not open

  #keep(route: InterestSender, { isWanted, account, key, weight }: RemoteInterest): void {
    const ofAccount = this.#kept.get(account) ?? new Map<InterestSender, Kept>();
    const kept = ofAccount.get(route) ?? new Map<string, number>();
    if (!isWanted) {
      this.#count -= kept.delete(key) ? 1 : 0;
      return;
    }
    if (!kept.has(key)) {
      if (this.#count >= maxBufferedEntries) {
        this.#overflowed.add(route);
        return;
      }
      this.#count += 1;
    }
    kept.set(key, weight);
    ofAccount.set(route, kept);
    this.#kept.set(account, ofAccount);
  }

  /**
   * Applies the buffered interest of a newly opened account. `name` is its name as `accountField`
   * escapes it. Returns the connections that overflowed the buffer. The caller closes them, so that
   * their peers resend all interest.
   */
  opened(account: Account, name: string): readonly InterestSender[] {
    const ofAccount = this.#kept.get(name) ?? new Map<InterestSender, Kept>();
    this.#kept.delete(name);
    for (const [route, kept] of ofAccount) {
      this.#count -= kept.size;
      assert(this.#count >= 0, "all buffered interest is counted");
      for (const [key, weight] of kept) {
        this.#apply(route, account, { isWanted: true, key, weight });
      }
    }
    return [...this.#overflowed];
  }

  /**
   * Buffers the remote interest of an account that is about to close, in case it is opened again.
   */
  closing(
    account: Account,
    name: string,
    routeAt: (slot: SlotIndex) => InterestSender | null,
  ): void {
    const { fabric } = this.#deps;
    const subscriptions = [...fabric.subscriptionsIn(account.index, Infinity)];
    for (const { ref, slot, subject, queue, max } of subscriptions) {
      const route = slot === noSlot ? null : routeAt(slot);
      if (route !== null) {
        const key = `${fabric.links.clusterOf(ref)} ${subject} ${queue}`;
        this.#keep(route, { isWanted: true, account: name, key, weight: max });
        fabric.unsubscribe(ref);
      }
    }
  }

  /** Discards the buffered interest of a connection. */
  forget(route: InterestSender): void {
    this.#overflowed.delete(route);
    for (const [name, ofAccount] of this.#kept) {
      this.#count -= ofAccount.get(route)?.size ?? 0;
      ofAccount.delete(route);
      if (ofAccount.size === 0) {
        this.#kept.delete(name);
      }
    }
  }
}

/**
 * Parses RS+, RS-, LS+ or LS- as the fabric does. The fabric has already checked the number of
 * fields.
 */
function readInterest(line: string, namesAccount: boolean): RemoteInterest | null {
  const [verb = "", ...words] = line.split(/[ \t]+/).filter((word) => word !== "");
  const found = /^([rl])s([+-])$/i.exec(verb);
  if (found === null) {
    return null;
  }
  const cluster = found[1]?.toLowerCase() === "l" ? (words.shift() ?? "") : "";
  const account = namesAccount ? (words.shift() ?? "") : "";
  const [subject = "", queue = "", weight = "1"] = words;
  const isWanted = found[2] === "+";
  return { isWanted, account, key: `${cluster} ${subject} ${queue}`, weight: Number(weight) || 1 };
}
