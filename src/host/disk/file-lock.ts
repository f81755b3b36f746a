// Locks a file with flock. The operating system releases the lock when the process exits, even after a crash.

import { FFIType } from "bun:ffi";
import { closeSync, openSync } from "node:fs";
import { constants } from "node:os";
import type { FileLock } from "../../ports/disk.ts";
import { cFunctions, errnoReader } from "../c-library.ts";
import { fileMode } from "./bun-disk-file.ts";
import { attempt, diskFailure, errnoName } from "./disk-failure.ts";

/** Returns 0 on success, or the errno value. */
type Flock = (descriptor: number, operation: number) => number;

export interface LockOptions {
  /**
   * Ties the lock to the process's memory, which Linux releases only after the direct writes of a killed process have ended. Its descriptors
   * can close earlier, if another process is inspecting that memory.
   */
  readonly isUntilExit?: boolean;
  /** How long to block while another process holds the lock. */
  readonly waitMillis?: number;
}

/** LOCK_EX | LOCK_NB, the same on Linux and macOS. */
const exclusiveNonBlocking = 6;
/** How long a starting clustered server waits for a killed process to release the store's lock. */
export const maxLockWaitMillis = 3000;
const retryMillis = 10;

const { errno } = constants;
/** The errors returned by a file system that does not support locks or whose lock server is unavailable, and by a sandbox. */
const unknown: ReadonlySet<number> = new Set([
  errno.ENOSYS,
  errno.ENOTSUP,
  errno.EOPNOTSUPP,
  errno.EINVAL,
  errno.ENOLCK,
  errno.EPERM,
]);

let cachedFlock: Flock | null | undefined;

function systemFlock(): Flock | null {
  cachedFlock ??= findFlock();
  return cachedFlock;
}

/** Null where the system has no flock. */
function findFlock(): Flock | null {
  const { i32 } = FFIType;
  const lastError = errnoReader();
  const library = cFunctions({ flock: { args: [i32, i32], returns: i32 } });
  return (
    library &&
    lastError &&
    ((descriptor, operation) => (library.flock(descriptor, operation) === 0 ? 0 : lastError()))
  );
}

/** Returns 0 on success, or the errno value. */
function acquire(descriptor: number, flock: Flock, waitMillis: number): number {
  const endMillis = performance.now() + waitMillis;
  for (;;) {
    const code = flock(descriptor, exclusiveNonBlocking);
    if (code === errno.EWOULDBLOCK && performance.now() < endMillis) {
      Bun.sleepSync(retryMillis);
    } else if (code !== errno.EINTR) {
      return code;
    }
  }
}

/** Maps a file, which keeps it open. Returns null if that fails, which it does not on the file systems that take direct writes. */
function mappingOf(descriptor: number): Disposable | null {
  const { i32, i64 } = FFIType;
  const library = cFunctions({
    mmap: { args: [i64, i64, i32, i32, i32, i64], returns: i64 },
    munmap: { args: [i64, i64], returns: i32 },
  });
  // PROT_NONE, MAP_PRIVATE and MAP_FAILED.
  const [noAccess, unshared, failed] = [0, 2, -1n];
  const address = library?.mmap(0, 1, noAccess, unshared, descriptor, 0) ?? failed;
  return address === failed ? null : { [Symbol.dispose]: () => library?.munmap(address, 1) };
}

export class BunFileLock implements FileLock {
  readonly isExclusive: boolean;
  readonly #held: DisposableStack;

  constructor(
    path: string,
    { isUntilExit, waitMillis = 0 }: LockOptions = {},
    flock: Flock | null = systemFlock(),
  ) {
    using held = new DisposableStack();
    const descriptor = attempt("open", path, () => openSync(path, "a+", fileMode));
    held.defer(() => closeSync(descriptor));
    const code = flock === null ? errno.ENOSYS : acquire(descriptor, flock, waitMillis);
    if (code !== 0 && !unknown.has(code)) {
      throw diskFailure("lock", path, errnoName(code));
    }
    this.isExclusive = code === 0;
    if (isUntilExit) {
      held.use(mappingOf(descriptor));
    }
    this.#held = held.move();
  }

  [Symbol.dispose](): void {
    this.#held.dispose();
  }
}
