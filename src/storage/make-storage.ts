// Creates the storage components that all logs and journals of a server share.

import { type CopyBytes, copyBytes } from "../base/bytes.ts";
import { MemoryBudget } from "../base/memory-budget.ts";
import type { Host } from "../ports/host.ts";
import type { Log } from "../ports/log.ts";
import { Checksum } from "../wasm/checksum.ts";
import { BlockCache } from "./block/block-cache.ts";
import { BlockMemory } from "./block/block-memory.ts";
import { OpenAssets } from "./file/clean-end.ts";
import { Directories } from "./file/directories.ts";
import { DiskProgress } from "./file/disk-progress.ts";
import { type AwaitedQueue, GroupCommit } from "./file/group-commit.ts";
import { OpenFiles } from "./file/open-files.ts";
import { SyncGate } from "./file/sync-gate.ts";
import type { LogDeps } from "./log/log-deps.ts";
import { RecordChecksum } from "./log/record-checksum.ts";
import { Rewriting } from "./rewriting.ts";
import { ColdReads } from "./segment/cold-reads.ts";
import { type SegmentLimits, segmentLimits } from "./segment/segment-size.ts";
import { DiskBudget } from "./space/disk-budget.ts";

/** The size of the cache of blocks and block tables, for all logs together. */
const blockCacheBytes = 1 << 26;
/** The minimum growth of a log between two checkpoints. */
const checkpointBytes = 1 << 26;
/**
 * The size limit of the small-files journal, about 2,000 stored configurations. A much longer
 * journal would slow down startup.
 */
const smallFilesBytes = 1 << 20;
/** The size at which a redo file is retired. There are at most two. */
const redoFileBytes = 1 << 24;
/**
 * Fewer logs and journals than this sync their own files, in parallel, which is faster than taking
 * turns on the redo log.
 */
const minSharers = 4;
/** A batch of this size is written and synced immediately, while more messages arrive. */
const longBatchBytes = 1 << 20;
/**
 * A batch of this size, about a hundred small messages, is synced in the middle of a turn if no
 * sync is running.
 */
const partSyncBytes = 1 << 13;
/**
 * A batch of this size starts a second, overlapping sync. Smaller batches become durable sooner by
 * waiting for the running one.
 */
const secondSyncBytes = 1 << 16;
/**
 * The maximum number of open files, not counting those being synced. It is reduced if the file
 * descriptor limit is low.
 */
const maxCachedFiles = 512;
/**
 * The default maximum number of concurrent syncs. It is reduced if the file descriptor limit is
 * low.
 */
const maxSyncs = 256;
/** Fractions of the file descriptor limit. The rest is left for clients. */
const shareOfFiles = 1 / 4;
const shareOfSyncs = 1 / 8;
/**
 * Descriptors reserved in addition to one per sync: for a write, a read and the most recently used
 * file.
 */
const extraDescriptors = 3;
/** The default interval at which data that was acknowledged without a sync is synced. */
const relaxedSyncMillis = 1000;

export interface StorageOptions
  extends Pick<
    Host,
    "disk" | "clock" | "timers" | "random" | "checksumModule" | "compression" | "isAudited"
  > {
  readonly log: Log;
  /** The fastest byte copy that the runtime offers. */
  readonly copyBytes?: CopyBytes;
  /** If omitted, memory is unlimited. */
  readonly budget?: MemoryBudget;
  /** If omitted, disk space is unlimited. */
  readonly space?: DiskBudget | undefined;
  /** Given if other storage on the same disk shares the measurement. */
  readonly progress?: DiskProgress | undefined;
  readonly xxh64?: Host["xxh64"];
  /**
   * 0 is `sync_interval: always`, where durable means synced. Otherwise durable means written, and
   * data is synced at this interval.
   */
  readonly syncIntervalMillis: number;
  /** The maximum number of concurrent syncs; 0 selects the default. */
  readonly maxConcurrentIo?: number;
  /** Requests a `commitTurn` call at the end of this turn. It may be called repeatedly. */
  readonly wake: () => void;
  /** Overrides of the size limits, so that tests reach them with little data. */
  readonly segmentLimits?: SegmentLimits;
  readonly blockCacheBytes?: number;
  readonly checkpointBytes?: number;
  readonly smallFilesBytes?: number;
  readonly redoFileBytes?: number;
  readonly minSharers?: number;
  readonly longBatchBytes?: number;
  readonly secondSyncBytes?: number;
}

export function makeStorage(options: StorageOptions): LogDeps {
  const { disk, clock, timers, random, log, wake, budget = new MemoryBudget() } = options;
  const cacheBytes = Math.min(
    options.blockCacheBytes ?? blockCacheBytes,
    budget.fullShare("blockCache"),
  );
  const interval = options.syncIntervalMillis || relaxedSyncMillis;
  const checksum = Checksum.shared(options.checksumModule);
  const { maxOpenFiles } = disk;
  const syncs = shareOf(maxOpenFiles, shareOfSyncs, options.maxConcurrentIo || maxSyncs);
  const gate = new SyncGate(clock, syncs);
  const maxFiles = shareOf(maxOpenFiles, shareOfFiles, maxCachedFiles);
  const files = new OpenFiles(disk, maxFiles, syncs + extraDescriptors);
  const progress = options.progress ?? new DiskProgress(options);
  const space = options.space ?? new DiskBudget();
  const maxBytes = Math.min(segmentLimits.maxBytes, 2 * space.maxSegmentBytes);
  return {
    disk,
    space,
    clock,
    timers,
    random,
    log,
    isAudited: options.isAudited === true,
    checksum: new RecordChecksum(checksum, options.xxh64),
    s2: options.compression.s2,
    copyBytes: options.copyBytes ?? copyBytes,
    directories: new Directories(disk, gate),
    files,
    coldReads: new ColdReads(files, timers),
    cache: new BlockCache(cacheBytes, BlockMemory.shared(checksum)),
    budget,
    group: new GroupCommit(
      timers,
      interval,
      wake,
      options.minSharers ?? minSharers,
      disk.queue && watched(disk.queue, progress, clock),
    ),
    assets: new OpenAssets(),
    gate,
    progress,
    rewriting: new Rewriting(disk, files, gate),
    checkpointBytes: options.checkpointBytes ?? checkpointBytes,
    smallFilesBytes: options.smallFilesBytes ?? smallFilesBytes,
    redoFileBytes: options.redoFileBytes ?? redoFileBytes,
    longBatchBytes: options.longBatchBytes ?? longBatchBytes,
    partSyncBytes,
    secondSyncBytes: options.secondSyncBytes ?? secondSyncBytes,
    segmentLimits: options.segmentLimits ?? { ...segmentLimits, maxBytes },
  };
}

/**
 * No sync may start while the group commit waits for a stalled disk, so that wait counts as one.
 */
function watched(queue: AwaitedQueue, progress: DiskProgress, clock: Host["clock"]): AwaitedQueue {
  return {
    get isStalled(): boolean {
      return queue.isStalled;
    },
    whenWritten(onDone): void {
      const wait = { sinceMillis: clock.monotonicMillis(), syncBytes: 0, dueMillis: 0 };
      progress.begin(wait);
      queue.whenWritten((failure) => {
        progress.end(wait);
        onDone(failure);
      });
    },
  };
}

function shareOf(maxOpenFiles: number, share: number, max: number): number {
  return Math.max(1, Math.min(max, Math.floor(maxOpenFiles * share)));
}
