// Pools the buffers of evicted blocks for reuse, because new memory needs zeroed pages from the
// kernel and is freed only by garbage collection. A returned buffer is not reused until the end of
// the turn, since readers may still refer to it until then.

import type { Memory } from "../../ports/memory.ts";
import type { BlockMemory } from "./block-memory.ts";

/**
 * Lengths are rounded up so that buffers are interchangeable: to `stepBytes`, or above
 * `maxSteppedBytes` to a quarter of a power of two.
 */
const stepBytes = 8 * 1024;
const maxSteppedBytes = 64 * 1024;
/** Limits the pooled bytes outside `BlockMemory`. */
const maxRetainedBytes = 16 * 1024 * 1024;
/** The most bytes of records that are gathered for one reader at a time. */
export const readAheadBytes: number = 256 * 1024;

export class BlockBuffers {
  /** The preferred source of buffers, as long as it has space. */
  readonly #arena: BlockMemory | null;
  readonly #free: Map<number, Uint8Array<ArrayBuffer>[]> = new Map();
  #given: Uint8Array<ArrayBuffer>[] = [];
  #keptBytes = 0;
  #scratch: Uint8Array<ArrayBuffer> | null = null;
  #isPoolIdle = true;

  constructor(arena: BlockMemory | null = null) {
    this.#arena = arena;
  }

  get keptBytes(): number {
    return this.#keptBytes;
  }

  /**
   * A shared buffer for reading ahead. Its contents are valid until the next read of any log in the
   * process.
   */
  get scratch(): Uint8Array<ArrayBuffer> {
    this.#scratch ??= this.#arena?.scratch(readAheadBytes) ?? new Uint8Array(readAheadBytes);
    return this.#scratch;
  }

  /** Returns a buffer of at least `length` bytes with arbitrary contents. */
  take(length: number): Uint8Array<ArrayBuffer> {
    const rounded = roundedUp(length);
    const piece = this.#arena?.take(rounded) ?? null;
    if (piece !== null) {
      return piece;
    }
    const buffer = this.#free.get(rounded)?.pop();
    if (buffer === undefined) {
      return new Uint8Array(rounded);
    }
    this.#keptBytes -= rounded;
    this.#isPoolIdle = false;
    return buffer;
  }

  /**
   * Returns a buffer that is not used after this turn. Buffers that `take` could not have produced
   * are left to the garbage collector.
   */
  give(buffer: Uint8Array<ArrayBuffer>): void {
    const { length } = buffer;
    if (this.#arena?.has(buffer) === true) {
      this.#given.push(buffer);
      return;
    }
    const isOurs =
      length > 0 && length === roundedUp(length) && length === buffer.buffer.byteLength;
    if (isOurs && this.#keptBytes + length <= maxRetainedBytes) {
      this.#keptBytes += length;
      this.#given.push(buffer);
    }
  }

  /**
   * Called periodically, between turns, to give up the memory of buffers that are not being reused.
   */
  releaseIdle(memory: Pick<Memory, "release">): void {
    this.settle();
    this.#arena?.releaseIdle(memory);
    if (this.#isPoolIdle) {
      this.#free.clear();
      this.#keptBytes = 0;
    }
    this.#isPoolIdle = true;
  }

  /** Called at the end of the turn to make the returned buffers available. */
  settle(): void {
    if (this.#given.length === 0) {
      return;
    }
    for (const buffer of this.#given) {
      const others = this.#free.get(buffer.length);
      if (this.#arena?.has(buffer) === true) {
        this.#arena.give(buffer);
      } else if (others === undefined) {
        this.#free.set(buffer.length, [buffer]);
      } else {
        others.push(buffer);
      }
    }
    this.#given = [];
  }
}

function roundedUp(length: number): number {
  const step =
    length <= maxSteppedBytes
      ? stepBytes
      : Math.max(stepBytes, 2 ** Math.floor(Math.log2(length - 1)) / 4);
  return Math.ceil(length / step) * step;
}
