// Converts the system errors of file operations into DiskError.

import { constants } from "node:os";
import { DiskError } from "../../base/server-error.ts";

/** The message for each error code, worded as nats-server prints it. */
const words: Readonly<Record<string, string>> = {
  ENOENT: "no such file or directory",
  EACCES: "permission denied",
  EPERM: "operation not permitted",
  EEXIST: "file exists",
  EISDIR: "is a directory",
  ENOTDIR: "not a directory",
  ENOSPC: "no space left on device",
  EDQUOT: "disk quota exceeded",
  EFBIG: "file too large",
  EIO: "input/output error",
  EROFS: "read-only file system",
  EMFILE: "too many open files",
  ENOTEMPTY: "directory not empty",
  EWOULDBLOCK: "held by another process",
};

export function attempt<T>(action: string, path: string, work: () => T): T {
  try {
    return work();
  } catch (cause) {
    throw failureOf(action, path, cause);
  }
}

/** Returns the result of a system call, or throws if it is a negated errno value. */
export function checked(action: string, path: string, result: number): number {
  if (result < 0) {
    throw diskFailure(action, path, errnoName(-result));
  }
  return result;
}

export function failureOf(action: string, path: string, cause: unknown): DiskError {
  const code = cause instanceof Error && "code" in cause ? String(cause.code) : "EIO";
  return diskFailure(action, path, code, cause);
}

export function diskFailure(
  action: string,
  path: string,
  code: string,
  cause?: unknown,
): DiskError {
  return new DiskError(code, `${action} ${path}: ${words[code] ?? code}`, cause);
}

/** Returns the error code for an errno value. */
export function errnoName(code: number): string {
  const { errno } = constants;
  if (code === errno.EWOULDBLOCK || code === errno.EAGAIN) {
    return "EWOULDBLOCK";
  }
  return Object.entries(errno).find(([, number]) => number === code)?.[0] ?? `error ${code}`;
}

/** Creates an error like those of node:fs. */
export function systemError(code: string): Error {
  return Object.assign(new Error(code), { code });
}

/** The errors of file systems that cannot sync a directory. */
const noDirectorySync: ReadonlySet<unknown> = new Set([
  "EINVAL",
  "ENOTSUP",
  "EOPNOTSUPP",
  "ENOSYS",
  "EBADF",
]);

/**
 * Returns true on success, and also if the file system cannot sync directories, since there is then
 * nothing to wait for.
 */
export function isDirectorySyncDone(cause: unknown): boolean {
  const code = cause instanceof Error && "code" in cause ? cause.code : null;
  return cause === null || cause === undefined || noDirectorySync.has(code);
}
