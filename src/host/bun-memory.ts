// Implements the memory port with madvise and Bun's garbage collector. Without madvise, pages are not released, which only
// increases memory use.

import { dlopen, FFIType, ptr } from "bun:ffi";
import type { Memory } from "../ports/memory.ts";

const pageBytes = 4096;
/** MADV_DONTNEED of Linux: private anonymous pages are freed at once. */
const dontNeed = 4;
/** MADV_HUGEPAGE. */
const hugePage = 14;
/** MADV_POPULATE_WRITE, since Linux 5.14. */
const populate = 23;

/**
 * WebKit starts a concurrent garbage collection when a new WASM memory brings their number to half of maxNumWasmFastMemories
 * (eight). A program has no other way to trigger one. A server has at least one WASM memory, so with these two kept alive the
 * next allocation is the fourth.
 */
const keptMemories = 2;

const copyOf: Buffer["copy"] = Buffer.prototype.copy;

type Advise = (address: number, length: bigint, advice: number) => number;

function findAdvise(): Advise | null {
  if (process.platform !== "linux") {
    return null;
  }
  const { ptr: pointer, u64, i32 } = FFIType;
  try {
    const { symbols } = dlopen("libc.so.6", {
      madvise: { args: [pointer, u64, i32], returns: i32 },
    });
    return symbols.madvise as unknown as Advise;
  } catch {
    return null;
  }
}

function smallMemory(): WebAssembly.Memory {
  return new WebAssembly.Memory({ initial: 1, maximum: 1 });
}

export class BunMemory implements Memory {
  /** Resolved on first use, because most servers never need it. */
  #advise: Advise | null | undefined;
  readonly #kept: WebAssembly.Memory[] = [];

  copy(from: Uint8Array, start: number, end: number, into: Uint8Array, intoOffset: number): void {
    copyOf.call(from as Buffer, into, intoOffset, start, end);
  }

  preferLargePages(bytes: Uint8Array): void {
    this.#adviseOn(bytes, 0, bytes.length, hugePage);
  }

  collect(): void {
    Bun.gc(true);
  }

  collectYoung(): void {
    Bun.gc(false);
  }

  collectInBackground(): void {
    try {
      while (this.#kept.length < keptMemories) {
        this.#kept.push(smallMemory());
      }
      smallMemory();
    } catch {
      // The process has no address space left for another WASM memory, possibly because of uncollected garbage.
      this.collect();
    }
  }

  release(bytes: Uint8Array, offset: number, length: number): void {
    this.#adviseOn(bytes, offset, length, dontNeed);
  }

  prepare(bytes: Uint8Array, offset: number, length: number): void {
    this.#adviseOn(bytes, offset, length, populate);
  }

  /** Applies the advice to the pages that are entirely within the range. */
  #adviseOn(bytes: Uint8Array, offset: number, length: number, advice: number): void {
    this.#advise ??= findAdvise();
    if (this.#advise === null || this.#advise === undefined) {
      return;
    }
    const base: number = ptr(bytes);
    const start = Math.ceil((base + offset) / pageBytes) * pageBytes;
    const end = Math.floor((base + offset + length) / pageBytes) * pageBytes;
    if (end > start) {
      this.#advise(start, BigInt(end - start), advice);
    }
  }
}
