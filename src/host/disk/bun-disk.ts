// Implements the disk port with node:fs, mostly with its synchronous calls.

import {
  closeSync,
  existsSync,
  fstatSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
  writeSync,
} from "node:fs";
import { dirname, isAbsolute, join, resolve } from "node:path";
import type { DiskError } from "../../base/server-error.ts";
import { decodeText } from "../../formats/decode-text.ts";
import type {
  AppendFile,
  Disk,
  DiskFile,
  DiskSpace,
  FileAccess,
  FileLock,
  OnSynced,
  Preallocation,
} from "../../ports/disk.ts";
import { exitingOnError } from "../fatal-errors.ts";
import { hasReader, PipeWriter } from "../logging/pipe-writer.ts";
import { OpenLimit } from "../open-limit.ts";
import { system } from "../system/system.ts";
import { BunDiskFile } from "./bun-disk-file.ts";
import { openCallThread } from "./call-thread.ts";
import { ChangeQueue } from "./change-queue.ts";
import { alignedBytes } from "./direct-writes.ts";
import { attempt, failureOf, isDirectorySyncDone } from "./disk-failure.ts";
import { startFileCall } from "./disk-threads.ts";
import { BunFileLock, type LockOptions } from "./file-lock.ts";
import { FileRemoval, removeInBackground } from "./file-removal.ts";
import { syncBlocking, syncsReachDisk } from "./file-sync.ts";
import { kindOnDisk } from "./path-kind.ts";
import { preallocation } from "./preallocation.ts";
import { prefetch } from "./prefetch.ts";
import { QueuedDisk } from "./queued-disk.ts";
import { isFuseVolume, measureSpace, spaceNow } from "./volume-space.ts";

/** Log files are readable by the owner and the group. */
const appendMode = 0o640;

type Begin = (onSynced: OnSynced) => void;

interface Sync {
  readonly begin: Begin;
  readonly callbacks: OnSynced[];
}

class BunAppendFile implements AppendFile {
  readonly #path: string;
  readonly #descriptor: number;
  /**
   * Set if the path is a pipe or a terminal, as /dev/stdout may be. Its size stays zero, so it is
   * never rotated.
   */
  readonly #pipe: PipeWriter | null;
  #size: number;
  #open = true;

  constructor(path: string) {
    this.#path = path;
    this.#descriptor = attempt("open", path, () => openSync(path, "a", appendMode));
    this.#size = fstatSync(this.#descriptor).size;
    this.#pipe = hasReader(this.#descriptor) ? new PipeWriter(this.#descriptor) : null;
  }

  get size(): number {
    return this.#size;
  }

  write(text: string): void {
    if (this.#pipe !== null) {
      this.#pipe.write(text);
      return;
    }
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
      this.#pipe?.[Symbol.dispose]();
      closeSync(this.#descriptor);
    }
  }
}

export class BunDisk implements Disk {
  /** Set by the executable. A program that embeds the server gets no additional thread. */
  queuesChanges = false;
  /** Set by the executable in a cluster. */
  lockOptions: LockOptions = {};
  /** How long to block for a lock that this server's predecessor has. */
  predecessorWaitMillis = 0;
  /** Prefetches run one at a time, so that they leave the other threads of the pool to syncs. */
  #prefetches: Promise<void> = Promise.resolve();
  readonly syncsReachDisk: boolean = syncsReachDisk();
  readonly preallocation: Preallocation | null = preallocation;
  readonly #limit: OpenLimit = new OpenLimit();
  readonly #directorySyncs: SharedSyncs = new SharedSyncs();
  readonly #removal: FileRemoval = new FileRemoval(this.#limit.max);

  get maxOpenFiles(): number {
    return this.#limit.max;
  }

  shareFiles(kept: number, giveUp: () => boolean): Disposable {
    return this.#limit.share(kept, giveUp);
  }

  withQueue(): Disk {
    const runner = this.queuesChanges ? openCallThread() : null;
    return runner === null
      ? this
      : new QueuedDisk(this, new ChangeQueue(runner), this.#limit, this.#removal);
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
    attempt("rename", from, () => system.rename(from, to));
  }

  exists(path: string): boolean {
    return existsSync(path);
  }

  isDirectory(path: string): boolean {
    return kindOnDisk(path) === "directory";
  }

  size(path: string): number {
    return attempt("stat", path, () => statSync(path).size);
  }

  list(path: string): readonly string[] {
    return this.#open(path, () => readdirSync(path).sort());
  }

  makeDirectory(path: string, mode = 0o700): void {
    attempt("mkdir", path, () => mkdirSync(path, { recursive: true, mode }));
  }

  resolveFrom(first: string, second: string): string {
    return system.withSlashes(isAbsolute(second) ? second : join(dirname(first), second));
  }

  absolute(path: string): string {
    return system.withSlashes(resolve(path));
  }

  openFile(path: string, access: FileAccess): DiskFile {
    return this.#limit.within(() => new BunDiskFile(path, access, this.#limit));
  }

  prefetch(path: string, position: number, length: number, onDone: () => void): void {
    const done = (): void => exitingOnError(onDone);
    this.#prefetches = this.#prefetches
      .then(() => prefetch(path, position, length))
      .then(done, done);
  }

  syncDirectory(path: string, onDone: OnSynced): void {
    if (!system.syncsDirectories) {
      this.syncDirectoryNow(path);
      setImmediate(exitingOnError, () => onDone(null));
      return;
    }
    const descriptor = this.#open(path, () => openSync(path, "r"));
    // The path alone does not identify the directory, which may have been replaced. Nor does the
    // inode number, which some FUSE file systems do not report. On overlayfs and CephFS it needs
    // all 64 bits.
    const { dev, ino } = attempt("stat", path, () => fstatSync(descriptor, { bigint: true }));
    const begin = (onSynced: OnSynced): void =>
      startFileCall("fsync", [descriptor], (cause) => {
        this.#close(descriptor);
        onSynced(isDirectorySyncDone(cause) ? null : failureOf("sync", path, cause));
      });
    if (!this.#directorySyncs.join(`${dev} ${ino} ${path}`, begin, onDone)) {
      this.#close(descriptor);
    }
  }

  syncDirectoryNow(path: string): void {
    if (!system.syncsDirectories) {
      attempt("open", path, () => statSync(path));
      return;
    }
    const descriptor = this.#open(path, () => openSync(path, "r"));
    try {
      syncBlocking("fsync", descriptor);
    } catch (cause) {
      if (!isDirectorySyncDone(cause)) {
        throw failureOf("sync", path, cause);
      }
    } finally {
      this.#close(descriptor);
    }
  }

  syncVolumeNow(path: string): void {
    this.#limit.within(() => system.syncVolume(path));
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

  lock(path: string, isOfPredecessor = false): FileLock {
    const options = isOfPredecessor ? { waitMillis: this.predecessorWaitMillis } : this.lockOptions;
    return this.#limit.within(() => new BunFileLock(path, options));
  }

  space(path: string): DiskSpace {
    return spaceNow(path);
  }

  measureSpace(path: string, onDone: (space: DiskSpace | null) => void): void {
    measureSpace(path, onDone);
  }

  alignedBytes(length: number): Uint8Array {
    return alignedBytes(length);
  }

  volumeOf(path: string): number {
    return attempt("stat", path, () => statSync(path).dev);
  }

  isUserSpace(path: string): boolean {
    return isFuseVolume(path);
  }

  #close(descriptor: number): void {
    closeSync(descriptor);
    this.#limit.closed();
  }

  #open<T>(path: string, work: () => T): T {
    return this.#limit.within(() => attempt("open", path, work));
  }
}

/**
 * Coalesces syncs of the same object. Requests that arrive while a sync is running all share the
 * next sync.
 */
export class SharedSyncs {
  /**
   * Has a key for each running sync. The value is the next sync for that key, or null if none is
   * queued.
   */
  readonly #running: Map<string, Sync | null> = new Map();

  /**
   * Requests a sync. Returns false if the request joined a sync that is already queued, in which
   * case `begin` is never called.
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
