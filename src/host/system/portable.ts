// Supplies the traits of a Unix system about which nothing more is known. Linux and macOS refine
// them.

import { FFIType } from "bun:ffi";
import { closeSync, openSync, renameSync } from "node:fs";
import { constants } from "node:os";
import { cFunctions, errnoReader } from "../c-library.ts";
import type { LockFile, SystemTraits } from "./system-traits.ts";
import { syncTree } from "./tree-sync.ts";

/** LOCK_EX | LOCK_NB. */
const exclusiveNonBlocking = 6;

export const portable: SystemTraits = {
  isLinux: false,
  hasSignals: true,
  hasDescriptorLimit: true,
  syncsDirectories: true,
  unlinksOpenFiles: true,
  fullSyncCommand: null,
  hasAddressLength: true,
  dontWaitFlag: 0x80,
  openLockFile: (path, mode) => flockFile(openSync(path, "a+", mode)),
  // POSIX allows sync() to return before the data is written, so each file is synced instead.
  syncVolume: (path) => syncTree(path, true),
  rename: (from, to) => renameSync(from, to),
  withSlashes: (path) => path,
  environment: (name) => process.env[name],
};

/** Locks with flock. The result owns the descriptor. */
export function flockFile(descriptor: number): LockFile {
  const { i32 } = FFIType;
  const lastError = errnoReader();
  const library = cFunctions({ flock: { args: [i32, i32], returns: i32 } });
  return {
    tryLock: (): number => {
      if (library === null || lastError === null) {
        return constants.errno.ENOSYS;
      }
      return library.flock(descriptor, exclusiveNonBlocking) === 0 ? 0 : lastError();
    },
    [Symbol.dispose]: () => closeSync(descriptor),
  };
}
