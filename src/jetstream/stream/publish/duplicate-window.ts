// Maps the message IDs in the duplicate window to their sequences. It keeps a 96-bit hash of each
// ID in typed arrays, which the garbage collector does not scan. The caller decides when an entry
// is too old.
//
//   entries   Numbered 1, 2, 3 ... in order of arrival, in pages that are added and dropped whole.
//   index     Each bucket points to its newest entry, and each entry to the next older one. A chain
//             ends at the first expired entry, so expiry does not touch the index.
//
// When the index has become too small or too large, another one is built next to it, a few entries
// per insertion. The fields that a lookup reads are adjacent, because in a large window every
// separate access is a CPU cache miss.

import { assert } from "../../../base/assert.ts";
import type { ByteSnapshot } from "../../../base/byte-snapshot.ts";
import { IdHash } from "./id-hash.ts";

/**
 * The size of an ID as `write` encodes it: three hash words (u32), then the sequence and the time
 * in microseconds (f64).
 */
export const writtenIdBytes = 28;

/** Links have 31 bits. A window of this size needs 72 GiB of memory. */
const maxRememberedIds: number = 2 ** 31 - 1;
/** The index does not grow beyond this capacity; its chains get longer instead. */
const maxIndexedIds: number = 2 ** 28;

const firstCapacity = 32;
const pageBits = 12;
const pageEntries = 1 << pageBits;
const positionMask = pageEntries - 1;
/**
 * Memory is freed when less than 1/`sparseShare` of it is in use. Up to `maxRebuiltIds` are then
 * copied in one turn.
 */
const sparseShare = 8;
const maxRebuiltIds = 32_768;
const entryBytes = 36;
/**
 * An entry has three hash words and two links to the next older entry: one for the current index
 * and one for the next.
 */
const wordsPerEntry = 5;
const linkWord = 3;
/** The number of entries added to the new index with each insertion. */
const rehashBatchSize = 4;
/**
 * A link contains the low 31 bits of an entry's number. The top bit is set to distinguish it from
 * an empty link.
 */
const numberMask = 0x7fffffff;
const present: number = ~numberMask;

class IdPage {
  /** Contains `wordsPerEntry` words for each entry. */
  readonly words: Int32Array;
  /** Contains the sequence and the time of each entry. */
  readonly numbers: Float64Array;
  readonly capacity: number;
  /** True if a snapshot may refer to the page, which must then not be reused. */
  isShared = false;

  constructor(capacity: number) {
    this.words = new Int32Array(capacity * wordsPerEntry);
    this.numbers = new Float64Array(capacity * 2);
    this.capacity = capacity;
  }

  write(position: number, into: DataView, at: number): void {
    const { words, numbers } = this;
    const id = position * wordsPerEntry;
    into.setInt32(at, words[id] ?? 0, true);
    into.setInt32(at + 4, words[id + 1] ?? 0, true);
    into.setInt32(at + 8, words[id + 2] ?? 0, true);
    into.setFloat64(at + 12, numbers[position * 2] ?? 0, true);
    into.setFloat64(at + 20, numbers[position * 2 + 1] ?? 0, true);
  }
}

const noPage: IdPage = new IdPage(0);

/** A hash index with two buckets per entry, so that collisions are rare. */
class IdIndex {
  /** The link to the newest entry of each bucket, or 0 if it is empty. */
  readonly buckets: Int32Array;
  readonly mask: number;
  readonly capacity: number;
  /** Which word of an entry contains this index's link to the next entry. */
  readonly nextWord: number;

  constructor(capacity: number, nextWord: number) {
    this.buckets = new Int32Array(capacity * 2);
    this.mask = capacity * 2 - 1;
    this.capacity = capacity;
    this.nextWord = nextWord;
  }

  add(ids: Int32Array, position: number, entry: number): void {
    const at = position * wordsPerEntry;
    const bucket = (ids[at] ?? 0) & this.mask;
    ids[at + this.nextWord] = this.buckets[bucket] ?? 0;
    this.buckets[bucket] = (entry & numberMask) | present;
  }
}

/** Shared by all empty windows. It is never written to, because the first insertion replaces it. */
const noIndex: IdIndex = new IdIndex(0, linkWord);

export class DuplicateWindow {
  readonly #hash: IdHash = new IdHash();
  /** All pages are full-sized unless there is only one. */
  #pages: IdPage[] = [];
  /** The page that was dropped last. */
  #spare: IdPage | null = null;
  /** The numbers of the first entry that the pages can store, and of the first beyond them. */
  #base = 1;
  #limit = 1;
  #oldest = 1;
  /** The number that the next entry will get. */
  #next = 1;
  #index: IdIndex = noIndex;
  /** The index under construction. It contains the entries below #nextToRehash. */
  #resized: IdIndex | null = null;
  #nextToRehash = 0;
  #highestSequence = 0;
  /** False after a replica learned an id late, from a replayed log or a snapshot. */
  #isSorted = true;

  get size(): number {
    return this.#next - this.#oldest;
  }

  /** The time of the oldest entry, or 0 if the window is empty. */
  get oldestMicros(): number {
    return this.size === 0 ? 0 : this.#timeOf(this.#oldest);
  }

  /** The sequence of the oldest entry, or Infinity if the window is empty. */
  get oldestSequence(): number {
    return this.size === 0 ? Number.POSITIVE_INFINITY : this.sequenceOf(this.#oldest);
  }

  get memoryBytes(): number {
    const buckets = this.#index.buckets.byteLength + (this.#resized?.buckets.byteLength ?? 0);
    return (this.#limit - this.#base) * entryBytes + buckets;
  }

  /** The highest sequence that was added since the window was last empty, or 0. */
  get newestSequence(): number {
    return this.#highestSequence;
  }

  /** The time of the entry that `find` last returned. */
  foundMicros = 0;

  /**
   * Returns the latest sequence stored with this ID, or 0 if it is unknown. The caller checks
   * `foundMicros` for expiry.
   */
  find(id: string): number {
    if (this.size === 0) {
      return 0;
    }
    this.#hash.ofText(id);
    return this.findHashed(this.#hash);
  }

  findHashed({ one, two, three }: IdHash): number {
    const { buckets, nextWord, mask } = this.#index;
    let link = buckets[one & mask] ?? 0;
    for (let entry = this.#linkedEntry(link); entry !== 0; entry = this.#linkedEntry(link)) {
      const { words: ids, numbers } = this.#pageOf(entry);
      const position = this.#positionOf(entry);
      const at = position * wordsPerEntry;
      if (ids[at] === one && ids[at + 1] === two && ids[at + 2] === three) {
        this.foundMicros = numbers[position * 2 + 1] ?? 0;
        return numbers[position * 2] ?? 0;
      }
      link = ids[at + nextWord] ?? 0;
    }
    return 0;
  }

  add(id: string, sequence: number, timeMicros: number): void {
    this.#hash.ofText(id);
    this.addHashed(this.#hash, sequence, timeMicros);
  }

  addHashed(hash: IdHash, sequence: number, timeMicros: number): void {
    if (sequence > this.#highestSequence) {
      this.#highestSequence = sequence;
    } else if (this.findHashed(hash) >= sequence) {
      return;
    } else {
      this.#isSorted = false;
    }
    const { one, two, three } = hash;
    const entry = this.#next;
    if (entry === this.#limit) {
      this.#extend();
    }
    if (this.size >= this.#index.capacity && this.#resized === null) {
      this.#resizeIndex(this.size + 1);
    }
    const { words, numbers } = this.#pageOf(entry);
    const position = this.#positionOf(entry);
    const at = position * wordsPerEntry;
    words[at] = one;
    words[at + 1] = two;
    words[at + 2] = three;
    numbers[position * 2] = sequence;
    numbers[position * 2 + 1] = timeMicros;
    this.#index.add(words, position, entry);
    this.#next += 1;
    if (this.#resized !== null) {
      this.#rehash(this.#resized);
    }
  }

  /** Sizes the index of an empty window for this many IDs, which saves growing it. */
  reserve(count: number): void {
    if (this.size === 0) {
      this.clear();
      this.#resizeIndex(count);
    }
  }

  /**
   * Returns the entry number for a sequence, or 0 if the message had no ID or has left the window.
   */
  entryOf(sequence: number): number {
    this.#sort();
    if (this.size === 0 || sequence < this.sequenceOf(this.#oldest)) {
      return 0;
    }
    const entry = this.entryFrom(sequence);
    return entry < this.#next && this.sequenceOf(entry) === sequence ? entry : 0;
  }

  /**
   * Returns the first entry at or after this sequence, or one past the newest entry if there is
   * none.
   */
  entryFrom(sequence: number): number {
    this.#sort();
    let low = this.#oldest;
    let high = this.#next;
    while (low < high) {
      const middle = low + Math.floor((high - low) / 2);
      if (this.sequenceOf(middle) < sequence) {
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    return low;
  }

  write(entry: number, into: DataView, at: number): void {
    this.#pageOf(entry).write(this.#positionOf(entry), into, at);
  }

  /**
   * Serializes the IDs in sequence order, as `write` does. Entries never change, so nothing is
   * copied in advance.
   */
  snapshot(): ByteSnapshot {
    this.#sort();
    const pages = [...this.#pages];
    const [first, end] = [this.#oldest - this.#base, this.#next - this.#base];
    for (const page of pages) {
      page.isShared = true;
    }
    function* parts(): Iterable<Uint8Array> {
      const view = new DataView(
        new ArrayBuffer(Math.min(end - first, pageEntries) * writtenIdBytes),
      );
      for (let from = first; from < end;) {
        const page = pages[from >>> pageBits] ?? noPage;
        const count = Math.min(end - from, pageEntries - (from & positionMask));
        for (let index = 0; index < count; index++) {
          page.write((from & positionMask) + index, view, index * writtenIdBytes);
        }
        yield new Uint8Array(view.buffer, 0, count * writtenIdBytes);
        from += count;
      }
    }
    return { byteLength: this.size * writtenIdBytes, parts, [Symbol.dispose]: () => undefined };
  }

  /**
   * Drops the leading entries that are older than `since` and below the sequence `below`, and frees
   * memory if few remain.
   */
  forgetBefore(since: number, below: number = Number.POSITIVE_INFINITY): void {
    while (this.oldestSequence < below && this.#timeOf(this.#oldest) < since) {
      this.#oldest += 1;
    }
    while (this.#oldest - this.#base >= pageEntries) {
      const page = this.#pages.shift();
      this.#spare = page?.isShared === false ? page : null;
      this.#base += pageEntries;
    }
    const { size } = this;
    const capacity = Math.max(this.#index.capacity, this.#pages[0]?.capacity ?? 0);
    if (size === 0 && this.#next > 1) {
      this.clear();
    } else if (size * sparseShare < capacity - firstCapacity) {
      if (size <= maxRebuiltIds) {
        this.#rebuild();
      } else if (this.#resized === null) {
        this.#resizeIndex(size * 2);
      }
    }
  }

  clear(): void {
    this.#pages = [];
    this.#spare = null;
    this.#base = 1;
    this.#limit = 1;
    this.#oldest = 1;
    this.#next = 1;
    this.#index = noIndex;
    this.#resized = null;
    this.#highestSequence = 0;
    this.#isSorted = true;
  }

  /** Lookups by sequence are binary searches, so late entries are sorted in first. */
  #sort(): void {
    if (!this.#isSorted) {
      this.#rebuild();
    }
  }

  /**
   * Copies the entries, in sequence order, into as little memory as possible. This renumbers them.
   */
  #rebuild(): void {
    const [pages, first] = [this.#pages, this.#oldest - this.#base];
    const numberAt = (offset: number, field: number): number =>
      pages[offset >>> pageBits]?.numbers[(offset & positionMask) * 2 + field] ?? 0;
    const offsets = new Uint32Array(this.size).map((_, at) => first + at);
    if (!this.#isSorted) {
      offsets.sort((one, other) => numberAt(one, 0) - numberAt(other, 0));
    }
    this.clear();
    this.#resizeIndex(offsets.length);
    for (const offset of offsets) {
      const { words } = pages[offset >>> pageBits] ?? noPage;
      const at = (offset & positionMask) * wordsPerEntry;
      this.#hash.set(words[at] ?? 0, words[at + 1] ?? 0, words[at + 2] ?? 0);
      this.addHashed(this.#hash, numberAt(offset, 0), numberAt(offset, 1));
    }
    this.#isSorted = true;
  }

  /**
   * Resolves a link to an entry number. Returns 0 if the link is empty or its entry has expired.
   */
  #linkedEntry(link: number): number {
    if (link === 0) {
      return 0;
    }
    const age = ((link & numberMask) - (this.#oldest & numberMask)) & numberMask;
    return age < this.size ? this.#oldest + age : 0;
  }

  sequenceOf(entry: number): number {
    return this.#pageOf(entry).numbers[this.#positionOf(entry) * 2] ?? 0;
  }

  #timeOf(entry: number): number {
    return this.#pageOf(entry).numbers[this.#positionOf(entry) * 2 + 1] ?? 0;
  }

  #pageOf(entry: number): IdPage {
    return this.#pages[(entry - this.#base) >>> pageBits] ?? noPage;
  }

  #positionOf(entry: number): number {
    return (entry - this.#base) & positionMask;
  }

  /** Doubles a small only page, or adds a page. */
  #extend(): void {
    const last = this.#pages.at(-1) ?? noPage;
    if (last.capacity === pageEntries) {
      assert(this.size + pageEntries < maxRememberedIds, "the duplicate window is full");
      this.#pages.push(this.#spare ?? new IdPage(pageEntries));
      this.#spare = null;
      this.#limit += pageEntries;
      return;
    }
    const page = new IdPage(Math.max(firstCapacity, last.capacity * 2));
    page.words.set(last.words);
    page.numbers.set(last.numbers);
    this.#pages = [page];
    this.#limit = this.#base + page.capacity;
  }

  /** Begins an index with space for this many IDs. */
  #resizeIndex(count: number): void {
    let capacity = firstCapacity;
    while (capacity < Math.min(count, maxIndexedIds)) {
      capacity *= 2;
    }
    if (this.#index === noIndex) {
      this.#index = new IdIndex(capacity, linkWord);
    } else if (capacity !== this.#index.capacity) {
      const otherWord = this.#index.nextWord === linkWord ? linkWord + 1 : linkWord;
      this.#resized = new IdIndex(capacity, otherWord);
      this.#nextToRehash = this.#oldest;
    }
  }

  #rehash(resized: IdIndex): void {
    this.#nextToRehash = Math.max(this.#nextToRehash, this.#oldest);
    const until = Math.min(this.#nextToRehash + rehashBatchSize, this.#next);
    for (; this.#nextToRehash < until; this.#nextToRehash++) {
      const entry = this.#nextToRehash;
      resized.add(this.#pageOf(entry).words, this.#positionOf(entry), entry);
    }
    if (this.#nextToRehash === this.#next) {
      this.#index = resized;
      this.#resized = null;
    }
  }
}
