// Implements positional file I/O with the synchronous calls of node:fs. A sync runs in the
// background, because its duration depends on the disk: in the kernel's queue if possible, and
// otherwise in the thread pool. Only a lone client's runs on the main thread.

import {
  closeSync,
  constants,
  fstatSync,
  ftruncateSync,
  openSync,
  readSync,
  writeSync,
  writevSync,
} from "node:fs";
import { required } from "../../base/assert.ts";
import { lengthOfAll } from "../../base/lists.ts";
import type { DiskError } from "../../base/server-error.ts";
import type { DiskFile, FileAccess, OnSynced } from "../../ports/disk.ts";
import { exitingOnError } from "../fatal-errors.ts";
import type { OpenLimit } from "../open-limit.ts";
import { system } from "../system/system.ts";
import type { ChangeQueue } from "./change-queue.ts";
import { bypassesCache, directFlags, overwritesInPlace } from "./direct-writes.ts";
import { attempt, diskFailure, errnoName, failureOf } from "./disk-failure.ts";
import { startFileCall } from "./disk-threads.ts";
import { syncBlocking } from "./file-sync.ts";
import { type DirectWrite, type KernelSyncs, kernelSyncs, type OnResult } from "./kernel-syncs.ts";
import { type LoneClient, loneClient } from "./lone-client.ts";
import { pageCache } from "./page-cache.ts";

export const openFlags: Readonly<Record<FileAccess, number>> = {
  read: constants.O_RDONLY,
  update: constants.O_RDWR,
  create: constants.O_RDWR | constants.O_CREAT | constants.O_TRUNC,
};
/**
 * O_NOATIME. Recording the time of a read changes the file system's journal, which blocks on a
 * stalled disk.
 */
export const noAccessTime: number = system.isLinux ? 0o1000000 : 0;
/** Message data is readable only by the file's owner. */
export const fileMode = 0o600;
/**
 * A sync of more bytes uses the thread pool. The kernel's queue runs on the event loop's CPU, and
 * writing many pages takes more CPU time than the hand-off to another one.
 */
const maxKernelSyncBytes = 128 * 1024;

/** A descriptor with the state and the callbacks of its one running sync. */
interface Syncer {
  readonly descriptor: number;
  sinceMillis: number;
  onDone: OnSynced | null;
  readonly block: () => void;
  readonly onKernelResult: OnResult;
  readonly onPoolResult: (cause: unknown) => void;
}

export class BunDiskFile implements DiskFile {
  path: string;
  /** If set, it makes the calls that submit a direct write or close the file. */
  queue: ChangeQueue | null = null;
  /** See `ChangeQueue.mayWriteHere`. */
  tick = 0;
  isJournaled: boolean | null = null;
  readonly #limit: OpenLimit;
  readonly #kernel: KernelSyncs;
  readonly #lone: LoneClient;
  readonly descriptor: number;
  /** False once the system has refused a read that does not wait. */
  #canReadCached = true;
  /**
   * Descriptors available for syncs. Concurrent syncs need one each, because the system reports a
   * failure once per descriptor.
   */
  readonly #idle: Syncer[];
  readonly #waiting: OnSynced[] = [];
  /** The bytes written since the last sync began. */
  unsyncedBytes = 0;
  /**
   * The descriptor for direct writes. It is undefined until the first use, and null if it could not
   * be opened.
   */
  #direct: number | null | undefined;
  #canOverwrite = false;
  #open = true;

  /** `access` may be an open descriptor instead. */
  constructor(
    path: string,
    access: FileAccess | number,
    limit: OpenLimit,
    kernel: KernelSyncs = kernelSyncs,
    lone: LoneClient = loneClient,
  ) {
    this.#kernel = kernel;
    this.#lone = lone;
    this.path = path;
    this.#limit = limit;
    this.descriptor =
      typeof access === "number"
        ? access
        : attempt("open", path, () => openWithoutAccessTime(path, openFlags[access]));
    this.#idle = [this.#syncerOf(this.descriptor)];
  }

  size(): number {
    return attempt("stat", this.path, () => fstatSync(this.descriptor).size);
  }

  read(into: Uint8Array, start: number, length: number, position: number): number {
    let count = 0;
    try {
      while (count < length) {
        const got = readSync(
          this.descriptor,
          into,
          start + count,
          length - count,
          position + count,
        );
        if (got === 0) {
          break;
        }
        count += got;
      }
    } catch (cause) {
      throw failureOf("read", this.path, cause);
    }
    return count;
  }

  readCached(into: Uint8Array, start: number, length: number, position: number): number {
    const cache = this.#canReadCached ? pageCache() : null;
    const count = cache?.read(this.descriptor, into, start, length, position) ?? -1;
    this.#canReadCached = count >= 0;
    return count >= 0 ? count : this.read(into, start, length, position);
  }

  load(position: number, length: number, aheadBytes: number, onDone: () => void): void {
    const cache = pageCache();
    if (cache === null) {
      setImmediate(exitingOnError, onDone);
    } else {
      cache.load(this.descriptor, position, length, aheadBytes, onDone);
    }
  }

  write(bytes: Uint8Array, start: number, length: number, position: number): void {
    this.unsyncedBytes += length;
    let count = 0;
    try {
      while (count < length) {
        count += writeSync(this.descriptor, bytes, start + count, length - count, position + count);
      }
    } catch (cause) {
      throw failureOf("write", this.path, cause);
    }
  }

  writeAll(parts: readonly Uint8Array[], position: number): void {
    let count: number;
    try {
      count = parts.length === 0 ? 0 : writevSync(this.descriptor, parts, position);
    } catch (cause) {
      throw failureOf("write", this.path, cause);
    }
    this.unsyncedBytes += count;
    if (count < lengthOfAll(parts)) {
      this.#writeRest(parts, position, count);
    }
  }

  truncate(length: number): void {
    attempt("truncate", this.path, () => ftruncateSync(this.descriptor, length));
  }

  sync(onDone: OnSynced): void {
    const syncer = this.#idle.pop() ?? this.#another();
    if (syncer === null) {
      this.#waiting.push(onDone);
      return;
    }
    syncer.onDone = onDone;
    syncer.sinceMillis = performance.now();
    const mayBlock = this.#mayBlock(syncer.sinceMillis);
    const isSmall = this.unsyncedBytes <= maxKernelSyncBytes;
    this.unsyncedBytes = 0;
    if (isSmall && mayBlock) {
      // The rest of the turn's work comes first, which includes writing to the sockets.
      queueMicrotask(syncer.block);
    } else if (!(isSmall && this.#kernel.start(syncer.descriptor, syncer.onKernelResult))) {
      startFileCall("fdatasync", [syncer.descriptor], syncer.onPoolResult);
    }
  }

  syncNow(): void {
    attempt("sync", this.path, () => syncBlocking("fdatasync", this.descriptor));
  }

  canOverwrite(): boolean | null {
    if (this.#direct === undefined) {
      if (!this.#limit.hasFree()) {
        return null;
      }
      this.#direct = overwritesInPlace(this.path) ? this.#reopen(directFlags) : null;
      this.#canOverwrite = this.#direct !== null && bypassesCache(this.#direct);
    }
    // The thread pool alone has too few threads for overlapping writes.
    return this.#canOverwrite && !this.#kernel.isUnavailable;
  }

  overwrite(bytes: Uint8Array, length: number, position: number, onDone: OnSynced): void {
    const descriptor = required(this.#direct, "the file takes no direct writes");
    const request = { bytes, length, position };
    const sinceMillis = performance.now();
    const end: OnSynced = (failure) => {
      const now = performance.now();
      this.#lone.onSyncEnded(now, now - sinceMillis);
      if (failure?.code === "EINVAL") {
        this.#overwriteBuffered(request, onDone);
      } else {
        onDone(failure);
      }
    };
    const onWritten = (cause: unknown, count: number): void =>
      exitingOnError(() =>
        end(!cause && count === length ? null : failureOf("write", this.path, cause)),
      );
    const onResult: OnResult = (errno) =>
      end(errno === 0 ? null : diskFailure("write", this.path, errnoName(errno)));
    // Submitting blocks while the device's queue is full, which is likely during a stall.
    const maySubmit = !this.#lone.isDiskStalled(sinceMillis);
    const isSmall = length <= maxKernelSyncBytes;
    const usePool = (): void =>
      startFileCall("write", [descriptor, bytes, 0, length, position], onWritten);
    const { queue } = this;
    if (this.#mayBlock(sinceMillis) && isSmall) {
      queueMicrotask(() => onWritten(...writeBlocking(descriptor, request)));
    } else if (queue !== null && !(maySubmit && isSmall && queue.mayWriteHere(this))) {
      this.#kernel.startThrough(queue, descriptor, request, onResult, usePool);
    } else if (!(maySubmit && this.#kernel.start(descriptor, onResult, request))) {
      usePool();
    }
  }

  [Symbol.dispose](): void {
    if (this.#open) {
      this.#open = false;
      if (typeof this.#direct === "number") {
        this.#close(this.#direct);
      }
      for (const { descriptor } of this.#idle) {
        this.#close(descriptor);
      }
    }
  }

  /**
   * Records the start of a sync. After a pause, even a lone client's does not block, because the
   * disk may have stalled meanwhile.
   */
  #mayBlock(nowMillis: number): boolean {
    return this.#lone.onSyncStarted(nowMillis) && this.queue?.hasJustSynced !== false;
  }

  /**
   * Closing may free blocks. Its errors are ignored by the queue, because durable data has been
   * synced before.
   */
  #close(descriptor: number): void {
    if (this.queue?.isResponsive === false) {
      this.queue.call(["close", descriptor], () => this.#limit.closed());
    } else {
      closeSync(descriptor);
      this.#limit.closed();
    }
  }

  /** Repeats a direct write that the file system has refused. */
  #overwriteBuffered({ bytes, length, position }: DirectWrite, onDone: OnSynced): void {
    this.#canOverwrite = false;
    try {
      this.write(bytes, 0, length, position);
    } catch (cause) {
      onDone(failureOf("write", this.path, cause));
      return;
    }
    this.sync(onDone);
  }

  #syncBlocking(descriptor: number): DiskError | null {
    try {
      syncBlocking("fdatasync", descriptor);
      return null;
    } catch (cause) {
      return failureOf("sync", this.path, cause);
    }
  }

  #syncerOf(descriptor: number): Syncer {
    const end: OnSynced = (failure) => this.#onEnded(syncer, failure);
    const syncer: Syncer = {
      descriptor,
      sinceMillis: 0,
      onDone: null,
      block: () => exitingOnError(() => end(this.#syncBlocking(descriptor))),
      onKernelResult: (errno) =>
        end(errno === 0 ? null : diskFailure("sync", this.path, errnoName(errno))),
      onPoolResult: (cause) => {
        const isDone = cause === null || cause === undefined;
        exitingOnError(() => end(isDone ? null : failureOf("sync", this.path, cause)));
      },
    };
    return syncer;
  }

  #onEnded(syncer: Syncer, failure: DiskError | null): void {
    const { onDone, sinceMillis } = syncer;
    const now = performance.now();
    syncer.onDone = null;
    this.#lone.onSyncEnded(now, now - sinceMillis);
    this.#idle.push(syncer);
    const next = this.#waiting.shift();
    if (next !== undefined) {
      this.sync(next);
    }
    onDone?.(failure);
  }

  #another(): Syncer | null {
    const descriptor = this.#reopen(openFlags.update);
    return descriptor === null ? null : this.#syncerOf(descriptor);
  }

  /**
   * Opens another descriptor for the file. Returns null if that fails or the path now refers to a
   * different file.
   */
  #reopen(flags: number): number | null {
    try {
      const descriptor = openWithoutAccessTime(this.path, flags);
      const own = fstatSync(this.descriptor, { bigint: true });
      const found = fstatSync(descriptor, { bigint: true });
      if (own.ino === found.ino && own.dev === found.dev) {
        return descriptor;
      }
      closeSync(descriptor);
      this.#limit.closed();
      return null;
    } catch {
      return null;
    }
  }

  /**
   * Completes a short write that wrote `taken` bytes. If the disk is full, writing the rest reports
   * the error.
   */
  #writeRest(parts: readonly Uint8Array[], position: number, taken: number): void {
    let before = 0;
    for (const part of parts) {
      const skipped = Math.min(Math.max(taken - before, 0), part.length);
      if (skipped < part.length) {
        this.write(part, skipped, part.length - skipped, position + before + skipped);
      }
      before += part.length;
    }
  }
}

function openWithoutAccessTime(path: string, flags: number): number {
  try {
    return openSync(path, flags | noAccessTime, fileMode);
  } catch (cause) {
    // Only the file's owner may use the flag.
    if (failureOf("open", path, cause).code !== "EPERM") {
      throw cause;
    }
    return openSync(path, flags, fileMode);
  }
}

function writeBlocking(
  descriptor: number,
  { bytes, length, position }: DirectWrite,
): [cause: unknown, count: number] {
  try {
    return [null, writeSync(descriptor, bytes, 0, length, position)];
  } catch (cause) {
    return [cause, 0];
  }
}
