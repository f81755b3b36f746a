// Puts together what all logs and journals of a server share.

import { type CopyBytes, copyBytes } from "../base/bytes.ts";
import type { Clock } from "../ports/clock.ts";
import type { Disk } from "../ports/disk.ts";
import type { Log } from "../ports/log.ts";
import type { Random } from "../ports/random.ts";
import type { Timers } from "../ports/timers.ts";
import { Checksum } from "../wasm/checksum.ts";
import { BlockCache } from "./block/block-cache.ts";
import { BlockMemory } from "./block/block-memory.ts";
import { OpenAssets } from "./file/clean-end.ts";
import { Directories } from "./file/directories.ts";
import { GroupCommit } from "./file/group-commit.ts";
import { OpenFiles } from "./file/open-files.ts";
import { SyncGate } from "./file/sync-gate.ts";
import type { LogDeps } from "./log/log-deps.ts";
import { RecordChecksum } from "./log/record-checksum.ts";
import { Rewriting } from "./rewriting.ts";
import { type SegmentLimits, segmentLimits } from "./segment/segment-size.ts";

/** Blocks and tables of all logs together. */
const blockCacheBytes = 1 << 26;
/** So much of a log is written before its checkpoint is written again. */
const checkpointBytes = 1 << 26;
/** Two thousand descriptions, more or less: with many more a start would take long. */
const smallFilesBytes = 1 << 20;
/** What is worth a sync of its own while more comes in. */
const longBatchBytes = 1 << 20;
/** What is worth a sync of its own in the middle of a turn, when none runs: some hundred small messages. */
const partSyncBytes = 1 << 13;
/** What is worth a sync beside one that runs: less gets there sooner alone, with the next. */
const secondSyncBytes = 1 << 16;
/** Files open at the same time, save those that are being synced; fewer where the process may have few. */
const maxCachedFiles = 512;
/** Syncs that run at the same time, when the configuration names no other number; fewer likewise. */
const maxSyncs = 256;
/** Of all that the process may have open: the rest is for clients. */
const shareOfFiles = 1 / 4;
const shareOfSyncs = 1 / 8;
/** Each sync holds a file or folder open; beside them one is written to, one is read, and one was used just before. */
const besideSyncs = 3;
/** What is promised without a sync gets one this soon when the configuration names no other time. */
const relaxedSyncMillis = 1000;

export interface StorageOptions {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly log: Log;
  readonly checksumModule: WebAssembly.Module;
  /** The cheapest way there is. */
  readonly copyBytes?: CopyBytes;
  readonly syncIntervalMillis: number;
  /** Syncs at the same time; 0 is the default. */
  readonly maxConcurrentIo?: number;
  readonly wake: () => void;
  /** Smaller ones let tests see in little what happens in large. */
  readonly segmentLimits?: SegmentLimits;
  readonly blockCacheBytes?: number;
  readonly checkpointBytes?: number;
  readonly smallFilesBytes?: number;
  readonly longBatchBytes?: number;
  readonly secondSyncBytes?: number;
}

export function makeStorage(options: StorageOptions): LogDeps {
  const { disk, clock, timers, random, log, wake } = options;
  const interval = options.syncIntervalMillis || relaxedSyncMillis;
  const checksum = Checksum.shared(options.checksumModule);
  const { maxOpenFiles } = disk;
  const syncs = shareOf(maxOpenFiles, shareOfSyncs, options.maxConcurrentIo || maxSyncs);
  const gate = new SyncGate(clock, syncs);
  const maxFiles = shareOf(maxOpenFiles, shareOfFiles, maxCachedFiles);
  const files = new OpenFiles(disk, maxFiles, syncs + besideSyncs);
  return {
    disk,
    clock,
    timers,
    random,
    log,
    checksum: new RecordChecksum(checksum),
    copyBytes: options.copyBytes ?? copyBytes,
    directories: new Directories(disk, gate),
    files,
    cache: new BlockCache(options.blockCacheBytes ?? blockCacheBytes, BlockMemory.shared(checksum)),
    group: new GroupCommit(timers, interval, wake),
    assets: new OpenAssets(),
    gate,
    rewriting: new Rewriting(disk, files, gate),
    checkpointBytes: options.checkpointBytes ?? checkpointBytes,
    smallFilesBytes: options.smallFilesBytes ?? smallFilesBytes,
    longBatchBytes: options.longBatchBytes ?? longBatchBytes,
    partSyncBytes,
    secondSyncBytes: options.secondSyncBytes ?? secondSyncBytes,
    segmentLimits: options.segmentLimits ?? segmentLimits,
  };
}

function shareOf(maxOpenFiles: number, share: number, max: number): number {
  return Math.max(1, Math.min(max, Math.floor(maxOpenFiles * share)));
}
