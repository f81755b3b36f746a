// Supplies the traits of Windows, which has no signals, no flock and no limit on descriptors.

import { dlopen, FFIType } from "bun:ffi";
import { closeSync, openSync, renameSync } from "node:fs";
import { constants, homedir, tmpdir } from "node:os";
import { toNamespacedPath } from "node:path";
import { failureOf, systemError } from "../disk/disk-failure.ts";
import { portable } from "./portable.ts";
import type { LockFile, SystemTraits } from "./system-traits.ts";
import { syncTree } from "./tree-sync.ts";

/** On Windows, how long a rename waits for a virus scanner or an indexer to close a file. */
const maxRenameWaitMillis = 500;
const retryMillis = 10;
const inUseCodes: ReadonlySet<string> = new Set(["EPERM", "EACCES", "EBUSY"]);

/** GENERIC_WRITE, all FILE_SHARE flags, OPEN_EXISTING and INVALID_HANDLE_VALUE. */
const [writeAccess, shareAll, openExisting, invalidHandle] = [0x4000_0000, 7, 3, -1n];
/** LOCKFILE_EXCLUSIVE_LOCK | LOCKFILE_FAIL_IMMEDIATELY. */
const exclusiveNonBlocking = 3;
/** A locked byte cannot be read, so it is far beyond the end of the file, where no backup reads. */
const lockedOffset = 0x4000_0000;
/** ERROR_INVALID_FUNCTION and ERROR_NOT_SUPPORTED. */
const noLockErrors: ReadonlySet<number> = new Set([1, 50]);

const unixVariables: ReadonlyMap<string, () => string> = new Map([
  ["HOME", homedir],
  ["TMPDIR", tmpdir],
]);

export const windows: SystemTraits = {
  ...portable,
  hasSignals: false,
  hasDescriptorLimit: false,
  // Windows documents no way to sync a directory. NTFS records changes of names in its own log.
  syncsDirectories: false,
  unlinksOpenFiles: false,
  openLockFile,
  // Only an administrator may sync a volume.
  syncVolume: (path) => syncTree(path, false),
  rename,
  withSlashes,
  environment: (name) => {
    const fallback = unixVariables.get(name);
    return fallback ? withSlashes(process.env[name] || fallback()) : process.env[name];
  },
};

function withSlashes(path: string): string {
  return path.replaceAll("\\", "/");
}

/** Windows refuses to replace an open file, and to rename a directory that contains one. */
function rename(from: string, to: string): void {
  const endMillis = performance.now() + maxRenameWaitMillis;
  for (;;) {
    try {
      renameSync(from, to);
      return;
    } catch (cause) {
      if (!inUseCodes.has(failureOf("rename", from, cause).code) || performance.now() > endMillis) {
        throw cause;
      }
      Bun.sleepSync(retryMillis);
    }
  }
}

function openLockFile(path: string, mode: number): LockFile {
  // The runtime creates the file and reports errors, but does not reveal the file's handle.
  closeSync(openSync(path, "a+", mode));
  const { i32, i64, u32, ptr } = FFIType;
  const kernel = dlopen("kernel32.dll", {
    CreateFileW: { args: [ptr, u32, u32, ptr, u32, u32, ptr], returns: i64 },
    LockFileEx: { args: [i64, u32, u32, u32, u32, ptr], returns: i32 },
    UnlockFile: { args: [i64, u32, u32, u32, u32], returns: i32 },
    CloseHandle: { args: [i64], returns: i32 },
    GetLastError: { args: [], returns: u32 },
  }).symbols;
  const name = Buffer.from(`${toNamespacedPath(path)}\0`, "utf16le");
  const handle = kernel.CreateFileW(name, writeAccess, shareAll, null, openExisting, 0, null);
  if (handle === invalidHandle) {
    throw systemError("EACCES");
  }
  return {
    tryLock: (): number => {
      // struct OVERLAPPED has the offset after two pointers.
      const overlapped = Uint32Array.of(0, 0, 0, 0, lockedOffset, 0, 0, 0);
      if (kernel.LockFileEx(handle, exclusiveNonBlocking, 0, 1, 0, overlapped) !== 0) {
        return 0;
      }
      const { ENOSYS, EWOULDBLOCK } = constants.errno;
      return noLockErrors.has(kernel.GetLastError()) ? ENOSYS : EWOULDBLOCK;
    },
    [Symbol.dispose]: (): void => {
      // Closing alone may release the lock only after a delay.
      kernel.UnlockFile(handle, lockedOffset, 0, 1, 0);
      kernel.CloseHandle(handle);
    },
  };
}
