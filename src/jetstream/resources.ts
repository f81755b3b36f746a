// Enforces the storage limits of the server and of each account. It counts the bytes that streams
// store locally and the bytes that they reserve with `max_bytes`.

import type { Clock } from "../ports/clock.ts";
import type { Log } from "../ports/log.ts";
import type { DiskBudget } from "../storage/space/disk-budget.ts";
import { type ApiError, apiErrors } from "./api-error.ts";
import { RemoteBudget, RemoteTotals } from "./remote-usage.ts";
import type { Storage } from "./stream/config/stream-config.ts";
import type { SpaceFreeing, StorageBudget } from "./stream/stream-deps.ts";

/** -1 means no limit. */
export interface AccountUsageLimits {
  readonly maxMemory: number;
  readonly maxStorage: number;
  readonly maxStreams: number;
  readonly maxConsumers: number;
  readonly maxAckPending: number;
  readonly memoryMaxStreamBytes: number;
  readonly storageMaxStreamBytes: number;
  readonly maxBytesRequired: boolean;
  /** The limit on the objects of tiered streams. Omitted means no limit. */
  readonly maxRemoteBytes?: number;
  /**
   * Limits by tier: "R1" for streams with one replica, and so on. If set, the limits above are 0.
   */
  readonly tiers?: Readonly<Record<string, AccountUsageLimits>>;
}

/** The minimum interval between log lines about exceeded server limits. */
const alertEveryMillis = 10_000;
/** While only followers are full, dead letters may grow their stream by this much. */
const maxDeadLetterGrowthBytes = 4 * 1024 * 1024;

export const noAccountLimits: AccountUsageLimits = uniformLimits(-1);

/** The limits that apply when an account has tiers but none for a stream's replica count. */
export const zeroLimits: AccountUsageLimits = uniformLimits(0);

function uniformLimits(max: number): AccountUsageLimits {
  return {
    maxMemory: max,
    maxStorage: max,
    maxStreams: max,
    maxConsumers: max,
    maxAckPending: max,
    memoryMaxStreamBytes: max,
    storageMaxStreamBytes: max,
    maxBytesRequired: false,
  };
}

/** The tier of all streams on a standalone server. */
export const standaloneTier = "R1";

/** Indexed by replica count; 0 stands for the default of one. */
const tierNames: readonly string[] = ["R1", "R1", "R2", "R3", "R4", "R5"];

export function resourcesExceeded(storage: Storage): ApiError {
  return storage === "memory"
    ? apiErrors.memoryResourcesExceeded
    : apiErrors.storageResourcesExceeded;
}

export type Amounts = { [Kind in Storage]: number };

const noAmounts: Readonly<Amounts> = { memory: 0, file: 0 };

/** The limits and usage of the whole server. */
export class ServerResources {
  readonly used: Amounts = { memory: 0, file: 0 };
  readonly reserved: Amounts = { memory: 0, file: 0 };
  /**
   * The part of `used.memory` that is in the process's memory. Replicas without write caching are
   * stored in files.
   */
  residentBytes = 0;
  readonly remote: RemoteTotals = new RemoteTotals();
  readonly max: Amounts;
  readonly #log: Log;
  readonly #clock: Clock;
  #lastAlertMillis = Number.NEGATIVE_INFINITY;

  constructor(max: { readonly memory: number; readonly file: number }, log: Log, clock: Clock) {
    this.max = { ...max };
    this.#log = log;
    this.#clock = clock;
  }

  /** The size of the streams that are stored in files. */
  get diskBytes(): number {
    return this.used.file + this.used.memory - this.residentBytes;
  }

  alert(storage: Storage): void {
    const now = this.#clock.monotonicMillis();
    if (now - this.#lastAlertMillis > alertEveryMillis) {
      this.#lastAlertMillis = now;
      this.#log.error(
        `JetStream ${storage} resource limits exceeded for server: set stream limits (max_bytes, max_age), or raise the server's limit`,
      );
    }
  }
}

/** An account's usage by the streams that have one replica count. */
interface TierAmounts {
  readonly replicas: number;
  readonly here: Amounts;
  /** The usage on the other servers of a cluster, as last reported. */
  elsewhere: Readonly<Amounts>;
}

/** The limits and usage of one account, within those of the server. */
export class AccountResources {
  readonly used: Amounts = { memory: 0, file: 0 };
  readonly remote: RemoteTotals = new RemoteTotals();
  readonly #tiers: TierAmounts[] = [];
  readonly server: ServerResources;
  /** As configured, possibly by tier. */
  granted: AccountUsageLimits;

  constructor(server: ServerResources, granted: AccountUsageLimits) {
    this.server = server;
    this.granted = granted;
  }

  get isTiered(): boolean {
    return this.granted.tiers !== undefined;
  }

  /** Returns null if the account has no tier for this replica count. */
  limitsFor(replicas: number): AccountUsageLimits | null {
    const { tiers } = this.granted;
    return tiers === undefined
      ? this.granted
      : (tiers[tierNames[Math.max(replicas, 0)] ?? `R${replicas}`] ?? null);
  }

  /**
   * The replica count whose limits a consumer counts towards: its own, or its stream's if the
   * account has no such tier or that tier allows fewer consumers. A consumer is therefore not
   * refused for having fewer replicas than its stream.
   */
  consumerTier(replicas: number, streamReplicas: number): number {
    const own = this.isTiered ? this.limitsFor(replicas) : null;
    const ofStream = this.limitsFor(streamReplicas)?.maxConsumers ?? 0;
    const allowsAsMany =
      own !== null && (own.maxConsumers <= 0 || (ofStream > 0 && own.maxConsumers >= ofStream));
    return allowsAsMany ? replicas : streamReplicas;
  }

  /** Each stream has its own budget, so that deleting the stream releases exactly what it used. */
  budgetFor(storage: Storage): StreamBudget {
    return new StreamBudget(this, storage);
  }

  /** A negative result means no limit. */
  maxOf(storage: Storage, replicas: number): number {
    const limits = this.limitsFor(replicas) ?? zeroLimits;
    return storage === "memory" ? limits.maxMemory : limits.maxStorage;
  }

  /** The bytes that streams with this replica count may still store, summed over all replicas. */
  availableBytes(storage: Storage, replicas: number): number {
    const max = this.maxOf(storage, replicas);
    if (max < 0) {
      return Infinity;
    }
    let room = this.isTiered ? max * replicas : max;
    for (const tier of this.#tiers) {
      if (!this.isTiered || tier.replicas === replicas) {
        // Reports are late, but the other replicas store whatever this server stores.
        const here = tier.here[storage];
        room -= Math.max(here + tier.elsewhere[storage], here * tier.replicas);
      }
    }
    return room;
  }

  /** The usage on this server, plus what the others last reported. */
  usedInCluster(storage: Storage): number {
    return this.#tiers.reduce((sum, { elsewhere }) => sum + elsewhere[storage], this.used[storage]);
  }

  /** Counts a change in the local usage of a stream with this replica count. */
  add(storage: Storage, replicas: number, bytes: number): void {
    this.#tierOf(replicas).here[storage] += bytes;
    this.used[storage] += bytes;
    this.server.used[storage] += bytes;
  }

  /** Replaces the usage on the other servers, which is keyed by replica count. */
  setElsewhere(usage: ReadonlyMap<number, Readonly<Amounts>>): void {
    for (const tier of this.#tiers) {
      tier.elsewhere = noAmounts;
    }
    for (const [replicas, amounts] of usage) {
      this.#tierOf(replicas).elsewhere = amounts;
    }
  }

  #tierOf(replicas: number): TierAmounts {
    for (const tier of this.#tiers) {
      if (tier.replicas === replicas) {
        return tier;
      }
    }
    const tier = { replicas, here: { ...noAmounts }, elsewhere: noAmounts };
    this.#tiers.push(tier);
    return tier;
  }
}

/** The disk space of one stream: that of its volume, or of a quorum of its replicas. */
export type StreamSpace = Pick<DiskBudget, "roomBytes" | "availableFor">;

/**
 * Counts the bytes that one stream stores and reserves towards the totals of its account and the
 * server.
 */
export class StreamBudget implements StorageBudget, Disposable {
  readonly remote: RemoteBudget;
  /** Whether the messages are in this process's memory. It must be set before the first change. */
  isResident = false;
  /** Null for a stream without files. */
  space: StreamSpace | null = null;
  readonly #account: AccountResources;
  readonly #storage: Storage;
  #replicas = 1;
  #bytes = 0;
  #reserved = 0;
  #hasTier = false;
  /** The size at the first dead letter since the disk last had room. */
  #bytesWhenFull: number | null = null;

  constructor(account: AccountResources, storage: Storage) {
    this.#account = account;
    this.#storage = storage;
    const maxRemoteBytes = (): number => account.granted.maxRemoteBytes ?? -1;
    this.remote = new RemoteBudget(account.server.remote, account.remote, maxRemoteBytes);
  }

  /** Sets the stream's replica count, which decides its tier and how often its bytes count. */
  setReplicas(replicas: number): void {
    this.#account.add(this.#storage, this.#replicas, -this.#bytes);
    this.#account.add(this.#storage, replicas, this.#bytes);
    this.#replicas = replicas;
  }

  mayStore(
    bytes: number,
    bytesInFlight: number,
    overdraftBytes = 0,
    frees: SpaceFreeing = null,
  ): ApiError | null {
    const storage = this.#storage;
    const account = this.#account;
    const { server } = account;
    // Pending messages cannot grow the stream beyond its `max_bytes`, because they push out older
    // messages. In a tiered stream those are remote, and free no local space.
    const maxGrowth =
      this.#reserved > 0 && !this.#hasTier
        ? Math.max(this.#reserved - this.#bytes, 0)
        : bytesInFlight;
    const growth = Math.min(bytesInFlight, maxGrowth) - overdraftBytes;
    if (server.used[storage] + growth > server.max[storage]) {
      server.alert(storage);
      return apiErrors.insufficientResources;
    }
    if (
      !this.#fitsOnDisk(Math.max(bytesInFlight, 0) + bytes, overdraftBytes > 0 ? "removal" : frees)
    ) {
      return apiErrors.insufficientResources;
    }
    if ((growth + bytes) * this.#replicas <= account.availableBytes(storage, this.#replicas)) {
      return null;
    }
    const isLimited = account.limitsFor(this.#replicas) !== null;
    return isLimited ? apiErrors.accountResourcesExceeded : apiErrors.noLimits;
  }

  room(): number {
    const storage = this.#storage;
    const { server } = this.#account;
    const ofServer = server.max[storage] - server.used[storage];
    const ofDisk = this.space?.roomBytes ?? Number.POSITIVE_INFINITY;
    this.#bytesWhenFull = ofDisk > 0 ? null : this.#bytesWhenFull;
    return Math.min(
      ofServer,
      ofDisk,
      this.#account.availableBytes(storage, this.#replicas) / this.#replicas,
    );
  }

  /** As at `max_file_store`, the last message may cross the limit, which makes the volume full. */
  #fitsOnDisk(bytes: number, frees: SpaceFreeing): boolean {
    const { space } = this;
    if (space === null) {
      return true;
    }
    if (frees === "removal") {
      return bytes <= space.availableFor("removal");
    }
    // A stream that is stopped just short of its `max_bytes` would never discard a message.
    const isBounded = this.#reserved > 0 && !this.#hasTier;
    const restBytes = Math.max(this.#reserved - this.#bytes, 0);
    return (
      (space.roomBytes > 0 && bytes <= space.availableFor("lastMessage")) ||
      (isBounded && restBytes + bytes <= space.availableFor("bounded")) ||
      (frees === "deadLetter" && this.#fitsAsDeadLetter(bytes, space))
    );
  }

  /** A leader that has room cannot tell how much of their reserves the full followers have left. */
  #fitsAsDeadLetter(bytes: number, space: StreamSpace): boolean {
    this.#bytesWhenFull ??= this.#bytes;
    const growth = this.#bytes + bytes - this.#bytesWhenFull;
    return (
      bytes <= space.availableFor(growth <= maxDeadLetterGrowthBytes ? "deadLetter" : "bounded")
    );
  }

  changed(_messages: number, bytes: number): void {
    this.#bytes += bytes;
    this.#account.server.residentBytes += this.isResident ? bytes : 0;
    this.#account.add(this.#storage, this.#replicas, bytes);
  }

  /**
   * `hasTier` is true for a stream with tiered storage, whose local bytes exceed the reservation
   * while uploads are behind.
   */
  reserve(maxBytes: number, hasTier = false): void {
    const reserved = Math.max(maxBytes, 0);
    this.#account.server.reserved[this.#storage] += reserved - this.#reserved;
    this.#reserved = reserved;
    this.#hasTier = hasTier;
  }

  /** Releases the stream's usage and its reservation. */
  [Symbol.dispose](): void {
    this.changed(0, -this.#bytes);
    this.reserve(0);
    this.remote.release();
  }
}

/**
 * Checks that the accounts' storage limits, or the streams' reservations if those are larger, fit
 * within the server's limits.
 */
export function reservationError(
  { reserved, max }: Pick<ServerResources, "reserved" | "max">,
  accounts: readonly AccountUsageLimits[],
): ApiError | null {
  const granted: Amounts = { memory: 0, file: 0 };
  for (const limits of accounts) {
    const tiers = Object.values(limits.tiers ?? { own: limits });
    for (const [storage, key] of [
      ["memory", "maxMemory"],
      ["file", "maxStorage"],
    ] as const) {
      const bytes = tiers.reduce((sum, tier) => sum + Math.max(tier[key], 0), 0);
      if (Math.max(reserved[storage], granted[storage]) + bytes > max[storage]) {
        return resourcesExceeded(storage);
      }
      granted[storage] += bytes;
    }
  }
  return null;
}
