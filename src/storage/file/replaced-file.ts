// Serializes atomic replacements of one small file. Requests made during a write share the next
// write, which stores the latest content.

import type { Sealer } from "../crypto/sealing.ts";
import {
  type AtomicDisk,
  type OnReplaced,
  readWhole,
  replaceFile,
  replaceFileNow,
} from "./atomic-file.ts";

export class ReplacedFile {
  readonly #deps: AtomicDisk;
  readonly #directory: string;
  readonly #name: string;
  readonly #content: () => Uint8Array;
  readonly #sealer: Sealer | null;
  #isWriting = false;
  #waiting: OnReplaced[] = [];

  /** `content` is called at the start of each write. */
  constructor(
    deps: AtomicDisk,
    directory: string,
    name: string,
    content: () => Uint8Array,
    sealer: Sealer | null = null,
  ) {
    this.#deps = deps;
    this.#directory = directory;
    this.#name = name;
    this.#content = content;
    this.#sealer = sealer;
  }

  /**
   * Returns null if the file is missing or damaged. Encrypts a plaintext file if there is now a
   * key. Throws DiskError or SealError.
   */
  read(): Uint8Array | null {
    const bytes = readWhole(this.#deps, `${this.#directory}/${this.#name}`);
    if (bytes === null || this.#sealer === null) {
      return bytes;
    }
    const opened = this.#sealer.open(bytes);
    if (opened === bytes && !this.#isWriting) {
      replaceFileNow(this.#deps, this.#directory, this.#name, this.#sealer.seal(bytes));
    }
    return opened.slice();
  }

  get isWriting(): boolean {
    return this.#isWriting;
  }

  /** Calls `onDone` once the current content, or a later version, is durable. */
  replace(onDone: OnReplaced): void {
    this.#waiting.push(onDone);
    if (!this.#isWriting) {
      this.#write();
    }
  }

  #write(): void {
    const callbacks = this.#waiting;
    this.#waiting = [];
    this.#isWriting = true;
    const content = this.#content();
    // Copy the output, because the write may be deferred until after the sealer has reused its
    // buffer.
    const sealed = this.#sealer?.seal(content) ?? content;
    replaceFile(this.#deps, this.#directory, this.#name, sealed, (failure) => {
      this.#isWriting = false;
      for (const onDone of callbacks) {
        onDone(failure);
      }
      if (this.#waiting.length > 0 && !this.#isWriting) {
        this.#write();
      }
    });
  }
}
