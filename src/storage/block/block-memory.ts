// Allocates block buffers inside the checksum module's WASM memory, so that records are checksummed without copying. Like that
// module, it is shared by all servers in a process. It does not track which caller holds a buffer.

import type { Checksum } from "../../wasm/checksum.ts";

const made: WeakMap<Checksum, BlockMemory> = new WeakMap();

export class BlockMemory {
  readonly #room: Uint8Array<ArrayBuffer>;
  /** Returned buffers, by length. */
  readonly #free: Map<number, Uint8Array<ArrayBuffer>[]> = new Map();
  #used = 0;
  #scratch: Uint8Array<ArrayBuffer> | null = null;

  constructor(room: Uint8Array<ArrayBuffer>) {
    this.#room = room;
  }

  static shared(checksum: Checksum): BlockMemory {
    const known = made.get(checksum);
    if (known !== undefined) {
      return known;
    }
    const room = new BlockMemory(checksum.room);
    made.set(checksum, room);
    return room;
  }

  /** Returns a buffer with arbitrary contents, or null if there is no space. */
  take(length: number): Uint8Array<ArrayBuffer> | null {
    const piece = this.#free.get(length)?.pop();
    if (piece !== undefined) {
      return piece;
    }
    const end = this.#used + length;
    if (end > this.#room.length) {
      return null;
    }
    const cut = this.#room.subarray(this.#used, end);
    this.#used = end;
    return cut;
  }

  /** Returns the same buffer to every caller, or null if there is no space. All callers must pass the same length. */
  scratch(length: number): Uint8Array<ArrayBuffer> | null {
    this.#scratch ??= this.take(length);
    return this.#scratch;
  }

  has(bytes: Uint8Array): boolean {
    return bytes.buffer === this.#room.buffer;
  }

  /** Returns a whole buffer that is no longer referenced. */
  give(piece: Uint8Array<ArrayBuffer>): void {
    const others = this.#free.get(piece.length);
    if (others === undefined) {
      this.#free.set(piece.length, [piece]);
    } else {
      others.push(piece);
    }
  }
}
