// Keeps the number of messages per subject for consecutive ranges of a long stream with few
// subjects, so that a count reads only the records at its ends. A range is forgotten when a message
// inside it is removed.

import { textOfBytes, utf8Bytes } from "../../../base/text.ts";
import type { TextBytes } from "../../../base/text-bytes.ts";
import { VarintReader } from "../../../formats/varint-reader.ts";
import { VarintWriter } from "../../../formats/varint-writer.ts";
import type { StoreState } from "../message-store.ts";

/** The most sequences of a range. A stream with fewer messages has no totals. */
export const rangeSequences = 32_768;
/**
 * A stream with more subjects has no totals. This also limits the strings that are created for one
 * range.
 */
const maxTotalledSubjects = 4096;
/** The oldest ranges are forgotten beyond either of these. */
const maxRanges = 4096;
const maxTotalsBytes: number = 4 * 1024 * 1024;

export interface TotalledRange {
  readonly first: number;
  last: number;
  /** The messages of each subject, by its position in `subjects`. */
  counts: Uint16Array;
}

const noNumbers: Uint16Array = new Uint16Array(0);

export class RangeTotals {
  subjects: string[] = [];
  readonly #state: StoreState;
  #numbers: Map<string, number> | null = null;
  /** In ascending order. */
  #ranges: TotalledRange[] = [];
  /** The last range, while it takes new messages. */
  #open: TotalledRange | null = null;
  /**
   * The subject of each message of the open range. A new message finds its subject through the
   * previous one, without a string.
   */
  #numberAt: Uint16Array = noNumbers;
  #lookups = 0;
  /** The sequence from which the next range may begin. */
  #next = 0;

  constructor(state: StoreState) {
    this.#state = state;
  }

  get isEmpty(): boolean {
    return this.#ranges.length === 0;
  }

  get memoryBytes(): number {
    return this.#ranges.length * this.subjects.length * 2 + this.#numberAt.byteLength;
  }

  /**
   * `previous` is the sequence before `first` on the same subject, or at most 0 if none is known.
   */
  added(subject: TextBytes, first: number, count: number, previous: number): void {
    const last = first + count - 1;
    if (last >= this.#next) {
      this.#begin(first, last);
    }
    const open = this.#open;
    if (open === null) {
      return;
    }
    const number =
      previous >= open.first ? (this.#numberAt[previous - open.first] ?? 0) : this.#lookUp(subject);
    if (number < 0) {
      this.#close();
      return;
    }
    this.#numberAt[last - open.first] = number;
    open.counts[number] = (open.counts[number] ?? 0) + count;
    open.last = last;
  }

  /**
   * Forgets the range with this sequence. Removing the stream's first message needs no call,
   * because no count starts before that.
   */
  invalidate(sequence: number): void {
    const at = this.#indexAfter(sequence) - 1;
    const range = at < 0 ? undefined : this.#ranges[at];
    if (range !== undefined && (range.last >= sequence || range === this.#open)) {
      this.#ranges.splice(at, 1);
      this.#open = range === this.#open ? null : this.#open;
    }
  }

  /** Returns the first range that begins at or after `from`. */
  rangeFrom(from: number): TotalledRange | undefined {
    return this.#ranges[this.#indexAfter(from - 1)];
  }

  /** Returns the ranges that lie wholly between the two sequences. */
  within(first: number, last: number): readonly TotalledRange[] {
    const ranges = this.#ranges.slice(this.#indexAfter(first - 1), this.#indexAfter(last));
    return ranges.filter((range) => range.last <= last);
  }

  clear(): void {
    if (this.#numbers !== null) {
      this.subjects = [];
      this.#numbers = null;
      this.#ranges = [];
      this.#open = null;
      this.#numberAt = noNumbers;
    }
  }

  /**
   * A subject without messages is written as an empty one, because its messages may have been
   * erased.
   */
  dump(hasMessages: (subject: string) => boolean): Uint8Array {
    const writer = new VarintWriter();
    writer.number(this.subjects.length);
    for (const subject of this.subjects) {
      const bytes = utf8Bytes(hasMessages(subject) ? subject : "");
      writer.range(bytes, 0, bytes.length);
    }
    for (const { first, last, counts } of this.#ranges) {
      writer.number(first);
      writer.number(last);
      writer.range(
        new Uint8Array(counts.buffer),
        0,
        2 * Math.min(counts.length, this.subjects.length),
      );
    }
    return writer.bytes;
  }

  /** Returns false if the bytes are invalid. */
  load(bytes: Uint8Array): boolean {
    const reader = new VarintReader(bytes);
    this.#numbers = new Map();
    for (let left = reader.number(); left > 0 && !reader.isAtEnd; left--) {
      const text = reader.range();
      const subject = textOfBytes(text);
      this.#numbers.set(subject, this.subjects.push(subject) - 1);
    }
    while (!reader.isAtEnd) {
      const [first, last, { buffer, length }] = [
        reader.number(),
        reader.number(),
        reader.range().slice(),
      ];
      if (first < this.#next || last < first || length > 2 * this.subjects.length) {
        return false;
      }
      this.#ranges.push({ first, last, counts: new Uint16Array(buffer, 0, length >>> 1) });
      this.#next = last + 1;
    }
    return !reader.isBroken;
  }

  #begin(first: number, last: number): void {
    const { messages, subjects, firstSequence } = this.#state;
    this.#close();
    this.#next = first + rangeSequences;
    const isUseful = messages >= rangeSequences && subjects > 1 && subjects <= maxTotalledSubjects;
    if (!isUseful || this.subjects.length > maxTotalledSubjects) {
      this.clear();
    }
    if (!isUseful || last >= this.#next) {
      return;
    }
    const kept = Math.min(maxRanges, Math.floor(maxTotalsBytes / 2 / this.subjects.length)) - 1;
    this.#ranges.splice(
      0,
      Math.max(this.#indexAfter(firstSequence - 1), this.#ranges.length - kept),
    );
    this.#open = {
      first,
      last,
      counts: new Uint16Array(this.subjects.length + maxTotalledSubjects),
    };
    this.#ranges.push(this.#open);
    this.#lookups = 0;
    if (this.#numberAt === noNumbers) {
      this.#numberAt = new Uint16Array(rangeSequences);
    }
  }

  #close(): void {
    if (this.#open !== null) {
      this.#open.counts = this.#open.counts.slice(0, this.subjects.length);
      this.#open = null;
    }
  }

  /** Returns -1 if the open range has too many subjects. */
  #lookUp({ text }: TextBytes): number {
    if (++this.#lookups > maxTotalledSubjects) {
      return -1;
    }
    this.#numbers ??= new Map();
    let number = this.#numbers.get(text);
    if (number === undefined) {
      number = this.subjects.push(text) - 1;
      this.#numbers.set(text, number);
    }
    return number;
  }

  /** The position of the first range that begins after the sequence. */
  #indexAfter(sequence: number): number {
    let low = 0;
    let high = this.#ranges.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#ranges[middle]?.first ?? 0) <= sequence) {
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    return low;
  }
}
