// Collects redo records into batches, passes them to the writer, and reports each record's outcome.

import { assert, required } from "../../base/assert.ts";
import { lengthOfAll } from "../../base/lists.ts";
import { failureReasonOf } from "../contained-bug.ts";
import type { LogDeps } from "../log/log-deps.ts";
import type { WalFile } from "../wal/wal-file.ts";
import { WalWriter } from "../wal/wal-writer.ts";
import type { RedoBatch, SharedFile } from "./redo.ts";
import { identityOf, redoOverhead, writeRedoHead } from "./redo-format.ts";

/** Further writes of the same turn are synced in their own files. */
const maxRedoBatchBytes = 8 * 1024 * 1024;
const noBytes: Uint8Array = new Uint8Array(0);

type OnDone = (isDurable: boolean) => void;

/** The redo file that takes new records. */
export interface RedoTarget {
  readonly wal: WalFile;
  readonly salt: bigint;
  /** Called for each record, before it is written. */
  onRecord(file: SharedFile): void;
}

interface Batch {
  readonly target: RedoTarget;
  readonly records: { readonly file: SharedFile; readonly onDone: OnDone }[];
}

export class RedoWriter implements RedoBatch {
  readonly wal: WalWriter;
  /** The number of records whose outcome has not been reported. */
  pendingRecords = 0;
  readonly #deps: LogDeps;
  readonly #directory: string;
  readonly #onBatchEnded: (failure: string | null) => void;
  #bytes: Uint8Array = noBytes;
  #view: DataView = new DataView(noBytes.buffer);
  #used = 0;
  /** Oldest first. Between `begin` and `commit`, the last one is taking records. */
  readonly #batches: Batch[] = [];

  /**
   * `onBatchEnded` is called after a batch's callbacks. After a failure, the writer must not be
   * used again.
   */
  constructor(deps: LogDeps, directory: string, onBatchEnded: (failure: string | null) => void) {
    this.#deps = deps;
    this.#directory = directory;
    this.#onBatchEnded = onBatchEnded;
    this.wal = new WalWriter(deps, directory, deps.redoFileBytes, {
      onDurable: () => this.#end(1, null),
      onFailed: (reason) => this.#end(this.#batches.length, reason),
    });
  }

  isWritingTo(file: WalFile | null): boolean {
    return this.#batches.some(({ target }) => target.wal === file);
  }

  /** True if a record of a failed file in this directory may still reach the redo log. */
  isWritingSuspect(directory: string): boolean {
    return this.#batches.some(({ records }) =>
      records.some(({ file }) => file.isSuspect && file.directory === directory),
    );
  }

  begin(target: RedoTarget): RedoBatch {
    this.#batches.push({ target, records: [] });
    return this;
  }

  identify(path: string, headBytes: number): Uint8Array {
    const relativePath = path.slice(this.#directory.length + 1);
    return identityOf(this.#deps, this.#deps.files.file(path), relativePath, headBytes);
  }

  add(file: SharedFile, offset: number, parts: readonly Uint8Array[], onDone: OnDone): boolean {
    // This runs within the flush of the file's owner, which an exception halts. The batch is not
    // changed before it.
    assert(Number.isSafeInteger(offset) && offset > 0, "a redo record has an invalid offset");
    const { target, records } = required(this.#batches.at(-1), "no redo batch has begun");
    const { identity } = file;
    const length = redoOverhead + identity.length + lengthOfAll(parts);
    if (this.#used + length > maxRedoBatchBytes) {
      return false;
    }
    if (this.#used + length > this.#bytes.length) {
      const grown = new Uint8Array(Math.min(maxRedoBatchBytes, 2 * (this.#used + length)));
      grown.set(this.#bytes.subarray(0, this.#used));
      this.#use(grown);
    }
    let at = writeRedoHead(this.#view, this.#used, length, offset);
    this.#bytes.set(identity, at);
    at += identity.length;
    for (const part of parts) {
      this.#bytes.set(part, at);
      at += part.length;
    }
    this.#used += length;
    this.pendingRecords++;
    records.push({ file, onDone });
    target.onRecord(file);
    return true;
  }

  commit(): void {
    const { target } = required(this.#batches.at(-1), "no redo batch has begun");
    const used = this.#used;
    this.#used = 0;
    if (used === 0) {
      this.#batches.pop();
      return;
    }
    try {
      this.#deps.checksum.seal(this.#bytes, this.#view, 0, used, target.salt);
      this.wal.append(target.wal, [this.#bytes.subarray(0, used)]);
    } catch (error) {
      // After a bug, as after a disk error, the files are synced separately (decision 0045).
      this.wal.fail(failureReasonOf(error, this.#deps.log, target.wal.path));
    }
  }

  /** Releases the buffers. No batch may be taking records. */
  trim(): void {
    this.#use(noBytes);
    this.wal.trim();
  }

  #use(bytes: Uint8Array): void {
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer);
  }

  #end(batches: number, failure: string | null): void {
    for (const { records } of this.#batches.splice(0, batches)) {
      this.pendingRecords -= records.length;
      for (const { onDone } of records) {
        onDone(failure === null);
      }
    }
    this.#onBatchEnded(failure);
  }
}
