// Reads from Linux's page cache without waiting for the device, and has the kernel load ranges into
// it. The kernel runs any number of loads at once. One pool thread waits for the oldest of them, so
// that the other threads remain available for syncs.

import { FFIType, ptr } from "bun:ffi";
import { closeSync } from "node:fs";
import { constants } from "node:os";
import { cFunctions, errnoReader } from "../c-library.ts";
import { exitingOnError } from "../fatal-errors.ts";
import { system } from "../system/system.ts";
import { startFileCall } from "./disk-threads.ts";

/** The numbers of preadv2, which older C libraries lack, fadvise64 and fcntl. */
const callNumbers: Readonly<Record<string, { read: number; advise: number; control: number }>> = {
  x64: { read: 327, advise: 221, control: 72 },
  arm64: { read: 286, advise: 223, control: 25 },
};
/** RWF_NOWAIT, POSIX_FADV_WILLNEED and F_DUPFD_CLOEXEC. */
const [noWait, willNeed, duplicate] = [8, 3, 1030];
/** The kernel shortens longer advice to the device's read-ahead size, whose default this is. */
const chunkBytes = 128 * 1024;
/**
 * Loads are also checked at this interval, because they may end out of order, and syncs may occupy
 * all threads.
 */
const pollMillis = 2;
/**
 * A read that misses makes the kernel start loading, which blocks once the device's queue is full.
 * With more loads than this, a read therefore first asks which pages are present.
 */
const maxLoadsUnchecked = 2;
/** PROT_READ and MAP_SHARED. */
const [readable, sharedMapping] = [1, 1];

interface Load {
  readonly descriptor: number;
  /** The bytes before this position have arrived. */
  position: number;
  readonly end: number;
  readonly onDone: () => void;
}

interface Library {
  syscall(...numberAndArguments: number[]): number;
  mmap(...values: number[]): number | bigint;
  mincore(address: number | bigint, length: number, pages: Uint8Array): number;
  munmap(address: number | bigint, length: number): number;
  getpagesize(): number;
}

export class PageCache {
  readonly #library: Library;
  readonly #call: Library["syscall"];
  readonly #lastError: () => number;
  readonly #numbers: (typeof callNumbers)[string];
  /** A `struct iovec`. Its buffer is explicit, so that its address never changes. */
  readonly #vector: Uint32Array = new Uint32Array(new ArrayBuffer(16));
  readonly #vectorAddress: number = ptr(this.#vector);
  /** Concurrent reads share this buffer, because its contents are never used. */
  readonly #discard: Uint8Array = new Uint8Array(chunkBytes);
  readonly #loads: Set<Load> = new Set();
  #poll: ReturnType<typeof setInterval> | undefined;
  #isThreadWaiting = false;

  constructor(library: Library, lastError: () => number, numbers: (typeof callNumbers)[string]) {
    this.#library = library;
    this.#call = library.syscall;
    this.#lastError = lastError;
    this.#numbers = numbers;
  }

  /**
   * Like `DiskFile.readCached`. Returns -1 after an error, as on a file system that does not
   * support such reads.
   */
  read(
    descriptor: number,
    into: Uint8Array,
    start: number,
    length: number,
    position: number,
  ): number {
    if (length <= 0 || start < 0 || start + length > into.length || position < 0) {
      return length === 0 ? 0 : -1;
    }
    const wanted =
      this.#loads.size > maxLoadsUnchecked
        ? this.#presentBytes(descriptor, position, length)
        : length;
    return wanted === 0 ? 0 : this.#readNow(descriptor, into, start, wanted, position);
  }

  /**
   * Returns the length of the range's cached start, or the whole length if the kernel does not
   * tell.
   */
  #presentBytes(descriptor: number, position: number, length: number): number {
    const { mmap, mincore, munmap, getpagesize } = this.#library;
    const pageBytes = getpagesize();
    const before = position % pageBytes;
    const pages = new Uint8Array(Math.ceil((before + length) / pageBytes));
    const address = mmap(
      0,
      before + length,
      readable,
      sharedMapping,
      descriptor,
      position - before,
    );
    if (address < 0) {
      return length;
    }
    const missing =
      mincore(address, before + length, pages) === 0
        ? pages.findIndex((page) => (page & 1) === 0)
        : -1;
    munmap(address, before + length);
    return missing < 0 ? length : Math.max(0, missing * pageBytes - before);
  }

  #readNow(
    descriptor: number,
    into: Uint8Array,
    start: number,
    length: number,
    position: number,
  ): number {
    const address = ptr(into) + start;
    const vector = this.#vector;
    vector[0] = address >>> 0;
    vector[1] = address / 2 ** 32;
    vector[2] = length;
    const count = this.#call(
      this.#numbers.read,
      descriptor,
      this.#vectorAddress,
      1,
      position,
      0,
      noWait,
    );
    return count < 0 && this.#lastError() === constants.errno.EAGAIN ? 0 : count;
  }

  /** See `DiskFile.load`. */
  load(
    descriptor: number,
    position: number,
    length: number,
    aheadBytes: number,
    onDone: () => void,
  ): void {
    const end = position + length;
    for (let at = position; at < end + aheadBytes; at += chunkBytes) {
      const bytes = Math.min(chunkBytes, end + aheadBytes - at);
      this.#call(this.#numbers.advise, descriptor, at, bytes, willNeed, 0, 0);
    }
    this.#loads.add({ descriptor, position, end, onDone });
    this.#poll ??= setInterval(exitingOnError, pollMillis, this.#collect);
    this.#waitForOldest();
  }

  /**
   * Only a blocking read notices an error or the end of the file. It has its own descriptor,
   * because it may outlast its load.
   */
  #waitForOldest(): void {
    const [load] = this.#loads;
    if (load === undefined || this.#isThreadWaiting) {
      return;
    }
    const { position, end } = load;
    const descriptor = this.#call(this.#numbers.control, load.descriptor, duplicate, 0, 0, 0, 0);
    if (descriptor < 0) {
      load.position = end;
      return;
    }
    this.#isThreadWaiting = true;
    startFileCall(
      "read",
      [descriptor, this.#discard, 0, Math.min(chunkBytes, end - position), position],
      (failure, count) => {
        closeQuietly(descriptor);
        this.#isThreadWaiting = false;
        load.position = failure || count === 0 ? end : Math.max(load.position, position + count);
        exitingOnError(this.#collect);
      },
    );
  }

  readonly #collect = (): void => {
    for (const load of [...this.#loads]) {
      if (this.#hasArrived(load)) {
        this.#loads.delete(load);
        load.onDone();
      }
    }
    if (this.#loads.size === 0) {
      clearInterval(this.#poll);
      this.#poll = undefined;
    }
    this.#waitForOldest();
  };

  #hasArrived(load: Load): boolean {
    while (load.position < load.end) {
      const length = Math.min(chunkBytes, load.end - load.position);
      const count = this.#readNow(load.descriptor, this.#discard, 0, length, load.position);
      if (count <= 0) {
        return false;
      }
      load.position += count;
    }
    return true;
  }
}

function closeQuietly(descriptor: number): void {
  try {
    closeSync(descriptor);
  } catch {
    // Nothing was written through this descriptor, and Linux releases it despite an error.
  }
}

let shared: PageCache | null | undefined;

/** All servers in a process share one instance. Returns null on other systems than Linux. */
export function pageCache(): PageCache | null {
  if (shared === undefined) {
    const numbers = system.isLinux ? callNumbers[process.arch] : undefined;
    const library = numbers && openLibrary();
    const lastError = library && errnoReader();
    shared = numbers && library && lastError ? new PageCache(library, lastError, numbers) : null;
  }
  return shared;
}

function openLibrary(): Library | null {
  const { i32, i64 } = FFIType;
  return cFunctions({
    syscall: { args: [i64, i64, i64, i64, i64, i64, i64], returns: i32 },
    mmap: { args: [i64, i64, i32, i32, i32, i64], returns: i64 },
    mincore: { args: [i64, i64, FFIType.ptr], returns: i32 },
    munmap: { args: [i64, i64], returns: i32 },
    getpagesize: { args: [], returns: i32 },
  });
}
