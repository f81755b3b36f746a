// Opens stream storage: file stores under the JetStream store directory, and memory stores for
// memory streams.

import { MemoryBudget } from "../base/memory-budget.ts";
import { utf8Bytes } from "../base/text.ts";
import type { JetStreamOptions } from "../config/options/jetstream-options.ts";
import type { TieredStorage } from "../jetstream/public/engine.ts";
import {
  MemoryStores,
  type NatsHashOf,
  openFileStores,
  type Pages,
  type Stores,
  storedNameOf,
} from "../jetstream/public/stores.ts";
import type { Disk } from "../ports/disk.ts";
import type { Host } from "../ports/host.ts";
import { keyName, readKeyFile, writeKeyCopy } from "../storage/crypto/key-file.ts";
import { KeyedSealers, type KeyedSealersOptions } from "../storage/crypto/keyed-sealers.ts";
import type { Sealer } from "../storage/crypto/sealing.ts";
import { replaceFileNow } from "../storage/file/atomic-file.ts";
import type { DiskProgress } from "../storage/file/disk-progress.ts";
import type { LogDeps } from "../storage/log/log-deps.ts";
import { makeStorage, type StorageOptions } from "../storage/make-storage.ts";
import type { DiskBudget } from "../storage/space/disk-budget.ts";
import { StoreVolumes, type StoreVolumesDeps } from "../storage/space/store-volumes.ts";
import { HighwayHash } from "../wasm/highway-hash.ts";

export type StorageHost = Pick<
  Host,
  | "disk"
  | "clock"
  | "timers"
  | "random"
  | "log"
  | "checksumModule"
  | "xxh64"
  | "ciphers"
  | "compression"
  | "memory"
  | "isAudited"
>;

export interface StoresDeps {
  readonly host: StorageHost;
  /** If omitted, the stores use the host's disk without a budget. */
  readonly volumes?: StoreVolumes | undefined;
  readonly options: JetStreamOptions;
  readonly directory: string;
  readonly wake: () => void;
  /** The stores of memory streams, if they outlive the file stores. */
  readonly memory?: Stores;
  /** If omitted, memory is unlimited. */
  readonly budget?: MemoryBudget;
  readonly progress?: DiskProgress | undefined;
  readonly tieredStorage?: TieredStorage | null;
}

/** Opens the storage for Raft state, which is always synced regardless of sync_interval. */
export function openClusterStorage(
  host: Host,
  budget: MemoryBudget = new MemoryBudget(),
  progress?: DiskProgress,
  disk: Disk = host.disk,
  space?: DiskBudget,
): LogDeps {
  return makeStorage({
    ...portsOf(host),
    budget,
    progress,
    disk,
    space,
    syncIntervalMillis: 0,
    wake: () => undefined,
  });
}

function portsOf(host: StorageHost): Omit<StorageOptions, "syncIntervalMillis" | "wake"> {
  const { disk, clock, timers, random, log, checksumModule, xxh64, memory, compression } = host;
  return {
    disk,
    clock,
    timers,
    random,
    log,
    checksumModule,
    xxh64,
    compression,
    copyBytes: memory.copy,
    isAudited: host.isAudited === true,
  };
}

/**
 * Encrypts the Raft journal and the other files in the cluster directory. Their readers re-encrypt
 * whatever predates the key. Throws SealError if the directory was encrypted with another key.
 */
export function clusterSealer(
  { host, options, directory }: Omit<StoresDeps, "wake">,
  storage: LogDeps,
): Sealer | null {
  return sealersOf(host, options).sealerFor({
    context: "cluster",
    compression: "none",
    acceptsPlaintext: true,
    savedKey: readKeyFile(storage, directory),
    saveKey: (key) => {
      replaceFileNow(storage, directory, keyName, key);
      writeKeyCopy(storage, directory, key);
    },
  });
}

function sealersOf(host: StorageHost, options: JetStreamOptions): KeyedSealers {
  return new KeyedSealers(sealingOf(host, options));
}

export function sealingOf(
  { ciphers, random, compression }: StorageHost,
  options: JetStreamOptions,
): KeyedSealersOptions {
  const { key, previousKey } = options;
  const cipher = options.cipher === "aes" ? "aes-256-gcm" : "chacha20-poly1305";
  return { ciphers, random, s2: compression.s2, key, previousKey, cipher };
}

/**
 * A memory store never uses released pages again, so the gigabytes of a purge can be released over
 * several turns.
 */
function slabPages({ memory, timers }: StoresDeps["host"]): Pages {
  const turns = timers.scheduler.background;
  return {
    preferLargePages: (bytes) => memory.preferLargePages(bytes),
    release: (bytes, offset, length) =>
      turns.begin("memory release", () => memory.release(bytes, offset, length)),
  };
}

export function openMemoryStores(host: StorageHost, wake: () => void): Stores {
  return new MemoryStores({ wake, copyBytes: host.memory.copy, pages: slabPages(host) });
}

export function openVolumes(deps: StoreVolumesDeps): StoreVolumes {
  return new StoreVolumes(deps);
}

/** Throws DiskError if the directory cannot be opened. */
export function openStores(deps: StoresDeps): Stores {
  const {
    host,
    options,
    directory,
    wake,
    tieredStorage = null,
    budget = new MemoryBudget(),
  } = deps;
  const memory = deps.memory ?? openMemoryStores(host, wake);
  if (options.isInMemory) {
    return memory;
  }
  const { syncIntervalMillis, maxConcurrentIo, scrubRate } = options;
  return openFileStores({
    ...portsOf(host),
    disk: deps.volumes?.disk ?? host.disk,
    space: deps.volumes?.main,
    volumes: deps.volumes,
    pages: host.memory,
    progress: deps.progress,
    budget,
    directory,
    syncIntervalMillis,
    maxConcurrentIo,
    scrubRate,
    storedNameOf,
    sealers: sealersOf(host, options),
    tieredStorage,
    wake,
    memory,
  });
}

/** nats-server keys each of its checksums with the SHA-256 of a name. */
export function natsHashes(host: Pick<Host, "checksumModule" | "crypto">): NatsHashOf {
  return (name) => new HighwayHash(host.checksumModule, host.crypto.sha256(utf8Bytes(name)));
}
