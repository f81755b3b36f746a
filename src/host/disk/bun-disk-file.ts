// Implements positional file I/O with the synchronous calls of node:fs. A sync runs in the background, because its duration
// depends on the disk: in the kernel's queue if possible, and otherwise in the thread pool. Only a lone client's runs on the main thread.

import {
  closeSync,
  fdatasync,
  fdatasyncSync,
  fstatSync,
  ftruncateSync,
  openSync,
  readSync,
  writeSync,
  writevSync,
} from "node:fs";
import { lengthOfAll } from "../../base/lists.ts";
import type { DiskError } from "../../base/server-error.ts";
import type { DiskFile, FileAccess, OnSynced } from "../../ports/disk.ts";
import { exitingOnError } from "../fatal-errors.ts";
import type { OpenLimit } from "../open-limit.ts";
import { attempt, diskFailure, errnoName, failureOf } from "./disk-failure.ts";
import { type KernelSyncs, kernelSyncs, type OnResult } from "./kernel-syncs.ts";
import { type LoneClient, loneClient } from "./lone-client.ts";
import { pageCache } from "./page-cache.ts";

const flags: Readonly<Record<FileAccess, string>> = { read: "r", update: "r+", create: "w+" };
/** Message data is readable only by the file's owner. */
const fileMode = 0o600;
/**
 * A sync of more bytes uses the thread pool. The kernel's queue runs on the event loop's CPU, and writing many pages takes more
 * CPU time than the hand-off to another one.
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
  readonly path: string;
  readonly #limit: OpenLimit;
  readonly #kernel: KernelSyncs;
  readonly #lone: LoneClient;
  readonly #descriptor: number;
  /** False once the system has refused a read that does not wait. */
  #canReadCached = true;
  /**
   * Descriptors available for syncs. Concurrent syncs need one each, because the system reports a failure once per descriptor.
   */
  readonly #idle: Syncer[];
  readonly #waiting: OnSynced[] = [];
  /** The bytes written since the last sync began. */
  #unsyncedBytes = 0;
  #open = true;

  constructor(
    path: string,
    access: FileAccess,
    limit: OpenLimit,
    kernel: KernelSyncs = kernelSyncs,
    lone: LoneClient = loneClient,
  ) {
    this.#kernel = kernel;
    this.#lone = lone;
    this.path = path;
    this.#limit = limit;
    this.#descriptor = attempt("open", path, () => openSync(path, flags[access], fileMode));
    this.#idle = [this.#syncerOf(this.#descriptor)];
  }

  size(): number {
    return attempt("stat", this.path, () => fstatSync(this.#descriptor).size);
  }

  read(into: Uint8Array, start: number, length: number, position: number): number {
    let count = 0;
    try {
      while (count < length) {
        const got = readSync(
          this.#descriptor,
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
    const count = cache?.read(this.#descriptor, into, start, length, position) ?? -1;
    this.#canReadCached = count >= 0;
    return count >= 0 ? count : this.read(into, start, length, position);
  }

  load(position: number, length: number, aheadBytes: number, onDone: () => void): void {
    const cache = pageCache();
    if (cache === null) {
      setImmediate(exitingOnError, onDone);
    } else {
      cache.load(this.#descriptor, position, length, aheadBytes, onDone);
    }
  }

  write(bytes: Uint8Array, start: number, length: number, position: number): void {
    this.#unsyncedBytes += length;
    let count = 0;
    try {
      while (count < length) {
        count += writeSync(
          this.#descriptor,
          bytes,
          start + count,
          length - count,
          position + count,
        );
      }
    } catch (cause) {
      throw failureOf("write", this.path, cause);
    }
  }

  writeAll(parts: readonly Uint8Array[], position: number): void {
    let count: number;
    try {
      count = parts.length === 0 ? 0 : writevSync(this.#descriptor, parts, position);
    } catch (cause) {
      throw failureOf("write", this.path, cause);
    }
    this.#unsyncedBytes += count;
    if (count < lengthOfAll(parts)) {
      this.#writeRest(parts, position, count);
    }
  }

  truncate(length: number): void {
    attempt("truncate", this.path, () => ftruncateSync(this.#descriptor, length));
  }

  sync(onDone: OnSynced): void {
    const syncer = this.#idle.pop() ?? this.#another();
    if (syncer === null) {
      this.#waiting.push(onDone);
      return;
    }
    syncer.onDone = onDone;
    syncer.sinceMillis = performance.now();
    const mayBlock = this.#lone.onSyncStarted(syncer.sinceMillis);
    const isSmall = this.#unsyncedBytes <= maxKernelSyncBytes;
    this.#unsyncedBytes = 0;
    if (isSmall && mayBlock) {
      // The rest of the turn's work comes first, which includes writing to the sockets.
      queueMicrotask(syncer.block);
    } else if (!(isSmall && this.#kernel.start(syncer.descriptor, syncer.onKernelResult))) {
      fdatasync(syncer.descriptor, syncer.onPoolResult);
    }
  }

  syncNow(): void {
    attempt("sync", this.path, () => fdatasyncSync(this.#descriptor));
  }

  [Symbol.dispose](): void {
    if (this.#open) {
      this.#open = false;
      for (const { descriptor } of this.#idle) {
        closeSync(descriptor);
      }
      this.#limit.closed();
    }
  }

  #syncBlocking(descriptor: number): DiskError | null {
    try {
      fdatasyncSync(descriptor);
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

  /** Opens another descriptor for the file. Returns null if that fails or the path now refers to a different file. */
  #another(): Syncer | null {
    try {
      const descriptor = openSync(this.path, flags.update);
      const own = fstatSync(this.#descriptor, { bigint: true });
      const found = fstatSync(descriptor, { bigint: true });
      if (own.ino === found.ino && own.dev === found.dev) {
        return this.#syncerOf(descriptor);
      }
      closeSync(descriptor);
      this.#limit.closed();
      return null;
    } catch {
      return null;
    }
  }

  /** Completes a short write that wrote `taken` bytes. If the disk is full, writing the rest reports the error. */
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
