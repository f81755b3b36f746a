// Supplies the traits of Linux. Its optional fast paths, such as direct writes and the kernel's
// sync queue, are beside the code that uses them, and depend on `isLinux`.

import { FFIType } from "bun:ffi";
import { closeSync, openSync } from "node:fs";
import { constants } from "node:os";
import { cFunctions, errnoReader } from "../c-library.ts";
import { attempt, diskFailure, errnoName } from "../disk/disk-failure.ts";
import { flockFile, portable } from "./portable.ts";
import type { LockFile, SystemTraits } from "./system-traits.ts";

const { errno } = constants;

export const linux: SystemTraits = {
  ...portable,
  isLinux: true,
  hasAddressLength: false,
  dontWaitFlag: 0x40,
  openLockFile,
  syncVolume,
};

function openLockFile(path: string, mode: number): LockFile {
  const descriptor = openSync(path, "a+", mode);
  const resources = new DisposableStack();
  return {
    tryLock: resources.use(flockFile(descriptor)).tryLock,
    keepUntilExit: () => void resources.use(mappingOf(descriptor)),
    [Symbol.dispose]: () => resources.dispose(),
  };
}

/**
 * Maps a file, which keeps it open. Returns null if that fails, which it does not on the file
 * systems that take direct writes.
 */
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

/** Syncs a whole volume with syncfs. Where that is missing or forbidden, syncs all volumes. */
function syncVolume(path: string): void {
  const descriptor = attempt("open", path, () => openSync(path, "r"));
  try {
    const lastError = errnoReader();
    const library = cFunctions({ syncfs: { args: [FFIType.i32], returns: FFIType.i32 } });
    if (library?.syncfs(descriptor) === 0) {
      return;
    }
    const code = (library && lastError?.()) ?? errno.ENOSYS;
    if (code !== errno.ENOSYS && code !== errno.EPERM) {
      throw diskFailure("sync", path, errnoName(code));
    }
    syncAllVolumes(path);
  } finally {
    closeSync(descriptor);
  }
}

function syncAllVolumes(path: string): void {
  const library = cFunctions({ sync: { args: [], returns: FFIType.void } });
  if (library !== null) {
    library.sync();
  } else if (!attempt("sync", path, () => Bun.spawnSync(["sync"]).success)) {
    throw diskFailure("sync", path, "EIO");
  }
}
