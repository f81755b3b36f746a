// Writes log text to a pipe, socket or terminal without waiting for its reader. Text that the
// reader has not taken is queued, and dropped once the queue is full.

import { FFIType } from "bun:ffi";
import { closeSync, constants, fstatSync, openSync, writeSync } from "node:fs";
import { cFunctions } from "../c-library.ts";
import { system } from "../system/system.ts";

/** The limit on log text that waits for the reader of a pipe. */
const maxUnreadLogBytes: number = 4 * 1024 * 1024;
const retryMillis = 10;
/** An exiting process waits this long for the reader to take the queued text. */
const exitMillis = 1000;
/** PIPE_BUF: a pipe that poll reports as writable takes this many bytes without blocking. */
const atomicBytes: number = system.isLinux ? 4096 : 512;
/** POLLOUT. */
const writable = 4;

/** Writes as much as fits, and returns the number of bytes. Throws the system's error. */
type WriteSome = (bytes: Uint8Array) => number;

export class PipeWriter implements Disposable {
  readonly #writeSome: WriteSome;
  /** A non-blocking descriptor of the same pipe, if one could be opened. */
  readonly #own: number | null;
  /** Buffers the unread text in [#start, #end). It exists only while there is some. */
  #queue: Buffer | null = null;
  #start = 0;
  #end = 0;
  /**
   * Set from the first dropped text until the queue is empty, so that the log has one gap instead
   * of many.
   */
  #isDropping = false;
  #timer: ReturnType<typeof setInterval> | undefined;

  constructor(descriptor: number) {
    const own = reopenNonBlocking(descriptor);
    this.#own = own;
    this.#writeSome = own === null ? pollingWrite(descriptor) : (bytes) => writeSync(own, bytes);
  }

  /** Returns false if the text was dropped. */
  write(text: string): boolean {
    this.#flush();
    const bytes = Buffer.from(text);
    if (this.#queue === null) {
      this.#enqueue(bytes.subarray(this.#send(bytes)).subarray(0, maxUnreadLogBytes));
      return true;
    }
    this.#isDropping ||= this.#end - this.#start + bytes.length > maxUnreadLogBytes;
    if (!this.#isDropping) {
      this.#enqueue(bytes);
    }
    return !this.#isDropping;
  }

  [Symbol.dispose](): void {
    this.#flush();
    this.#clear();
    if (this.#own !== null) {
      closeSync(this.#own);
    }
  }

  #enqueue(bytes: Uint8Array): void {
    if (bytes.length === 0) {
      return;
    }
    if (this.#queue === null) {
      // Twice the limit, so that the text is moved to the front at most once per
      // `maxUnreadLogBytes`. Untouched pages cost nothing.
      this.#queue = Buffer.allocUnsafeSlow(2 * maxUnreadLogBytes);
      this.#timer = setInterval(this.#flush, retryMillis).unref();
      process.on("exit", this.#finish);
    }
    if (this.#end + bytes.length > this.#queue.length) {
      this.#queue.copyWithin(0, this.#start, this.#end);
      this.#end -= this.#start;
      this.#start = 0;
    }
    this.#queue.set(bytes, this.#end);
    this.#end += bytes.length;
  }

  readonly #flush = (): void => {
    if (this.#queue !== null) {
      this.#start += this.#send(this.#queue.subarray(this.#start, this.#end));
      if (this.#start === this.#end) {
        this.#clear();
      }
    }
  };

  readonly #finish = (): void => {
    const untilMillis = performance.now() + exitMillis;
    while (this.#queue !== null && performance.now() < untilMillis) {
      Bun.sleepSync(1);
      this.#flush();
    }
  };

  #clear(): void {
    clearInterval(this.#timer);
    process.off("exit", this.#finish);
    this.#queue = null;
    this.#start = 0;
    this.#end = 0;
    this.#isDropping = false;
  }

  /**
   * Returns the number of bytes that need no further attempt. If the reader has closed its end,
   * that is all of them.
   */
  #send(bytes: Uint8Array): number {
    let sent = 0;
    try {
      for (let count = 1; count > 0 && sent < bytes.length; sent += count) {
        count = this.#writeSome(bytes.subarray(sent));
      }
      return sent;
    } catch (failure) {
      const isFull = failure instanceof Error && "code" in failure && failure.code === "EAGAIN";
      return isFull ? sent : bytes.length;
    }
  }
}

/**
 * Opens the pipe or terminal again, because O_NONBLOCK on the inherited descriptor would affect
 * every process that shares it.
 */
function reopenNonBlocking(descriptor: number): number | null {
  const { O_WRONLY, O_NONBLOCK, O_NOCTTY } = constants;
  try {
    return system.isLinux
      ? openSync(`/proc/self/fd/${descriptor}`, O_WRONLY | O_NONBLOCK | O_NOCTTY)
      : null;
  } catch {
    // It is a socket or belongs to another user, or there is no /proc.
    return null;
  }
}

function pollingWrite(descriptor: number): WriteSome {
  const { ptr, u64, i32 } = FFIType;
  const library = cFunctions({ poll: { args: [ptr, u64, i32], returns: i32 } });
  // struct pollfd: the descriptor, and then the wanted and the reported events in 16 bits each.
  const request = new Int32Array([descriptor, writable]);
  return (bytes) =>
    library?.poll(request, 1, 0) === 0 ? 0 : writeSync(descriptor, bytes.subarray(0, atomicBytes));
}

/** Whether a write to the descriptor can wait for another process. */
export function hasReader(descriptor: number): boolean {
  try {
    return !fstatSync(descriptor).isFile();
  } catch {
    // The descriptor is closed.
    return false;
  }
}

const standardError = 2;
let standardErrorWriter: PipeWriter | null | undefined;

/**
 * Returns false if the text was dropped, because a closed or stalled reader must not stop the
 * server.
 */
export function writeToStandardError(text: string): boolean {
  if (standardErrorWriter === undefined) {
    standardErrorWriter = hasReader(standardError) ? new PipeWriter(standardError) : null;
  }
  if (standardErrorWriter !== null) {
    return standardErrorWriter.write(text);
  }
  try {
    writeSync(standardError, text);
    return true;
  } catch {
    return false;
  }
}
