// Lists the dependencies and limits that all logs and journals of a server share.

import type { CopyBytes } from "../../base/bytes.ts";
import type { MemoryBudget } from "../../base/memory-budget.ts";
import type { S2Codec } from "../../ports/compression.ts";
import type { Host } from "../../ports/host.ts";
import type { Log } from "../../ports/log.ts";
import type { BlockCache } from "../block/block-cache.ts";
import type { OpenAssets } from "../file/clean-end.ts";
import type { Directories } from "../file/directories.ts";
import type { DiskProgress } from "../file/disk-progress.ts";
import type { GroupCommit } from "../file/group-commit.ts";
import type { OpenFiles } from "../file/open-files.ts";
import type { SyncGate } from "../file/sync-gate.ts";
import type { Rewriting } from "../rewriting.ts";
import type { ColdReads } from "../segment/cold-reads.ts";
import type { SegmentLimits } from "../segment/segment-size.ts";
import type { DiskBudget } from "../space/disk-budget.ts";
import type { RecordChecksum } from "./record-checksum.ts";

export interface LogDeps extends Pick<Host, "disk" | "clock" | "timers" | "random"> {
  readonly log: Log;
  /** See `Host.isAudited`. */
  readonly isAudited: boolean;
  readonly checksum: RecordChecksum;
  readonly copyBytes: CopyBytes;
  /** Opens the compressed frames of a stream that no longer has a sealer. */
  readonly s2: S2Codec;
  readonly directories: Directories;
  readonly files: OpenFiles;
  readonly coldReads: ColdReads;
  readonly cache: BlockCache;
  readonly budget: MemoryBudget;
  readonly space: DiskBudget;
  readonly group: GroupCommit;
  readonly assets: OpenAssets;
  readonly gate: SyncGate;
  readonly progress: DiskProgress;
  readonly rewriting: Rewriting;
  readonly segmentLimits: SegmentLimits;
  readonly checkpointBytes: number;
  /** A new small-files journal is started when the current one exceeds this size. */
  readonly smallFilesBytes: number;
  /** A redo file is retired when it reaches this size. */
  readonly redoFileBytes: number;
  /** A batch of this size is written before the turn ends. */
  readonly longBatchBytes: number;
  /** A batch of this size is written before the turn ends if no sync is running. */
  readonly partSyncBytes: number;
  /** A batch of this size starts its sync while the previous batch is still being synced. */
  readonly secondSyncBytes: number;
}
