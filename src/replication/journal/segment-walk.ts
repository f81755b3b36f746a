// Parses one journal segment into batches and flags the damaged ones. The caller decides what the
// damage means for each group.

import { SealError, type Sealer } from "../../storage/crypto/sealing.ts";
import type { RecordChecksum } from "../../storage/log/record-checksum.ts";
import { areZeros, endOfWritten, sectorBytes } from "../../storage/log/torn.ts";
import {
  type BatchEntry,
  type BatchHead,
  batchKind,
  contentOf,
  minRecordBytes,
  readEntry,
  readHead,
} from "./batch-layout.ts";

export interface FoundBatch {
  /** The offset of the batch in the parsed bytes; an estimate if it is damaged. */
  start: number;
  /** Null if neither the head nor the tail is readable. */
  head: BatchHead | null;
  /** The entries may share memory with the segment's buffer. */
  readonly entries: BatchEntry[];
  isDamaged: boolean;
  /** True if the batch's tail was found. */
  isClosed: boolean;
}

export class SegmentWalk {
  readonly batches: FoundBatch[] = [];
  /** True if encryption is configured and an entry was found in plaintext. */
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

  run(start: number): void {
    const { length } = this.#bytes;
    for (let at = start; at < length;) {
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
        // Trailing zeros are preallocated space, not damage.
        if (at < length || !areZeros(this.#bytes, good, length)) {
          this.#batch(good).isDamaged = true;
        }
      }
    }
    this.#close();
    this.#noteTrailingDamage();
  }

  /** Records a further damaged batch if the damage at the end of the last one extends past it. */
  #noteTrailingDamage(): void {
    const last = this.batches.at(-1);
    if (last?.head && !last.isClosed) {
      const end = last.start + last.head.length;
      if (end < this.#bytes.length && !this.#isHeadTorn(end)) {
        this.#batch(end).isDamaged = true;
        this.#close();
      }
    }
  }

  /**
   * True if parts of a batch of version 1 were never written, as after a power failure during the
   * write.
   */
  isTorn({ start, head }: FoundBatch): boolean {
    if (head === null) {
      return this.#isHeadTorn(start);
    }
    // A failed write may have stored a prefix. A complete batch never ends with a zero byte.
    const isShort = this.#writtenEnd < start + head.length;
    return isShort || this.#emptyIn(start, head.length) > head.empty;
  }

  /**
   * True if the unreadable head at `start` is explained by unwritten sectors. Any other corruption
   * counts as damage.
   */
  #isHeadTorn(start: number): boolean {
    const kindAt = start + 4;
    const { length } = this.#bytes;
    const isUnwritten = areZeros(this.#bytes, start, Math.min(kindAt + 1, length));
    if (isUnwritten || this.#writtenEnd <= kindAt || this.#isSectorEmpty(kindAt)) {
      return true;
    }
    const recordLength = this.#view.getUint32(start, true);
    // In a complete batch, the head is always followed by more data.
    const isShort = this.#writtenEnd <= start + recordLength;
    const isHead = this.#bytes[kindAt] === batchKind.head;
    return isHead && (isShort || this.#emptyIn(start, recordLength) > 0);
  }

  /** Counts the sectors whose share of the range is all zeros. */
  #emptyIn(start: number, length: number): number {
    const end = Math.min(start + length, this.#bytes.length);
    let count = 0;
    for (let at = start - (start % sectorBytes); at < end; at += sectorBytes) {
      count += Number(areZeros(this.#bytes, Math.max(at, start), Math.min(at + sectorBytes, end)));
    }
    return count;
  }

  get #writtenEnd(): number {
    return endOfWritten(this.#bytes, 0, this.#bytes.length);
  }

  /** True if the bytes from `from` to the end of that sector are all zeros. */
  #isSectorEmpty(from: number): boolean {
    const end = (Math.floor(from / sectorBytes) + 1) * sectorBytes;
    return areZeros(this.#bytes, from, Math.min(end, this.#bytes.length));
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
    // Entries refer to their group by its position in the head, so those of an earlier, headless
    // batch must be dropped.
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
      batch.entries.push({ ...found, entry: { ...entry, bytes } });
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

  /**
   * Finds the next valid record. It first tries the damaged record's length field, which is usually
   * intact, and then scans.
   */
  #nextSound(from: number): number {
    const { length } = this.#bytes;
    const next = from + 4 <= length ? from + this.#view.getUint32(from, true) : length;
    if (next > from && next < length && this.#isSound(next)) {
      return next;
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
