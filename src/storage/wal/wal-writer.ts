// Writes the batches of the Raft journal or the redo log, and confirms them in order. Batches that
// overwrite allocated blocks are direct writes, of which several may be in flight. Any other batch
// is written through the page cache and synced, and runs alone.

import { assert } from "../../base/assert.ts";
import { lengthOfAll } from "../../base/lists.ts";
import { failureOf } from "../../base/server-error.ts";
import type { DiskFile, OnSynced } from "../../ports/disk.ts";
import { failureReasonOf } from "../contained-bug.ts";
import type { WatchedSync } from "../file/disk-progress.ts";
import type { LogDeps } from "../log/log-deps.ts";
import { BatchPace, zeroParts } from "../log/write-ahead.ts";
import { DevicePace, minOverlapMillis } from "./device-pace.ts";
import type { WalFile } from "./wal-file.ts";
import { blockContentBytes, stamp, stampedLength, walBlockBytes } from "./wal-format.ts";

/** A larger direct write could fill the device's queue, and submitting it would then block. */
const maxDirectBytes = 2 * 1024 * 1024;
/** Limits the buffers that are kept for later writes. It fits that of an 8 MiB message. */
const maxIdleBufferBytes = 13 * 1024 * 1024;
/** The latency of a write up to this size hardly depends on the bandwidth. */
const smallBytes = 32 * 1024;
/**
 * Zeros are written ahead of frequent batches in growing steps. The longer a device's latency, the
 * larger the last step.
 */
const zeroStep = {
  first: 32 * 1024,
  slow: 1 << 18,
  usual: 1 << 20,
  perMilli: 1 << 19,
  max: 1 << 24,
} as const;
/** A step of zeros must have space for this many batches. */
const minBatchesPerStep = 4;

export interface WalOwner {
  /** Reports that the oldest unconfirmed batch is durable. */
  onDurable(): void;
  /**
   * Reports that no further batch will be confirmed, once no write is in flight. Called at most
   * once, and never within `append`.
   */
  onFailed(reason: string): void;
  /**
   * Called before a sync, while no direct write is in flight for which a change of the file's
   * length would wait.
   */
  beforeSync?(opened: DiskFile, file: WalFile): void;
}

interface WriteBuffer {
  readonly bytes: Uint8Array;
  readonly view: DataView;
}

interface Write extends WatchedSync {
  /**
   * A part is a piece of a batch other than its last. A probe is an empty batch that measures the
   * device's latency.
   */
  readonly kind: "batch" | "part" | "probe";
  readonly file: WalFile;
  readonly buffer: WriteBuffer;
  readonly position: number;
  readonly length: number;
  state: "waiting" | "direct" | "buffered" | "done";
  sinceMillis: number;
  /** The number of zeros that were written after it. */
  zeroBytes: number;
}

export class WalWriter {
  readonly #deps: LogDeps;
  readonly #directory: string;
  readonly #fileBytes: number;
  readonly #owner: WalOwner;
  readonly #device: DevicePace = new DevicePace();
  readonly #pace: BatchPace = new BatchPace();
  /**
   * The unconfirmed writes, oldest first. They start in this order. Owners bound it by waiting for
   * `hasRoom`.
   */
  readonly #writes: Write[] = [];
  #running = 0;
  #buffers: WriteBuffer[] = [];
  #bufferBytes = 0;
  #zeroBytes: number = zeroStep.first;
  /** The moving average of the length of writes. */
  #meanBytes = 0;
  #isDirectRefused = false;
  #failure: string | null = null;
  #isReported = false;
  readonly #onIdle: (() => void)[] = [];

  /** No zeros are written beyond `fileBytes`, at which the owner starts another file. */
  constructor(deps: LogDeps, directory: string, fileBytes: number, owner: WalOwner) {
    this.#deps = deps;
    this.#directory = directory;
    this.#fileBytes = Math.ceil(fileBytes / walBlockBytes) * walBlockBytes;
    this.#owner = owner;
  }

  /**
   * False while the owner should collect changes for a larger batch. One of its callbacks follows.
   */
  get hasRoom(): boolean {
    const last = this.#writes.at(-1)?.state;
    return last !== "waiting" && last !== "buffered" && this.#writes.length < this.#device.depth;
  }

  /** The device's latency without a queue, or null if it has not been measured. */
  get baseMillis(): number | null {
    return this.#device.baseMillis;
  }

  /**
   * True unless the device has turned out to be fast, to be saturated, or to take no direct writes.
   */
  get isLatencyBound(): boolean {
    return (
      !this.#isDirectRefused &&
      (this.#device.baseMillis ?? minOverlapMillis) >= minOverlapMillis &&
      !this.#device.isSaturated(this.#deps.clock.monotonicMillis())
    );
  }

  /**
   * Copies a batch, and writes it at the end of `file`. A new file appears only after all earlier
   * batches are durable. If `isLast` is false, the next call continues the batch, and the parts
   * must fill whole blocks.
   */
  append(file: WalFile, parts: readonly Uint8Array[], isLast = true): void {
    const length = lengthOfAll(parts);
    assert(isLast || length % blockContentBytes === 0, "a batch would have padding inside");
    const isBetweenBatches = file.durableEnd === file.end && file.isListed;
    if (
      length > smallBytes &&
      this.#device.needsProbe &&
      isBetweenBatches &&
      !this.#isDirectRefused &&
      file.end < file.allocatedEnd
    ) {
      this.#add("probe", file, [], 0);
    }
    this.#add(isLast ? "batch" : "part", file, parts, length);
    this.#startWaiting();
  }

  /** Starts and confirms no more writes, as after a disk error. */
  fail(reason: string): void {
    this.#failure ??= reason;
    this.#deps.timers.endOfTurn(() => this.#reportIfIdle());
  }

  /** Releases the buffers that no write is using. */
  trim(): void {
    this.#buffers = [];
    this.#bufferBytes = 0;
  }

  /** Resolves when no write is in flight. */
  idle(): Promise<void> {
    return this.#running === 0
      ? Promise.resolve()
      : new Promise((resolve) => this.#onIdle.push(resolve));
  }

  #add(kind: Write["kind"], file: WalFile, parts: readonly Uint8Array[], bytes: number): void {
    assert(file.end >= file.durableEnd, "a batch would overwrite durable ones");
    const length = stampedLength(bytes);
    const buffer = this.#takeBuffer(length);
    let at = 0;
    for (const part of parts) {
      buffer.bytes.set(part, at);
      at += part.length;
    }
    stamp(buffer.bytes, buffer.view, bytes, file, kind !== "part");
    this.#writes.push({
      kind,
      file,
      buffer,
      position: file.end,
      length,
      state: "waiting",
      sinceMillis: 0,
      zeroBytes: 0,
      dueMillis: 0,
      syncBytes: 0,
    });
    file.end += length;
    this.#meanBytes += (length - this.#meanBytes) / 8;
  }

  #takeBuffer(length: number): WriteBuffer {
    for (let kept = this.#buffers.pop(); kept !== undefined; kept = this.#buffers.pop()) {
      this.#bufferBytes -= kept.bytes.length;
      if (kept.bytes.length >= length) {
        return kept;
      }
    }
    const bytes = this.#deps.disk.alignedBytes(Math.ceil(1.5 * length));
    return { bytes, view: new DataView(bytes.buffer, bytes.byteOffset, bytes.length) };
  }

  #startWaiting(): void {
    for (const write of this.#writes) {
      if (write.state === "waiting" && this.#failure === null) {
        this.#start(write);
      }
      if (write.state === "waiting" || write.state === "buffered") {
        return;
      }
    }
  }

  /** Leaves the write waiting if it must run alone and is not the oldest. */
  #start(write: Write): void {
    const { files, timers, log } = this.#deps;
    try {
      if (this.#canBeDirect(write)) {
        const opened = files.pin(write.file.path);
        this.#begin(write, "direct");
        opened.overwrite(write.buffer.bytes, write.length, write.position, (failure) => {
          files.unpin(opened);
          this.#end(write, failure?.message ?? null);
        });
      } else if (write === this.#writes[0]) {
        this.#begin(write, "buffered");
        this.#writeBuffered(write);
      }
    } catch (error) {
      if (write.state === "waiting") {
        this.#begin(write, "buffered");
      }
      this.#failure = failureReasonOf(error, log, write.file.path);
      timers.endOfTurn(() => this.#end(write, null));
    }
  }

  /** Throws DiskError. */
  #canBeDirect(write: Write): boolean {
    const { kind, file, position, length } = write;
    // The earlier parts of a batch are in the page cache, and need the sync of its last one.
    const followsPart = write === this.#writes[0] && position > file.durableEnd;
    if (kind === "part" || followsPart || !file.isListed) {
      return false;
    }
    const canOverwrite = file.open(this.#deps).canOverwrite();
    // After a refusal, a single log stops using the redo log, and no later write may come to
    // correct it.
    this.#isDirectRefused = canOverwrite === null ? this.#isDirectRefused : !canOverwrite;
    return (
      canOverwrite === true && length <= maxDirectBytes && position + length <= file.allocatedEnd
    );
  }

  #begin(write: Write, state: "direct" | "buffered"): void {
    write.state = state;
    write.sinceMillis = this.#deps.clock.monotonicMillis();
    this.#running++;
    if (write.kind !== "part") {
      write.syncBytes =
        write.position +
        write.length -
        (state === "direct" ? write.position : write.file.durableEnd);
      this.#deps.progress.begin(write);
    }
    if (write.kind === "batch") {
      this.#pace.note(write.sinceMillis, this.baseMillis ?? 0);
      this.#deps.group.onSyncStarted();
    }
  }

  /** Throws DiskError. */
  #writeBuffered(write: Write): void {
    const { kind, file, buffer, position, length } = write;
    const { timers } = this.#deps;
    assert(this.#running === 1, "a buffered write overlaps another write");
    const opened = file.open(this.#deps);
    opened.write(buffer.bytes, 0, length, position);
    const isGrowing = position + length > file.allocatedEnd;
    file.allocatedEnd = Math.max(file.allocatedEnd, position + length);
    if (kind === "part") {
      timers.endOfTurn(() => this.#end(write, null));
      return;
    }
    if (isGrowing) {
      this.#preallocate(opened, write);
      write.zeroBytes = file.allocatedEnd - position - length;
    }
    this.#owner.beforeSync?.(opened, file);
    let isStarting = true;
    this.#sync(file, (failure) => {
      if (isStarting) {
        timers.endOfTurn(() => this.#end(write, failure?.message ?? null));
      } else {
        this.#end(write, failure?.message ?? null);
      }
    });
    isStarting = false;
  }

  #preallocate(opened: DiskFile, { file, position, length, sinceMillis }: Write): void {
    if (!this.#pace.isFrequent || this.#deps.space.isLow) {
      this.#zeroBytes = zeroStep.first;
      return;
    }
    const { baseMillis } = this.#device;
    const forLatency = Math.floor(baseMillis ?? 0) * zeroStep.perMilli;
    const isSlow = this.#device.hasLowBandwidth && this.#device.isSaturated(sinceMillis);
    const maxStep = isSlow
      ? zeroStep.slow
      : Math.min(zeroStep.max, Math.max(zeroStep.usual, forLatency));
    // A bulk load has small batches between its large ones.
    const meanBytes = Math.round(this.#meanBytes / walBlockBytes) * walBlockBytes;
    const batchBytes = Math.max(meanBytes, position + length - file.durableEnd);
    const minStep = minBatchesPerStep * batchBytes;
    let step = 0;
    if (batchBytes <= smallBytes || (minStep <= maxStep && this.isLatencyBound)) {
      step = Math.min(maxStep, Math.max(minStep, this.#zeroBytes));
      this.#zeroBytes = 4 * step;
    } else if (baseMillis === null && !this.#isDirectRefused) {
      // Space for a probe.
      step = walBlockBytes;
    }
    const count = Math.min(step, this.#fileBytes - file.allocatedEnd);
    // A full disk may refuse the zeros, and still have space for batches.
    if (
      count > 0 &&
      failureOf(() => opened.writeAll(zeroParts(count), file.allocatedEnd)) === null
    ) {
      file.allocatedEnd += count;
    }
  }

  /**
   * Syncs the file, and its name if that is new. After a failure, `onDone` may be called at once.
   */
  #sync(file: WalFile, onDone: OnSynced): void {
    const { gate, files, directories } = this.#deps;
    const onSynced: OnSynced = (syncFailure) => {
      if (syncFailure !== null || file.isListed || this.#failure !== null) {
        onDone(syncFailure);
        return;
      }
      const failure =
        file.currentPath === file.path ? null : failureOf(() => file.takeName(this.#deps));
      if (failure === null) {
        directories.sync(this.#directory, onDone);
      } else {
        onDone(failure);
      }
    };
    gate.run((onEnded) => files.sync(file.currentPath, onEnded), onSynced);
  }

  #end(write: Write, failure: string | null): void {
    const { clock, group } = this.#deps;
    const nowMillis = clock.monotonicMillis();
    this.#running--;
    if (write.kind !== "part") {
      this.#deps.progress.end(write);
    }
    this.#failure ??= failure;
    if (write.state === "direct") {
      this.#device.note(nowMillis - write.sinceMillis, nowMillis, this.#running === 0);
    } else if (write.kind === "batch") {
      const bytes = write.length + write.zeroBytes;
      this.#device.noteSynced(bytes, nowMillis - write.sinceMillis, nowMillis);
    }
    if (write.kind === "batch") {
      group.onSyncEnded();
      group.syncTimes.add(nowMillis - write.sinceMillis);
    }
    write.state = "done";
    if (this.#bufferBytes + write.buffer.bytes.length <= maxIdleBufferBytes) {
      this.#bufferBytes += write.buffer.bytes.length;
      this.#buffers.push(write.buffer);
    }
    this.#confirm();
    this.#reportIfIdle();
  }

  #reportIfIdle(): void {
    if (this.#running > 0) {
      return;
    }
    if (this.#failure !== null && !this.#isReported) {
      this.#isReported = true;
      this.#owner.onFailed(this.#failure);
    }
    while (this.#onIdle.length > 0) {
      this.#onIdle.pop()?.();
    }
  }

  #confirm(): void {
    const writes = this.#writes;
    let batches = 0;
    while (this.#failure === null && writes[0]?.state === "done") {
      const { kind, file, position, length } = writes[0];
      writes.shift();
      if (kind !== "part") {
        file.durableEnd = position + length;
        file.isListed = true;
      }
      batches += kind === "batch" ? 1 : 0;
    }
    // The device works on the next writes while the owner is notified.
    this.#startWaiting();
    for (; batches > 0; batches--) {
      this.#owner.onDurable();
    }
  }
}
