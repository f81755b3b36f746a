// Creates directories durably. Assets share ancestor directories, so each caller is given all ancestors that still need a sync,
// regardless of which caller changed them.

import { DiskError } from "../../base/server-error.ts";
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
   * Creates the directory if it is missing, and returns the ancestors that must be synced for it to be durable. Throws DiskError.
   */
  make(path: string): readonly string[] {
    let isMissing = false;
    for (let directory = path; !this.#disk.isDirectory(directory); ) {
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
    return this.#unsettled.size === 0 ? [] : this.#above(path);
  }

  /** Like `Disk.syncDirectory`, but subject to the limit on concurrent syncs. */
  sync(directory: string, onDone: OnSynced): void {
    let isNow = true;
    let thrown: DiskError | null = null;
    this.#gate.enter(() => {
      const failure = this.#begin(directory, onDone);
      if (failure !== null) {
        this.#gate.leave();
        thrown = failure;
      }
      if (failure !== null && !isNow) {
        onDone(failure);
      }
    });
    isNow = false;
    if (thrown !== null) {
      throw thrown as DiskError;
    }
  }

  #begin(directory: string, onDone: OnSynced): DiskError | null {
    const changes = this.#unsettled.get(directory);
    try {
      this.#disk.syncDirectory(directory, (failure) => {
        this.#gate.leave();
        if (failure === null && this.#unsettled.get(directory) === changes) {
          this.#unsettled.delete(directory);
        }
        onDone(failure);
      });
      return null;
    } catch (failure) {
      if (failure instanceof DiskError) {
        return failure;
      }
      throw failure;
    }
  }

  /** Syncs the directories concurrently. Throws DiskError. */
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

  /** Creates a directory if it is missing, and blocks until it and its ancestors are synced. Throws DiskError. */
  settleNow(path: string): void {
    for (const directory of this.make(path)) {
      this.#disk.syncDirectoryNow(directory);
      this.#unsettled.delete(directory);
    }
    this.#disk.syncDirectoryNow(path);
  }

  #above(path: string): readonly string[] {
    const found: string[] = [];
    for (let end = path.lastIndexOf("/"); end > 0; end = path.lastIndexOf("/", end - 1)) {
      const directory = path.slice(0, end);
      if (this.#unsettled.has(directory)) {
        found.push(directory);
      }
    }
    if (this.#unsettled.has("/")) {
      found.push("/");
    }
    return found;
  }
}
