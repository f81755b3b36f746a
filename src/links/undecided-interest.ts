// Interest of other servers that the fabric leaves to be decided: what may not be asked for here, and what concerns accounts
// that this server does not know yet. That is kept until they come.

import type { Account } from "../accounts/account.ts";
import type { AccountRegistry } from "../accounts/account-registry.ts";
import type { Permissions } from "../accounts/permissions.ts";
import { readableText } from "../base/byte-text.ts";
import type { Connection } from "../broker/connection/connection.ts";
import { type Fabric, noSlot, type SlotIndex } from "../wasm/fabric.ts";

/** Of accounts not known here; texts are byte text. A server that tells of more is asked again when such an account comes. */
const maxBufferedEntries = 1_000_000;

/** A connection by which another server tells what it wants. */
export interface InterestSender {
  readonly connection: Connection;
  /** With the account that it is for alone; else its lines name accounts. */
  readonly poolIndex: { readonly account: Account | null } | null;
  log(level: "debug", text: string): void;
}

export interface UndecidedInterestDeps {
  readonly fabric: Fabric;
  readonly accounts: AccountRegistry;
  /** What others may ask for; null is everything. */
  readonly permissions: () => Permissions | null;
}

interface RemoteInterest {
  readonly isWanted: boolean;
  readonly account: string;
  /** Cluster, subject and queue group, each "" where there is none, with blanks between. */
  readonly key: string;
  readonly weight: number;
}

/** By key, with the weight. */
type Kept = Map<string, number>;

export class UndecidedInterest {
  readonly #deps: UndecidedInterestDeps;
  readonly #kept: Map<string, Map<InterestSender, Kept>> = new Map();
  /** Those that told more than could be kept. */
  readonly #cutShort: Set<InterestSender> = new Set();
  #count = 0;

  constructor(deps: UndecidedInterestDeps) {
    this.#deps = deps;
  }

  /** A line in byte text. False: it does not tell of interest. */
  take(route: InterestSender, line: string): boolean {
    const own = route.poolIndex?.account ?? null;
    const advertised = readInterest(line, own === null);
    if (advertised === null) {
      return false;
    }
    const account = own ?? this.#deps.accounts.find(readableText(advertised.account));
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
    } else if (permissions()?.maySubscribe(readableText(subject), readableText(queue)) === false) {
      const what = readableText(subject);
      route.log("debug", `Can not export "${what}", ignoring remote subscription request`);
    } else {
      fabric.links.subscribe({ ...interest, weight });
    }
  }

  // --- accounts to come

  #keep(route: InterestSender, { isWanted, account, key, weight }: RemoteInterest): void {
    const ofAccount = this.#kept.get(account) ?? new Map<InterestSender, Kept>();
    const kept = ofAccount.get(route) ?? new Map<string, number>();
    if (!isWanted) {
      this.#count -= kept.delete(key) ? 1 : 0;
      return;
    }
    if (!kept.has(key)) {
      if (this.#count >= maxBufferedEntries) {
        this.#cutShort.add(route);
        return;
      }
      this.#count += 1;
    }
    kept.set(key, weight);
    ofAccount.set(route, kept);
    this.#kept.set(account, ofAccount);
  }

  /** The account is there now. Gives the routes that must tell all again. */
  opened(account: Account, name: string): readonly InterestSender[] {
    const ofAccount = this.#kept.get(name) ?? new Map<InterestSender, Kept>();
    this.#kept.delete(name);
    for (const [route, kept] of ofAccount) {
      this.#count -= kept.size;
      for (const [key, weight] of kept) {
        this.#apply(route, account, { isWanted: true, key, weight });
      }
    }
    return [...this.#cutShort];
  }

  /** The account is about to go: what others want there waits until it comes again. */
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

  /** What it told counts no more. */
  forget(route: InterestSender): void {
    this.#cutShort.delete(route);
    for (const [name, ofAccount] of this.#kept) {
      this.#count -= ofAccount.get(route)?.size ?? 0;
      ofAccount.delete(route);
      if (ofAccount.size === 0) {
        this.#kept.delete(name);
      }
    }
  }
}

/** RS+, RS-, LS+ or LS-, as the fabric reads them; their count of words it has looked at. */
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
