// Runs Linux system calls on a thread of their own, one at a time, so that the caller can stop
// waiting for one that blocks.

import { FFIType, ptr } from "bun:ffi";
import { assert } from "../../base/assert.ts";
import { cFunctions, errnoReader } from "../c-library.ts";
import { system } from "../system/system.ts";
import { mayHaveJournal } from "./journal-detection.ts";

/** The numbers of the system calls on x64 and arm64. */
const callNumbers = {
  openat: [257, 56],
  close: [3, 57],
  pwrite64: [18, 68],
  ftruncate: [77, 46],
  fdatasync: [75, 83],
  renameat: [264, 38],
  unlinkat: [263, 35],
  mkdirat: [258, 34],
  getdents64: [217, 61],
  ioSubmit: [209, 2],
  futex: [202, 98],
} as const;
const column: number = system.isLinux ? ["x64", "arm64"].indexOf(process.arch) : -1;

/**
 * A buffer is passed by its address. The result of a call is the negated errno value after a
 * failure.
 */
export type SystemCall = readonly [keyof typeof callNumbers, ...(number | Uint8Array)[]];

export interface CallRunner extends Disposable {
  /** Runs a call on the caller's thread. */
  runHere(call: SystemCall): number;
  /** The result of the previous call must have been returned. */
  start(call: SystemCall): void;
  /** Returns the result of the started call, or null if it has not ended within this time. */
  resultWithin(millis: number): number | null;
  /** Changes whenever the time that the kernel stamps files with advances. */
  fileTimeTick(): number;
  readonly mayHaveJournal: (descriptor: number) => boolean;
}

const state = { idle: 0, called: 1, stopped: 2 } as const;
/** FUTEX_WAIT_PRIVATE, FUTEX_WAKE_PRIVATE and CLOCK_REALTIME_COARSE. */
const [futexWait, futexWake, coarseClock] = [128, 129, 5];
const futex: number = callNumbers.futex[column] ?? 0;
/** The number of a system call and its arguments. */
const maxValues = 5;
/** The first call waits this long for the thread, which usually needs 6 ms to start. */
const maxStartMillis = 50;

/** `words` contains the state, the result, and whether the thread is ready. */
const threadSource = `
  import { dlopen, ptr, read } from "bun:ffi";
  const { syscall, __errno_location } = dlopen("libc.so.6", {
    syscall: { args: ["i64", "i64", "i64", "i64", "i64"], returns: "i32" },
    __errno_location: { args: [], returns: "ptr" },
  }).symbols;
  self.onmessage = ({ data: [words, values] }) => {
    const [address, errno] = [ptr(words), __errno_location()];
    Atomics.store(words, 2, 1);
    Atomics.notify(words, 2);
    for (let state; (state = Atomics.load(words, 0)) !== ${state.stopped}; ) {
      if (state === ${state.called}) {
        const result = syscall(values[0], values[1], values[2], values[3], values[4]);
        words[1] = result < 0 ? -read.i32(errno, 0) : result;
        Atomics.store(words, 0, ${state.idle});
        syscall(${futex}, address, ${futexWake}, 1, 0);
      }
      syscall(${futex}, address, ${futexWait}, ${state.idle}, 0);
    }
    self.onmessage = null;
  };`;

interface Library {
  syscall(...numberAndArguments: number[]): number;
  clock_gettime(clock: number, time: Int32Array): number;
}

/** Returns null on other systems than Linux. The thread starts with the first call. */
export function openCallThread(): CallRunner | null {
  const { i32, i64 } = FFIType;
  const functions = {
    syscall: { args: [i64, i64, i64, i64, i64], returns: i32 },
    clock_gettime: { args: [i32, FFIType.ptr], returns: i32 },
  } as const;
  const library = column < 0 ? null : cFunctions(functions);
  const lastError = library && errnoReader();
  return library && lastError && new CallThread(library, lastError);
}

class CallThread implements CallRunner {
  readonly mayHaveJournal: CallRunner["mayHaveJournal"] = mayHaveJournal;
  readonly #library: Library;
  readonly #lastError: () => number;
  readonly #words: Int32Array = new Int32Array(new SharedArrayBuffer(12));
  readonly #address: number = ptr(this.#words);
  readonly #values: Float64Array = new Float64Array(new SharedArrayBuffer(8 * maxValues));
  /** A `struct timespec`. */
  readonly #time: Int32Array = new Int32Array(new ArrayBuffer(16));
  /** Undefined before the first call, and null if the thread could not be created. */
  #worker: Worker | null | undefined;
  /** Keeps the buffers of the running call alive. */
  #call: SystemCall | null = null;

  constructor(library: Library, lastError: () => number) {
    this.#library = library;
    this.#lastError = lastError;
  }

  runHere(call: SystemCall): number {
    const at = (index: number): number => valueAt(call, index);
    const result = this.#library.syscall(at(0), at(1), at(2), at(3), at(4));
    return result < 0 ? -this.#lastError() : result;
  }

  start(call: SystemCall): void {
    assert(this.#call === null && call.length <= maxValues, "the thread cannot take this call");
    this.#call = call;
    if (this.#worker === undefined) {
      this.#createThread();
    }
    if (Atomics.load(this.#words, 2) === 0) {
      this.#words[1] = this.runHere(call);
      return;
    }
    for (let index = 0; index < maxValues; index++) {
      this.#values[index] = valueAt(call, index);
    }
    this.#signal(state.called);
  }

  resultWithin(millis: number): number | null {
    const endMillis = performance.now() + millis;
    while (Atomics.load(this.#words, 0) === state.called) {
      const leftMillis = endMillis - performance.now();
      if (leftMillis <= 0) {
        return null;
      }
      this.#time.fill(0)[2] = Math.min(leftMillis, 999) * 1e6;
      this.#library.syscall(futex, this.#address, futexWait, state.called, ptr(this.#time));
    }
    this.#call = null;
    return this.#words[1] ?? 0;
  }

  fileTimeTick(): number {
    this.#library.clock_gettime(coarseClock, this.#time);
    return (this.#time[0] ?? 0) + (this.#time[2] ?? 0) / 1e9;
  }

  [Symbol.dispose](): void {
    assert(this.#call === null, "the thread is stopped during a call");
    this.#signal(state.stopped);
  }

  #signal(next: number): void {
    Atomics.store(this.#words, 0, next);
    this.#library.syscall(futex, this.#address, futexWake, 1, 0);
  }

  /** Calls run on the caller's thread for as long as this one is not ready. */
  #createThread(): void {
    this.#worker = null;
    try {
      const source = new Blob([threadSource], { type: "text/javascript" });
      this.#worker = new Worker(URL.createObjectURL(source), { smol: true, ref: false });
      this.#worker.onerror = (): void => undefined;
      this.#worker.postMessage([this.#words, this.#values]);
      Atomics.wait(this.#words, 2, 0, maxStartMillis);
    } catch {
      // A limit on threads or memory only takes away the protection against stalls.
    }
  }
}

function valueAt(call: SystemCall, index: number): number {
  const value = call[index] ?? 0;
  if (typeof value === "string") {
    return callNumbers[value][column] ?? -1;
  }
  return typeof value === "number" ? value : ptr(value);
}
