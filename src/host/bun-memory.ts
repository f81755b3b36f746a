// Gives pages back with madvise, where the system has it; elsewhere memory is kept, which is only larger, not wrong.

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
 * WebKit takes a new WASM memory for a sign that memory is short when there are half as many as may have addresses in plenty
 * (maxNumWasmFastMemories, eight), and then has all garbage collected beside the program. Nothing else that a program can
 * call does that. A server has one such memory at least; with these the next one is the fourth.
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
  /** Looked up when it is first needed: most servers never are. */
  #advise: Advise | null | undefined;
  readonly #kept: WebAssembly.Memory[] = [];

  copy(from: Uint8Array, start: number, end: number, into: Uint8Array, place: number): void {
    copyOf.call(from as Buffer, into, place, start, end);
  }

  preferLargePages(bytes: Uint8Array): void {
    this.#adviseOn(bytes, 0, bytes.length, hugePage);
  }

  collect(): void {
    Bun.gc(true);
  }

  collectInBackground(): void {
    try {
      while (this.#kept.length < keptMemories) {
        this.#kept.push(smallMemory());
      }
      smallMemory();
    } catch {
      // The process has no addresses left for one, perhaps because of garbage.
      this.collect();
    }
  }

  release(bytes: Uint8Array, offset: number, length: number): void {
    this.#adviseOn(bytes, offset, length, dontNeed);
  }

  prepare(bytes: Uint8Array, offset: number, length: number): void {
    this.#adviseOn(bytes, offset, length, populate);
  }

  /** On the pages that lie wholly in the range. */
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
