// Tracks each account's usage across the cluster. Every server periodically publishes the changes
// in its local usage, and adds the other servers' usage to its own. Limits are enforced on these
// totals, so an account can exceed them by what it writes between updates to streams that have no
// replica on this server.

import type { PassingMessage } from "../../broker/message.ts";
import { goJson, omitEmpty } from "../../formats/go-json.ts";
import { Fields, isJsonObject, parseJsonObject } from "../../formats/json-fields.ts";
import type { PeerId } from "../../replication/replica-id.ts";
import type { AccountUsage } from "../api/api-context.ts";
import { replicasOf } from "../api/consumer-info.ts";
import type { AccountAssets } from "../assets/account-assets.ts";
import type { AccountStream } from "../assets/account-stream.ts";
import type { StreamTotals } from "../assets/config-index.ts";
import { localBytesOf } from "../store/store-tier.ts";
import type { Storage, StreamConfig } from "../stream/config/stream-config.ts";
import type { ControlDeps } from "./cluster-deps.ts";
import { RemoteReports } from "./remote-reports.ts";

const subject = "$MIDGE.USAGE";
const publishMillis = 1500;
/** Every this many updates include unchanged accounts too, for servers that have joined since. */
const wholeEvery = 10;

/** The usage of the streams with one replica count, summed over all their replicas. */
export interface TierUsage {
  readonly memory: number;
  readonly storage: number;
  /** Consumers are counted only on their stream's leader. */
  readonly consumers: number;
  /**
   * How many of `consumers` belong to streams with more replicas, and count here for their own
   * replica count.
   */
  readonly ofOtherTiers: number;
}

const noUsage: TierUsage = { memory: 0, storage: 0, consumers: 0, ofOtherTiers: 0 };
const noStreams: Readonly<StreamTotals> = { streams: 0, memory: 0, file: 0 };
const noOtherTiers: readonly number[] = [];

/** Usage keyed by replica count. */
type Usage = Readonly<Record<string, TierUsage>>;

const noTiers: Usage = {};

/** An account's local usage, and the figures of its streams from which it was summed. */
interface LocalUsage {
  readonly usage: Usage;
  readonly streams: readonly {
    readonly config: StreamConfig;
    readonly bytes: number;
    readonly consumers: number;
    readonly otherTiers: readonly number[];
  }[];
}

export interface ClusterUsageDeps extends ControlDeps {
  readonly self: PeerId;
  readonly isLocalLeader: (account: string, stream: string) => boolean;
}

export class ClusterUsage implements Disposable {
  readonly #deps: ClusterUsageDeps;
  readonly #resources: DisposableStack = new DisposableStack();
  /** The usage on other servers, keyed by server and then by account. */
  readonly #elsewhere: Map<string, Map<string, Usage>> = new Map();
  /** The usage last published for each account, or null if a change has been published since. */
  readonly #published: Map<string, Usage | null> = new Map();
  /** The accounts whose limits include the current usage on other servers. */
  #counted: WeakSet<AccountAssets> = new WeakSet();
  readonly #local: WeakMap<AccountAssets, LocalUsage> = new WeakMap();
  readonly #remote: RemoteReports;
  #publishCount = 0;

  constructor(deps: ClusterUsageDeps) {
    this.#deps = deps;
    this.#remote = new RemoteReports(deps);
    const deliver = (message: PassingMessage): void => this.#onUsage(message.bodyText());
    this.#resources.use(deps.systemClient.subscribe(subject, { deliver }));
    this.#resources.use(deps.timers.every(publishMillis, () => this.#publishUsage(), "shared"));
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }

  /**
   * The usage that the account information API reports. `totals` cover all of the account's
   * streams, by replica count.
   */
  of(account: AccountAssets, totals: ReadonlyMap<number, StreamTotals>): AccountUsage {
    const usage = sumOf([this.#here(account), ...this.#others(account.name)]);
    const { granted, isTiered } = account.resources;
    const shown = (tier: TierUsage, reserved: StreamTotals): Omit<AccountUsage, "limits"> => ({
      memory: tier.memory,
      storage: tier.storage,
      // See `consumersChanged`. Clients that validate replies reject a negative count.
      consumers: Math.max(0, tier.consumers),
      reservedMemory: reserved.memory,
      reservedStorage: reserved.file,
      streams: reserved.streams,
    });
    const all = { ...noStreams };
    const byReplicas = new Map([...totals].filter(([, { streams }]) => streams > 0));
    for (const [replicas, { streams, memory, file }] of byReplicas) {
      // Without tiers, each replica's reservation counts towards the account's limit.
      const copies = isTiered ? 1 : Math.max(replicas, 1);
      all.streams += streams;
      all.memory += copies * memory;
      all.file += copies * file;
    }
    const tiers = new Set([...Object.keys(usage).map(Number), ...byReplicas.keys()]);
    const byTier = new Map(
      Array.from(tiers, (replicas) => [
        `R${replicas}`,
        shown(usage[replicas] ?? noUsage, byReplicas.get(replicas) ?? noStreams),
      ]),
    );
    const total = Object.values(usage).reduce(added, noUsage);
    return { ...shown(total, all), limits: granted, byTier };
  }

  /** The bytes that streams of one storage type use on a server. */
  bytesOn(peer: PeerId, storage: Storage): number {
    const { self, accounts } = this.#deps;
    const usages =
      peer === self
        ? [...accounts()].map((account) => this.#here(account))
        : [...(this.#elsewhere.get(peer)?.values() ?? [])];
    const total = Object.values(sumOf(usages)).reduce(added, noUsage);
    return storage === "memory" ? total.memory : total.storage;
  }

  /**
   * Publishes the change at once, because a client that created a consumer may ask for the count
   * next. The last update may already include the change, so the other servers have only an
   * estimate until the next update, which must not omit this account.
   */
  consumersChanged(account: string, replicas: number, consumers: number): void {
    const { self, systemClient } = this.#deps;
    const change = { account, replicas, consumers };
    this.#published.set(account, null);
    systemClient.publish(subject, goJson({ peer: self, accounts: {}, change }));
  }

  #others(account: string): readonly Usage[] {
    return [...this.#elsewhere].map(([peer, accounts]) => {
      const usage = accounts.get(account) ?? {};
      return this.#deps.replicator.isActive(peer as PeerId) ? usage : usageWhileDown(usage);
    });
  }

  /** Returns the same object until a stream changes. */
  #here(account: AccountAssets): Usage {
    for (const { access, budget } of account.streams()) {
      budget.setReplicas(access.config.replicas);
    }
    const known = this.#local.get(account);
    if (known !== undefined && this.#isUnchanged(account, known)) {
      return known.usage;
    }
    const streams = Array.from(account.streams(), (stream) => ({
      config: stream.access.config,
      bytes: localBytesOf(stream.access.store),
      consumers: this.#countedConsumers(stream),
      otherTiers: this.#otherTiers(account, stream),
    }));
    const usage: Record<string, TierUsage> = {};
    for (const { config, bytes, consumers, otherTiers } of streams) {
      usage[config.replicas] = added(usage[config.replicas], {
        memory: config.storage === "memory" ? bytes : 0,
        storage: config.storage === "file" ? bytes : 0,
        consumers: consumers - otherTiers.length,
        ofOtherTiers: 0,
      });
      for (const tier of otherTiers) {
        usage[tier] = added(usage[tier], { ...noUsage, consumers: 1, ofOtherTiers: 1 });
      }
    }
    this.#local.set(account, { usage, streams });
    return usage;
  }

  #isUnchanged(account: AccountAssets, { streams }: LocalUsage): boolean {
    let count = 0;
    for (const stream of account.streams()) {
      const known = streams[count++];
      const otherTiers = this.#otherTiers(account, stream);
      if (
        known?.config !== stream.access.config ||
        known.bytes !== localBytesOf(stream.access.store) ||
        known.consumers !== this.#countedConsumers(stream) ||
        known.otherTiers.length !== otherTiers.length ||
        (otherTiers.length > 0 && known.otherTiers.some((tier, at) => tier !== otherTiers[at]))
      ) {
        return false;
      }
    }
    return count === streams.length;
  }

  #countedConsumers({ access, consumerCount }: AccountStream): number {
    const isLeader = consumerCount > 0 && this.#deps.isLocalLeader(access.account, access.name);
    return isLeader ? consumerCount : 0;
  }

  /** Returns the tier of each counted consumer that is not in its stream's tier. */
  #otherTiers({ resources }: AccountAssets, stream: AccountStream): readonly number[] {
    const { access } = stream;
    const { replicas } = access.config;
    if (!resources.isTiered || replicas <= 1 || this.#countedConsumers(stream) === 0) {
      return noOtherTiers;
    }
    return Array.from(stream.consumers(), ({ config }) =>
      resources.consumerTier(replicasOf(access, config), replicas),
    ).filter((tier) => tier !== replicas);
  }

  #publishUsage(): void {
    const { meta, self, systemClient, accounts } = this.#deps;
    for (const peer of this.#elsewhere.keys()) {
      if (meta.state?.servers.has(peer as PeerId) === false) {
        this.#elsewhere.delete(peer);
        this.#counted = new WeakSet();
      }
    }
    const isWhole = this.#publishCount % wholeEvery === 0;
    this.#publishCount++;
    let changed: Record<string, Usage> | null = null;
    for (const account of accounts()) {
      const usage = this.#here(account);
      const published = this.#published.get(account.name);
      const isChanged = published === null || !isSameUsage(usage, published ?? noTiers);
      if (isChanged || (isWhole && Object.keys(usage).length > 0)) {
        this.#published.set(account.name, usage);
        changed ??= {};
        changed[account.name] = usage;
      }
      if (!this.#counted.has(account)) {
        this.#counted.add(account);
        this.#count(account);
      }
    }
    const remote = omitEmpty(this.#remote.exchange(isWhole));
    if (changed !== null || remote !== undefined) {
      systemClient.publish(subject, goJson({ peer: self, accounts: changed ?? {}, remote }));
    }
  }

  /** Updates the account's usage on other servers, which limits what it may store here. */
  #count(account: AccountAssets): void {
    const tiers = Object.entries(sumOf(this.#others(account.name)));
    account.resources.setElsewhere(
      new Map(
        tiers.map(([replicas, { memory, storage }]) => [
          Number(replicas),
          { memory, file: storage },
        ]),
      ),
    );
  }

  #onUsage(text: string): void {
    const parsed = parseJsonObject(text);
    const { peer, accounts, change, remote } = parsed.ok ? parsed.value : {};
    const isOther = typeof peer === "string" && peer !== this.#deps.self;
    if (
      !isOther ||
      !isJsonObject(accounts) ||
      !this.#deps.meta.state?.servers.has(peer as PeerId)
    ) {
      return;
    }
    this.#remote.receive(remote);
    this.#counted = new WeakSet();
    const known = this.#elsewhere.get(peer) ?? new Map<string, Usage>();
    this.#elsewhere.set(peer, known);
    for (const [account, usage] of Object.entries(accounts)) {
      known.set(account, readUsage(usage));
    }
    if (isJsonObject(change)) {
      const fields = new Fields(change);
      const account = fields.string("account", "");
      const more = readUsage({
        [fields.integer("replicas", 0)]: { consumers: change["consumers"] },
      });
      if (fields.problem === null) {
        known.set(account, sumOf([known.get(account) ?? {}, more]));
      }
    }
  }
}

/**
 * A server that is down keeps its data, but the next leaders of its replicated streams count their
 * consumers.
 */
function usageWhileDown(usage: Usage): Usage {
  return Object.fromEntries(
    Object.entries(usage).map(([replicas, tier]) => [
      replicas,
      { ...tier, consumers: replicas === "1" ? tier.consumers - tier.ofOtherTiers : 0 },
    ]),
  );
}

function isSameUsage(one: Usage, other: Usage): boolean {
  if (one === other) {
    return true;
  }
  const tiers = Object.keys(one);
  return (
    tiers.length === Object.keys(other).length &&
    tiers.every(
      (replicas) =>
        one[replicas]?.memory === other[replicas]?.memory &&
        one[replicas]?.storage === other[replicas]?.storage &&
        one[replicas]?.consumers === other[replicas]?.consumers &&
        one[replicas]?.ofOtherTiers === other[replicas]?.ofOtherTiers,
    )
  );
}

function readUsage(value: unknown): Usage {
  const tiers: Record<string, TierUsage> = {};
  for (const [replicas, tier] of isJsonObject(value) ? Object.entries(value) : []) {
    const fields = new Fields(isJsonObject(tier) ? tier : {});
    if (/^\d+$/.test(replicas)) {
      tiers[replicas] = {
        memory: fields.number("memory", 0),
        storage: fields.number("storage", 0),
        consumers: fields.number("consumers", 0),
        ofOtherTiers: fields.number("ofOtherTiers", 0),
      };
    }
  }
  return tiers;
}

function sumOf(usages: readonly Usage[]): Usage {
  const tiers: Record<string, TierUsage> = {};
  for (const usage of usages) {
    for (const [replicas, tier] of Object.entries(usage)) {
      tiers[replicas] = added(tiers[replicas], tier);
    }
  }
  return tiers;
}

function added(one: TierUsage | undefined, other: TierUsage): TierUsage {
  return {
    memory: (one?.memory ?? 0) + other.memory,
    storage: (one?.storage ?? 0) + other.storage,
    consumers: (one?.consumers ?? 0) + other.consumers,
    ofOtherTiers: (one?.ofOtherTiers ?? 0) + other.ofOtherTiers,
  };
}
