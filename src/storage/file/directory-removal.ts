// Takes a folder away so that it is gone at once and for good: it loses its name, that is synced, and what was in it goes
// in the background, one folder after the other. What a loss of power left of it is taken away at the next start.

import { messageOrRethrow } from "../../base/server-error.ts";
import type { Disk } from "../../ports/disk.ts";
import type { Timers } from "../../ports/timers.ts";
import type { OnReplaced } from "./atomic-file.ts";

/** Names that no asset has. */
const goneMark = ".gone-";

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

  /** Durable when onDone is called, never before this returns. A folder that is not there is gone already. */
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

  /** What is left of folders removed before. */
  sweep(parent: string): void {
    for (const name of this.#disk.list(parent)) {
      if (name.startsWith(goneMark)) {
        this.#take(`${parent}/${name}`);
      }
    }
  }

  #freeName(parent: string): string {
    for (;;) {
      this.#count++;
      const path = `${parent}/${goneMark}${this.#count}`;
      if (!this.#disk.exists(path)) {
        return path;
      }
    }
  }

  #later(failure: string | null, onDone: OnReplaced): void {
    this.#timers.endOfTurn(() => {
      onDone(failure);
    });
  }

  /** Nobody waits for this: a failure leaves it to the next start. */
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
