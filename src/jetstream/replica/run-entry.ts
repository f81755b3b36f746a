// Encodes and decodes a run: consecutive messages without headers in one log entry. Adjacent messages on the same subject share
// one copy of it, and both the leader and the followers store them as a batch.

import type { VarintReader } from "../../base/varint-reader.ts";
import type { VarintWriter } from "../../base/varint-writer.ts";
import { DraftRun, type PublishRows } from "../stream/publish/draft-run.ts";

/** A run that claims more messages than this is malformed. */
const maxCount = 1_000_000;

/** The run must be rewound before the call, and is rewound again afterwards. */
export function writeRun(writer: VarintWriter, run: DraftRun): void {
  const { total, firstSequence, firstMicros } = run;
  writer.number(total);
  writer.number(firstSequence);
  writer.number(firstMicros);
  while (run.next()) {
    writer.text(run.subject);
    writer.number(run.count);
    for (let index = 0; index < run.count; index++) {
      const { bodyBytes, bodyStart, bodyLength } = run.select(index);
      writer.range(bodyBytes, bodyStart, bodyLength);
    }
  }
  run.rewind();
}

/** `bytes` must be the buffer that `reader` reads. Returns null if the run is malformed. */
export function readRun(reader: VarintReader, bytes: Uint8Array): DraftRun | null {
  const [total, firstSequence, firstMicros] = [reader.number(), reader.number(), reader.number()];
  // Every message takes at least one byte, for its length.
  if (total === 0 || total > Math.min(maxCount, reader.bytesLeft)) {
    return null;
  }
  const rows = new EntryRows(bytes, total);
  while (rows.count < total && !reader.isBroken) {
    rows.read(reader);
  }
  if (reader.isBroken) {
    return null;
  }
  const run = new DraftRun(rows, (row) => rows.subjectAt(row));
  run.begin(0, total, firstSequence, firstMicros);
  return run;
}

/** Consecutive messages on one subject. */
interface SubjectRows {
  readonly subject: string;
  readonly count: number;
  readonly bodyBytes: number;
}

class EntryRows implements PublishRows {
  readonly bytes: Uint8Array;
  /** The number of messages read so far. */
  count = 0;
  /** Two numbers for each body: its offset and its length. */
  readonly #bodies: Int32Array;
  /** The groups of messages on one subject, keyed by their first row. */
  readonly #subjects: Map<number, SubjectRows> = new Map();

  constructor(bytes: Uint8Array, total: number) {
    this.bytes = bytes;
    this.#bodies = new Int32Array(total * 2);
  }

  /** Reads the next group of messages on one subject. */
  read(reader: VarintReader): void {
    const first = this.count;
    const subject = reader.text();
    const count = reader.number();
    if (count === 0 || count > this.#bodies.length / 2 - first) {
      reader.isBroken = true;
      return;
    }
    const bodyBytes = reader.skipRanges(count, this.#bodies, first * 2);
    this.#subjects.set(first, { subject, count, bodyBytes });
    this.count += count;
  }

  subjectAt(row: number): string {
    return this.#subjects.get(row)?.subject ?? "";
  }

  sameSubject(row: number, max: number): number {
    return Math.min(this.#subjects.get(row)?.count ?? 1, max);
  }

  headerStart(): number {
    return 0;
  }

  headerLength(): number {
    return 0;
  }

  bodyStart(row: number): number {
    return this.#bodies[row * 2] ?? 0;
  }

  bodyLength(row: number): number {
    return this.#bodies[row * 2 + 1] ?? 0;
  }

  /** The subject and body bytes of these rows, which are whole groups. */
  contentBytes(row: number, count: number): number {
    let sum = 0;
    for (let next = row; next < row + count; ) {
      const found = this.#subjects.get(next);
      sum += found === undefined ? 0 : found.subject.length * found.count + found.bodyBytes;
      next += found?.count ?? count;
    }
    return sum;
  }
}
