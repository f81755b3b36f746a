// Keeps the subjects that several index files have in common in one numbered list, and converts an
// object's index to and from the short form that refers to that list. The short form treats the
// bytes before each subject as an opaque gap:
//
//   form (u8) | checksum of the index (u64) | its size | subjects | for each: code, gap, subject |
//     the rest of the index
//
// The code is four times the step from the previous number, plus flags that say whether the gap and
// the subject follow.

import { required } from "../../../base/assert.ts";
import { concatBytes } from "../../../base/bytes.ts";
import type { Gradual } from "../../../base/gradual.ts";
import { VarintReader } from "../../../formats/varint-reader.ts";
import { VarintWriter } from "../../../formats/varint-writer.ts";
import { checksumBytes } from "../../../storage/log/record.ts";
import type { RecordChecksum } from "../../../storage/log/record-checksum.ts";
import type { ObjectIndex } from "./object-index.ts";
import { hashOf } from "./subject-dictionary.ts";

/**
 * A list takes no further subject at one of these limits. Index files then contain those subjects
 * themselves.
 */
const maxSharedSubjects: number = 256 * 1024;
const maxSharedSubjectBytes: number = 8 * 1024 * 1024;
/** The number of subjects that one step hashes. */
const stepSubjects = 8192;
/** The first byte of the short form. That of a whole index is its version, which is below 128. */
const shortForm = 129;
const flag = { hasGap: 1, hasSubject: 2 } as const;
const flagBits = 2;
const headBytes: number = 1 + checksumBytes;

/**
 * An immutable list, encoded as lengths and subjects. A subject keeps its number, and one that was
 * removed is empty.
 */
export class SharedSubjects {
  readonly bytes: Uint8Array;
  readonly count: number;
  /** The number of subjects that are not empty. */
  readonly liveCount: number;
  readonly #starts: Uint32Array;
  readonly #lengths: Uint16Array;
  /**
   * An open-addressed table of the first `#hashed` numbers, each plus one. It is at most half full.
   */
  #slots: Int32Array | null = null;
  #hashed = 0;

  constructor(bytes: Uint8Array = new Uint8Array(0)) {
    const reader = new VarintReader(bytes);
    const starts = new Uint32Array(Math.min(bytes.length, maxSharedSubjects));
    const lengths = new Uint16Array(starts.length);
    let count = 0;
    let liveCount = 0;
    for (; !reader.isAtEnd && count < starts.length; count++) {
      const length = reader.size();
      lengths[count] = length;
      starts[count] = reader.skip(length);
      liveCount += length > 0 ? 1 : 0;
    }
    this.bytes = bytes;
    this.count = count;
    this.liveCount = liveCount;
    this.#starts = starts.slice(0, count);
    this.#lengths = lengths.slice(0, count);
  }

  /** Includes the table that `numbersOf` creates. */
  get memoryBytes(): number {
    return this.bytes.length + this.count * 22;
  }

  /** Returns the number of each of the index's subjects, or -1 for one that the list lacks. */
  *numbersOf({ bytes, subjects }: ObjectIndex): Gradual<Int32Array> {
    const slots = yield* this.#table();
    const mask = slots.length - 1;
    const numbers = new Int32Array(subjects.count);
    for (let id = 0; id < subjects.count; id++) {
      const start = required(subjects.starts[id], "the index has the subject");
      const length = required(subjects.lengths[id], "the index has the subject");
      let slot = hashOf(bytes, start, length) & mask;
      while (slots[slot] !== 0 && !this.#is((slots[slot] ?? 0) - 1, bytes, start, length)) {
        slot = (slot + 1) & mask;
      }
      numbers[id] = (slots[slot] ?? 0) - 1;
      if (id % stepSubjects === stepSubjects - 1) {
        yield;
      }
    }
    return numbers;
  }

  /**
   * Returns a list that also has the index's other subjects, as far as they fit, and enters their
   * numbers.
   */
  extended({ bytes, subjects }: ObjectIndex, numbers: Int32Array): SharedSubjects {
    const added = new VarintWriter();
    const room = maxSharedSubjectBytes - this.bytes.length;
    let { count } = this;
    for (
      let id = 0;
      id < subjects.count && count < maxSharedSubjects && added.length < room;
      id++
    ) {
      if (numbers[id] === -1) {
        added.range(
          bytes,
          required(subjects.starts[id], "the index has the subject"),
          required(subjects.lengths[id], "the index has the subject"),
        );
        numbers[id] = count++;
      }
    }
    if (count === this.count) {
      return this;
    }
    const next = new SharedSubjects(concatBytes([this.bytes, added.bytes]));
    [next.#slots, next.#hashed] = [this.#slots, this.#hashed];
    this.#slots = null;
    return next;
  }

  /**
   * Sets `used` to 1 for each subject that an index file refers to. Returns how many were not
   * marked before.
   */
  markUsed(content: Uint8Array, used: Uint8Array): number {
    let marked = 0;
    for (const entries = new Entries(content); entries.next();) {
      if (used[entries.number] === 0 && this.#lengths[entries.number] !== 0) {
        used[entries.number] = 1;
        marked++;
      }
    }
    return marked;
  }

  /** Returns the encoded list without the subjects that are not marked. */
  *reducedTo(used: Uint8Array): Gradual<Uint8Array> {
    const out = new VarintWriter();
    for (let number = 0; number < this.count; number++) {
      const length =
        used[number] === 1 ? required(this.#lengths[number], "the list has the subject") : 0;
      out.range(this.bytes, required(this.#starts[number], "the list has the subject"), length);
      if (number % stepSubjects === stepSubjects - 1) {
        yield;
      }
    }
    return out.copy();
  }

  /**
   * Returns the index that a short form stands for, or null if this is not the list that it was
   * written with.
   */
  expand(content: Uint8Array, checksum: RecordChecksum): Uint8Array | null {
    const entries = new Entries(content);
    const out = new Uint8Array(entries.indexBytes);
    let at = 0;
    while (entries.next()) {
      const { number } = entries;
      at = copy(content, entries.gapStart, entries.gapLength, out, at);
      at =
        number < 0
          ? copy(content, entries.subjectStart, entries.subjectLength, out, at)
          : copy(this.bytes, this.#starts[number] ?? 0, this.#lengths[number] ?? 0, out, at);
    }
    const { rest } = entries;
    if (at === 0 || at + rest.length !== out.length) {
      return null;
    }
    out.set(rest, at);
    const stored = new DataView(content.buffer, content.byteOffset).getBigUint64(1, true);
    return stored === checksum.of(out) ? out : null;
  }

  *#table(): Gradual<Int32Array> {
    const size = 2 ** Math.ceil(Math.log2(2 * this.count + 1));
    if (this.#slots?.length !== size) {
      this.#slots = new Int32Array(size);
      this.#hashed = 0;
    }
    const slots = this.#slots;
    while (this.#hashed < this.count) {
      const number = this.#hashed++;
      const length = this.#lengths[number] ?? 0;
      if (length > 0) {
        let slot = hashOf(this.bytes, this.#starts[number] ?? 0, length) & (size - 1);
        while (slots[slot] !== 0) {
          slot = (slot + 1) & (size - 1);
        }
        slots[slot] = number + 1;
      }
      if (this.#hashed % stepSubjects === 0) {
        yield;
      }
    }
    return slots;
  }

  #is(number: number, bytes: Uint8Array, start: number, length: number): boolean {
    return (
      this.#lengths[number] === length &&
      isSame(this.bytes, this.#starts[number] ?? 0, bytes, start, length)
    );
  }
}

export function isShortForm(content: Uint8Array): boolean {
  return content[0] === shortForm && content.length > headBytes;
}

/** `numbers` comes from `SharedSubjects.numbersOf`. */
export function shortFormOf(
  { bytes, subjects }: ObjectIndex,
  numbers: Int32Array,
  checksum: RecordChecksum,
): Uint8Array {
  const head = new Uint8Array(headBytes);
  head[0] = shortForm;
  new DataView(head.buffer).setBigUint64(1, checksum.of(bytes), true);
  const out = new VarintWriter();
  out.number(bytes.length);
  out.number(subjects.count);
  let end = 0;
  for (let id = 0, previous = -1, gapStart = 0, gapLength = -1; id < subjects.count; id++) {
    const start = required(subjects.starts[id], "the index has the subject");
    const length = required(subjects.lengths[id], "the index has the subject");
    const number = numbers[id] ?? -1;
    const hasGap = start - end !== gapLength || !isSame(bytes, gapStart, bytes, end, gapLength);
    const code = number < 0 ? flag.hasSubject : (number - previous) << flagBits;
    out.signed(hasGap ? code | flag.hasGap : code);
    if (hasGap) {
      gapStart = end;
      gapLength = start - end;
      out.range(bytes, gapStart, gapLength);
    }
    if (number < 0) {
      out.range(bytes, start, length);
    } else {
      previous = number;
    }
    end = start + length;
  }
  return concatBytes([head, out.bytes, bytes.subarray(end)]);
}

/** Walks through the subjects of a short form. A whole index has none. */
class Entries {
  readonly indexBytes: number;
  /** The subject's number in the list, or -1 if the file contains the subject. */
  number = -1;
  gapStart = 0;
  gapLength = 0;
  subjectStart = 0;
  subjectLength = 0;
  readonly #content: Uint8Array;
  readonly #reader: VarintReader;
  #left: number;
  #previous = -1;

  constructor(content: Uint8Array) {
    this.#content = content;
    this.#reader = new VarintReader(content);
    this.#reader.isBroken = !isShortForm(content);
    this.#reader.skip(headBytes);
    this.indexBytes = this.#reader.size();
    this.#left = this.#reader.size();
  }

  /** The bytes after the last subject. */
  get rest(): Uint8Array {
    return this.#content.subarray(this.#reader.offset);
  }

  next(): boolean {
    const reader = this.#reader;
    if (this.#left-- <= 0) {
      return false;
    }
    const code = reader.signed();
    if (code & flag.hasGap) {
      this.gapLength = reader.size();
      this.gapStart = reader.skip(this.gapLength);
    }
    if (code & flag.hasSubject) {
      this.number = -1;
      this.subjectLength = reader.size();
      this.subjectStart = reader.skip(this.subjectLength);
    } else {
      this.#previous += code >> flagBits;
      this.number = this.#previous;
    }
    return !reader.isBroken;
  }
}

function isSame(
  one: Uint8Array,
  at: number,
  other: Uint8Array,
  otherAt: number,
  length: number,
): boolean {
  let left = length;
  while (left > 0 && one[at + left - 1] === other[otherAt + left - 1]) {
    left--;
  }
  return left === 0;
}

/** Returns the offset after the copy. Subjects are too short to be worth a view of their own. */
function copy(from: Uint8Array, start: number, length: number, to: Uint8Array, at: number): number {
  for (let offset = 0; offset < length; offset++) {
    to[at + offset] = from[start + offset] ?? 0;
  }
  return at + length;
}
