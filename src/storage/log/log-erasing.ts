// Erases removed messages from the disk, and reports when their bytes are durably gone. A plain record is overwritten in place; any
// other is left out when its segment is rewritten. An erasure begins once the removal is durable and a durable sync marker covers
// the message. Before that, a power failure could destroy a message whose removal is lost, or leave a half-overwritten record that
// looks like part of a torn batch.

import { failureOf } from "../../base/server-error.ts";
import type { Segment } from "../segment/segment.ts";
import type { SegmentList } from "../segment/segment-list.ts";
import type { LogCompaction } from "./log-compaction.ts";
import type { LogDeps } from "./log-deps.ts";
import { eraseMessage, fieldOffset, recordKind } from "./record.ts";

/** "failed": a segment could not be rewritten. "interrupted": the log was closed or has failed. */
export type ErasureResult = "erased" | "failed" | "interrupted";

export interface ErasingLog {
  readonly list: SegmentList;
  readonly directory: string;
  /** The ticket of the last accepted change. */
  readonly written: number;
  /** Appends nothing more to this segment. */
  finish(segment: Segment): void;
  /** Makes a change whose sync also covers the file at `path`, if one is given. */
  touch(path: string | null): void;
}

interface Erasure {
  readonly id: number;
  readonly sequence: number;
  /** What it waits for: the removal's sync marker, a compaction, the sync of the log, or that of the directory. */
  step: "removal" | "rewrite" | "sync" | "directory";
  /** The change that the steps "removal" and "sync" wait for. */
  ticket: number;
  /** False if the record was overwritten in place, so that no file had to be deleted or replaced. */
  needsDirectorySync: boolean;
}

interface Waiter {
  /** It waits for the erasures up to this id. */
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

  /** True if the message's record is in a segment and has not been erased. Throws DiskError. */
  isStored(sequence: number): boolean {
    const block = this.#log.list.blockOf(sequence);
    const at = block?.find(sequence) ?? -1;
    return at >= 0 && block?.bytes[at + fieldOffset.kind] === recordKind.message;
  }

  /** Begins to erase a message whose removal is among the changes so far. Throws DiskError. */
  want(sequence: number): void {
    const block = this.#log.list.blockOf(sequence);
    const at = block?.find(sequence) ?? -1;
    if (block?.isAsOnDisk && at >= block.written) {
      eraseMessage(block.bytes, block.view, at);
      block.isSummed = false;
    } else {
      const [id, ticket] = [++this.#lastId, this.#log.written];
      this.#pending.add({ id, sequence, step: "removal", ticket, needsDirectorySync: true });
    }
  }

  /** Calls `onDone` when all erasures so far have ended, at once if there are none. "failed" refers to `sequence` only. */
  whenDone(sequence: number, onDone: (result: ErasureResult) => void): void {
    if (this.#isInterrupted || !this.isPending) {
      onDone(this.isPending ? "interrupted" : "erased");
    } else {
      this.#waiters.add({ lastId: this.#lastId, sequence, onDone });
    }
  }

  /** Called after a sync. The tickets are those of the last change that a sync marker, or a sync, covers. Throws DiskError. */
  advance(marked: number, synced: number): void {
    for (const erasure of this.#pending) {
      if (erasure.step === "removal" && erasure.ticket <= marked) {
        this.#erase(erasure);
      } else if (erasure.step === "sync" && erasure.ticket <= synced) {
        this.#conclude(erasure);
      }
    }
  }

  /** Called when a compaction has ended. `failed` are the segments that it could not rewrite. Throws DiskError. */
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
    const isStored = segment !== null && this.isStored(sequence);
    if (isStored && !this.#overwrite(segment, sequence)) {
      this.#log.finish(segment);
      this.#compaction.want(segment);
      return;
    }
    this.#log.touch(isStored ? segment.path : null);
    erasure.step = "sync";
    erasure.ticket = this.#log.written;
    erasure.needsDirectorySync = !isStored;
  }

  /** Returns false if the record cannot be changed in place, because it is in a sealed frame or a damaged block. */
  #overwrite(segment: Segment, sequence: number): boolean {
    if (segment.isSealed || segment.restored?.has(sequence)) {
      return false;
    }
    const { reader } = this.#log.list;
    const table = reader.table(segment);
    const entry = table.find(sequence);
    const block = reader.block(segment, entry);
    const at = block.find(sequence);
    if (at < 0 || !block.isAsOnDisk) {
      return false;
    }
    const { checksum, files } = this.#deps;
    const length = block.view.getUint32(at, true);
    eraseMessage(block.bytes, block.view, at);
    checksum.seal(block.bytes, block.view, at, at + length, reader.salt);
    files.file(segment.path).write(block.bytes, at, length, table.placeOf(entry) + at);
    return true;
  }

  /** A power failure would bring a deleted segment back until its directory is synced. */
  #conclude(erasure: Erasure): void {
    if (!erasure.needsDirectorySync) {
      this.#end(erasure, "erased");
      return;
    }
    erasure.step = "directory";
    const onSynced = (failure: Error | null): void =>
      failure === null ? this.#end(erasure, "erased") : this.#fail(erasure, failure.message);
    const thrown = failureOf(() => this.#deps.directories.sync(this.#log.directory, onSynced));
    if (thrown !== null) {
      onSynced(thrown);
    }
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
