// Takes files away: the name at once, the room behind it in the background, since a large file takes the system tens of
// milliseconds. One at a time, so that whoever waits for a sync finds a thread. It removes no folders.

import { close, closeSync, openSync, rmSync, statSync } from "node:fs";

type Close = (descriptor: number, onClosed: () => void) => void;

/** A smaller file is gone as quickly as it is handed over. */
const largeBytes = 1024 * 1024;
/** Removed files whose room is still taken; each has a descriptor. More are waited for. */
const maxWaiting = 1024;
/** Of all that the process may have open. */
const largestShare = 1 / 16;

export class FileRemoval {
  readonly #close: Close;
  readonly #max: number;
  readonly #waiting: number[] = [];
  #isFreeing = false;

  /** `maxOpenFiles`: files and sockets that the process may have open. */
  constructor(maxOpenFiles: number, closeInBackground: Close = close) {
    this.#max = Math.min(maxWaiting, Math.floor(maxOpenFiles * largestShare));
    this.#close = closeInBackground;
  }

  /** Throws what the system throws. */
  remove(path: string): void {
    const descriptor = this.#waiting.length < this.#max ? openLarge(path) : null;
    try {
      rmSync(path);
    } catch (failure) {
      if (descriptor !== null) {
        closeSync(descriptor);
      }
      throw failure;
    }
    if (descriptor !== null) {
      this.#waiting.push(descriptor);
      this.#free();
    }
  }

  /** Whoever closes a removed file last gives its room back. */
  #free(): void {
    const descriptor = this.#isFreeing ? undefined : this.#waiting.shift();
    if (descriptor !== undefined) {
      this.#isFreeing = true;
      this.#close(descriptor, () => {
        this.#isFreeing = false;
        this.#free();
      });
    }
  }
}

/** Null: it is small, or cannot be held open. */
function openLarge(path: string): number | null {
  try {
    const found = statSync(path, { throwIfNoEntry: false });
    return found?.isFile() && found.size >= largeBytes ? openSync(path, "r") : null;
  } catch {
    return null;
  }
}
