// Implements the memory port with madvise and Bun's garbage collector. Without madvise, pages are
// not released, which only increases memory use.

import { FFIType, ptr } from "bun:ffi";
import type { Memory } from "../ports/memory.ts";
import { BackgroundCollector } from "./background-collector.ts";
import { cFunctions } from "./c-library.ts";
import { system } from "./system/system.ts";

/** MADV_DONTNEED of Linux: private anonymous pages are freed at once. */
const dontNeed = 4;
/** MADV_HUGEPAGE. */
const hugePage = 14;
/** MADV_POPULATE_WRITE, since Linux 5.14. */
const populate = 23;

const copyOf: Buffer["copy"] = Buffer.prototype.copy;

/** The kernel's interface for advice about memory pages. */
export interface Pages {
  /** 4, 16 or 64 KiB on arm64, depending on how the kernel was built. */
  readonly pageBytes: number;
  /**
   * madvise. The kernel rounds `length` up to whole pages, so a partial page would affect the data
   * after the range.
   */
  advise(address: number, length: number, advice: number): void;
}

function systemPages(): Pages | null {
  const { u64, i32 } = FFIType;
  const found = system.isLinux
    ? cFunctions({
        madvise: { args: [u64, u64, i32], returns: i32 },
        getpagesize: { args: [], returns: i32 },
      })
    : null;
  return found && { pageBytes: found.getpagesize(), advise: found.madvise };
}

/** Address space for the checksum, compression and cipher modules. */
const otherModulesBytes = 128 * 1024 * 1024;

/**
 * The size of the fabric's memory in a process that may use `memoryBytes`. WebKit limits all WASM
 * memories together to three times that, and counts untouched pages too.
 */
export function fabricBytesFor(memoryBytes: number): number {
  return Math.min(2 ** 32, 2.5 * memoryBytes, 3 * memoryBytes - otherModulesBytes);
}

export class BunMemory implements Memory {
  readonly #findPages: () => Pages | null;
  /** Resolved on first use, because most servers never need it. */
  #pages: Pages | null | undefined;
  readonly #collector: BackgroundCollector = new BackgroundCollector();

  constructor(findPages: () => Pages | null = systemPages) {
    this.#findPages = findPages;
  }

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
    this.#collector.collect();
  }

  release(bytes: Uint8Array, offset: number, length: number): void {
    this.#adviseOn(bytes, offset, length, dontNeed);
  }

  prepare(bytes: Uint8Array, offset: number, length: number): void {
    this.#adviseOn(bytes, offset, length, populate);
  }

  /** Applies the advice to the pages that are entirely within the range. */
  #adviseOn(bytes: Uint8Array, offset: number, length: number, advice: number): void {
    if (this.#pages === undefined) {
      this.#pages = this.#findPages();
    }
    if (this.#pages === null) {
      return;
    }
    const { pageBytes } = this.#pages;
    const base: number = ptr(bytes);
    const start = Math.ceil((base + offset) / pageBytes) * pageBytes;
    const end = Math.floor((base + offset + length) / pageBytes) * pageBytes;
    if (end > start) {
      this.#pages.advise(start, end - start, advice);
    }
  }
}
