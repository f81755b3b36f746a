// Reads and writes a log's checkpoint, which speeds up recovery. It holds the state of the log and of its owner up to a position.
// The file is disposable: without it, recovery scans the whole log.

import { SequenceSet } from "../../base/sequence-set.ts";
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

/** Writes the checkpoint without syncing it, and returns the open file. Throws DiskError. */
export function writeCheckpoint(
  deps: LogDeps,
  path: string,
  checkpoint: LogCheckpoint,
  owned: readonly Uint8Array[],
  sealer: Sealer | null,
): DiskFile {
  const { disk, checksum } = deps;
  const file = disk.openFile(path, "create");
  const head = encode(checkpoint);
  const total = owned.reduce((sum, part) => sum + part.length, head.length);
  const writer = new ChunkedWriter(file, checksum, total, sealer);
  writer.write(head);
  for (const part of owned) {
    writer.write(part);
  }
  writer.end();
  return file;
}

/**
 * Reads the checkpoint and returns the result of `use`, which reads the owner's part. Returns null if the file is missing or
 * damaged. Throws DiskError.
 */
export function readCheckpoint<T>(
  deps: LogDeps,
  path: string,
  sealer: Sealer | null,
  use: (checkpoint: LogCheckpoint, owned: ChunkedReader) => T | null,
): T | null {
  const { disk, checksum } = deps;
  if (!disk.exists(path)) {
    return null;
  }
  using file = disk.openFile(path, "read");
  const reader = new ChunkedReader(file, checksum, sealer);
  const checkpoint = decode(reader);
  return checkpoint === null ? null : use(checkpoint, reader);
}

function encode(checkpoint: LogCheckpoint): Uint8Array {
  const numbers: number[] = [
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
  const { table, removed } = checkpoint;
  numbers.push(table.count);
  for (let entry = 0; entry < table.count; entry++) {
    numbers.push(table.firstOf(entry), table.offsetOf(entry));
  }
  const runs: number[] = [];
  removed.eachRun((first, last) => {
    runs.push(first, last);
    return true;
  });
  numbers.push(runs.length / pairNumbers);
  const bytes = new Uint8Array(8 + (numbers.length + runs.length) * 8);
  const view = new DataView(bytes.buffer);
  view.setBigUint64(0, checkpoint.salt, true);
  let at = 8;
  for (const list of [numbers, runs]) {
    for (const value of list) {
      writeUint64(view, at, value);
      at += 8;
    }
  }
  return bytes;
}

function decode(reader: ChunkedReader): LogCheckpoint | null {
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
  const removed = new SequenceSet();
  const runs = takeMany(reader, take(reader, 1)?.[0], pairNumbers);
  if (found !== version || summaries === null || entries === null || runs === null) {
    return null;
  }
  for (const [first = 0, entryOffset = 0] of entries) {
    table.add(first, entryOffset);
  }
  for (const [first = 0, last = 0] of runs) {
    removed.addRange(first, last);
  }
  const segments = summaries.map(summaryOf);
  return { salt: saltValue, segment, offset, nextSequence, removedBelow, segments, table, removed };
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
