// Appends batches of records to one redo file, and syncs each batch before the next one begins.

import { assert } from "../../base/assert.ts";
import { failureReasonOf } from "../contained-bug.ts";
import { encodeJournalHead, journalHeadBytes } from "../file/journal-format.ts";
import type { LogDeps } from "../log/log-deps.ts";
import { LogSync } from "../log/log-sync.ts";
import { newSalt } from "../log/record-checksum.ts";
import { WriteAhead } from "../log/write-ahead.ts";
import { maxSharedWriteBytes, type RedoBatch, type SharedFile } from "./redo.ts";
import { identityOf, redoMagic, redoOverhead, writeRedoHead } from "./redo-format.ts";

/** A longer batch is written in pieces of this size. */
const bufferBytes = 8 * maxSharedWriteBytes;

type OnDone = (isDurable: boolean) => void;

export interface RedoWriterOwner {
  /** Called for each record, before it is written. */
  onRecord(file: SharedFile): void;
  /** Called after a batch's callbacks. After a failure, the writer must not be used again. */
  onBatchEnded(failure: string | null): void;
}

export class RedoWriter implements RedoBatch {
  readonly #deps: LogDeps;
  readonly #directory: string;
  readonly #path: string;
  readonly #owner: RedoWriterOwner;
  readonly #sync: LogSync;
  readonly #ahead: WriteAhead = new WriteAhead(bufferBytes);
  readonly #salt: bigint;
  readonly #bytes: Uint8Array = new Uint8Array(bufferBytes);
  readonly #view: DataView = new DataView(this.#bytes.buffer);
  /** The size of the unwritten records. It never exceeds the buffer. */
  #used = 0;
  /** The end of the written records, and of the synced ones: journalHeadBytes <= #batchStart <= #end. */
  #end = journalHeadBytes;
  #batchStart = journalHeadBytes;
  #waiting: OnDone[] = [];
  #failure: string | null = null;

  /** Creates the file. Throws DiskError. */
  constructor(deps: LogDeps, directory: string, path: string, owner: RedoWriterOwner) {
    this.#deps = deps;
    this.#directory = directory;
    this.#path = path;
    this.#owner = owner;
    this.#salt = newSalt(deps.random);
    this.#sync = new LogSync(deps, directory, {
      onSynced: () => this.#ended(),
      onFailed: (reason) => this.#fail(reason),
    });
    const head = encodeJournalHead(this.#salt, 0, deps.checksum, redoMagic);
    deps.files.file(path, "create").write(head, 0, head.length, 0);
    this.#sync.madeFile();
  }

  /** True from a batch's first record until its sync has ended. */
  get isBusy(): boolean {
    return this.#waiting.length > 0;
  }

  get isFull(): boolean {
    return this.#end + this.#used >= this.#deps.redoFileBytes;
  }

  identify(path: string, headBytes: number): Uint8Array {
    const relativePath = path.slice(this.#directory.length + 1);
    return identityOf(this.#deps, this.#deps.files.file(path), relativePath, headBytes);
  }

  add(file: SharedFile, offset: number, parts: readonly Uint8Array[], onDone: OnDone): boolean {
    // This runs within the flush of the file's owner, which an exception halts. The batch is not changed before it.
    assert(Number.isSafeInteger(offset) && offset > 0, "a redo record has an invalid offset");
    let contentBytes = 0;
    for (const part of parts) {
      contentBytes += part.length;
    }
    const { identity } = file;
    const length = redoOverhead + identity.length + contentBytes;
    if (contentBytes > 2 * maxSharedWriteBytes || this.isFull) {
      return false;
    }
    if (this.#used + length > bufferBytes) {
      this.#write();
    }
    let at = writeRedoHead(this.#view, this.#used, length, this.#batchStart, offset);
    this.#bytes.set(identity, at);
    at += identity.length;
    for (const part of parts) {
      this.#bytes.set(part, at);
      at += part.length;
    }
    this.#used += length;
    this.#waiting.push(onDone);
    this.#owner.onRecord(file);
    return true;
  }

  commit(): void {
    if (!this.isBusy) {
      return;
    }
    this.#write();
    if (this.#failure === null) {
      this.#batchStart = this.#end;
      this.#sync.wrote(this.#path, 0, 0, false);
      this.#sync.start(0);
    } else {
      this.#ended();
    }
  }

  #write(): void {
    const { checksum, files, clock, log } = this.#deps;
    const used = this.#used;
    this.#used = 0;
    if (this.#failure !== null) {
      return;
    }
    // After a bug, as after a disk error, the files of this batch are synced separately (decision 0045).
    try {
      assert(!this.#sync.isRunning, "a redo batch is written before the previous one is durable");
      assert(used <= bufferBytes, "redo records exceed their buffer");
      assert(
        journalHeadBytes <= this.#batchStart && this.#batchStart <= this.#end,
        "a redo batch would overwrite synced records",
      );
      checksum.seal(this.#bytes, this.#view, 0, used, this.#salt);
      const parts = [this.#bytes.subarray(0, used)];
      this.#ahead.write(files.file(this.#path), parts, this.#end, clock.monotonicMillis());
    } catch (error) {
      this.#failure = failureReasonOf(error, log, this.#path);
    }
    this.#end += used;
  }

  #fail(reason: string): void {
    this.#failure = reason;
    this.#ended();
  }

  #ended(): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const onDone of waiting) {
      onDone(this.#failure === null);
    }
    this.#owner.onBatchEnded(this.#failure);
  }
}
