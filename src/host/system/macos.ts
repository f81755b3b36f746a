// Supplies the traits of macOS. Its fsync leaves data in the drive's cache, and Bun, unlike
// Node.js, does not replace it with F_FULLFSYNC.

import { FFIType } from "bun:ffi";
import { closeSync, openSync } from "node:fs";
import { constants } from "node:os";
import { cFunctions, errnoReader } from "../c-library.ts";
import { attempt, errnoName, systemError } from "../disk/disk-failure.ts";
import { portable } from "./portable.ts";
import type { SystemTraits } from "./system-traits.ts";

/** F_FULLFSYNC. */
const fullSyncCommand = 51;

const { errno } = constants;
/** The errors of file systems without F_FULLFSYNC, such as SMB. They get an fsync instead. */
export const noFullSync: readonly number[] = [
  errno.EINVAL,
  errno.ENOTSUP,
  errno.EOPNOTSUPP,
  errno.ENOTTY,
];

export const macos: SystemTraits = {
  ...portable,
  fullSyncCommand,
  syncVolume: (path) => {
    portable.syncVolume(path);
    // One full sync also flushes what the earlier syncs have left in the drive's cache.
    const descriptor = attempt("open", path, () => openSync(path, "r"));
    try {
      attempt("sync", path, () => tryFullSync(descriptor, fullSyncCommand));
    } finally {
      closeSync(descriptor);
    }
  },
};

/** Returns 0 on success, or the errno value. */
type Fcntl = (descriptor: number, command: number) => number;

let fcntl: Fcntl | null | undefined;

/** Returns null if the process may not call the C library. */
export function systemFcntl(): Fcntl | null {
  if (fcntl === undefined) {
    const { i32 } = FFIType;
    const lastError = errnoReader();
    // No variadic argument is passed, so the special convention for those on ARM does not apply.
    const library = cFunctions({ fcntl: { args: [i32, i32], returns: i32 } });
    fcntl =
      library &&
      lastError &&
      ((descriptor, command) => (library.fcntl(descriptor, command) === -1 ? lastError() : 0));
  }
  return fcntl;
}

/** Returns false if the file system has no full sync. Throws the system error. */
export function tryFullSync(descriptor: number, command: number): boolean {
  let code: number;
  do {
    code = systemFcntl()?.(descriptor, command) ?? errno.ENOTSUP;
  } while (code === errno.EINTR);
  if (code !== 0 && !noFullSync.includes(code)) {
    throw systemError(errnoName(code));
  }
  return code === 0;
}
