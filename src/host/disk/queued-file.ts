// Implements a file whose writes go through the change queue. Reads see the writes that are still
// queued, and syncs start after them.

import { required } from "../../base/assert.ts";
import { lengthOfAll } from "../../base/lists.ts";
import type { DiskFile, OnSynced } from "../../ports/disk.ts";
import type { BunDiskFile } from "./bun-disk-file.ts";
import type { ChangeQueue, Steps } from "./change-queue.ts";
import { checked, diskFailure } from "./disk-failure.ts";

/**
 * The caller may reuse its buffers while a write is stalled, so data is copied, in pieces of this
 * size.
 */
const pieceBytes = 1024 * 1024;
/**
 * If no sync is running, only the first page of a write this large goes through the thread, to
 * update the file's time.
 */
const minUncopiedBytes = 32 * 1024;
const pageBytes = 4096;
/** The buffer for the piece that the caller waits for. A write that stalls keeps it. */
let staging: Uint8Array | null = null;

/** Without bytes, it sets the file's length to `position`. */
interface Edit {
  readonly position: number;
  readonly bytes: Uint8Array | null;
}

/**
 * A descriptor. Handles that are opened while the file's creation is queued share that of its
 * creator.
 */
export interface Opened {
  /** Null until the file has been created. */
  file: BunDiskFile | null;
  handles: number;
}

/** The state that all handles of one file share. */
export interface FileContent {
  /** The path after all queued changes, or null if the file is removed by then. */
  path: string | null;
  /** Oldest first. */
  readonly edits: Edit[];
  created: Opened | null;
  handles: number;
}

export class QueuedFile implements DiskFile {
  readonly path: string;
  readonly #queue: ChangeQueue;
  readonly #opened: Opened;
  readonly #content: FileContent;
  readonly #onUnused: () => void;
  #canOverwrite: boolean | null = null;
  #isOpen = true;

  /** `onUnused` is called when the file's last handle has been closed. */
  constructor(
    path: string,
    queue: ChangeQueue,
    opened: Opened,
    content: FileContent,
    onUnused: () => void,
  ) {
    this.path = path;
    this.#queue = queue;
    this.#opened = opened;
    this.#content = content;
    this.#onUnused = onUnused;
    opened.handles++;
    content.handles++;
  }

  get #file(): BunDiskFile {
    return required(this.#opened.file, "a file is used before it has been created");
  }

  size(): number {
    this.#queue.throwIfFailed();
    let size = this.#opened.file?.size() ?? 0;
    for (const { position, bytes } of this.#content.edits) {
      size = bytes === null ? position : Math.max(size, position + bytes.length);
    }
    return size;
  }

  read(into: Uint8Array, start: number, length: number, position: number): number {
    this.#queue.throwIfFailed();
    const { edits } = this.#content;
    if (edits.length === 0) {
      return this.#file.read(into, start, length, position);
    }
    const count = Math.max(0, Math.min(length, this.size() - position));
    const range = into.subarray(start, start + count).fill(0);
    // On XFS, a read waits for a stalled write to the same file.
    if (!edits.some((edit) => covers(edit, position, count))) {
      this.#opened.file?.read(range, 0, count, position);
    }
    for (const edit of edits) {
      const at = edit.position - position;
      if (edit.bytes === null) {
        range.fill(0, Math.max(0, at));
      } else if (at < count) {
        range.set(edit.bytes.subarray(Math.max(0, -at), count - at), Math.max(0, at));
      }
    }
    return count;
  }

  readCached(into: Uint8Array, start: number, length: number, position: number): number {
    this.#queue.throwIfFailed();
    const isEdited = this.#content.edits.some((edit) => edit.position < position + length);
    return isEdited ? 0 : (this.#opened.file?.readCached(into, start, length, position) ?? 0);
  }

  load(position: number, length: number, aheadBytes: number, onDone: () => void): void {
    this.#queue.begin(() => this.#file.load(position, length, aheadBytes, onDone), onDone);
  }

  write(bytes: Uint8Array, start: number, length: number, position: number): void {
    if (this.#mayWriteHere()) {
      const sinceMillis = performance.now();
      this.#file.write(bytes, start, length, position);
      this.#queue.wroteHere(performance.now() - sinceMillis);
    } else {
      this.#handOff([bytes.subarray(start, start + length)], position);
    }
  }

  writeAll(parts: readonly Uint8Array[], position: number): void {
    if (this.#mayWriteHere()) {
      this.#writeHere(parts, position);
    } else {
      this.#handOff(parts, position);
    }
  }

  truncate(length: number): void {
    this.#edit({ position: length, bytes: null });
  }

  sync(onDone: OnSynced): void {
    this.#queue.beginSync("sync", (onEnded) => this.#file.sync(onEnded), onDone);
  }

  syncNow(): void {
    this.#queue.waitWhile(() => true);
    this.#queue.throwIfFailed();
    this.#file.syncNow();
  }

  canOverwrite(): boolean | null {
    if (!this.#queue.isStalled) {
      this.#canOverwrite = this.#opened.file?.canOverwrite() ?? null;
    }
    return this.#canOverwrite;
  }

  overwrite(bytes: Uint8Array, length: number, position: number, onDone: OnSynced): void {
    const start = (onEnded: OnSynced): void =>
      this.#file.overwrite(bytes, length, position, onEnded);
    this.#queue.beginSync("direct", start, onDone);
  }

  [Symbol.dispose](): void {
    if (this.#isOpen) {
      this.#isOpen = false;
      this.#queue.inOrder(() => {
        if (--this.#content.handles === 0) {
          this.#onUnused();
        }
        if (--this.#opened.handles === 0) {
          this.#opened.file?.[Symbol.dispose]();
        }
      });
    }
  }

  #mayWriteHere(): boolean {
    this.#queue.throwIfFailed();
    return !this.#queue.isStalled && this.#queue.mayWriteHere(this.#file);
  }

  #writeHere(parts: readonly Uint8Array[], position: number): void {
    const sinceMillis = performance.now();
    this.#file.writeAll(parts, position);
    this.#queue.wroteHere(performance.now() - sinceMillis);
  }

  #handOff(parts: readonly Uint8Array[], position: number): void {
    const length = lengthOfAll(parts);
    if (length >= minUncopiedBytes && this.#queue.isQuiet) {
      this.#writeCopies(parts, position, pageBytes - (position % pageBytes));
      if (this.#queue.isQuiet) {
        this.#writeHere(parts, position);
        return;
      }
    }
    this.#writeCopies(parts, position, length);
  }

  /**
   * Pieces end at page boundaries, so that a crash between two of them looks like any torn write.
   */
  #writeCopies(parts: readonly Uint8Array[], position: number, length: number): void {
    let index = 0;
    let taken = 0;
    for (let done = 0; done < length;) {
      const count = Math.min(pieceBytes - ((position + done) % pageBytes), length - done);
      const own = this.#queue.isStalled ? null : (staging ?? new Uint8Array(pieceBytes));
      const bytes = own?.subarray(0, count) ?? new Uint8Array(new ArrayBuffer(count));
      for (let at = 0; at < count;) {
        const part = required(parts[index], "the parts are shorter than their length");
        const used = Math.min(part.length - taken, count - at);
        bytes.set(used === part.length ? part : part.subarray(taken, taken + used), at);
        at += used;
        taken += used;
        if (taken === part.length) {
          index++;
          taken = 0;
        }
      }
      this.#edit({ position: position + done, bytes });
      staging = this.#queue.isStalled ? null : own;
      done += count;
    }
  }

  #edit(edit: Edit): void {
    this.#queue.throwIfFailed();
    this.#content.edits.push(edit);
    this.#queue.change(this.#apply(edit), false, edit.bytes?.length);
  }

  *#apply({ position, bytes }: Edit): Steps {
    const { descriptor } = this.#file;
    try {
      if (bytes === null) {
        checked("truncate", this.path, yield ["ftruncate", descriptor, position]);
        return;
      }
      this.#file.unsyncedBytes += bytes.length;
      for (let done = 0; done < bytes.length;) {
        const rest = bytes.subarray(done);
        const count = yield ["pwrite64", descriptor, rest, rest.length, position + done];
        if (count === 0) {
          throw diskFailure("write", this.path, "EIO");
        }
        done += checked("write", this.path, count);
      }
    } finally {
      this.#content.edits.shift();
    }
  }
}

function covers({ position, bytes }: Edit, from: number, count: number): boolean {
  return position <= from && (bytes === null || position + bytes.length >= from + count);
}
