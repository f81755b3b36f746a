// Deletes a directory atomically and durably: it is renamed, the rename is synced, and the contents
// are removed in the background, one directory at a time. Leftovers from a power failure are
// removed at the next startup.

import { messageOrRethrow } from "../../base/server-error.ts";
import type { Disk } from "../../ports/disk.ts";
import type { Timers } from "../../ports/timers.ts";
import type { OnReplaced } from "./atomic-file.ts";

/** The prefix of renamed directories. No asset's directory can have it. */
const deletedPrefix = ".gone-";

export class DirectoryRemoval {
  readonly #disk: Disk;
  readonly #timers: Timers;
  readonly #gone: string[] = [];
  #isRemoving = false;
  #count = 0;

  constructor(disk: Disk, timers: Timers) {
    this.#disk = disk;
    this.#timers = timers;
  }

  /**
   * `onDone` is called asynchronously, once the removal is durable. Removing a missing directory
   * succeeds.
   */
  remove(parent: string, name: string, onDone: OnReplaced): void {
    const path = `${parent}/${name}`;
    try {
      if (!this.#disk.isDirectory(path)) {
        this.#later(null, onDone);
        return;
      }
      const gone = this.#freeName(parent);
      this.#disk.rename(path, gone);
      this.#disk.syncDirectory(parent, (failure) => {
        onDone(failure?.message ?? null);
        if (failure === null) {
          this.#take(gone);
        }
      });
    } catch (failure) {
      this.#later(messageOrRethrow(failure), onDone);
    }
  }

  /** Removes the leftovers of earlier deletions. */
  sweep(parent: string): void {
    for (const name of this.#disk.list(parent)) {
      if (name.startsWith(deletedPrefix)) {
        this.#take(`${parent}/${name}`);
      }
    }
  }

  #freeName(parent: string): string {
    for (;;) {
      this.#count++;
      const path = `${parent}/${deletedPrefix}${this.#count}`;
      if (!this.#disk.exists(path)) {
        return path;
      }
    }
  }

  #later(failure: string | null, onDone: OnReplaced): void {
    this.#timers.endOfTurn(() => onDone(failure));
  }

  /** Queues a directory for background removal. After a failure, the next startup tries again. */
  #take(directory: string): void {
    this.#gone.push(directory);
    if (!this.#isRemoving) {
      this.#removeNext();
    }
  }

  #removeNext(): void {
    const directory = this.#gone.shift();
    this.#isRemoving = directory !== undefined;
    if (directory !== undefined) {
      this.#disk.removeInBackground(directory, () => this.#removeNext());
    }
  }
}
