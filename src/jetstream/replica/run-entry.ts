// Messages without headers that came one behind the other, as bytes: what those on one subject have in common stands once, and they
// are stored together, by the leader as by the others.

import type { VarintReader } from "../../base/varint-reader.ts";
import type { VarintWriter } from "../../base/varint-writer.ts";
import { DraftRun, type PublishRows } from "../stream/publish/draft-run.ts";

/** No length says more. */
const maxCount = 1_000_000;

/** The run is at its beginning, before and after. */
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

/** `bytes` are those of the reader. Null: they make no sense. */
export function readRun(reader: VarintReader, bytes: Uint8Array): DraftRun | null {
  const [total, firstSequence, firstMicros] = [reader.number(), reader.number(), reader.number()];
  // Each has a length at least.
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

/** Messages one behind the other, on one subject. */
interface SubjectRows {
  readonly subject: string;
  readonly count: number;
  readonly bodyBytes: number;
}

class EntryRows implements PublishRows {
  readonly bytes: Uint8Array;
  /** That were read. */
  count = 0;
  /** Of each body: where it begins, and its length. */
  readonly #bodies: Int32Array;
  /** By the first row of those on one subject. */
  readonly #subjects: Map<number, SubjectRows> = new Map();

  constructor(bytes: Uint8Array, total: number) {
    this.bytes = bytes;
    this.#bodies = new Int32Array(total * 2);
  }

  /** Those on the next subject. */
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

  /** Of all messages on the subject that begins at this row. */
  contentBytes(row: number): number {
    const found = this.#subjects.get(row);
    return found === undefined ? 0 : found.subject.length * found.count + found.bodyBytes;
  }
}
