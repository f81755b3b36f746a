// Parts of files that may have been written without ever reaching the disk. A system that fails to write a page takes it
// for written all the same, and no later sync says a word: only writing it again makes the system try again. All of them
// are synced together before anything that was found in them is used.

import { failureOf } from "../base/server-error.ts";
import type { Disk, DiskFile } from "../ports/disk.ts";
import type { OpenFiles } from "./file/open-files.ts";
import type { SyncGate } from "./file/sync-gate.ts";

/** Read and written at once. */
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

  /** Writes what stands there once more; `syncLater` has to follow. Throws DiskError. */
  rewrite(path: string, from: number, to: number): void {
    const file = this.#files.file(path);
    const bytes = new Uint8Array(Math.min(stepBytes, Math.max(0, to - from)));
    for (let at = from; at < to; ) {
      const count = file.read(bytes, 0, Math.min(bytes.length, to - at), at);
      if (count === 0) {
        return;
      }
      file.write(bytes, 0, count, at);
      at += count;
    }
  }

  /** `onFailed` is told when the file cannot be made durable. */
  syncLater(path: string, onFailed: OnFailed): void {
    this.#unsynced.push({ path, onFailed });
  }

  /** Calls onDone when all is durable, or those are told whose files are not; at once when there is nothing. */
  settle(directory: string, onDone: () => void): void {
    const unsynced = this.#unsynced;
    this.#unsynced = [];
    if (unsynced.length === 0) {
      onDone();
      return;
    }
    // One sync of all takes a small part of the time that each of thousands would; whose failed, only its own tells.
    failureOf(() => this.#disk.syncVolumeNow(directory));
    let left = unsynced.length;
    for (const { path, onFailed } of unsynced) {
      this.#sync(path, (failure) => {
        if (failure !== null) {
          onFailed(failure);
        }
        left--;
        if (left === 0) {
          onDone();
        }
      });
    }
  }

  #sync(path: string, onDone: (failure: string | null) => void): void {
    this.#gate.enter(() => {
      const failure = failureOf(() => {
        // Nobody needed it any more.
        if (!this.#disk.exists(path)) {
          this.#gate.leave();
          onDone(null);
          return;
        }
        const file: DiskFile = this.#files.pin(path);
        file.sync((failed) => {
          this.#files.unpin(file);
          this.#gate.leave();
          onDone(failed?.message ?? null);
        });
      });
      if (failure !== null) {
        this.#gate.leave();
        onDone(failure.message);
      }
    });
  }
}
