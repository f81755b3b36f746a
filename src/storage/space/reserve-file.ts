// Keeps a volume's reserve in a preallocated file, so that other programs cannot use it up. The
// file has no content and is never synced. After a failure the reserve is merely smaller.

import { failureOf } from "../../base/server-error.ts";
import type { Preallocation } from "../../ports/disk.ts";

/** The file's length is a multiple of this, and so of any block size. */
export const unitBytes: number = 64 * 1024;

export class ReserveFile {
  /** The allocated space, as of the last call. */
  bytes = 0;
  /** Counts the changes of size. A measurement that overlaps one is invalid. */
  resizes = 0;
  readonly #preallocation: Preallocation | null;
  readonly #path: string;

  constructor(preallocation: Preallocation | null, directory: string) {
    this.#preallocation = preallocation;
    this.#path = `${directory}/.reserve`;
    this.#measureNow();
  }

  /** An operator may delete the file at any time. */
  measure(onDone: () => void): void {
    const { resizes } = this;
    if (this.#preallocation === null || this.bytes === 0) {
      onDone();
      return;
    }
    this.#preallocation.measure(this.#path, (bytes) => {
      this.bytes = resizes === this.resizes ? bytes : this.bytes;
      onDone();
    });
  }

  #measureNow(): void {
    this.bytes = 0;
    failureOf(() => {
      this.bytes = this.#preallocation?.allocatedBytes(this.#path) ?? 0;
    });
  }

  /** Returns whether the allocated space has changed. */
  resize(wantedBytes: number): boolean {
    const before = this.bytes;
    const length = Math.floor(Math.max(wantedBytes, 0) / unitBytes) * unitBytes;
    failureOf(() => {
      if (length > before) {
        this.#preallocation?.grow(this.#path, length);
      } else if (length < before) {
        this.#preallocation?.shrink(this.#path, length);
      }
    });
    this.#measureNow();
    this.resizes += Number(this.bytes !== before);
    return this.bytes !== before;
  }

  /**
   * Frees space for a write that has failed `attempt` times before. The steps start small, because
   * the program that filled the volume takes whatever the write leaves.
   */
  release(attempt: number): boolean {
    return this.resize(this.bytes - unitBytes * 2 ** attempt);
  }
}
