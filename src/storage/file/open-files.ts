// Keeps a bounded LRU cache of open files, so that ten thousand streams do not need ten thousand
// descriptors. A file is opened on use and closed on eviction, but never while it is being synced.

import { DiskError } from "../../base/server-error.ts";
import type { Disk, DiskFile, FileAccess, OnSynced } from "../../ports/disk.ts";

interface Opened {
  readonly file: DiskFile;
  /** The number of running syncs and loads. */
  pins: number;
}

export class OpenFiles {
  readonly limit: number;
  readonly #disk: Disk;
  /**
   * Ordered from least to most recently used. Uses are not recorded while the cache is less than
   * half full.
   */
  readonly #opened: Map<string, Opened> = new Map();
  /** Files that their owners closed while they were pinned. */
  readonly #leaving: Opened[] = [];
  readonly #share: Disposable;
  #last: Opened | null = null;

  /**
   * `kept` is the number of file descriptors that are reserved for files and never used for
   * sockets.
   */
  constructor(disk: Disk, limit: number, kept = 0) {
    this.#disk = disk;
    this.limit = limit;
    this.#share = disk.shareFiles(kept, () => this.#closeOldest());
  }

  get size(): number {
    return this.#opened.size;
  }

  /**
   * Returns the open file. It is valid only until the next call on this cache, which may close it.
   * Throws DiskError.
   */
  file(path: string, access: FileAccess = "update"): DiskFile {
    if (this.#last !== null && this.#last.file.path === path && access !== "create") {
      return this.#last.file;
    }
    if (access === "create") {
      this.close(path);
    }
    const found = this.#opened.get(path);
    if (found !== undefined) {
      if (2 * this.#opened.size >= this.limit) {
        this.#opened.delete(path);
        this.#opened.set(path, found);
      }
      this.#last = found;
      return found.file;
    }
    const opened: Opened = { file: this.#disk.openFile(path, access), pins: 0 };
    this.#opened.set(path, opened);
    this.#last = opened;
    this.#evictExcess();
    return opened.file;
  }

  /**
   * Like `DiskFile.read`, but reopens the file and retries once, since a network file system can
   * lose open handles. Throws DiskError.
   */
  read(path: string, into: Uint8Array, start: number, length: number, position: number): number {
    try {
      return this.file(path).read(into, start, length, position);
    } catch (failure) {
      if (!(failure instanceof DiskError)) {
        throw failure;
      }
      this.close(path);
      return this.file(path).read(into, start, length, position);
    }
  }

  /**
   * Like `DiskFile.load`. Returns false, and does nothing, if the file is not open: its owner may
   * have closed or removed it.
   */
  load(
    path: string,
    position: number,
    length: number,
    aheadBytes: number,
    onDone: () => void,
  ): boolean {
    const file = this.#opened.has(path) ? this.pin(path) : null;
    file?.load(position, length, aheadBytes, () => {
      this.unpin(file);
      onDone();
    });
    return file !== null;
  }

  /**
   * Syncs the file in the background, and keeps it open meanwhile. Throws DiskError if the sync
   * cannot start.
   */
  sync(path: string, onDone: OnSynced): void {
    const file = this.pin(path);
    file.sync((failure) => {
      this.unpin(file);
      onDone(failure);
    });
  }

  /** Truncates the file, and blocks until that is durable. Throws DiskError. */
  truncateNow(path: string, length: number): void {
    const file = this.file(path);
    file.truncate(length);
    file.syncNow();
  }

  /** Closes and deletes the file. Throws DiskError. */
  remove(path: string): void {
    this.close(path);
    this.#disk.remove(path);
  }

  /** Returns the file and keeps it open until a matching `unpin`. */
  pin(path: string): DiskFile {
    const file = this.file(path);
    const opened = this.#opened.get(path);
    if (opened !== undefined) {
      opened.pins++;
    }
    return file;
  }

  unpin(file: DiskFile): void {
    const opened = this.#opened.get(file.path);
    if (opened?.file === file) {
      opened.pins--;
      this.#evictExcess();
    } else {
      this.#unpinClosed(file);
    }
  }

  /** The file was closed while pinned, and its path may now refer to another file. */
  #unpinClosed(file: DiskFile): void {
    const left = this.#leaving.find((one) => one.file === file);
    if (left !== undefined) {
      left.pins--;
      if (left.pins === 0) {
        this.#leaving.splice(this.#leaving.indexOf(left), 1);
        file[Symbol.dispose]();
      }
    }
  }

  /**
   * Closes a file, so that the next use of the path reopens it. A pinned file is closed when it is
   * unpinned.
   */
  close(path: string): void {
    const opened = this.#opened.get(path);
    if (opened === undefined) {
      return;
    }
    if (opened.pins === 0) {
      this.#dispose(path, opened);
      return;
    }
    this.#opened.delete(path);
    this.#leaving.push(opened);
    if (this.#last === opened) {
      this.#last = null;
    }
  }

  /** Closes all files and releases the reserved descriptors. The cache is not used afterwards. */
  closeAll(): void {
    for (const path of [...this.#opened.keys()]) {
      this.close(path);
    }
    this.#share[Symbol.dispose]();
  }

  /** Closes the least recently used file that is not in use. Returns false if there is none. */
  #closeOldest(): boolean {
    for (const [path, opened] of this.#opened) {
      if (opened.pins === 0 && opened !== this.#last) {
        this.#dispose(path, opened);
        return true;
      }
    }
    return false;
  }

  #evictExcess(): void {
    while (this.#opened.size > this.limit && this.#closeOldest()) {
      // The loop condition closes one file per iteration.
    }
  }

  #dispose(path: string, opened: Opened): void {
    this.#opened.delete(path);
    if (this.#last === opened) {
      this.#last = null;
    }
    opened.file[Symbol.dispose]();
  }
}

/** Reads a whole file, retrying once like `OpenFiles.read`. Throws DiskError. */
export function readAll(disk: Disk, path: string): Uint8Array {
  try {
    return disk.readBytes(path);
  } catch (failure) {
    if (!(failure instanceof DiskError)) {
      throw failure;
    }
    return disk.readBytes(path);
  }
}
