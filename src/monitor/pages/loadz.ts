// Renders /loadz: the share of the last ten seconds for which the event loop was busy, and the
// accounts, connections, streams and kinds of work that caused it.

import type { LoadClient, LoadSource } from "../../base/load-cause.ts";
import {
  type KindTime,
  type LoadPeriod,
  type LoadWindow,
  loadWindowMillis,
  type SourceTimes,
} from "../../base/load-history.ts";
import { millisPerSecond } from "../../base/time-units.ts";
import { omitEmpty } from "../../formats/go-json.ts";
import { goTime } from "../../formats/go-time.ts";
import type { ServerView } from "../server-view.ts";

const defaultLimit = 10;
const maxLoadEntries = 100;
/** A client chooses its name, and the response must fit in a message. */
const maxNameLength = 128;
/** Shares are rounded to this many steps. */
const resolution = 100_000;

export interface LoadzOptions {
  /** "" selects the whole server. */
  readonly account: string;
  /** The length of each list; 0 or less for the default. */
  readonly limit: number;
}

export interface LoadEntry {
  readonly name: string;
  /** Of the window, so the shares of a list add up to `busy`. */
  readonly share: number;
  /** Marks the last entries of a list, "(other)" and "(unattributed)". */
  readonly remainder?: true;
  /** The name in an account's JWT. */
  readonly name_tag?: string | undefined;
  readonly account?: string | undefined;
  /** These describe a connection. */
  readonly kind?: string;
  readonly cid?: number | undefined;
  readonly user?: string | undefined;
  readonly address?: string | undefined;
  /** The server that it is connected to, if that is another one. */
  readonly server?: string | undefined;
}

export interface Loadz {
  readonly server_id: string;
  readonly server_name: string;
  readonly now: string;
  readonly window_seconds: number;
  /** Set if the response, including `busy`, covers only this account. */
  readonly account: string | undefined;
  readonly busy: number;
  readonly accounts: readonly LoadEntry[];
  readonly connections: readonly LoadEntry[];
  readonly streams: readonly LoadEntry[];
  readonly kinds: readonly LoadEntry[];
}

export function loadz(view: ServerView, { account, limit }: LoadzOptions): Loadz {
  const { id, name } = view.identity();
  const window = view.load();
  const ranking = new Ranking(window, id, account, limit > 0 ? limit : defaultLimit);
  const tagged = (entry: LoadEntry): LoadEntry => ({
    ...entry,
    name_tag: entry.remainder ? undefined : omitEmpty(view.account(entry.name)?.token?.name ?? ""),
  });
  return {
    server_id: id,
    server_name: name,
    now: goTime(view.nowNanos()),
    window_seconds: loadWindowMillis / millisPerSecond,
    account: omitEmpty(account),
    busy: rounded(ranking.busy),
    accounts: ranking.accounts().map(tagged),
    connections: ranking.connections(name),
    streams: ranking.streams(),
    kinds: ranking.kinds(),
  };
}

interface Share<Item> {
  readonly item: Item;
  readonly share: number;
}

class Ranking {
  readonly busy: number;
  readonly #window: LoadWindow;
  readonly #serverId: string;
  readonly #account: string;
  readonly #limit: number;
  readonly #kindTimes: readonly Share<KindTime>[];

  constructor(window: LoadWindow, serverId: string, account: string, limit: number) {
    this.#window = window;
    this.#serverId = serverId;
    this.#account = account;
    this.#limit = Math.min(limit, maxLoadEntries);
    this.#kindTimes = window.parts.flatMap(({ period, scale }) =>
      period.kinds
        .filter((item) => account === "" || this.#isListed(item))
        .map((item) => ({ item, share: item.millis * scale })),
    );
    this.busy = account === "" ? window.busy : totalOf(this.#kindTimes);
  }

  kinds(): readonly LoadEntry[] {
    const kinds = merged(this.#kindTimes, ({ kind }) => kind);
    return this.#list(kinds, ({ kind }) => ({ name: kind }), totalOf(kinds));
  }

  accounts(): readonly LoadEntry[] {
    const charged = this.#kindTimes.filter(({ item }) => item.account !== "");
    const own = charged.filter(({ item }) => this.#isListed(item));
    const accounts = merged(own, ({ account }) => account);
    return this.#list(accounts, ({ account }) => ({ name: account }), totalOf(charged));
  }

  streams(): readonly LoadEntry[] {
    const { shares, total } = this.#sources((period) => period.streams);
    const streams = merged(shares, ({ account, name }) => `${account} ${name}`);
    return this.#list(streams, ({ name, account }) => ({ name: shortened(name), account }), total);
  }

  /** In a cluster, a client appears both as a connection and as the sender of API requests. */
  connections(ownName: string): readonly LoadEntry[] {
    const { shares, total } = this.#sources((period) => period.clients);
    const described = merged(shares, (client) => client.key ?? client)
      .slice(0, 2 * maxLoadEntries)
      // The connection comes first, because only it knows the client's port.
      .sort((a, b) => Number(a.item.key !== undefined) - Number(b.item.key !== undefined))
      .map(({ item, share }) => ({ item: connectionOf(item, ownName), share }));
    const connections = merged(described, (item) =>
      item.cid === undefined ? item : `${item.cid} ${item.server ?? ""}`,
    );
    return this.#list(connections, (item) => item, total);
  }

  /** The other servers of the process share the loop, but their users are not named. */
  #isListed({ serverId, account }: LoadSource): boolean {
    const isOwn = serverId === this.#serverId || serverId === "";
    return isOwn && (this.#account === "" || account === this.#account);
  }

  #sources<Source extends LoadSource>(
    timesOf: (period: LoadPeriod) => SourceTimes<Source>,
  ): { readonly shares: readonly Share<Source>[]; readonly total: number } {
    const shares: Share<Source>[] = [];
    let total = 0;
    for (const { period, scale } of this.#window.parts) {
      const times = timesOf(period);
      total += times.millis * scale;
      for (const { source, millis } of times.entries) {
        if (this.#isListed(source)) {
          shares.push({ item: source, share: millis * scale });
        }
      }
    }
    return { shares, total: this.#account === "" ? total : totalOf(shares) };
  }

  /** `attributed` is the share of all items of this kind, listed or not. */
  #list<Item>(
    sorted: readonly Share<Item>[],
    fieldsOf: (item: Item) => Omit<LoadEntry, "share">,
    attributed: number,
  ): readonly LoadEntry[] {
    const listed = sorted.slice(0, this.#limit);
    const entries: LoadEntry[] = [
      ...listed.map(({ item, share }) => ({ ...fieldsOf(item), share })),
      { name: "(other)", share: attributed - totalOf(listed), remainder: true },
      { name: "(unattributed)", share: this.busy - attributed, remainder: true },
    ];
    return entries
      .map((entry) => ({ ...entry, share: rounded(entry.share) }))
      .filter(({ share }) => share > 0);
  }
}

function connectionOf(client: LoadClient, ownName: string): Omit<LoadEntry, "share"> {
  const { name, kind, cid, user, address, server } = client.describe();
  return {
    name: shortened(name),
    kind: shortened(kind),
    cid: omitEmpty(cid),
    account: omitEmpty(client.account),
    user: omitEmpty(shortened(user)),
    address: omitEmpty(shortened(address)),
    server: server === ownName ? undefined : server,
  };
}

/** Adds up the shares of the items with the same key, and sorts them, the largest first. */
function merged<Item>(
  shares: readonly Share<Item>[],
  keyOf: (item: Item) => unknown,
): Share<Item>[] {
  const byKey = new Map<unknown, { readonly item: Item; share: number }>();
  for (const { item, share } of shares) {
    byKey.getOrInsert(keyOf(item), { item, share: 0 }).share += share;
  }
  return [...byKey.values()].sort((a, b) => b.share - a.share);
}

function totalOf(shares: readonly Share<unknown>[]): number {
  return shares.reduce((total, { share }) => total + share, 0);
}

function rounded(share: number): number {
  return Math.round(share * resolution) / resolution;
}

function shortened(text: string): string {
  return text.length > maxNameLength ? `${text.slice(0, maxNameLength).toWellFormed()}...` : text;
}
