// A small file that is only ever replaced whole, by one writer at a time: whoever asks while it is being written shares the next
// one, with what there is to say by then.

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

  /** `content` is asked when it is written. */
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

  /** Returns null if the file is missing or damaged. A file from before there was a key is encrypted now. Throws DiskError or SealError. */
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

  /** What the content is now, or later, is durable when onDone is called. */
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
    // It may be written later, when the sealer has sealed something else.
    const sealed = this.#sealer?.seal(content).slice() ?? content;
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
