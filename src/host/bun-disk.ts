// Implements the disk port with node:fs, mostly with its synchronous calls.

import { dlopen, FFIType, type Pointer, read } from "bun:ffi";
import {
  closeSync,
  existsSync,
  fstatSync,
  fsync,
  fsyncSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statfsSync,
  statSync,
  writeFileSync,
  writeSync,
} from "node:fs";
import { constants } from "node:os";
import { dirname, isAbsolute, join, resolve } from "node:path";
import type { DiskError } from "../base/server-error.ts";
import { decodeText } from "../formats/decode-text.ts";
import type {
  AppendFile,
  Disk,
  DiskFile,
  DiskSpace,
  FileAccess,
  FileLock,
  OnSynced,
} from "../ports/disk.ts";
import { BunDiskFile } from "./bun-disk-file.ts";
import { attempt, diskFailure, errnoName, failureOf } from "./disk-failure.ts";
import { exitingOnError } from "./fatal-errors.ts";
import { FileRemoval, removeInBackground } from "./file-removal.ts";
import { OpenLimit } from "./open-limit.ts";

/** Log files are readable by the owner and the group. */
const appendMode = 0o640;

type SyncVolume = (descriptor: number) => number;

type Begin = (onSynced: OnSynced) => void;

interface Sync {
  readonly begin: Begin;
  readonly callbacks: OnSynced[];
}

/** Returns 0 on success, or the errno value. */
type Flock = (descriptor: number, operation: number) => number;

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

let cachedFlock: Flock | null | undefined;

class BunAppendFile implements AppendFile {
  readonly #path: string;
  readonly #descriptor: number;
  #size: number;
  #open = true;

  constructor(path: string) {
    this.#path = path;
    this.#descriptor = attempt("open", path, () => openSync(path, "a", appendMode));
    this.#size = fstatSync(this.#descriptor).size;
  }

  get size(): number {
    return this.#size;
  }

  write(text: string): void {
    const bytes = Buffer.from(text);
    let written = 0;
    while (written < bytes.length) {
      const rest = bytes.length - written;
      written += attempt("write", this.#path, () =>
        writeSync(this.#descriptor, bytes, written, rest),
      );
    }
    this.#size += bytes.length;
  }

  [Symbol.dispose](): void {
    if (this.#open) {
      this.#open = false;
      closeSync(this.#descriptor);
    }
  }
}

export class BunDisk implements Disk {
  /** On macOS fsync does not flush the drive's cache, and Bun's behaviour there is untested. */
  readonly syncsReachDisk: boolean = process.platform !== "darwin";
  readonly #limit: OpenLimit = new OpenLimit();
  readonly #directorySyncs: SharedSyncs = new SharedSyncs();
  readonly #removal: FileRemoval = new FileRemoval(this.#limit.max);

  get maxOpenFiles(): number {
    return this.#limit.max;
  }

  shareFiles(kept: number, giveUp: () => boolean): Disposable {
    return this.#limit.share(kept, giveUp);
  }

  readText(path: string): string {
    return decodeText(this.#open(path, () => readFileSync(path)));
  }

  readBytes(path: string): Uint8Array {
    return this.#open(path, () => new Uint8Array(readFileSync(path)));
  }

  writeText(path: string, text: string, mode = 0o644): void {
    this.#open(path, () => writeFileSync(path, text, { mode }));
  }

  append(path: string): AppendFile {
    return this.#limit.within(() => new BunAppendFile(path));
  }

  remove(path: string): void {
    attempt("remove", path, () => this.#removal.remove(path));
  }

  rename(from: string, to: string): void {
    attempt("rename", from, () => renameSync(from, to));
  }

  exists(path: string): boolean {
    return existsSync(path);
  }

  isDirectory(path: string): boolean {
    const found = attempt("stat", path, () => statSync(path, { throwIfNoEntry: false }));
    return found?.isDirectory() ?? false;
  }

  size(path: string): number {
    return attempt("stat", path, () => statSync(path).size);
  }

  list(path: string): readonly string[] {
    return this.#open(path, () => readdirSync(path).sort());
  }

  makeDirectory(path: string): void {
    attempt("mkdir", path, () => mkdirSync(path, { recursive: true }));
  }

  resolveFrom(first: string, second: string): string {
    return isAbsolute(second) ? second : join(dirname(first), second);
  }

  absolute(path: string): string {
    return resolve(path);
  }

  openFile(path: string, access: FileAccess): DiskFile {
    return this.#limit.within(() => new BunDiskFile(path, access, this.#limit));
  }

  syncDirectory(path: string, onDone: OnSynced): void {
    const descriptor = this.#open(path, () => openSync(path, "r"));
    // Identify the directory by inode, not by path: it may have been moved and another created at the same path.
    const { dev, ino } = attempt("stat", path, () => fstatSync(descriptor));
    const begin = (onSynced: OnSynced): void =>
      fsync(descriptor, (cause) => {
        this.#close(descriptor);
        onSynced(isSyncDone(cause) ? null : failureOf("sync", path, cause));
      });
    if (!this.#directorySyncs.join(`${dev} ${ino}`, begin, onDone)) {
      this.#close(descriptor);
    }
  }

  syncDirectoryNow(path: string): void {
    const descriptor = this.#open(path, () => openSync(path, "r"));
    try {
      fsyncSync(descriptor);
    } catch (cause) {
      if (!isSyncDone(cause)) {
        throw failureOf("sync", path, cause);
      }
    } finally {
      this.#close(descriptor);
    }
  }

  syncVolumeNow(path: string): void {
    this.#limit.within(() => syncVolume(path));
  }

  removeDirectory(path: string): void {
    this.#limit.within(() =>
      attempt("remove", path, () => rmSync(path, { recursive: true, force: true })),
    );
  }

  removeInBackground(path: string, onDone: (failure: DiskError | null) => void): void {
    const done = (failure: DiskError | null): void => exitingOnError(() => onDone(failure));
    removeInBackground(path).then(
      () => done(null),
      (cause: unknown) => done(failureOf("remove", path, cause)),
    );
  }

  lock(path: string): FileLock {
    return this.#limit.within(() => new BunFileLock(path));
  }

  space(path: string): DiskSpace {
    const { bavail, blocks, bsize } = attempt("statfs", path, () => statfsSync(path));
    return { free: bavail * bsize, total: blocks * bsize };
  }

  volumeOf(path: string): number {
    return attempt("stat", path, () => statSync(path).dev);
  }

  #close(descriptor: number): void {
    closeSync(descriptor);
    this.#limit.closed();
  }

  #open<T>(path: string, work: () => T): T {
    return this.#limit.within(() => attempt("open", path, work));
  }
}

/** Returns true on success, and also if the file system cannot sync directories, since there is then nothing to wait for. */
function isSyncDone(cause: unknown): boolean {
  const code = cause instanceof Error && "code" in cause ? cause.code : null;
  const isUnknown = code === "EINVAL" || code === "ENOTSUP" || code === "EOPNOTSUPP";
  return cause === null || cause === undefined || isUnknown;
}

function findSync(): SyncVolume | null {
  try {
    const { symbols } = dlopen("libc.so.6", {
      syncfs: { args: [FFIType.i32], returns: FFIType.i32 },
    });
    return symbols.syncfs as unknown as SyncVolume;
  } catch {
    return null;
  }
}

/** Syncs a whole volume with syncfs, or with the `sync` command where syncfs is unavailable. */
function syncVolume(path: string): void {
  const descriptor = attempt("open", path, () => openSync(path, "r"));
  try {
    const sync = findSync();
    const isSynced = sync === null ? Bun.spawnSync(["sync"]).success : sync(descriptor) === 0;
    if (!isSynced) {
      throw diskFailure("sync", path, "EIO");
    }
  } finally {
    closeSync(descriptor);
  }
}

/** Coalesces syncs of the same object. Requests that arrive while a sync is running all share the next sync. */
export class SharedSyncs {
  /** Has a key for each running sync. The value is the next sync for that key, or null if none is queued. */
  readonly #running: Map<string, Sync | null> = new Map();

  /**
   * Requests a sync. Returns false if the request joined a sync that is already queued, in which case `begin` is never called.
   */
  join(key: string, begin: Begin, onDone: OnSynced): boolean {
    const next = this.#running.get(key);
    if (next === undefined) {
      this.#start(key, { begin, callbacks: [onDone] });
    } else if (next === null) {
      this.#running.set(key, { begin, callbacks: [onDone] });
    } else {
      next.callbacks.push(onDone);
    }
    return next === undefined || next === null;
  }

  #start(key: string, { begin, callbacks }: Sync): void {
    this.#running.set(key, null);
    begin((failure: DiskError | null) => {
      const next = this.#running.get(key) ?? null;
      if (next === null) {
        this.#running.delete(key);
      } else {
        this.#start(key, next);
      }
      for (const onDone of callbacks) {
        onDone(failure);
      }
    });
  }
}

function systemFlock(): Flock | null {
  cachedFlock ??= findFlock();
  return cachedFlock;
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

/** Locks a file with flock. The operating system releases the lock when the process exits, even after a crash. */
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
      throw diskFailure("lock", path, errnoName(code));
    }
  }

  [Symbol.dispose](): void {
    if (this.#held) {
      this.#held = false;
      closeSync(this.#descriptor);
    }
  }
}
