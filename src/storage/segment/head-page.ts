// Keeps the heads of some thousand messages in about 20 bytes each. A head is a record's fixed
// fields and its subject, which is all that the removal of a message needs. The page has each
// subject once, and the equally long messages of a run share one row.
//
// An encoded page has the numbers of `field` as 64-bit floats, then the rows, the subjects and, if
// it has them, the rare fields as 64-bit floats.

import { assert } from "../../base/assert.ts";
import type { Cached } from "../block/block-cache.ts";
import type { Records } from "../block/single-record.ts";
import {
  fieldOffset,
  type MessageContent,
  readMicros,
  readUint64,
  recordOverhead,
} from "../log/record.ts";

/** A row's 32-bit words. Sequences and times are relative to the page's first message. */
const word = {
  /** The first sequence in the low half, and the last one in the high half. */
  sequences: 0,
  time: 1,
  length: 2,
  /** The offset of the subject in the low half, and the length of the headers in the high half. */
  parts: 3,
  back: 4,
} as const;
const rowWords = 5;
const field = {
  first: 0,
  end: 8,
  denseFrom: 16,
  firstMicros: 24,
  rows: 32,
  subjectBytes: 40,
} as const;
const fieldsBytes = 48;
const maxHalf = 0xffff;
const minRows = 8;
const maxRows = 8192;
/** A subject is stored after one byte with its length. A message with a longer one has no head. */
const maxSubjectBytes = 255;
/** The approximate memory use of the object and its views. */
const pageOverhead = 400;

export type RecordBytes = Pick<Records, "bytes" | "view">;

/** Receives messages with consecutive sequences. */
export interface HeadVisitor {
  /**
   * `contentBytes` is the length of the subject, headers and body together. `isShared` means that
   * other messages refer to the same bytes of the subject, and that these do not change. Returns
   * false if no further message is wanted.
   */
  add(
    bytes: Uint8Array,
    subjectStart: number,
    subjectLength: number,
    headerLength: number,
    contentBytes: number,
    expires: boolean,
    isShared: boolean,
  ): boolean;
}

/** The fields of a record, as log/record.ts defines them. */
export class RecordHead {
  sequence = 0;
  timeMicros = 0;
  restNanos = 0;
  expiresMicros = 0;
  length = 0;
  headerLength = 0;
  back = 0;
  bytes: Uint8Array = new Uint8Array(0);
  subjectStart = 0;
  subjectLength = 0;

  read({ bytes, view }: RecordBytes, at: number): this {
    this.sequence = readUint64(view, at + fieldOffset.sequence);
    this.timeMicros = readMicros(view, at + fieldOffset.timeMicros);
    this.restNanos = view.getUint16(at + fieldOffset.restNanos, true);
    this.expiresMicros = readUint64(view, at + fieldOffset.expiresMicros);
    this.length = view.getInt32(at + fieldOffset.length, true);
    this.headerLength = view.getInt32(at + fieldOffset.headerLength, true);
    this.back = view.getInt32(at + fieldOffset.back, true);
    this.bytes = bytes;
    this.subjectStart = at + fieldOffset.content;
    this.subjectLength = view.getUint16(at + fieldOffset.subjectLength, true);
    return this;
  }

  get fitsPage(): boolean {
    return this.subjectLength <= maxSubjectBytes && this.headerLength <= maxHalf;
  }
}

export class HeadPage implements Cached {
  readonly first: number;
  /** The sequence after the last head. */
  end: number;
  /** The sequence from which the page has no gaps. */
  denseFrom: number;
  /** The length of the records, less those that the owner has subtracted as removed. */
  liveBytes = 0;
  /** The owner sets this to `memoryBytes` while the page is not in the cache. */
  cachedBytes = 0;
  wasUsed = true;
  cacheSlot = -1;
  isTransient = false;
  readonly isPinned = false;
  readonly #onEvict: (page: HeadPage) => void;
  readonly #firstMicros: number;
  #rows: Int32Array = new Int32Array(minRows * rowWords);
  #count = 0;
  #subjects: Uint8Array = new Uint8Array(maxSubjectBytes + 1);
  #subjectsEnd = 0;
  /** Each row's `expiresMicros` and `restNanos`. Null while they are all 0, as in most streams. */
  #rare: Float64Array | null = null;
  #foundRow = 0;

  constructor(
    { sequence, timeMicros, fitsPage }: Pick<RecordHead, "sequence" | "timeMicros" | "fitsPage">,
    onEvict: (page: HeadPage) => void,
  ) {
    assert(fitsPage, "a head's subject or headers are too long for a page");
    this.first = sequence;
    this.end = sequence;
    this.denseFrom = sequence;
    this.#firstMicros = timeMicros;
    this.#onEvict = onEvict;
  }

  /**
   * The page refers to the bytes, which must begin at a multiple of 4 in their buffer. No head may
   * be added to it.
   */
  static decode(bytes: Uint8Array, onEvict: (page: HeadPage) => void): HeadPage {
    const { buffer, byteOffset, length } = bytes;
    const view = new DataView(buffer, byteOffset, length);
    const numberAt = (at: number): number => view.getFloat64(at, true);
    const timeMicros = numberAt(field.firstMicros);
    const page = new HeadPage(
      { sequence: numberAt(field.first), timeMicros, fitsPage: true },
      onEvict,
    );
    page.end = numberAt(field.end);
    page.denseFrom = numberAt(field.denseFrom);
    page.#count = numberAt(field.rows) | 0;
    page.#subjectsEnd = numberAt(field.subjectBytes) | 0;
    page.#rows = new Int32Array(buffer, byteOffset + fieldsBytes, page.#count * rowWords);
    const subjectsAt = fieldsBytes + page.#rows.byteLength;
    const rareAt = subjectsAt + page.#subjectsEnd;
    page.#subjects = bytes.subarray(subjectsAt, rareAt);
    page.#rare = rareAt < length ? new Float64Array(bytes.slice(rareAt).buffer) : null;
    return page;
  }

  get encodedBytes(): number {
    const rowBytes = 4 * rowWords + (this.#rare === null ? 0 : 16);
    return fieldsBytes + rowBytes * this.#count + this.#subjectsEnd;
  }

  /** The result has `before` and `after` more bytes for the caller. */
  encode(before: number, after: number): Uint8Array {
    const bytes = new Uint8Array(before + this.encodedBytes + after);
    const view = new DataView(bytes.buffer, before);
    view.setFloat64(field.first, this.first, true);
    view.setFloat64(field.end, this.end, true);
    view.setFloat64(field.denseFrom, this.denseFrom, true);
    view.setFloat64(field.firstMicros, this.#firstMicros, true);
    view.setFloat64(field.rows, this.#count, true);
    view.setFloat64(field.subjectBytes, this.#subjectsEnd, true);
    const rows = new Uint8Array(
      this.#rows.buffer,
      this.#rows.byteOffset,
      4 * rowWords * this.#count,
    );
    const subjectsAt = before + fieldsBytes + rows.length;
    bytes.set(rows, before + fieldsBytes);
    bytes.set(this.#subjects.subarray(0, this.#subjectsEnd), subjectsAt);
    if (this.#rare !== null) {
      bytes.set(
        new Uint8Array(this.#rare.buffer, 0, 16 * this.#count),
        subjectsAt + this.#subjectsEnd,
      );
    }
    return bytes;
  }

  get memoryBytes(): number {
    return (
      4 * this.#rows.length + this.#subjects.length + 8 * (this.#rare?.length ?? 0) + pageOverhead
    );
  }

  evict(): void {
    this.#onEvict(this);
  }

  /** Adds a head whose sequence is above all others. Returns false if it needs another page. */
  add(head: RecordHead): boolean {
    const time = (head.timeMicros - this.#firstMicros) | 0;
    if (
      head.sequence - this.first > maxHalf ||
      this.#firstMicros + time !== head.timeMicros ||
      this.#count === maxRows ||
      this.#subjectsEnd + head.subjectLength > maxHalf
    ) {
      return false;
    }
    const offset = (head.sequence - this.first) | 0;
    const parts = this.#subjectOf(head, offset) | (head.headerLength << 16);
    if (head.expiresMicros !== 0 || head.restNanos !== 0) {
      this.#rare ??= new Float64Array((2 * this.#rows.length) / rowWords);
    }
    if (head.sequence !== this.end) {
      assert(head.sequence > this.end, "heads are added out of order");
      this.denseFrom = head.sequence;
    }
    this.#append(offset, time, head.length, parts, head.back);
    if (this.#rare !== null) {
      this.#rare[2 * this.#count - 2] = head.expiresMicros;
      this.#rare[2 * this.#count - 1] = head.restNanos;
    }
    return true;
  }

  /**
   * A shortcut for the usual record that was just written: it directly follows the last one, its
   * subject is on the page, and there is space for its row. Returns false if `add` must be used.
   * The back link of a new record comes from the index, so the subjects need no comparison.
   */
  addLinked(content: MessageContent, length: number, back: number): boolean {
    const count = this.#count | 0;
    const offset = (this.end - this.first) | 0;
    const headerLength = content.headerLength | 0;
    const micros = content.timeMicros - this.#firstMicros;
    const time = micros | 0;
    const rows = this.#rows;
    const at = (count * rowWords) | 0;
    if (
      !(back === 1 || (back > 1 && back <= count && offset === count)) ||
      content.sequence !== this.end ||
      at === rows.length ||
      (offset | headerLength) > maxHalf ||
      time !== micros ||
      content.expiresMicros !== 0 ||
      content.restNanos !== 0
    ) {
      return false;
    }
    const subject = (rows[(at - back * rowWords + word.parts) | 0] ?? 0) & maxHalf;
    this.#append(offset, time, length, subject | (headerLength << 16), back);
    return true;
  }

  /** The sequence must be from `first` to before `end`. Returns false if it has no head. */
  find(sequence: number, into: RecordHead): boolean {
    const offset = (sequence - this.first) | 0;
    const row = this.#rowOf(offset);
    if (row < 0) {
      assert(
        sequence >= this.first && sequence < this.denseFrom,
        "a head is missing outside the page's gaps",
      );
      return false;
    }
    const rows = this.#rows;
    const at = row * rowWords;
    const position = offset - ((rows[at + word.sequences] ?? 0) & maxHalf);
    const parts = rows[at + word.parts] ?? 0;
    into.sequence = sequence;
    into.timeMicros = this.#firstMicros + (rows[at + word.time] ?? 0) + position;
    into.expiresMicros = this.#rare?.[2 * row] ?? 0;
    into.restNanos = (this.#rare?.[2 * row + 1] ?? 0) | 0;
    into.length = rows[at + word.length] ?? 0;
    into.headerLength = parts >>> 16;
    into.back = position === 0 ? (rows[at + word.back] ?? 0) : 1;
    into.bytes = this.#subjects;
    into.subjectStart = (parts & maxHalf) + 1;
    into.subjectLength = this.#subjects[parts & maxHalf] ?? 0;
    this.wasUsed = true;
    return true;
  }

  /** The sequence must be from `first` to before `end`. */
  has(sequence: number): boolean {
    return sequence >= this.denseFrom || this.#rowOf((sequence - this.first) | 0) >= 0;
  }

  /**
   * Visits the heads from `from`, which must not be below `first`. It stops before `below`, and at
   * a sequence without a head.
   */
  visit(from: number, below: number, visitor: HeadVisitor): void {
    const rows = this.#rows;
    const subjects = this.#subjects;
    const rare = this.#rare;
    const end = (Math.min(below, this.end) - this.first) | 0;
    let offset = (Math.min(from, this.end) - this.first) | 0;
    let row = offset < end ? this.#rowOf(offset) | 0 : -1;
    this.wasUsed = true;
    while (row >= 0 && offset < end) {
      const at = Math.imul(row, rowWords);
      const sequences = (rows[(at + word.sequences) | 0] ?? 0) | 0;
      const parts = (rows[(at + word.parts) | 0] ?? 0) | 0;
      const subject = parts & maxHalf;
      const goesOn =
        offset >= (sequences & maxHalf) &&
        visitor.add(
          subjects,
          (subject + 1) | 0,
          (subjects[subject] ?? 0) | 0,
          (parts >> 16) & maxHalf,
          ((rows[(at + word.length) | 0] ?? 0) - recordOverhead) | 0,
          rare !== null && rare[2 * row] !== 0,
          true,
        );
      if (!goesOn) {
        return;
      }
      row = offset === ((sequences >> 16) & maxHalf) ? (row + 1) | 0 : row;
      offset = (offset + 1) | 0;
    }
  }

  #append(offset: number, time: number, length: number, parts: number, back: number): void {
    const mayExtend = back === 1 && this.first + offset !== this.denseFrom && this.#rare === null;
    if (!(mayExtend && this.#extendRun(offset, time, length, parts))) {
      this.#addRow(offset, time, length, parts, back);
    }
    this.end = this.first + offset + 1;
    this.liveBytes += length;
  }

  #extendRun(offset: number, time: number, length: number, parts: number): boolean {
    const rows = this.#rows;
    const at = (this.#count - 1) * rowWords;
    const first = (rows[at + word.sequences] ?? 0) & maxHalf;
    const isSame =
      rows[at + word.parts] === parts &&
      rows[at + word.length] === length &&
      rows[at + word.time] === time - (offset - first);
    if (isSame) {
      rows[at + word.sequences] = first | (offset << 16);
    }
    return isSame;
  }

  #addRow(offset: number, time: number, length: number, parts: number, back: number): void {
    const row = this.#count++ | 0;
    const at = (row * rowWords) | 0;
    if (at === this.#rows.length) {
      this.#rows = copied(this.#rows, new Int32Array(2 * at));
      this.#rare &&= copied(this.#rare, new Float64Array(4 * row));
    }
    const rows = this.#rows;
    rows[at + word.sequences] = offset | (offset << 16);
    rows[at + word.time] = time;
    rows[at + word.length] = length;
    rows[at + word.parts] = parts;
    rows[at + word.back] = back;
  }

  /**
   * Returns the offset of the subject. The back link leads to an earlier copy, if the page has one.
   */
  #subjectOf(head: RecordHead, offset: number): number {
    const { bytes, subjectStart, subjectLength, back } = head;
    const row = back > 0 && back <= offset ? this.#rowOf(offset - back) : -1;
    const known = row < 0 ? -1 : (this.#rows[row * rowWords + word.parts] ?? 0) & maxHalf;
    if (known >= 0 && this.#hasSubjectAt(known, head)) {
      return known;
    }
    const start = this.#subjectsEnd;
    this.#subjectsEnd += 1 + subjectLength;
    if (this.#subjectsEnd > this.#subjects.length) {
      this.#subjects = copied(this.#subjects, new Uint8Array(2 * this.#subjects.length));
    }
    const subjects = this.#subjects;
    subjects[start] = subjectLength;
    for (let at = 0; at < subjectLength; at++) {
      subjects[start + 1 + at] = bytes[subjectStart + at] ?? 0;
    }
    return start;
  }

  #hasSubjectAt(start: number, { bytes, subjectStart, subjectLength }: RecordHead): boolean {
    const subjects = this.#subjects;
    let left = subjects[start] === subjectLength ? subjectLength : -1;
    while (left > 0 && subjects[start + left] === bytes[subjectStart + left - 1]) {
      left--;
    }
    return left === 0;
  }

  /** Returns -1 if no row has this offset. Without runs and gaps, the first guess is right. */
  #rowOf(offset: number): number {
    let low = 0;
    let high = this.#count - 1;
    let row = this.#count === this.end - this.first ? Math.min(offset, high) : this.#foundRow;
    while (low <= high) {
      const sequences = this.#rows[row * rowWords + word.sequences] ?? 0;
      if (offset < (sequences & maxHalf)) {
        high = row - 1;
      } else if (offset > sequences >>> 16) {
        low = row + 1;
      } else {
        this.#foundRow = row;
        return row;
      }
      row = low === this.#foundRow + 1 ? low : (low + high) >> 1;
    }
    return -1;
  }
}

function copied<List extends Uint8Array | Int32Array | Float64Array>(from: List, into: List): List {
  into.set(from);
  return into;
}
