// Creates directories durably. Assets share ancestor directories, so each caller is given all
// ancestors that still need a sync, regardless of which caller changed them.

import type { Disk, OnSynced } from "../../ports/disk.ts";
import type { SyncGate } from "./sync-gate.ts";

export class Directories {
  readonly #disk: Disk;
  readonly #gate: SyncGate;
  /** Directories with unsynced entries, each with a count of its changes. */
  readonly #unsettled: Map<string, number> = new Map();

  constructor(disk: Disk, gate: SyncGate) {
    this.#disk = disk;
    this.#gate = gate;
  }

  /**
   * Creates the directory if it is missing, and returns the ancestors that must be synced for it to
   * be durable. Throws DiskError.
   */
  make(path: string): readonly string[] {
    let isMissing = false;
    for (let directory = path; !this.#disk.isDirectory(directory);) {
      const end = directory.lastIndexOf("/");
      if (end < 0) {
        break;
      }
      isMissing = true;
      directory = directory.slice(0, end) || "/";
      this.#unsettled.set(directory, (this.#unsettled.get(directory) ?? 0) + 1);
    }
    if (isMissing) {
      this.#disk.makeDirectory(path);
    }
    return this.#unsettled.size === 0
      ? []
      : [...directoriesAbove(path), "/"].filter((above) => this.#unsettled.has(above));
  }

  /**
   * Like `Disk.syncDirectory`, but subject to the limit on concurrent syncs. A failure to start is
   * passed to `onDone` too.
   */
  sync(directory: string, onDone: OnSynced): void {
    this.#gate.run((onEnded) => {
      const changes = this.#unsettled.get(directory);
      this.#disk.syncDirectory(directory, (failure) => {
        if (failure === null && this.#unsettled.get(directory) === changes) {
          this.#unsettled.delete(directory);
        }
        onEnded(failure);
      });
    }, onDone);
  }

  /**
   * Syncs one or more directories concurrently, and reports the first failure after all have
   * finished.
   */
  syncAll(directories: readonly string[], onDone: (failure: string | null) => void): void {
    let left = directories.length;
    let first: string | null = null;
    for (const directory of directories) {
      this.sync(directory, (failure) => {
        first ??= failure?.message ?? null;
        left--;
        if (left === 0) {
          onDone(first);
        }
      });
    }
  }

  /**
   * Creates a directory if it is missing, and blocks until it and its ancestors are synced. Throws
   * DiskError.
   */
  settleNow(path: string): void {
    for (const directory of this.make(path)) {
      this.#disk.syncDirectoryNow(directory);
      this.#unsettled.delete(directory);
    }
    this.#disk.syncDirectoryNow(path);
  }
}

/** Yields the ancestors of a path: "a/b" and "a" for "a/b/c". */
export function* directoriesAbove(path: string): Generator<string> {
  for (let end = path.lastIndexOf("/"); end > 0; end = path.lastIndexOf("/", end - 1)) {
    yield path.slice(0, end);
  }
}
