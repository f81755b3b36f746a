// Locks a file with flock. The operating system releases the lock when the process exits, even after a crash.

import { dlopen, FFIType, type Pointer, read } from "bun:ffi";
import { closeSync, openSync } from "node:fs";
import { constants } from "node:os";
import type { FileLock } from "../ports/disk.ts";
import { attempt, diskFailure } from "./disk-failure.ts";

/** Returns 0 on success, or the errno value. */
export type Flock = (descriptor: number, operation: number) => number;

/** LOCK_EX | LOCK_NB, the same on Linux and macOS. */
const exclusiveNonBlocking = 6;
const fileMode = 0o600;

const { errno } = constants;
/** The errors returned by a file system that does not support locks or whose lock server is unavailable. */
const unknown: ReadonlySet<number> = new Set([
  errno.ENOSYS,
  errno.ENOTSUP,
  errno.EOPNOTSUPP,
  errno.EINVAL,
  errno.ENOLCK,
]);

let found: Flock | null | undefined;

function systemFlock(): Flock | null {
  found ??= findFlock();
  return found;
}

/** Null where the system has no flock. */
function findFlock(): Flock | null {
  const isDarwin = process.platform === "darwin";
  const library = isDarwin ? "libSystem.dylib" : "libc.so.6";
  const errnoLocation = isDarwin ? "__error" : "__errno_location";
  try {
    const { symbols } = dlopen(library, {
      flock: { args: [FFIType.i32, FFIType.i32], returns: FFIType.i32 },
      [errnoLocation]: { args: [], returns: FFIType.ptr },
    });
    const flock = symbols["flock"] as unknown as Flock;
    const errnoAddress = symbols[errnoLocation] as unknown as () => Pointer;
    // Look up errno's address in advance, so that no other call can overwrite errno between the failure and the read.
    const errnoPointer = errnoAddress();
    return (descriptor, operation) =>
      flock(descriptor, operation) === 0 ? 0 : read.i32(errnoPointer, 0);
  } catch {
    return null;
  }
}

export class BunFileLock implements FileLock {
  readonly isExclusive: boolean;
  readonly #descriptor: number;
  #held = true;

  constructor(path: string, flock: Flock | null = systemFlock()) {
    this.#descriptor = attempt("open", path, () => openSync(path, "a", fileMode));
    let code = flock === null ? errno.ENOSYS : errno.EINTR;
    while (flock !== null && code === errno.EINTR) {
      code = flock(this.#descriptor, exclusiveNonBlocking);
    }
    this.isExclusive = code === 0;
    if (code !== 0 && !unknown.has(code)) {
      closeSync(this.#descriptor);
      throw diskFailure("lock", path, nameOf(code));
    }
  }

  [Symbol.dispose](): void {
    if (this.#held) {
      this.#held = false;
      closeSync(this.#descriptor);
    }
  }
}

function nameOf(code: number): string {
  if (code === errno.EWOULDBLOCK || code === errno.EAGAIN) {
    return "EWOULDBLOCK";
  }
  return Object.entries(errno).find(([, number]) => number === code)?.[0] ?? `error ${code}`;
}
