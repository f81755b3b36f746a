// Maps the sequences of a stream's schedules to the times at which they are due. The entries are in
// pages of typed arrays, in sequence order, at 24 bytes each. Each page knows its earliest time, so
// no heap is needed.

import type { ByteSnapshot } from "../../../base/byte-snapshot.ts";

/** An entry is its sequence, the time of its next attempt and its due time, in microseconds. */
const entryNumbers = 3;
export const scheduleEntryBytes: number = entryNumbers * 8;
const pageEntries = 1024;
const firstEntries = 8;
const never = Number.POSITIVE_INFINITY;

/**
 * After a restart or a step of the clock, a due time is unverified until the schedule's message has
 * been read again. `savedMicros` is the earlier due time, if that was still ahead.
 */
export type Due =
  | { readonly kind: "verified"; readonly micros: number }
  | { readonly kind: "unverified"; readonly savedMicros: number | null };

/** Pages and checkpoints store an unverified time negated, and this number if there is none. */
const noSavedTime = -1;

function packed(due: Due): number {
  if (due.kind === "verified") {
    return due.micros;
  }
  return due.savedMicros === null ? noSavedTime : -due.savedMicros;
}

function unpacked(stored: number): Due {
  return stored < 0
    ? { kind: "unverified", savedMicros: stored === noSavedTime ? null : -stored }
    : { kind: "verified", micros: stored };
}

/** Returns the due time of the entry at this offset of a snapshot, whether verified or not. */
export function savedMicrosAt(numbers: Float64Array, at: number): number {
  return Math.abs(numbers[at + 2] ?? 0);
}

class Page {
  numbers: Float64Array<ArrayBuffer>;
  /** The offset after the last entry. */
  end = 0;
  /** The earliest attempt; NaN if it must be computed again. */
  #earliest = never;
  /** No attempt is before this time, so a search can end at the first entry that has it. */
  #lowerBound = never;
  /** True if a snapshot refers to `numbers`, which must then be copied before a change. */
  isShared = false;

  constructor(entries: number) {
    this.numbers = new Float64Array(entries * entryNumbers);
  }

  get earliest(): number {
    if (Number.isNaN(this.#earliest)) {
      const { numbers, end } = this;
      const lowerBound = this.#lowerBound;
      let earliest = never;
      for (let at = 1; at < end && earliest > lowerBound; at += entryNumbers) {
        const attempt = numbers[at] ?? never;
        if (attempt < earliest) {
          earliest = attempt;
        }
      }
      this.#earliest = earliest;
      this.#lowerBound = earliest;
    }
    return this.#earliest;
  }

  /** Returns the offset of the first entry at or after this sequence, or `end`. */
  offsetFrom(sequence: number): number {
    let low = 0;
    let high = this.end / entryNumbers;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.numbers[middle * entryNumbers] ?? 0) < sequence) {
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    return low * entryNumbers;
  }

  append(sequence: number, attempt: number, due: number): void {
    if (this.end === this.numbers.length) {
      this.#copy(this.end * 2);
    }
    this.end += entryNumbers;
    this.#write(this.end - entryNumbers, sequence, attempt, due);
  }

  replace(at: number, attempt: number, due: number): void {
    this.#willDrop(at);
    this.#write(at, this.numbers[at] ?? 0, attempt, due);
  }

  remove(at: number): void {
    this.#willDrop(at);
    this.numbers.copyWithin(at, at + entryNumbers, this.end);
    this.end -= entryNumbers;
  }

  #willDrop(at: number): void {
    if (this.numbers[at + 1] === this.#earliest) {
      this.#earliest = Number.NaN;
    }
    if (this.isShared) {
      this.#copy(this.numbers.length);
    }
  }

  #write(at: number, sequence: number, attempt: number, due: number): void {
    this.numbers[at] = sequence;
    this.numbers[at + 1] = attempt;
    this.numbers[at + 2] = due;
    this.#earliest = Math.min(this.#earliest, attempt);
    this.#lowerBound = Math.min(this.#lowerBound, attempt);
  }

  #copy(length: number): void {
    const numbers = new Float64Array(length);
    numbers.set(this.numbers.subarray(0, this.end));
    this.numbers = numbers;
    this.isShared = false;
  }
}

export class ScheduleTimes {
  /** No page is empty. */
  readonly #pages: Page[] = [];
  #size = 0;
  /** The position of the entry that `#find` found last. */
  #page = 0;
  #at = 0;

  get size(): number {
    return this.#size;
  }

  /** The earliest attempt, or Infinity if there are no entries. */
  get earliestMicros(): number {
    return this.#earliestPage()?.earliest ?? never;
  }

  /** `sequence` must be above all others. */
  add(sequence: number, attemptMicros: number, due: Due): void {
    let page = this.#pages.at(-1);
    if (page === undefined || page.end === pageEntries * entryNumbers) {
      page = new Page(page === undefined ? firstEntries : pageEntries);
      this.#pages.push(page);
    }
    page.append(sequence, attemptMicros, packed(due));
    this.#size++;
  }

  /** Returns null if there is no such entry. */
  dueOf(sequence: number): Due | null {
    const stored = this.#find(sequence)?.numbers[this.#at + 2];
    return stored === undefined ? null : unpacked(stored);
  }

  /** Does nothing if there is no such entry. */
  update(sequence: number, attemptMicros: number, due: Due): void {
    this.#find(sequence)?.replace(this.#at, attemptMicros, packed(due));
  }

  /** Sets the next attempt of an entry that has none. Returns false for any other entry. */
  resume(sequence: number, attemptMicros: number): boolean {
    const page = this.#find(sequence);
    const isSuspended = page?.numbers[this.#at + 1] === never;
    if (isSuspended) {
      page.replace(this.#at, attemptMicros, page.numbers[this.#at + 2] ?? 0);
    }
    return isSuspended;
  }

  remove(sequence: number): void {
    const page = this.#find(sequence);
    if (page !== null) {
      page.remove(this.#at);
      this.#size--;
      if (page.end === 0) {
        this.#pages.splice(this.#page, 1);
      } else {
        this.#mergeIntoPrevious(this.#page + 1);
        this.#mergeIntoPrevious(this.#page);
      }
    }
  }

  /** Returns the first sequence at or after `from`, or 0 if there is none. */
  firstFrom(from: number): number {
    const index = this.#pageOf(from);
    const page = this.#pages[index];
    const at = page?.offsetFrom(from) ?? 0;
    return (at < (page?.end ?? 0) ? page?.numbers[at] : this.#pages[index + 1]?.numbers[0]) ?? 0;
  }

  /**
   * Returns the sequence with the earliest attempt, the lowest of several, or 0 if no attempt is at
   * or before this time.
   */
  firstAttempt(untilMicros: number): number {
    const page = this.#earliestPage();
    if (page === undefined || page.earliest > untilMicros) {
      return 0;
    }
    const { numbers, earliest } = page;
    let at = 0;
    while (numbers[at + 1] !== earliest) {
      at += entryNumbers;
    }
    return numbers[at] ?? 0;
  }

  /** Serializes the entries as they are in memory. */
  snapshot(): ByteSnapshot {
    const parts = this.#pages.map((page) => {
      page.isShared = true;
      return new Uint8Array(page.numbers.buffer, 0, page.end * 8);
    });
    const byteLength = this.#size * scheduleEntryBytes;
    return { byteLength, parts: () => parts, [Symbol.dispose]: () => undefined };
  }

  #earliestPage(): Page | undefined {
    let found = this.#pages[0];
    let earliest = never;
    for (const page of this.#pages) {
      if (page.earliest < earliest) {
        found = page;
        earliest = page.earliest;
      }
    }
    return found;
  }

  /** Returns the index of the last page that starts at or before the sequence, or 0. */
  #pageOf(sequence: number): number {
    let low = 0;
    let high = this.#pages.length - 1;
    while (low < high) {
      const middle = (low + high + 1) >>> 1;
      if ((this.#pages[middle]?.numbers[0] ?? 0) <= sequence) {
        low = middle;
      } else {
        high = middle - 1;
      }
    }
    return low;
  }

  #find(sequence: number): Page | null {
    this.#page = this.#pageOf(sequence);
    const page = this.#pages[this.#page];
    this.#at = page?.offsetFrom(sequence) ?? 0;
    return page !== undefined && this.#at < page.end && page.numbers[this.#at] === sequence
      ? page
      : null;
  }

  /**
   * Joins two pages that together are at most half full, so that memory use follows the number of
   * entries.
   */
  #mergeIntoPrevious(index: number): void {
    const [previous, page] = [this.#pages[index - 1], this.#pages[index]];
    if (previous === undefined || page === undefined) {
      return;
    }
    if ((previous.end + page.end) * 2 <= pageEntries * entryNumbers) {
      const { numbers } = page;
      for (let at = 0; at < page.end; at += entryNumbers) {
        previous.append(numbers[at] ?? 0, numbers[at + 1] ?? 0, numbers[at + 2] ?? 0);
      }
      this.#pages.splice(index, 1);
    }
  }
}
