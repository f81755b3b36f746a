// Erases removed messages from the disk, and reports when their bytes are durably gone. A plain
// record is overwritten in place; any other is left out when its segment is rewritten. An erasure
// begins once the removal is durable and a durable sync marker covers the message. Before that, a
// power failure could destroy a message whose removal is lost, or leave a half-overwritten record
// that looks like part of a torn batch.

import { assert } from "../../base/assert.ts";
import { failureOf } from "../../base/server-error.ts";
import { Timer } from "../../base/timer.ts";
import type { Block } from "../block/block.ts";
import type { Segment } from "../segment/segment.ts";
import { headerBytes } from "../segment/segment-header.ts";
import type { SegmentList } from "../segment/segment-list.ts";
import type { LogCompaction } from "./log-compaction.ts";
import type { LogDeps } from "./log-deps.ts";
import { eraseMessage, fieldOffset, recordKind } from "./record.ts";

/** The delay before a record that could not be read is tried again. */
const retryMillis = 500;
/**
 * After an erasure, the log stays out of the redo log for this long, so that further erasures need
 * not wait for it.
 */
const unsharedMillis = 10_000;

/** "failed": a segment could not be rewritten. "interrupted": the log was closed or has failed. */
export type ErasureResult = "erased" | "failed" | "interrupted";

export interface ErasingLog {
  readonly list: SegmentList;
  readonly directory: string;
  /** The ticket of the last accepted change. */
  readonly written: number;
  flush(): void;
  /** Appends nothing more to this segment. */
  finish(segment: Segment): void;
  /** Makes a change whose sync also covers the file at `path`, if one is given. */
  touch(path: string | null): void;
  /** Calls this class's `onCompacted`, and handles a write error. */
  onCompacted(failed: readonly Segment[]): void;
}

interface Erasure {
  readonly id: number;
  readonly sequence: number;
  /**
   * What it waits for: the removal's sync marker, a compaction or another try, the sync of the log,
   * or that of the directory.
   */
  step: "removal" | "rewrite" | "sync" | "directory";
  /** The change that the steps "removal" and "sync" wait for. */
  ticket: number;
  /**
   * False if the record was overwritten in place, so that no file had to be deleted or replaced.
   */
  needsDirectorySync: boolean;
}

interface Waiter {
  /** The caller waits for the erasures up to this id. */
  readonly lastId: number;
  /** The failure of an erasure of this message is reported; 0 for none. */
  readonly sequence: number;
  readonly onDone: (result: ErasureResult) => void;
}

export class LogErasing {
  readonly #deps: LogDeps;
  readonly #log: ErasingLog;
  readonly #compaction: LogCompaction;
  readonly #pending: Set<Erasure> = new Set();
  readonly #waiters: Set<Waiter> = new Set();
  readonly #retry = new Timer();
  /**
   * Set while an erasure waits for the redo log to delete its copies of the log's records. Nothing
   * is written until then.
   */
  releasing: Promise<void> | null = null;
  #erasedAtMillis = Number.NEGATIVE_INFINITY;
  #lastId = 0;
  #isInterrupted = false;

  constructor(deps: LogDeps, log: ErasingLog, compaction: LogCompaction) {
    this.#deps = deps;
    this.#log = log;
    this.#compaction = compaction;
  }

  get isPending(): boolean {
    return this.#pending.size > 0;
  }

  /** True if an erasure waits for a sync marker. */
  get needsMarker(): boolean {
    return this.isPending && this.#pending.values().some(({ step }) => step === "removal");
  }

  get isAwaited(): boolean {
    return this.#waiters.size > 0;
  }

  noteErasure(): void {
    this.#erasedAtMillis = this.#deps.clock.monotonicMillis();
  }

  /** True while an erasure is pending, and for a while after it began. */
  get isRecent(): boolean {
    if (this.#erasedAtMillis === Number.NEGATIVE_INFINITY) {
      return false;
    }
    const sinceMillis = this.#deps.clock.monotonicMillis() - this.#erasedAtMillis;
    return sinceMillis < unsharedMillis || this.isPending;
  }

  /**
   * Delays the batch with an erasure until the redo log has no copy of the message, which a replay
   * would also restore.
   */
  #leaveRedoLog(): void {
    const { group, log } = this.#deps;
    const { directory } = this.#log;
    const { redo } = group;
    if (this.releasing !== null || redo?.hasRecordsOf(directory) !== true) {
      return;
    }
    this.releasing = new Promise((resolve) => {
      redo.release(directory, () => {
        if (redo.hasRecordsOf(directory)) {
          log.warn(`JetStream: ${directory}: the redo log may still hold an erased message`);
        }
        this.releasing = null;
        this.#log.flush();
        resolve();
      });
    });
  }

  /**
   * Returns the block with the message's record, or null if it is in no segment or has been erased.
   * Throws DiskError.
   */
  blockWith(sequence: number): Block | null {
    const block = this.#log.list.blockOf(sequence);
    const at = block?.find(sequence) ?? -1;
    return at >= 0 && block?.bytes[at + fieldOffset.kind] === recordKind.message ? block : null;
  }

  /** Begins to erase a message whose removal is among the changes so far. */
  want(sequence: number): void {
    this.#leaveRedoLog();
    const block = this.#attemptRead(sequence)?.block;
    const at = block?.find(sequence) ?? -1;
    if (block?.isAsOnDisk && at >= block.written) {
      eraseMessage(block.bytes, block.view, at);
      block.isSummed = false;
    } else {
      const [id, ticket] = [++this.#lastId, this.#log.written];
      this.#pending.add({ id, sequence, step: "removal", ticket, needsDirectorySync: true });
    }
  }

  /**
   * Calls `onDone` when all erasures so far have ended, at once if there are none. "failed" refers
   * to `sequence` only.
   */
  whenDone(sequence: number, onDone: (result: ErasureResult) => void): void {
    if (this.#isInterrupted || !this.isPending) {
      onDone(this.isPending ? "interrupted" : "erased");
    } else {
      this.#waiters.add({ lastId: this.#lastId, sequence, onDone });
    }
  }

  /**
   * Called after a sync. The tickets are those of the last change that a sync marker, or a sync,
   * covers. Throws DiskError.
   */
  advance(marked: number, synced: number): void {
    for (const erasure of this.#pending) {
      if (erasure.step === "removal" && erasure.ticket <= marked) {
        this.#erase(erasure);
      } else if (erasure.step === "sync" && erasure.ticket <= synced) {
        this.#conclude(erasure);
      }
    }
  }

  /**
   * Called when a compaction has ended. `failed` are the segments that it could not rewrite. Throws
   * DiskError.
   */
  onCompacted(failed: readonly Segment[]): void {
    for (const erasure of this.#pending) {
      if (erasure.step !== "rewrite") {
        continue;
      }
      const segment = this.#log.list.segmentOf(erasure.sequence);
      if (segment !== null && failed.includes(segment)) {
        this.#fail(erasure, `${segment.path} cannot be rewritten`);
      } else if (segment === null || !this.#compaction.willRewrite(segment)) {
        this.#erase(erasure);
      }
    }
  }

  /** Ends all waits. Erasures that have begun may still complete. */
  interrupt(): void {
    this.#isInterrupted = true;
    this.#retry.close();
    for (const waiter of this.#waiters) {
      this.#notify(waiter, "interrupted");
    }
  }

  #erase(erasure: Erasure): void {
    const { sequence } = erasure;
    const segment = this.#log.list.segmentOf(sequence);
    erasure.step = "rewrite";
    if (this.#compaction.mayHaveCopy(segment)) {
      return;
    }
    const found = this.#attemptRead(sequence);
    if (found === null) {
      this.#retry.ensure(this.#deps.timers, retryMillis, () => this.#log.onCompacted([]));
      return;
    }
    const { block, position } = found;
    const isStored = segment !== null && block !== null;
    if (isStored && (segment.isSealed || !block.isAsOnDisk)) {
      // A sealed frame or a damaged block cannot be changed in place.
      this.#log.finish(segment);
      this.#compaction.want(segment);
      return;
    }
    if (isStored) {
      this.#overwrite(segment, block, block.find(sequence), position);
    }
    this.#log.touch(isStored ? segment.path : null);
    erasure.step = "sync";
    erasure.ticket = this.#log.written;
    erasure.needsDirectorySync = !isStored;
  }

  /**
   * Returns the result of `blockWith` and the block's position in its file, or null after a read
   * error.
   */
  #attemptRead(sequence: number): { block: Block | null; position: number } | null {
    const { list } = this.#log;
    const found: { block: Block | null; position: number } = { block: null, position: 0 };
    const failure = failureOf(() => {
      const segment = list.segmentOf(sequence);
      const table = segment && list.reader.table(segment);
      found.block = this.blockWith(sequence);
      found.position = found.block?.isAsOnDisk && table ? table.offsetOf(table.find(sequence)) : 0;
    });
    return failure === null ? found : null;
  }

  #overwrite(segment: Segment, block: Block, at: number, position: number): void {
    const { reader } = this.#log.list;
    const { checksum, files } = this.#deps;
    assert(at >= 0 && position >= headerBytes, "a record to erase has no position in its file");
    const length = block.view.getUint32(at, true);
    assert(at + length <= block.written, "a record is overwritten before it was written");
    eraseMessage(block.bytes, block.view, at);
    checksum.seal(block.bytes, block.view, at, at + length, reader.salt);
    files.file(segment.path).write(block.bytes, at, length, position + at);
  }

  /** A power failure would bring a deleted segment back until its directory is synced. */
  #conclude(erasure: Erasure): void {
    if (!erasure.needsDirectorySync) {
      this.#end(erasure, "erased");
      return;
    }
    erasure.step = "directory";
    this.#deps.directories.sync(this.#log.directory, (failure) =>
      failure === null ? this.#end(erasure, "erased") : this.#fail(erasure, failure.message),
    );
  }

  #fail(erasure: Erasure, reason: string): void {
    if (!this.#isInterrupted) {
      this.#deps.log.warn(`JetStream: message ${erasure.sequence} was not erased: ${reason}`);
    }
    this.#end(erasure, "failed");
  }

  #end(erasure: Erasure, result: ErasureResult): void {
    this.#pending.delete(erasure);
    const [oldest] = this.#pending;
    for (const waiter of this.#waiters) {
      if (result === "failed" && waiter.sequence === erasure.sequence) {
        this.#notify(waiter, result);
      } else if (oldest === undefined || oldest.id > waiter.lastId) {
        this.#notify(waiter, "erased");
      }
    }
  }

  #notify(waiter: Waiter, result: ErasureResult): void {
    this.#waiters.delete(waiter);
    this.#deps.timers.endOfTurn(() => waiter.onDone(result));
  }
}
