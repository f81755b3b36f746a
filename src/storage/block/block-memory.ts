// Allocates block buffers inside the checksum module's WASM memory, so that records are checksummed
// without copying. Like that module, it is shared by all servers in a process. It does not track
// which caller owns a buffer.

import { pushAll } from "../../base/lists.ts";
import type { Memory } from "../../ports/memory.ts";
import type { Checksum } from "../../wasm/checksum.ts";

const made: WeakMap<Checksum, BlockMemory> = new WeakMap();

/**
 * The returned buffers of one length. They are taken from the end, so the ones at the start stay
 * unused the longest.
 */
interface FreeList {
  readonly pieces: Uint8Array<ArrayBuffer>[];
  /** The pages of this many buffers at the start have been released. */
  released: number;
  /** This many buffers at the start have not been taken since the last call of `releaseIdle`. */
  idle: number;
}

export class BlockMemory {
  readonly #arena: Uint8Array<ArrayBuffer>;
  readonly #free: Map<number, FreeList> = new Map();
  #used = 0;
  #scratch: Uint8Array<ArrayBuffer> | null = null;

  constructor(arena: Uint8Array<ArrayBuffer>) {
    this.#arena = arena;
  }

  static shared(checksum: Checksum): BlockMemory {
    const known = made.get(checksum);
    if (known !== undefined) {
      return known;
    }
    const arena = new BlockMemory(checksum.room);
    made.set(checksum, arena);
    return arena;
  }

  /** Returns a buffer with arbitrary contents, or null if there is no space. */
  take(length: number): Uint8Array<ArrayBuffer> | null {
    const list = this.#free.get(length);
    const piece = list?.pieces.pop();
    if (list !== undefined && piece !== undefined) {
      list.released = Math.min(list.released, list.pieces.length);
      list.idle = Math.min(list.idle, list.pieces.length);
      return piece;
    }
    const end = this.#used + length;
    if (end > this.#arena.length) {
      return null;
    }
    const cut = this.#arena.subarray(this.#used, end);
    this.#used = end;
    return cut;
  }

  /**
   * Returns the same buffer to every caller, or null if there is no space. All callers must pass
   * the same length.
   */
  scratch(length: number): Uint8Array<ArrayBuffer> | null {
    this.#scratch ??= this.take(length);
    return this.#scratch;
  }

  has(bytes: Uint8Array): boolean {
    return bytes.buffer === this.#arena.buffer;
  }

  /** Returns a whole buffer that is no longer referenced. */
  give(piece: Uint8Array<ArrayBuffer>): void {
    const list = this.#free.get(piece.length);
    if (list === undefined) {
      this.#free.set(piece.length, { pieces: [piece], released: 0, idle: 0 });
    } else {
      list.pieces.push(piece);
    }
  }

  /**
   * Returns to the operating system the pages of the buffers that have been free since the last
   * call.
   */
  releaseIdle(memory: Pick<Memory, "release">): void {
    const idle: Uint8Array[] = [];
    for (const list of this.#free.values()) {
      pushAll(idle, list.pieces.slice(list.released, list.idle));
      list.released = list.idle;
      list.idle = list.pieces.length;
    }
    idle.sort((one, other) => one.byteOffset - other.byteOffset);
    let length = 0;
    for (const [at, { byteOffset, byteLength }] of idle.entries()) {
      const end = byteOffset + byteLength;
      length += byteLength;
      // Adjacent buffers are released together, which saves system calls and includes the pages
      // that they share.
      if (idle[at + 1]?.byteOffset !== end) {
        memory.release(this.#arena, end - length - this.#arena.byteOffset, length);
        length = 0;
      }
    }
  }
}
