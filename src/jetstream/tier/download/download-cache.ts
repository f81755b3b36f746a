// Schedules a server's downloads from the bucket and keeps their results in memory, within
// `cache_size`. A range is reserved from its request until its first read, so every download lets a
// reader advance, however small the cache is.

import { Timer } from "../../../base/timer.ts";
import type { Host } from "../../../ports/host.ts";
import type { ObjectFailure } from "../../../ports/object-store.ts";
import type { TieredStorage } from "../tiered-storage.ts";

/** A smaller `cache_size` is raised to this. */
const minCacheBytes = 1024 * 1024;
export const maxDownloads = 32;
/** Read-ahead leaves the other requests to readers that are waiting. */
const maxAheadDownloads = 16;
export const maxQueuedDownloads = 4096;
/** The most that each kind of download may reserve, however large the cache is. */
const maxReservedBytes = 64 * 1024 * 1024;
/**
 * The limit on ranges that a sequential reader has left. They serve redeliveries, and readers that
 * follow closely.
 */
const maxPassedBytes = 16 * 1024 * 1024;
const sweepMillis = 1000;
/**
 * The number of sweeps after which an unread range is no longer reserved, and after which an unused
 * one is dropped.
 */
const maxUnreadSweeps = { demanded: 2, ahead: 5 } as const;
const maxIdleSweeps = 30;
/**
 * A download of at most this size is requested a second time when a reader has waited for it
 * through this many sweeps.
 */
const maxRepeatedBytes = 4 * 1024 * 1024;
const stalledSweeps = 2;

type DownloadKind = "demanded" | "ahead";

interface Transfer {
  readonly kind: DownloadKind;
  requests: number;
  sweeps: number;
}

/** A part of an object, as the cache sees it. */
export interface Download {
  readonly key: string;
  readonly start: number;
  readonly length: number;
  /** The memory that it needs once it is in use. */
  readonly cachedBytes: number;
  readonly isAwaited: boolean;
  /** True if all its readers have stopped waiting. */
  readonly isAbandoned: boolean;
  /** The owner resets this to 0 on each use. */
  idleSweeps: number;
  onEnded(result: Uint8Array | ObjectFailure): void;
  /** Tells the owner to drop its reference. */
  onEvicted(): void;
}

/** A set of downloads in the order in which they were added, with their total size. */
class Group {
  readonly members: Set<Download> = new Set();
  bytes = 0;

  add(download: Download): void {
    this.members.add(download);
    this.bytes += download.cachedBytes;
  }

  delete(download: Download): boolean {
    const isMember = this.members.delete(download);
    this.bytes -= isMember ? download.cachedBytes : 0;
    return isMember;
  }
}

const made: WeakMap<TieredStorage, DownloadCache> = new WeakMap();

export class DownloadCache {
  readonly #storage: TieredStorage;
  readonly #timers: Host["timers"];
  readonly #queued: Set<Download> = new Set();
  readonly #running: Map<Download, Transfer> = new Map();
  /** The requests in flight, including those whose result is no longer wanted. */
  #requests = 0;
  readonly #reserved: Readonly<Record<DownloadKind, Group>> = {
    demanded: new Group(),
    ahead: new Group(),
  };
  readonly #used: Group = new Group();
  readonly #passed: Group = new Group();
  readonly #sweeper = new Timer();

  private constructor(storage: TieredStorage, timers: Host["timers"]) {
    this.#storage = storage;
    this.#timers = timers;
    storage.budget.report("caches", () => this.bytes);
  }

  /** Returns the one cache of a server. */
  static shared(storage: TieredStorage, timers: Host["timers"]): DownloadCache {
    const cache = made.get(storage) ?? new DownloadCache(storage, timers);
    made.set(storage, cache);
    return cache;
  }

  /** Includes the downloads that are running. */
  get bytes(): number {
    const { demanded, ahead } = this.#reserved;
    return demanded.bytes + ahead.bytes + this.#used.bytes + this.#passed.bytes;
  }

  /** The limit on all readers' read-ahead together. */
  get maxAheadBytes(): number {
    return Math.min(this.#maxBytes / 2, maxReservedBytes);
  }

  get #maxBytes(): number {
    const { settings, budget } = this.#storage;
    return Math.max(Math.min(settings.cacheBytes, budget.share("downloadCache")), minCacheBytes);
  }

  /** Starts or queues a download that a reader needs now. Returns false if the queue is full. */
  demand(download: Download): boolean {
    if (this.#queued.size >= maxQueuedDownloads) {
      return false;
    }
    this.#queued.add(download);
    this.#startQueued();
    return true;
  }

  /**
   * Starts a download that a reader will probably need. Returns false if there is no capacity for
   * it now.
   */
  readAhead(download: Download): boolean {
    const hasSpace = this.#reserved.ahead.bytes + download.cachedBytes <= this.maxAheadBytes;
    if (!hasSpace || this.#requests >= maxAheadDownloads) {
      return false;
    }
    this.#start(download, "ahead");
    return true;
  }

  /** Reports the first read of a download, after which it may be evicted. */
  markRead(download: Download): void {
    if (this.#unreserve(download)) {
      this.#used.add(download);
      this.#startQueued();
    }
  }

  /** Reports that a sequential reader has moved beyond a download. */
  markPassed(download: Download): void {
    const passed = this.#passed;
    if (this.#used.delete(download)) {
      passed.add(download);
      this.#evictFrom(passed, () => passed.bytes > maxPassedBytes);
    }
  }

  /** Forgets a download in any state, without calling it again. */
  remove(download: Download): void {
    this.#queued.delete(download);
    this.#running.delete(download);
    this.#drop(download);
    this.#startQueued();
  }

  #drop(download: Download): void {
    this.#unreserve(download);
    this.#used.delete(download);
    this.#passed.delete(download);
    if (this.bytes === 0) {
      this.#sweeper.stop();
    }
  }

  #unreserve(download: Download): boolean {
    return this.#reserved.demanded.delete(download) || this.#reserved.ahead.delete(download);
  }

  #startQueued(): void {
    const { demanded } = this.#reserved;
    for (const download of this.#queued) {
      const max = Math.min(this.#maxBytes / 4, maxReservedBytes);
      // A message that is larger than the cache is downloaded alone.
      const hasSpace = demanded.bytes === 0 || demanded.bytes + download.cachedBytes <= max;
      if (!hasSpace || this.#requests >= maxDownloads) {
        return;
      }
      this.#queued.delete(download);
      if (download.isAbandoned) {
        download.onEvicted();
      } else {
        this.#start(download, "demanded");
      }
    }
  }

  #start(download: Download, kind: DownloadKind): void {
    const transfer = { kind, requests: 0, sweeps: 0 };
    this.#reserved[kind].add(download);
    this.#running.set(download, transfer);
    this.#makeSpace();
    this.#sweeper.repeat(this.#timers, sweepMillis, () => this.#sweep());
    this.#request(download, transfer);
  }

  /** The first success ends a download, or else the failure of its last request. */
  #request(download: Download, transfer: Transfer): void {
    const { key, start, length } = download;
    transfer.requests++;
    this.#requests++;
    void this.#storage.bucket.getRange(key, start, length).then((result) => {
      transfer.requests--;
      this.#requests--;
      const hasEnded = result instanceof Uint8Array || transfer.requests === 0;
      if (hasEnded && this.#running.delete(download)) {
        if (!(result instanceof Uint8Array)) {
          this.#drop(download);
        } else if (transfer.kind === "demanded" && !download.isAwaited) {
          // It may never be read, and must not delay the queue.
          this.markRead(download);
        }
        download.onEnded(result);
      }
      this.#startQueued();
    });
  }

  /** A second request usually arrives long before a stalled one times out. */
  #repeatStalled(): void {
    for (const [download, transfer] of this.#running) {
      const isStalled = download.isAwaited && ++transfer.sweeps === stalledSweeps;
      if (isStalled && download.length <= maxRepeatedBytes && this.#requests < maxDownloads) {
        this.#request(download, transfer);
      }
    }
  }

  #makeSpace(): void {
    const max = this.#maxBytes;
    const isOver = (): boolean => this.bytes > max;
    this.#evictFrom(this.#passed, isOver);
    this.#evictFrom(this.#used, isOver);
  }

  #evictFrom(group: Group, isOver: () => boolean): void {
    for (const download of group.members) {
      if (!isOver()) {
        return;
      }
      this.#drop(download);
      download.onEvicted();
    }
  }

  #sweep(): void {
    this.#repeatStalled();
    this.#age(this.#used);
    this.#age(this.#passed);
    for (const kind of ["demanded", "ahead"] as const) {
      for (const download of this.#reserved[kind].members) {
        const isLate =
          !this.#running.has(download) && ++download.idleSweeps >= maxUnreadSweeps[kind];
        if (isLate && this.#unreserve(download)) {
          this.#used.add(download);
        }
      }
    }
    this.#makeSpace();
    this.#startQueued();
  }

  /**
   * Drops the idle members, and moves those that were used since the last sweep to the end, where
   * they are evicted last.
   */
  #age(group: Group): void {
    const recent: Download[] = [];
    for (const download of group.members) {
      if (download.idleSweeps++ === 0) {
        recent.push(download);
      } else if (download.idleSweeps > maxIdleSweeps) {
        this.#drop(download);
        download.onEvicted();
      }
    }
    for (const download of recent) {
      group.delete(download);
      group.add(download);
    }
  }
}
