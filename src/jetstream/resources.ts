// What streams may take: of the server as a whole, and of each account. It counts what they hold and what they have
// reserved by `max_bytes`, and says when something would be too much. It knows no stream.

import type { Clock } from "../ports/clock.ts";
import type { Log } from "../ports/log.ts";
import type { AccountUsageLimits } from "./api/api-context.ts";
import { type ApiError, apiErrors } from "./api-error.ts";
import type { Storage } from "./stream/config/stream-config.ts";
import type { StorageBudget } from "./stream/stream-deps.ts";

/** That the server is full is said in the log no more often than this. */
const alertEveryMillis = 10_000;

export const noAccountLimits: AccountUsageLimits = {
  maxMemory: -1,
  maxStorage: -1,
  maxStreams: -1,
  maxConsumers: -1,
  maxAckPending: -1,
  memoryMaxStreamBytes: -1,
  storageMaxStreamBytes: -1,
  maxBytesRequired: false,
};

/** Where limits are by tier, and none is for streams like those here. */
export const nothing: AccountUsageLimits = {
  maxMemory: 0,
  maxStorage: 0,
  maxStreams: 0,
  maxConsumers: 0,
  maxAckPending: 0,
  memoryMaxStreamBytes: 0,
  storageMaxStreamBytes: 0,
  maxBytesRequired: false,
};

/** Streams have one replica here. */
export const tierHere = "R1";

/** By number of replicas; 0 stands for the default of one. */
const tierNames: readonly string[] = ["R1", "R1", "R2", "R3", "R4", "R5"];

export function resourcesExceeded(storage: Storage): ApiError {
  return storage === "memory"
    ? apiErrors.memoryResourcesExceeded
    : apiErrors.storageResourcesExceeded;
}

export type Amounts = { [Kind in Storage]: number };

/** The server's own bounds. */
export class ServerResources {
  readonly used: Amounts = { memory: 0, file: 0 };
  readonly reserved: Amounts = { memory: 0, file: 0 };
  readonly max: Amounts;
  readonly #log: Log;
  readonly #clock: Clock;
  #lastAlertMillis = Number.NEGATIVE_INFINITY;

  constructor(max: { readonly memory: number; readonly file: number }, log: Log, clock: Clock) {
    this.max = { ...max };
    this.#log = log;
    this.#clock = clock;
  }

  isExceeded(storage: Storage): boolean {
    return this.used[storage] > this.max[storage];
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

/** One account's bounds within the server's. */
export class AccountResources {
  readonly used: Amounts = { memory: 0, file: 0 };
  /** The same on the other servers of a cluster, as far as it is known. */
  elsewhere: Readonly<Amounts> = { memory: 0, file: 0 };
  /** In a cluster, where limits are by tier: what each may still store, by number of replicas. */
  tierRoom: ReadonlyMap<number, Readonly<Amounts>> | null = null;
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

  /** Null: the account may have no streams with so many replicas. */
  limitsFor(replicas: number): AccountUsageLimits | null {
    const { tiers } = this.granted;
    return tiers === undefined
      ? this.granted
      : (tiers[tierNames[Math.max(replicas, 0)] ?? `R${replicas}`] ?? null);
  }

  /** One for each stream, so that a stream that goes gives back what it held. */
  budgetFor(storage: Storage): StreamBudget {
    return new StreamBudget(this, storage);
  }

  /** Negative is no limit. */
  maxOf(storage: Storage, replicas: number): number {
    const limits = this.limitsFor(replicas) ?? nothing;
    return storage === "memory" ? limits.maxMemory : limits.maxStorage;
  }

  /** What streams with so many replicas may still store, all replicas together. */
  roomFor(storage: Storage, replicas: number): number {
    if (this.tierRoom !== null) {
      return this.tierRoom.get(replicas)?.[storage] ?? 0;
    }
    const max = this.maxOf(storage, replicas);
    const total = this.isTiered ? max * replicas : max;
    return max < 0 ? Infinity : total - this.used[storage] - this.elsewhere[storage];
  }
}

/** What one stream holds, and has reserved, counted in its account and in the server. */
export class StreamBudget implements StorageBudget, Disposable {
  readonly #account: AccountResources;
  readonly #storage: Storage;
  /** Of the stream. */
  replicas = 1;
  #bytes = 0;
  #reserved = 0;

  constructor(account: AccountResources, storage: Storage) {
    this.#account = account;
    this.#storage = storage;
  }

  mayStore(bytes: number, bytesInLine: number): ApiError | null {
    const storage = this.#storage;
    const account = this.#account;
    const { server } = account;
    // What is in line makes the stream no larger than its `max_bytes`: older messages go for it.
    const maxGrowth = this.#reserved > 0 ? Math.max(this.#reserved - this.#bytes, 0) : bytesInLine;
    const growth = Math.min(bytesInLine, maxGrowth);
    if (server.used[storage] + growth > server.max[storage]) {
      server.alert(storage);
      return apiErrors.insufficientResources;
    }
    if ((growth + bytes) * this.replicas <= account.roomFor(storage, this.replicas)) {
      return null;
    }
    const isLimited = account.limitsFor(this.replicas) !== null;
    return isLimited ? apiErrors.accountResourcesExceeded : apiErrors.noLimits;
  }

  room(): number {
    const storage = this.#storage;
    const { server } = this.#account;
    const ofServer = server.max[storage] - server.used[storage];
    return Math.min(ofServer, this.#account.roomFor(storage, this.replicas) / this.replicas);
  }

  changed(_messages: number, bytes: number): void {
    this.#bytes += bytes;
    this.#account.used[this.#storage] += bytes;
    this.#account.server.used[this.#storage] += bytes;
  }

  reserve(maxBytes: number): void {
    const reserved = Math.max(maxBytes, 0);
    this.#account.server.reserved[this.#storage] += reserved - this.#reserved;
    this.#reserved = reserved;
  }

  /** Gives all of it back. */
  [Symbol.dispose](): void {
    this.changed(0, -this.#bytes);
    this.reserve(0);
  }
}

/** What accounts want for themselves, beyond what streams reserved, must fit the server. */
export class Reservations {
  readonly #server: ServerResources;
  readonly #wanted: Amounts = { memory: 0, file: 0 };

  constructor(server: ServerResources) {
    this.#server = server;
  }

  /** Null when this fits too. */
  add(limits: AccountUsageLimits): ApiError | null {
    const { reserved, max } = this.#server;
    const wanted = this.#wanted;
    const { memory, file } = wantedBy(limits);
    if (Math.max(reserved.memory, wanted.memory) + memory > max.memory) {
      return apiErrors.memoryResourcesExceeded;
    }
    if (Math.max(reserved.file, wanted.file) + file > max.file) {
      return apiErrors.storageResourcesExceeded;
    }
    wanted.memory += memory;
    wanted.file += file;
    return null;
  }
}

function wantedBy(limits: AccountUsageLimits): Readonly<Amounts> {
  const wanted = { memory: 0, file: 0 };
  for (const { maxMemory, maxStorage } of Object.values(limits.tiers ?? { own: limits })) {
    wanted.memory += Math.max(maxMemory, 0);
    wanted.file += Math.max(maxStorage, 0);
  }
  return wanted;
}
