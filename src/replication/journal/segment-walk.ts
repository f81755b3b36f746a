// What can be read of one file of the journal, batch by batch. It tells which batches have damage; what that means for a group
// is not its business.

import { SealError, type Sealer } from "../../storage/crypto/sealing.ts";
import type { RecordChecksum } from "../../storage/log/record-checksum.ts";
import {
  type BatchEntry,
  type BatchHead,
  batchKind,
  contentOf,
  minRecordBytes,
  readEntry,
  readHead,
} from "./batch-layout.ts";
import { segmentHeadBytes } from "./journal-segment.ts";
import { countEmptySectors, isEmpty, sectorBytes } from "./sectors.ts";

export interface FoundBatch {
  /** Where its bytes begin, as far as can be told. */
  start: number;
  /** Null: neither copy can be read. */
  head: BatchHead | null;
  readonly entries: BatchEntry[];
  isDamaged: boolean;
  /** Its last record was found. */
  isClosed: boolean;
}

export class SegmentWalk {
  readonly batches: FoundBatch[] = [];
  /** There is a sealer, and an entry was written without it. */
  hasPlaintext = false;
  readonly #bytes: Uint8Array;
  readonly #view: DataView;
  readonly #salt: bigint;
  readonly #checksum: RecordChecksum;
  readonly #sealer: Sealer | null;
  #open: FoundBatch | null = null;
  /** The file offset of each entry of the open batch. */
  #entryOffsets: number[] = [];

  constructor(bytes: Uint8Array, salt: bigint, checksum: RecordChecksum, sealer: Sealer | null) {
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    this.#salt = salt;
    this.#checksum = checksum;
    this.#sealer = sealer;
  }

  run(): void {
    const { length } = this.#bytes;
    for (let at = segmentHeadBytes; at < length; ) {
      const good = this.#checksum.check(
        this.#bytes,
        this.#view,
        at,
        length,
        this.#salt,
        minRecordBytes,
      );
      for (; at < good; at += this.#view.getUint32(at, true)) {
        this.#record(at);
      }
      if (good < length) {
        at = this.#nextSound(good);
        // Zeros at the end are room that was made ahead.
        if (at < length || !isEmpty(this.#bytes, good, length)) {
          this.#batch(good).isDamaged = true;
        }
      }
    }
    this.#close();
    this.#missLast();
  }

  /** Damage in the end of a batch may reach over others behind it. */
  #missLast(): void {
    const last = this.batches.at(-1);
    if (last?.head && !last.isClosed) {
      const end = last.start + last.head.length;
      if (end < this.#bytes.length && !this.#isHeadTorn(end)) {
        this.#batch(end).isDamaged = true;
        this.#close();
      }
    }
  }

  /** A batch that was being written when the power went: parts of it were never there. */
  isTorn({ start, head }: FoundBatch): boolean {
    if (head === null) {
      return this.#isHeadTorn(start);
    }
    // A write that failed may have done the first part. What is whole does not end with a zero.
    const isShort = this.#written < start + head.length;
    return isShort || this.#emptyIn(start, head.length) > head.empty;
  }

  /** Each sector of it is as it was written, or was not written at all. A batch of which nothing is right was damaged. */
  #isHeadTorn(start: number): boolean {
    const kindAt = start + 4;
    const { length } = this.#bytes;
    const isUnwritten = isEmpty(this.#bytes, start, Math.min(kindAt + 1, length));
    if (isUnwritten || this.#written <= kindAt || this.#isSectorEmpty(kindAt)) {
      return true;
    }
    const recordLength = this.#view.getUint32(start, true);
    // There is always something behind a head.
    const isShort = this.#written <= start + recordLength;
    const isHead = this.#bytes[kindAt] === batchKind.head;
    return isHead && (isShort || this.#emptyIn(start, recordLength) > 0);
  }

  #emptyIn(start: number, length: number): number {
    return countEmptySectors(this.#bytes, start, start + length, 0);
  }

  /** Behind the last byte that is none of the zeros which may follow. */
  get #written(): number {
    let end = this.#bytes.length;
    while (end > 0 && this.#bytes[end - 1] === 0) {
      end--;
    }
    return end;
  }

  /** From there to the end of its sector. */
  #isSectorEmpty(from: number): boolean {
    const end = (Math.floor(from / sectorBytes) + 1) * sectorBytes;
    return isEmpty(this.#bytes, from, Math.min(end, this.#bytes.length));
  }

  #record(at: number): void {
    const kind = this.#bytes[at + 4];
    const content = contentOf(this.#bytes, this.#view, at);
    if (kind === batchKind.head) {
      this.#close();
      this.#batch(at).head = readHead(content);
    } else if (kind === batchKind.entry) {
      this.#entry(at, readEntry(content));
    } else if (kind === batchKind.tail) {
      this.#tail(readHead(content), at + this.#view.getUint32(at, true));
    }
  }

  #tail(head: BatchHead, end: number): void {
    const open = this.#open;
    if (open !== null && open.head !== null && open.head.number !== head.number) {
      this.#close();
    }
    const batch = this.#batch(end - head.length);
    batch.isDamaged ||= batch.head === null;
    // Entries refer to their group by its position in the head, so those of an earlier, headless batch must be dropped.
    batch.entries.splice(0, this.#entryOffsets.filter((at) => at < end - head.length).length);
    batch.head = head;
    batch.start = end - head.length;
    batch.isClosed = true;
    this.#close();
  }

  #entry(at: number, found: BatchEntry): void {
    const open = this.#open;
    const end = open?.head ? open.start + open.head.length : Number.POSITIVE_INFINITY;
    if (at >= end) {
      // Both the tail of the open batch and the head of this entry's batch are unreadable.
      this.#close();
      this.#batch(end).isDamaged = true;
    }
    const batch = this.#batch(at);
    const { entry } = found;
    try {
      const bytes = this.#sealer === null ? entry.bytes : this.#sealer.open(entry.bytes);
      this.hasPlaintext ||= this.#sealer !== null && bytes === entry.bytes;
      batch.entries.push({ ...found, entry: { ...entry, bytes: bytes.slice() } });
      this.#entryOffsets.push(at);
    } catch (failure) {
      if (!(failure instanceof SealError)) {
        throw failure;
      }
      batch.isDamaged = true;
    }
  }

  #batch(start: number): FoundBatch {
    this.#open ??= { start, head: null, entries: [], isDamaged: false, isClosed: false };
    return this.#open;
  }

  #close(): void {
    if (this.#open !== null) {
      this.batches.push(this.#open);
      this.#open = null;
      this.#entryOffsets = [];
    }
  }

  /** The next record that can be read: most of the time the one behind the damaged one, whose length is still right. */
  #nextSound(from: number): number {
    const { length } = this.#bytes;
    const behind = from + 4 <= length ? from + this.#view.getUint32(from, true) : length;
    if (behind > from && behind < length && this.#isSound(behind)) {
      return behind;
    }
    let at = from + 1;
    while (at + minRecordBytes <= length && !this.#isSound(at)) {
      at++;
    }
    return at + minRecordBytes <= length ? at : length;
  }

  #isSound(at: number): boolean {
    const kind = this.#bytes[at + 4] ?? 0;
    return (
      kind >= batchKind.head &&
      kind <= batchKind.tail &&
      this.#checksum.isSound(
        this.#bytes,
        this.#view,
        at,
        this.#bytes.length,
        this.#salt,
        minRecordBytes,
      )
    );
  }
}
