// Syncs files with Linux's asynchronous I/O, which avoids the two hand-offs between threads that
// the thread pool needs. The kernel runs the same code as for fdatasync and signals an eventfd that
// the event loop watches, so the loop never waits for the disk. The same queue carries direct
// writes, which sync themselves.

import { FFIType, ptr } from "bun:ffi";
import { writeSync } from "node:fs";
import { constants } from "node:os";
import { cFunctions } from "../c-library.ts";
import { exitingOnError, rethrowFatal } from "../fatal-errors.ts";
import { system } from "../system/system.ts";
import type { SystemCall } from "./call-thread.ts";
import type { ChangeQueue } from "./change-queue.ts";

/** The number of syncs that the kernel runs at once. Further ones use the thread pool. */
const maxKernelSyncs = 32;
/**
 * The process stays alive while the eventfd is watched, so watching ends at most twice this long
 * after the last sync.
 */
const watchMillis = 50;

/** Receives 0 on success, or the errno value. */
export type OnResult = (errno: number) => void;

/** A write of the start of `bytes`, which the caller keeps alive until it has ended. */
export interface DirectWrite {
  readonly bytes: Uint8Array;
  readonly length: number;
  readonly position: number;
}

/** A queue of syncs in the kernel. */
export interface SyncQueue {
  /**
   * Starts a sync, or else `write`, that is reported under `id`. Returns false if the kernel
   * rejects it.
   */
  submit(descriptor: number, id: number, write?: DirectWrite): boolean;
  /** Returns the call that `submit` would make. Its result is 1 on success. */
  prepare?(descriptor: number, id: number, write: DirectWrite): SystemCall;
  /** Reports the syncs that have ended. If `shouldWait` is set, blocks until there is one. */
  collect(shouldWait: boolean, onEnded: (id: number, errno: number) => void): void;
  /** Yields a chunk after a sync has ended, and after `signal`. */
  readonly signals: ReadableStream<Uint8Array>;
  signal(): void;
}

export class KernelSyncs {
  readonly #open: () => SyncQueue | null;
  #queue: SyncQueue | null = null;
  /**
   * "probing" lasts until a first signal has arrived, which proves that this runtime can watch an
   * eventfd.
   */
  #state: "unopened" | "probing" | "ready" | "unavailable" = "unopened";
  #reader: { read(): Promise<{ readonly done: boolean }>; releaseLock(): void } | null = null;
  #isReading = false;
  /**
   * Runs while there is a reader. It also keeps the process alive, which Bun does only for the
   * first reader of a stream.
   */
  #releaseTimer: ReturnType<typeof setInterval> | undefined;
  /** The callbacks of the running syncs, by id. */
  readonly #running: (OnResult | null)[] = new Array(maxKernelSyncs).fill(null);
  #count = 0;
  /** The running writes that may not have reached the kernel yet. */
  #unsubmitted = 0;
  /**
   * Whether a sync has started since the timer last ran. A new reader costs a descriptor and a
   * buffer.
   */
  #isInUse = false;

  constructor(open: () => SyncQueue | null = openSyncQueue) {
    this.#open = open;
  }

  get isUnavailable(): boolean {
    return this.#state === "unavailable";
  }

  /**
   * Starts a sync, or else `write`. Returns false if the caller must use the thread pool instead.
   */
  start(descriptor: number, onResult: OnResult, write?: DirectWrite): boolean {
    if (this.#state === "unopened") {
      this.#probe();
    }
    const id = this.#running.indexOf(null);
    if (this.#state !== "ready" || id < 0 || this.#queue?.submit(descriptor, id, write) !== true) {
      return false;
    }
    this.#add(id, onResult);
    return true;
  }

  /**
   * Like `start`, but `changes` submits the write, which may block. Calls `onRefused` if the caller
   * must use the thread pool.
   */
  startThrough(
    changes: ChangeQueue,
    descriptor: number,
    write: DirectWrite,
    onResult: OnResult,
    onRefused: () => void,
  ): void {
    if (this.#state === "unopened") {
      this.#probe();
    }
    const id = this.#state === "ready" ? this.#running.indexOf(null) : -1;
    const call = id < 0 ? undefined : this.#queue?.prepare?.(descriptor, id, write);
    if (call === undefined) {
      onRefused();
      return;
    }
    this.#unsubmitted++;
    this.#add(id, onResult);
    changes.call(call, (result) => {
      this.#unsubmitted--;
      if (result !== 1) {
        this.#running[id] = null;
        this.#count--;
        onRefused();
      }
      if (this.isUnavailable) {
        this.#onBroken();
      }
    });
  }

  #add(id: number, onResult: OnResult): void {
    this.#running[id] = onResult;
    this.#count++;
    this.#isInUse = true;
    this.#watch();
  }

  #probe(): void {
    const queue = this.#open();
    this.#queue = queue;
    this.#state = queue === null ? "unavailable" : "probing";
    if (queue !== null) {
      this.#watch();
      setImmediate(() => queue.signal());
    }
  }

  #watch(): void {
    if (this.#isReading || this.#queue === null) {
      return;
    }
    this.#isReading = true;
    try {
      this.#reader ??= this.#queue.signals.getReader();
      this.#releaseTimer ??= setInterval(this.#release, watchMillis);
      this.#reader.read().then(this.#onRead, this.#onBroken);
    } catch {
      // Bun duplicates the descriptor, which fails at the limit on open files.
      this.#onBroken();
    }
  }

  readonly #onRead = ({ done }: { readonly done: boolean }): void => {
    if (done) {
      this.#onBroken();
      return;
    }
    this.#state = "ready";
    this.#isReading = false;
    this.#queue?.collect(false, this.#onEnded);
    if (this.#count > 0) {
      this.#watch();
    }
  };

  /**
   * Without signals, the only way to learn the results of the running syncs is to wait for them.
   */
  readonly #onBroken = (): void => {
    this.#state = "unavailable";
    this.#isReading = false;
    setImmediate(exitingOnError, () => {
      while (this.#count > this.#unsubmitted) {
        this.#queue?.collect(true, this.#onEnded);
      }
    });
  };

  readonly #onEnded = (id: number, errno: number): void => {
    const onResult = this.#running[id];
    this.#running[id] = null;
    this.#count--;
    try {
      onResult?.(errno);
    } catch (error) {
      // The exception must end the process, so it is thrown outside the reader's promise.
      process.nextTick(rethrowFatal, error);
    }
  };

  readonly #release = (): void => {
    if (this.#isInUse) {
      this.#isInUse = false;
    } else if (!this.#isReading) {
      clearInterval(this.#releaseTimer);
      this.#releaseTimer = undefined;
      this.#reader?.releaseLock();
      this.#reader = null;
    }
  };
}

/** All servers in a process share the queue, because they share one event loop. */
export const kernelSyncs: KernelSyncs = new KernelSyncs();

/**
 * The numbers of io_setup, io_submit and io_getevents, for which the C library has no functions.
 */
const callNumbers: Readonly<Record<string, { setUp: number; submit: number; collect: number }>> = {
  x64: { setUp: 206, submit: 209, collect: 208 },
  arm64: { setUp: 0, submit: 2, collect: 4 },
};
/** The layout of `struct iocb` and `struct io_event` in linux/aio_abi.h. */
const request = {
  bytes: 64,
  id: 0,
  opcode: 16,
  descriptor: 20,
  buffer: 24,
  length: 32,
  position: 40,
  flags: 56,
  eventDescriptor: 60,
};
const event = { bytes: 32, id: 0, result: 16 };
/** IOCB_CMD_PWRITE, IOCB_CMD_FDSYNC and IOCB_FLAG_RESFD. */
const writeOpcode = 1;
const dataSyncOpcode = 3;
const signalFlag = 1;
/** EFD_CLOEXEC | EFD_NONBLOCK. */
const eventFlags = 0o2004000;

/**
 * Returns null on other systems than Linux, and where a sandbox or `fs.aio-max-nr` denies a queue.
 */
export function openSyncQueue(): SyncQueue | null {
  const numbers = system.isLinux ? callNumbers[process.arch] : undefined;
  const library = numbers && openLibrary();
  if (!numbers || !library) {
    return null;
  }
  const { syscall, eventfd } = library;
  // The kernel is given addresses, so all records are in one buffer that never moves. The closures
  // below keep it alive. Each id has a request, preceded by a pointer to it.
  const slotBytes = 8 + request.bytes;
  const eventsAt = 8 + maxKernelSyncs * slotBytes;
  const memory = new DataView(new ArrayBuffer(eventsAt + maxKernelSyncs * event.bytes));
  const base = ptr(memory.buffer);
  if (syscall(numbers.setUp, maxKernelSyncs, base, 0, 0, 0) !== 0) {
    return null;
  }
  const context = memory.getBigInt64(0, true);
  // A filter may allow the queue and still deny reading its results, in which case no sync would
  // ever end.
  const canCollect = syscall(numbers.collect, context, 0, 1, base + eventsAt, 0) === 0;
  const eventDescriptor = canCollect ? eventfd(0, eventFlags) : -1;
  if (eventDescriptor < 0) {
    return null;
  }
  const setField = (at: number, value = 0): void => {
    memory.setUint32(at, value % 2 ** 32, true);
    memory.setUint32(at + 4, Math.floor(value / 2 ** 32), true);
  };
  // The result that means success, by id. A short write is an error.
  const expected = new Int32Array(maxKernelSyncs);
  const listOf = (descriptor: number, id: number, write?: DirectWrite): number => {
    const at = 16 + id * slotBytes;
    expected[id] = write?.length ?? 0;
    setField(at - 8, base + at);
    memory.setUint16(at + request.opcode, write ? writeOpcode : dataSyncOpcode, true);
    setField(at + request.buffer, write && ptr(write.bytes));
    setField(at + request.length, write?.length);
    setField(at + request.position, write?.position);
    memory.setUint32(at + request.id, id, true);
    memory.setUint32(at + request.descriptor, descriptor, true);
    memory.setUint32(at + request.flags, signalFlag, true);
    memory.setUint32(at + request.eventDescriptor, eventDescriptor, true);
    return base + at - 8;
  };
  return {
    signals: Bun.file(eventDescriptor).stream(),
    signal: () => writeSync(eventDescriptor, new BigUint64Array([1n])),
    submit: (descriptor, id, write) =>
      syscall(numbers.submit, context, 1, listOf(descriptor, id, write), 0, 0) === 1,
    prepare: (descriptor, id, write) => [
      "ioSubmit",
      Number(context),
      1,
      listOf(descriptor, id, write),
    ],
    collect(shouldWait, onEnded): void {
      const minCount = shouldWait ? 1 : 0;
      const count = syscall(numbers.collect, context, minCount, maxKernelSyncs, base + eventsAt, 0);
      for (let index = 0; index < count; index++) {
        const at = eventsAt + index * event.bytes;
        const result = memory.getInt32(at + event.result, true);
        const id = memory.getUint32(at + event.id, true);
        const errno = result < 0 ? -result : constants.errno.EIO;
        onEnded(id, result === expected[id] ? 0 : errno);
      }
    },
  };
}

interface Library {
  syscall(...numberAndArguments: (number | bigint)[]): number;
  eventfd(count: number, flags: number): number;
}

function openLibrary(): Library | null {
  const { i32, i64 } = FFIType;
  return cFunctions({
    syscall: { args: [i64, i64, i64, i64, i64, i64], returns: i32 },
    eventfd: { args: [i32, i32], returns: i32 },
  });
}
