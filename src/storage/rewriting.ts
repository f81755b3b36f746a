// Rewrites file ranges that may never have reached the disk. After a failed writeback the kernel
// marks the page as clean, and later syncs report no error; only writing the page again makes it
// retry. All rewritten files are synced together before their data is used.

import { failureOf } from "../base/server-error.ts";
import type { Disk, OnSynced } from "../ports/disk.ts";
import type { OpenFiles } from "./file/open-files.ts";
import type { SyncGate } from "./file/sync-gate.ts";

/** The number of bytes that are read and written at a time. */
const stepBytes = 1 << 20;

type OnFailed = (reason: string) => void;

interface Rewritten {
  readonly path: string;
  readonly onFailed: OnFailed;
}

export class Rewriting {
  readonly #disk: Disk;
  readonly #files: OpenFiles;
  readonly #gate: SyncGate;
  #unsynced: Rewritten[] = [];

  constructor(disk: Disk, files: OpenFiles, gate: SyncGate) {
    this.#disk = disk;
    this.#files = files;
    this.#gate = gate;
  }

  /**
   * Writes a range again with its current contents. The caller must then call `syncLater`. Throws
   * DiskError.
   */
  rewrite(path: string, from: number, to: number): void {
    const file = this.#files.file(path);
    const bytes = new Uint8Array(Math.min(stepBytes, Math.max(0, to - from)));
    for (let at = from; at < to;) {
      const count = file.read(bytes, 0, Math.min(bytes.length, to - at), at);
      if (count === 0) {
        return;
      }
      file.write(bytes, 0, count, at);
      at += count;
    }
  }

  /** Queues a file for the next `settle`. `onFailed` is called if its sync fails. */
  syncLater(path: string, onFailed: OnFailed): void {
    this.#unsynced.push({ path, onFailed });
  }

  /**
   * Syncs the queued files. Calls `onDone` when each is durable or has had its failure reported, or
   * immediately if there are none.
   */
  settle(directory: string, onDone: () => void): void {
    const unsynced = this.#unsynced;
    this.#unsynced = [];
    if (unsynced.length === 0) {
      onDone();
      return;
    }
    // One sync of the volume is much faster than thousands of file syncs, but only a file's own
    // sync reports its errors.
    failureOf(() => this.#disk.syncVolumeNow(directory));
    let left = unsynced.length;
    for (const { path, onFailed } of unsynced) {
      const onSynced: OnSynced = (failure) => {
        if (failure !== null) {
          onFailed(failure.message);
        }
        left--;
        if (left === 0) {
          onDone();
        }
      };
      // The file may be deleted while it waits for its turn.
      const exists = (): boolean => this.#disk.exists(path);
      this.#gate.run((onEnded) => this.#files.sync(path, onEnded), onSynced, exists);
    }
  }
}
