// Writes a file store's checkpoint on close and after enough growth of the log. The state is
// captured along with the write that it describes, goes to a temporary file over several turns, and
// is renamed once that write is durable, so it is never ahead of the log.

import {
  type ByteSnapshot,
  joinedSnapshot,
  numberBytes,
  takeNumber,
} from "../../../base/byte-snapshot.ts";
import type { Gradual } from "../../../base/gradual.ts";
import { failureOf, messageOrRethrow } from "../../../base/server-error.ts";
import { Timer } from "../../../base/timer.ts";
import { ChunkedReader, type ChunkPosition } from "../../../storage/file/chunked-file.ts";
import { CheckpointWriter } from "../../../storage/log/checkpoint-file.ts";
import type { Checkpointed, CheckpointKeeper } from "../../../storage/log/log-compaction.ts";
import type { SegmentedLog } from "../../../storage/log/segmented-log.ts";
import type { Segment } from "../../../storage/segment/segment.ts";
import type { MessageIndex } from "../index/message-index.ts";
import type { CheckpointOwner, SectionReader, StoreCheckpoints } from "../store-checkpoints.ts";
import {
  checkpointName,
  type FileStoreContext,
  type RecoveredFileStore,
} from "./file-store-recovery.ts";
import type { LostList } from "./lost-list.ts";

/**
 * A checkpoint is due when the log has grown by `checkpointBytes` and by this multiple of the
 * checkpoint's size.
 */
const sizeTimes = 8;
/**
 * Small messages make it due earlier, because recovery takes time for each message: after one
 * message for this many bytes of the checkpoint, but never before the log has grown by
 * 1/`maxAmplification` of its size.
 */
const bytesPerMessage = 512;
const maxAmplification = 2;
/**
 * The owner's sections count this many times their size, because they are cheaper to rebuild than
 * the index.
 */
const sectionWeight = 4;
/**
 * A log of this multiple of `checkpointBytes` keeps the removed records that its checkpoint needs,
 * and dropped segments up to 1/`keptShare` of its size.
 */
const longLogTimes = 4;
const keptShare = 16;
/**
 * A turn writes this much, and `stepBytesPerChange` for each change since the previous turn. That
 * bounds the memory which the index needs to preserve the captured state.
 */
const minStepBytes = 1 << 20;
const stepBytesPerChange = 2048;
const maxStepBytes = 1 << 21;

/**
 * After this many messages, a log that has been idle for `idleMillis` need not have grown by
 * `checkpointBytes`.
 */
const minIdleMessages = 32_768;
const idleMillis = 1000;

/**
 * A deferred compaction that frees little waits this long for a checkpoint, and longer in
 * proportion to the checkpoint's size.
 */
const minDeferredMillis = 5000;
const deferredBytesPerMilli = 4096;

/**
 * Stands for the checkpoint from which the store was recovered. All compactions wait for the next
 * one.
 */
const unknownCheckpoint: Checkpointed = { segment: 0, liveBytes: new WeakMap(), has: always };

function always(): boolean {
  return true;
}

interface Pending {
  readonly writer: CheckpointWriter;
  readonly checkpointed: Checkpointed;
  /** The ticket that must be synced before the file is renamed. */
  readonly ticket: number;
  /** The number of kept files that this checkpoint does not need. */
  obsoleteFiles: number;
  readonly onSaved: (() => void) | undefined;
}

export class FileCheckpoints implements StoreCheckpoints, CheckpointKeeper {
  /**
   * Returns false while the tier's catalog still expects local messages that the store has given
   * up.
   */
  isTierSaved: () => boolean = always;
  readonly recoveredSequence: number;
  readonly #context: FileStoreContext;
  readonly #log: SegmentedLog;
  readonly #index: MessageIndex;
  readonly #lost: LostList;
  #owner: CheckpointOwner | null = null;
  /** The start of the recovered checkpoint's sections, until the owner has read them. */
  #sections: ChunkPosition | null;
  /**
   * The bytes written since the last checkpoint, and the log position up to which they were
   * counted.
   */
  #bytes: number;
  #segment: number;
  #end: number;
  /** The last sequence of the last checkpoint; 0 if there is no usable one. */
  #sequence: number;
  #pending: Pending | null = null;
  readonly #idleTimer = new Timer();
  /** Null if there is no usable checkpoint, or the last one could not be written. */
  #checkpointed: Checkpointed | null;
  #deferredTimer: Disposable | null = null;
  /** Set by `stop`. */
  #abandoning: Promise<void> | null = null;
  /** The log's last ticket at the previous step of the pending checkpoint. */
  #stepTicket = 0;
  /**
   * Dropped segments, in order, whose files recovery would need to subtract their messages from the
   * checkpoint.
   */
  readonly #kept: Segment[] = [];
  #skipsFinal = false;

  constructor(context: FileStoreContext, log: SegmentedLog, recovered: RecoveredFileStore) {
    this.#context = context;
    this.#log = log;
    this.#index = recovered.index;
    this.#lost = recovered.lost;
    this.#bytes = recovered.recoveredBytes;
    this.#sequence = recovered.resumedSequence;
    this.#sections = recovered.sections?.position ?? null;
    this.recoveredSequence = recovered.sections?.lastSequence ?? 0;
    this.#segment = log.active.number;
    this.#end = log.active.end;
    this.#checkpointed = recovered.resumedSequence > 0 ? unknownCheckpoint : null;
    log.compaction.keeper = this;
  }

  get checkpointed(): Checkpointed | null {
    // While the owner reads its sections, the next checkpoint is only delayed.
    const mayWrite = this.#sections !== null || this.#isExact;
    return this.#isLong && this.#log.remote === null && mayWrite ? this.#checkpointed : null;
  }

  wantCheckpoint(bytes: number): void {
    const { checkpointBytes, timers } = this.#context.deps;
    const size = this.#weightedBytes;
    if (this.#abandoning !== null) {
      return;
    }
    const request = (): void => {
      if (this.#pending === null && this.#log.failure === null) {
        this.request();
      }
    };
    this.#deferredTimer ??= timers.after(minDeferredMillis + size / deferredBytesPerMilli, () => {
      request();
      this.#resumeCompaction();
    });
    if (bytes >= Math.max(checkpointBytes, size)) {
      request();
    }
  }

  onRewritten(isCheckpointUsable: boolean): void {
    if (isCheckpointUsable || this.#abandoning !== null) {
      return;
    }
    if (this.checkpointed !== null) {
      this.wantCheckpoint(0);
    } else if (this.#bytes >= this.#weightedBytes * sizeTimes) {
      // The tombstones of the omitted messages are gone. If the new file is lost, only a checkpoint
      // shows which messages it contained.
      this.request();
    }
  }

  *readSection(section: number, read: SectionReader): Gradual<boolean> {
    const { deps, sealer, name } = this.#context;
    if (this.#sections === null) {
      return false;
    }
    try {
      using file = deps.disk.openFile(this.#path, "read");
      const reader = new ChunkedReader(file, deps.checksum, sealer);
      let length = reader.seek(this.#sections) ? takeNumber(reader) : null;
      for (let skipped = 0; skipped < section && length !== null; skipped++) {
        length = (yield* reader.skip(length)) ? takeNumber(reader) : null;
      }
      return length !== null && (yield* read(reader, length));
    } catch (failure) {
      deps.log.warn(`JetStream: ${name}: cannot read its checkpoint: ${messageOrRethrow(failure)}`);
      return false;
    }
  }

  attach(owner: CheckpointOwner): void {
    this.#owner = owner;
    this.#sections = null;
    this.#repeatRequest();
  }

  /** Deletes the checkpoint durably. Throws DiskError. */
  discard(): void {
    const { disk } = this.#context.deps;
    if (disk.exists(this.#path)) {
      disk.remove(this.#path);
      disk.syncDirectoryNow(this.#context.directory);
    }
  }

  /** Writes a checkpoint with the next batch, however little the log has grown. */
  request(): void {
    this.#bytes = Number.POSITIVE_INFINITY;
    this.#log.touch(null);
  }

  /**
   * Deletes the file of a dropped segment, or keeps it until the next checkpoint if recovery would
   * otherwise scan a long log.
   */
  onDropped(segment: Segment): void {
    this.#kept.push(segment);
    if (!this.#isLong || this.#sequence === 0 || this.#log.isErasing) {
      this.releaseFiles();
    }
  }

  /** Deletes the first `count` kept files with the next sync. */
  releaseFiles(count: number = this.#kept.length): void {
    for (const segment of this.#kept.splice(0, count)) {
      this.#log.deleteLater(segment);
    }
    if (this.#pending !== null) {
      this.#pending.obsoleteFiles = 0;
    }
  }

  onWritten(): void {
    const { number, end } = this.#log.active;
    this.#bytes += number === this.#segment ? end - this.#end : end;
    this.#segment = number;
    this.#end = end;
    this.#watchIdle();
    if (this.#pending !== null || this.#abandoning !== null || !this.#isDue) {
      return;
    }
    if (this.#isExact) {
      this.#begin();
    }
    if (this.#pending === null && this.#kept.length > 0) {
      // The log is in the middle of a write, and cannot begin the batch that deletes them.
      this.#context.deps.timers.endOfTurn(() => this.releaseFiles());
    }
  }

  onSynced(): void {
    this.#installIfReady();
  }

  /** Abandons a pending checkpoint and begins no other, before the log is settled for `close`. */
  stop(): void {
    this.#idleTimer.close();
    this.#deferredTimer?.[Symbol.dispose]();
    this.#deferredTimer = null;
    this.#abandoning = this.#pending?.writer.abandon() ?? Promise.resolve();
    this.#pending = null;
    this.releaseFiles();
  }

  skipFinal(): void {
    this.#skipsFinal = true;
  }

  /** Writes the final checkpoint. The log must be fully durable and receive no more changes. */
  async close(): Promise<void> {
    await this.#abandoning;
    if (this.#skipsFinal || this.#log.failure !== null || !this.#isExact || !this.#log.isBegun) {
      return;
    }
    const pending = this.#capture();
    if (pending !== null) {
      this.#settle(pending, await pending.writer.complete());
    }
  }

  get #isLong(): boolean {
    return this.#log.liveBytes >= this.#context.deps.checkpointBytes * longLogTimes;
  }

  #resumeCompaction(): void {
    if (this.#deferredTimer !== null) {
      this.#deferredTimer[Symbol.dispose]();
      this.#deferredTimer = null;
      this.#log.compaction.resume();
    }
  }

  #captureCounts(): Checkpointed {
    const { list, active } = this.#log;
    const [gaps, first] = [this.#index.copyGaps(), this.#index.state.firstSequence];
    return {
      segment: active.number,
      liveBytes: new WeakMap(list.segments.slice(0, -1).map((one) => [one, one.liveBytes])),
      has: (sequence) => sequence >= first && !gaps.has(sequence),
    };
  }

  get #weightedBytes(): number {
    return this.#index.memoryBytes + (this.#owner?.sectionBytes() ?? 0) * sectionWeight;
  }

  get #newMessages(): number {
    return this.#index.state.lastSequence - this.#sequence;
  }

  #watchIdle(): void {
    const isRequested = this.#bytes === Number.POSITIVE_INFINITY;
    if (
      this.#idleTimer.isRunning ||
      this.#newMessages < minIdleMessages ||
      isRequested ||
      this.#abandoning !== null
    ) {
      return;
    }
    const { written } = this.#log;
    this.#idleTimer.start(this.#context.deps.timers, idleMillis, () => {
      if (this.#log.written !== written) {
        this.#watchIdle();
      } else if (this.#log.failure === null && this.#bytes >= this.#weightedBytes * sizeTimes) {
        this.request();
      }
    });
  }

  get #isDue(): boolean {
    const { checkpointBytes } = this.#context.deps;
    if (this.#bytes < checkpointBytes && this.#kept.length === 0) {
      return false;
    }
    const size = this.#weightedBytes;
    const isSlow = this.#newMessages * bytesPerMessage >= size;
    const wanted = Math.max(checkpointBytes, isSlow ? size / maxAmplification : size * sizeTimes);
    const keptBytes = this.#kept.reduce((sum, { end }) => sum + end, 0);
    const maxKeptBytes = Math.min(size * sizeTimes, this.#log.liveBytes / keptShare);
    return this.#bytes >= wanted || keptBytes > Math.max(size / maxAmplification, maxKeptBytes);
  }

  /**
   * False while the index counts messages that the files lack, or the owner's sections would be
   * lost. No checkpoint is written then.
   */
  get #isExact(): boolean {
    const { segments } = this.#log.list;
    return (
      this.#sections === null &&
      this.isTierSaved() &&
      this.#index.miscounted.size === 0 &&
      !segments.some(({ restored }) => restored)
    );
  }

  get #path(): string {
    return `${this.#context.directory}/${checkpointName}`;
  }

  /** A request that could not be followed at its time needs another batch. */
  #repeatRequest(): void {
    if (this.#bytes === Number.POSITIVE_INFINITY && this.#log.failure === null) {
      this.#log.touch(null);
    }
  }

  #capture(): Pending | null {
    const checkpoint = this.#log.checkpoint();
    if (checkpoint === null) {
      return null;
    }
    const { sections = [], onSaved } = this.#owner?.snapshotSections() ?? {};
    const owned: (ByteSnapshot | Uint8Array)[] = [this.#index.snapshot(), this.#lost.dump()];
    for (const section of sections) {
      owned.push(numberBytes(section.byteLength), section);
    }
    const { deps, sealer } = this.#context;
    const path = `${this.#path}.tmp`;
    const writer = new CheckpointWriter(deps, path, checkpoint, joinedSnapshot(owned), sealer);
    this.#bytes = 0;
    this.#sequence = this.#index.state.lastSequence;
    return {
      writer,
      checkpointed: this.#captureCounts(),
      ticket: this.#log.written,
      obsoleteFiles: this.#kept.length,
      onSaved,
    };
  }

  #begin(): void {
    const pending = this.#capture();
    this.#pending = pending;
    this.#stepTicket = this.#log.written;
    if (pending !== null) {
      this.#step(pending);
    }
  }

  #step(pending: Pending): void {
    if (pending !== this.#pending) {
      return;
    }
    const changes = this.#log.written - this.#stepTicket;
    this.#stepTicket = this.#log.written;
    const bytes = Math.min(minStepBytes + changes * stepBytesPerChange, maxStepBytes);
    if (!pending.writer.write(bytes, () => this.#step(pending))) {
      this.#installIfReady();
    }
  }

  #installIfReady(): void {
    const pending = this.#pending;
    if (pending?.writer.isWritten && this.#log.synced >= pending.ticket) {
      pending.writer.sync((failure) => {
        if (pending === this.#pending) {
          this.#pending = null;
          this.#settle(pending, failure);
          this.#repeatRequest();
        }
      });
    }
  }

  /**
   * Errors are only logged, because a checkpoint merely speeds up startup; without one, the log is
   * scanned.
   */
  #settle({ checkpointed, obsoleteFiles, onSaved }: Pending, writeFailure: string | null): void {
    const { deps, directory, name } = this.#context;
    const { disk, log } = deps;
    const failure =
      writeFailure ??
      failureOf(() => {
        disk.rename(`${this.#path}.tmp`, this.#path);
        disk.syncDirectory(directory, (kept) => kept === null && onSaved?.());
      })?.message;
    if (failure !== undefined) {
      log.warn(`JetStream: ${name}: cannot write a checkpoint: ${failure}`);
      failureOf(() => disk.remove(`${this.#path}.tmp`));
    }
    this.#checkpointed = failure === undefined ? checkpointed : null;
    this.#resumeCompaction();
    if (obsoleteFiles > 0 && this.#log.failure === null) {
      this.releaseFiles(obsoleteFiles);
    }
  }
}
