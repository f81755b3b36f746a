// Reads and writes a log's checkpoint, which speeds up recovery. It contains the state of the log
// and of its owner up to a position. The file is disposable: without it, recovery scans the whole
// log.

import type { ByteSnapshot } from "../../base/byte-snapshot.ts";
import type { Gradual } from "../../base/gradual.ts";
import { lengthOfAll } from "../../base/lists.ts";
import { SequenceSet } from "../../base/sequence-set.ts";
import { failureOf } from "../../base/server-error.ts";
import type { DiskFile } from "../../ports/disk.ts";
import type { Sealer } from "../crypto/sealing.ts";
import { ChunkedReader, ChunkedWriter } from "../file/chunked-file.ts";
import { SegmentTable } from "../segment/segment-table.ts";
import type { LogDeps } from "./log-deps.ts";
import type { LogCheckpoint, SegmentSummary } from "./log-recovery.ts";
import { readUint64, writeUint64 } from "./record.ts";

const version = 1;
const summaryNumbers = 8;
const pairNumbers = 2;
/** A higher row count is treated as corruption, because that many rows would be read. */
const maxCount = 1 << 26;
/** The runs of removed sequences that one step encodes or decodes. */
const stepRuns = 16_384;
const runBytes: number = pairNumbers * 8;

/**
 * The file is synced after this many bytes, so that syncs of the log never wait for much more.
 * Writing pauses meanwhile, because ext4 blocks a write while a sync allocates blocks for the same
 * file.
 */
const maxUnsyncedBytes = 1 << 24;
/** The bytes that a turn writes while the log is being closed. */
const finalStepBytes = 1 << 23;

/** Writes a checkpoint in steps. No method throws; a disk error is the result of the final sync. */
export class CheckpointWriter {
  /** True once there is nothing more to write. */
  isWritten = false;
  readonly #deps: LogDeps;
  readonly #content: ByteSnapshot;
  /** An undefined part ends the step. */
  readonly #parts: Iterator<Uint8Array | undefined>;
  #file: DiskFile | null = null;
  #chunks: ChunkedWriter | null = null;
  /** The unwritten rest of the current part. */
  #part: Uint8Array = new Uint8Array(0);
  #unsyncedBytes = 0;
  #isSyncing = false;
  #afterSync: (() => void) | null = null;
  #isEnding = false;
  #failure: string | null = null;

  /** Takes ownership of `owned`, the owner's part of the checkpoint. */
  constructor(
    deps: LogDeps,
    path: string,
    checkpoint: LogCheckpoint,
    owned: ByteSnapshot,
    sealer: Sealer | null,
  ) {
    this.#deps = deps;
    this.#content = owned;
    this.#parts = this.#partsOf(encodeHead(checkpoint), checkpoint.removed.copy(), sealer);
    this.#attempt(() => {
      this.#file = deps.disk.openFile(path, "create");
    });
  }

  *#partsOf(
    head: Uint8Array,
    removed: SequenceSet,
    sealer: Sealer | null,
  ): Iterator<Uint8Array | undefined> {
    const own = [head, ...(yield* encodeRuns(removed))];
    const length = lengthOfAll(own) + this.#content.byteLength;
    this.#chunks = this.#file && new ChunkedWriter(this.#file, this.#deps.checksum, length, sealer);
    yield* own;
    yield* this.#content.parts();
  }

  /** Writes up to `maxBytes`. If more is left, returns true and calls `onReady` in a later turn. */
  write(maxBytes: number, onReady: () => void): boolean {
    this.#attempt(() => this.#writeSome(maxBytes));
    if (this.isWritten) {
      return false;
    }
    if (this.#unsyncedBytes < maxUnsyncedBytes) {
      this.#deps.timers.endOfTurn(onReady);
    } else {
      this.#startSync();
      this.#whenIdle(() => this.#deps.timers.endOfTurn(onReady));
    }
    return true;
  }

  /** Syncs and closes the written file. Only the first call has an effect. */
  sync(onDone: (failure: string | null) => void): void {
    if (this.#isEnding) {
      return;
    }
    this.#isEnding = true;
    this.#whenIdle(() => {
      this.#startSync();
      this.#whenIdle(() => {
        this.#close();
        onDone(this.#failure);
      });
    });
  }

  /**
   * Writes the rest and syncs it. Other streams are served during the syncs in between. Resolves to
   * the reason for a failure, or null.
   */
  async complete(): Promise<string | null> {
    this.#attempt(() => this.#writeSome(finalStepBytes));
    while (!this.isWritten) {
      this.#startSync();
      await new Promise<void>((resolve) => this.#whenIdle(resolve));
      this.#attempt(() => this.#writeSome(finalStepBytes));
    }
    return new Promise((resolve) => this.sync(resolve));
  }

  /**
   * Closes the file. No earlier callback is called afterwards, except an `onReady` that is already
   * scheduled.
   */
  abandon(): Promise<void> {
    this.#endWriting();
    return new Promise((resolve) =>
      this.#whenIdle(() => {
        this.#close();
        resolve();
      }),
    );
  }

  #writeSome(maxBytes: number): void {
    for (let left = maxBytes; left > 0 && !this.isWritten;) {
      if (this.#part.length === 0 && !this.#nextPart()) {
        return;
      }
      const count = Math.min(left, this.#part.length);
      this.#chunks?.write(this.#part.subarray(0, count));
      this.#part = this.#part.subarray(count);
      this.#unsyncedBytes += count;
      left -= count;
    }
  }

  /** Returns false if this step must end. */
  #nextPart(): boolean {
    const next = this.#parts.next();
    if (next.done === true) {
      this.#chunks?.end();
      this.#endWriting();
    }
    this.#part = next.value ?? this.#part;
    return next.value !== undefined;
  }

  #endWriting(): void {
    this.isWritten = true;
    this.#content[Symbol.dispose]();
  }

  #startSync(): void {
    this.#unsyncedBytes = 0;
    if (this.#file === null || this.#failure !== null) {
      return;
    }
    this.#isSyncing = true;
    this.#file.sync((failure) => {
      const next = this.#afterSync;
      this.#failure ??= failure?.message ?? null;
      this.#isSyncing = false;
      this.#afterSync = null;
      next?.();
    });
  }

  /** Runs the action once no sync is in progress. It replaces an action that is still waiting. */
  #whenIdle(action: () => void): void {
    if (this.#isSyncing) {
      this.#afterSync = action;
    } else {
      action();
    }
  }

  #close(): void {
    this.#file?.[Symbol.dispose]();
    this.#file = null;
  }

  #attempt(work: () => void): void {
    this.#failure ??= failureOf(work)?.message ?? null;
    if (this.#failure !== null) {
      this.#endWriting();
    }
  }
}

/**
 * Reads the checkpoint and returns the result of `use`, which reads the owner's part. Returns null
 * if the file is missing or damaged. Throws DiskError.
 */
export function* readCheckpoint<T>(
  deps: LogDeps,
  path: string,
  sealer: Sealer | null,
  use: (checkpoint: LogCheckpoint, owned: ChunkedReader) => Gradual<T | null>,
): Gradual<T | null> {
  const { disk, checksum } = deps;
  if (!disk.exists(path)) {
    return null;
  }
  using file = disk.openFile(path, "read");
  const reader = new ChunkedReader(file, checksum, sealer);
  const checkpoint = yield* decode(reader);
  return checkpoint === null ? null : yield* use(checkpoint, reader);
}

function encodeHead(checkpoint: LogCheckpoint): Uint8Array {
  const numbers: number[] = [
    // The salt.
    0,
    version,
    checkpoint.segment,
    checkpoint.offset,
    checkpoint.nextSequence,
    checkpoint.removedBelow,
    checkpoint.segments.length,
  ];
  for (const summary of checkpoint.segments) {
    numbers.push(summary.number, summary.lastNumber, summary.isSealed ? 1 : 0);
    numbers.push(summary.firstSequence, summary.lastSequence, summary.end);
    numbers.push(summary.live, summary.liveBytes);
  }
  const { table } = checkpoint;
  numbers.push(table.count);
  for (let entry = 0; entry < table.count; entry++) {
    numbers.push(table.firstOf(entry), table.offsetOf(entry));
  }
  const bytes = bytesOf(numbers);
  new DataView(bytes.buffer).setBigUint64(0, checkpoint.salt, true);
  return bytes;
}

/** Returns the number of runs, followed by the first and last sequence of each. */
function* encodeRuns(removed: SequenceSet): Gradual<readonly Uint8Array[]> {
  const pages: Uint8Array[] = [];
  for (let from = 0; ; yield) {
    const runs: number[] = [];
    removed.eachRun((first, last) => runs.push(first, last) < stepRuns * pairNumbers, from);
    pages.push(bytesOf(runs));
    if (runs.length < stepRuns * pairNumbers) {
      return [bytesOf([lengthOfAll(pages) / runBytes]), ...pages];
    }
    from = (runs.at(-1) ?? 0) + 1;
  }
}

function bytesOf(numbers: readonly number[]): Uint8Array {
  const view = new DataView(new ArrayBuffer(numbers.length * 8));
  for (let at = 0; at < numbers.length; at++) {
    writeUint64(view, at * 8, numbers[at] ?? 0);
  }
  return new Uint8Array(view.buffer);
}

function* decodeRuns(reader: ChunkedReader): Gradual<SequenceSet | null> {
  const [count = Number.POSITIVE_INFINITY] = take(reader, 1) ?? [];
  const removed = new SequenceSet();
  for (let left = count; left > 0; left -= stepRuns) {
    const runs = count > maxCount ? null : take(reader, Math.min(left, stepRuns) * pairNumbers);
    if (runs === null) {
      return null;
    }
    for (let at = 0; at < runs.length; at += pairNumbers) {
      removed.addRange(runs[at] ?? 0, runs[at + 1] ?? 0);
    }
    yield;
  }
  return removed;
}

function* decode(reader: ChunkedReader): Gradual<LogCheckpoint | null> {
  const salt = reader.take(8);
  if (salt === null) {
    return null;
  }
  const saltValue = new DataView(salt.buffer, salt.byteOffset).getBigUint64(0, true);
  const [found, segment = 0, offset = 0, nextSequence = 0, removedBelow = 0, count] =
    take(reader, 6) ?? [];
  const summaries = takeMany(reader, count, summaryNumbers);
  const table = new SegmentTable();
  const entries = takeMany(reader, take(reader, 1)?.[0], pairNumbers);
  if (found !== version || summaries === null || entries === null) {
    return null;
  }
  for (const [first = 0, entryOffset = 0] of entries) {
    table.add(first, entryOffset);
  }
  const removed = yield* decodeRuns(reader);
  const segments = summaries.map(summaryOf);
  return (
    removed && {
      salt: saltValue,
      segment,
      offset,
      nextSequence,
      removedBelow,
      segments,
      table,
      removed,
    }
  );
}

function summaryOf(numbers: readonly number[]): SegmentSummary {
  const [number = 0, lastNumber = 0, sealed = 0, firstSequence = 0] = numbers;
  const [lastSequence = 0, end = 0, live = 0, liveBytes = 0] = numbers.slice(4);
  const isSealed = sealed === 1;
  return { number, lastNumber, isSealed, firstSequence, lastSequence, end, live, liveBytes };
}

function take(reader: ChunkedReader, count: number): number[] | null {
  const bytes = reader.take(count * 8);
  if (bytes === null) {
    return null;
  }
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  return Array.from({ length: count }, (_, index) => readUint64(view, index * 8));
}

function takeMany(
  reader: ChunkedReader,
  count: number | undefined,
  width: number,
): number[][] | null {
  if (count === undefined || count > maxCount) {
    return null;
  }
  const rows: number[][] = [];
  for (let row = 0; row < count; row++) {
    const numbers = take(reader, width);
    if (numbers === null) {
      return null;
    }
    rows.push(numbers);
  }
  return rows;
}
