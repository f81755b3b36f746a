// Writes a compacted segment file record by record, in blocks or sealed frames, and builds its
// block table. The caller selects the records.

import { assert } from "../../base/assert.ts";
import type { Gradual } from "../../base/gradual.ts";
import { SequenceSet } from "../../base/sequence-set.ts";
import type { DiskFile } from "../../ports/disk.ts";
import { blockBytes, sealedBlockBytes } from "../block/block.ts";
import type { Sealer } from "../crypto/sealing.ts";
import type { LogDeps } from "../log/log-deps.ts";
import {
  fieldOffset,
  maxSkippedSequences,
  readUint64,
  recordKind,
  recordOverhead,
  writeChange,
} from "../log/record.ts";
import { encodeFooter } from "./segment-footer.ts";
import { encodeHeader, headerBytes, type SegmentHeader } from "./segment-header.ts";
import { SegmentTable } from "./segment-table.ts";

const footerStepBytes = 512 * 1024;
/**
 * Compaction collects blocks up to this size for one write, because each write may be handed to
 * another thread.
 */
const maxUnwrittenBytes = 64 * 1024;

export class SegmentRewriter {
  readonly table: SegmentTable = new SegmentTable();
  readonly removed: SequenceSet = new SequenceSet();
  removedBelow = 0;
  lastSequence = 0;
  messageBytes = 0;
  /** The offset at which the records written so far end. */
  end: number = headerBytes;
  readonly #deps: LogDeps;
  readonly #sealer: Sealer | null;
  readonly #file: DiskFile;
  readonly #header: SegmentHeader;
  readonly #blockBytes: number;
  #bytes: Uint8Array<ArrayBuffer>;
  #view: DataView;
  #used = 0;
  /** The finished blocks that precede `end` and are not in the file yet. */
  readonly #unwritten: Uint8Array = new Uint8Array(maxUnwrittenBytes);
  #unwrittenBytes = 0;
  #next: number;
  /** A lower bound on the message sequences in the current block. */
  #first: number;

  /** `file` must be empty. Throws DiskError. */
  constructor(deps: LogDeps, sealer: Sealer | null, file: DiskFile, header: SegmentHeader) {
    this.#deps = deps;
    this.#sealer = sealer;
    this.#file = file;
    this.#blockBytes = sealer === null ? blockBytes : sealedBlockBytes;
    this.#bytes = new Uint8Array(this.#blockBytes);
    this.#view = new DataView(this.#bytes.buffer);
    this.#header = header;
    this.#next = header.nextSequence;
    this.#first = this.#next;
    file.write(encodeHeader(header, deps.checksum), 0, headerBytes, 0);
  }

  /** Copies a verified message record. */
  message(bytes: Uint8Array, view: DataView, at: number): void {
    const length = view.getUint32(at, true);
    const sequence = readUint64(view, at + fieldOffset.sequence);
    assert(sequence >= this.#next, "messages are copied out of order");
    assert(length >= recordOverhead && at + length <= bytes.length, "a record is copied in part");
    const offset = this.#reserve(length);
    this.#bytes.set(bytes.subarray(at, at + length), offset);
    const leftOut = Math.min(sequence - this.#next, maxSkippedSequences);
    this.#view.setUint16(offset + fieldOffset.leftOut, leftOut, true);
    this.#next = sequence + 1;
    this.lastSequence = sequence;
    this.messageBytes += length;
  }

  /** Writes a tombstone for a range of messages in earlier segments. */
  removal(first: number, last: number): void {
    this.#change(recordKind.removed, first, last);
    this.removed.addRange(first, last);
  }

  removalBelow(first: number): void {
    this.#change(recordKind.removedBelow, first, 0);
    this.removedBelow = first;
  }

  /**
   * Records that the next message has a sequence of at least `next`, and the time of the previous
   * message.
   */
  skip(next: number, timeMicros: number, restNanos: number): void {
    const offset = this.#change(recordKind.skipped, next, timeMicros);
    this.#view.setUint16(offset + fieldOffset.restNanos, restNanos, true);
    this.#next = Math.max(this.#next, next);
  }

  /** Writes the remaining records and the footer. Throws DiskError. */
  *finish(): Gradual<void> {
    this.#flush();
    this.#writeBlocks();
    this.table.end = this.end;
    const { table, removed, removedBelow, lastSequence } = this;
    const footer = yield* encodeFooter(
      { table, removed, removedBelow, lastSequence },
      this.#header.salt,
      this.#deps.checksum,
    );
    for (let at = 0; at < footer.length; at += footerStepBytes) {
      if (at > 0) {
        yield;
      }
      this.#file.write(footer, at, Math.min(footerStepBytes, footer.length - at), this.end + at);
    }
  }

  #change(kind: number, sequence: number, operand: number): number {
    const offset = this.#reserve(recordOverhead);
    writeChange(this.#bytes, this.#view, offset, recordOverhead, kind, sequence, operand);
    return offset;
  }

  #reserve(length: number): number {
    if (this.#used > 0 && this.#used + length > this.#blockBytes) {
      this.#flush();
    }
    if (length > this.#bytes.length) {
      this.#bytes = new Uint8Array(length);
      this.#view = new DataView(this.#bytes.buffer);
    }
    const offset = this.#used;
    this.#used += length;
    return offset;
  }

  #flush(): void {
    if (this.#used === 0) {
      return;
    }
    const { checksum } = this.#deps;
    const { salt } = this.#header;
    checksum.seal(this.#bytes, this.#view, 0, this.#used, salt);
    const records = this.#bytes.subarray(0, this.#used);
    const last = Math.max(this.lastSequence, this.#first - 1);
    const part =
      this.#sealer === null
        ? records
        : checksum.frameOf(this.#sealer, records, this.#first, last, salt);
    this.table.add(this.#first, this.end);
    if (this.#unwrittenBytes + part.length > maxUnwrittenBytes) {
      this.#writeBlocks();
    }
    if (part.length > maxUnwrittenBytes) {
      this.#file.write(part, 0, part.length, this.end);
    } else {
      this.#unwritten.set(part, this.#unwrittenBytes);
      this.#unwrittenBytes += part.length;
    }
    this.end += part.length;
    this.#used = 0;
    this.#first = this.#next;
  }

  #writeBlocks(): void {
    const length = this.#unwrittenBytes;
    if (length > 0) {
      this.#file.write(this.#unwritten, 0, length, this.end - length);
      this.#unwrittenBytes = 0;
    }
  }
}
