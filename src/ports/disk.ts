// Defines the interface to files and directories. Text is UTF-8. A failure throws DiskError with
// the system error code; background operations pass it to their callback. Any part of the data that
// has not been synced may be lost on power failure.

import type { DiskError } from "../base/server-error.ts";

export interface Disk {
  /** False if synced data may still be in the drive's cache, where a power failure can lose it. */
  readonly syncsReachDisk: boolean;
  /** The process's limit on open file descriptors, including sockets. */
  readonly maxOpenFiles: number;
  /**
   * Reserves `kept` file descriptors for files, so that sockets cannot use them up, until the
   * result is disposed. When descriptors run out, `giveUp` is called to close a file that can be
   * reopened later; it returns whether it closed one.
   */
  shareFiles(kept: number, giveUp: () => boolean): Disposable;
  /**
   * Reads a UTF-8 or UTF-16 file and strips any byte-order mark. Throws DiskError, with code ENOENT
   * if the file is missing.
   */
  readText(path: string): string;
  readBytes(path: string): Uint8Array;
  writeText(path: string, text: string, mode?: number): void;
  append(path: string): AppendFile;
  remove(path: string): void;
  rename(from: string, to: string): void;
  exists(path: string): boolean;
  isDirectory(path: string): boolean;
  size(path: string): number;
  list(path: string): readonly string[];
  /** Also creates missing ancestors. By default, only the owner can enter the new directories. */
  makeDirectory(path: string, mode?: number): void;
  /**
   * Resolves `second` relative to the directory that contains `first`, unless `second` is absolute.
   */
  resolveFrom(first: string, second: string): string;
  /** The result has `/` as its separator, on Windows too. */
  absolute(path: string): string;
  /**
   * "read" and "update" require the file to exist. "create" creates the file or truncates an
   * existing one.
   */
  openFile(path: string, access: FileAccess): DiskFile;
  /**
   * Reads a range in the background, so that reading it again is unlikely to wait for the disk.
   * Failures are left to that read. `onDone` is never called before this method has returned.
   */
  prefetch(path: string, position: number, length: number, onDone: () => void): void;
  /**
   * Syncs a directory. Entries created, renamed or removed before the call are durable when
   * `onDone` is called, if the file system supports it. Some network and user-space file systems
   * cannot sync directories.
   */
  syncDirectory(path: string, onDone: OnSynced): void;
  /** The synchronous version of `syncDirectory`. */
  syncDirectoryNow(path: string): void;
  /**
   * Makes all earlier writes below this path durable, including those of other processes. Linux
   * syncs the whole volume.
   */
  syncVolumeNow(path: string): void;
  /** Removes a directory recursively. Does nothing if it does not exist. */
  removeDirectory(path: string): void;
  /**
   * Like `removeDirectory`, in the background. Entries are removed in any order, and some may
   * remain after a failure.
   */
  removeInBackground(path: string, onDone: (failure: DiskError | null) => void): void;
  /**
   * The lock lasts until disposed or the process ends. Throws DiskError, code EWOULDBLOCK when
   * another process owns it. `isOfPredecessor` says that such a process is probably stopping, so
   * that a starting server may wait for it.
   */
  lock(path: string, isOfPredecessor?: boolean): FileLock;
  /** Measures the volume that contains the path. On a network volume, this can take seconds. */
  space(path: string): DiskSpace;
  /** Like `space`, in the background. The result is null after a failure. */
  measureSpace(path: string, onDone: (space: DiskSpace | null) => void): void;
  /** Identifies the volume that contains the path, following symbolic links. */
  volumeOf(path: string): number;
  /**
   * Whether a program in user space provides the volume (FUSE). Such a program may upload a file
   * long after it was synced, but remove one at once. Absent or false if that is unknown.
   */
  isUserSpace?(path: string): boolean;
  /** Allocates a buffer for `DiskFile.overwrite`. */
  alignedBytes(length: number): Uint8Array;
  /** Returns a view of this disk for one store, with a `queue` if the system supports that. */
  withQueue?(): Disk;
  readonly queue?: DiskQueue | undefined;
  /** Null or omitted on a system that cannot allocate space without writing it. */
  readonly preallocation?: Preallocation | null;
}

/** Manages files whose only purpose is to occupy space. */
export interface Preallocation {
  /** The space that the file occupies: 0 if it is missing, and less than its length if sparse. */
  allocatedBytes(path: string): number;
  /** Like `allocatedBytes`, in the background. The result is 0 after a failure. */
  measure(path: string, onDone: (allocatedBytes: number) => void): void;
  /** Creates or extends the file. It gets less space, or none, if the file system refuses. */
  grow(path: string, length: number): void;
  shrink(path: string, length: number): void;
}

/**
 * Queues the changes that a stalled disk does not take, so that their calls return. Reads see them,
 * and syncs follow them, but they are lost if the process ends. If one of them fails, so do all
 * later reads, changes and syncs.
 */
export interface DiskQueue {
  /** True while changes are queued. The queue is bounded, so callers should delay further data. */
  readonly isStalled: boolean;
  readonly failure: DiskError | null;
  /** Called when a change lacks space or quota. If it returns true, the change is repeated. */
  freeSpace?: (attempt: number, isQuota: boolean) => boolean;
  /** Calls back when the operating system has the changes that are queued now. */
  whenWritten(onDone: OnSynced): void;
  /**
   * Until this is called, changes block. `onFailed` is called in a turn after a queued change has
   * failed.
   */
  start(onFailed?: (failure: DiskError) => void): void;
  /** Waits for the queued changes. Later ones block. */
  close(): void;
}

export interface FileLock extends Disposable {
  /** False if the file system does not support locks, so other processes are not excluded. */
  readonly isExclusive: boolean;
}

export type FileAccess = "read" | "update" | "create";

/**
 * Receives null on success. Never called before the function that it was passed to has returned.
 */
export type OnSynced = (failure: DiskError | null) => void;

export interface DiskSpace {
  /** The bytes that this process may use, with any blocks that are reserved for its user. */
  readonly free: number;
  readonly total: number;
}

/** A file with positional reads and writes. It must not be disposed while a sync is in progress. */
export interface DiskFile extends Disposable {
  readonly path: string;
  size(): number;
  /**
   * Reads into into[start, start + length) and returns the byte count, which is short only at the
   * end of the file.
   */
  read(into: Uint8Array, start: number, length: number, position: number): number;
  /**
   * Like `read`, but stops where it would have to wait for the device. On a system that cannot
   * tell, it is the same as `read`.
   */
  readCached(into: Uint8Array, start: number, length: number, position: number): number;
  /**
   * Brings a range into the system's cache for a reader that waits, and also requests the
   * `aheadBytes` after it. Loads run concurrently, and leave failures to the next `read`. The file
   * must stay open until `onDone`, which is never called before this method has returned.
   */
  load(position: number, length: number, aheadBytes: number, onDone: () => void): void;
  write(bytes: Uint8Array, start: number, length: number, position: number): void;
  /** Writes the parts consecutively, in as few system calls as possible. */
  writeAll(parts: readonly Uint8Array[], position: number): void;
  truncate(length: number): void;
  /** Syncs in the background. Data written before the call is durable when `onDone` is called. */
  sync(onDone: OnSynced): void;
  /** The synchronous version of `sync`. */
  syncNow(): void;
  /**
   * Whether the file system supports `overwrite`, or null if that cannot be checked now. The file's
   * first block must have been written and synced.
   */
  canOverwrite(): boolean | null;
  /**
   * Writes the start of a buffer from `alignedBytes` in the background, past the page cache. Only
   * these bytes are durable when `onDone` is called. The range must consist of whole 4 KiB blocks
   * that have been written and synced before. Until then, the buffer must not change, and the file
   * must stay open and be changed only by other such writes, which end in any order.
   */
  overwrite(bytes: Uint8Array, length: number, position: number, onDone: OnSynced): void;
}

export interface AppendFile extends Disposable {
  write(text: string): void;
  readonly size: number;
}
