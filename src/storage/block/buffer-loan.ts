// Lends pooled buffers to a sealer, and returns them to the pool together. A new buffer for each
// frame would cost a page fault for each of its pages.

import type { Allocate } from "../../base/bytes.ts";
import type { BlockBuffers } from "./block-buffers.ts";

/** Shorter arrays would waste most of a pooled buffer, and are cheap to create. */
const minLentBytes = 4 * 1024;

export class BufferLoan {
  readonly #buffers: BlockBuffers;
  readonly #taken: Uint8Array<ArrayBuffer>[] = [];

  constructor(buffers: BlockBuffers) {
    this.#buffers = buffers;
  }

  readonly allocate: Allocate = (length) => {
    if (length < minLentBytes) {
      return new Uint8Array(length);
    }
    const buffer = this.#buffers.take(length);
    this.#taken.push(buffer);
    return buffer.subarray(0, length);
  };

  /**
   * If the bytes are the last allocated array, takes their whole buffer out of the loan. The caller
   * must then return it to the pool.
   */
  keep(bytes: Uint8Array): Uint8Array<ArrayBuffer> | null {
    const last = this.#taken.at(-1);
    if (last?.buffer !== bytes.buffer || last.byteOffset !== bytes.byteOffset) {
      return null;
    }
    this.#taken.pop();
    return last;
  }

  /** The allocated arrays must not be used after this turn. */
  end(): void {
    for (const buffer of this.#taken) {
      this.#buffers.give(buffer);
    }
    this.#taken.length = 0;
  }
}
