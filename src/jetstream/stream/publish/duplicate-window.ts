// Maps the message IDs in the duplicate window to their sequences. It keeps a 96-bit hash of each ID in typed arrays, which the
// garbage collector does not scan. The caller decides when an entry is too old.
//
//   entries   Numbered 1, 2, 3 ... in order of arrival, in ring buffers with one array per column.
//   index     Each bucket points to its newest entry, and each entry to the next older one. A chain ends at the first
//             expired entry, so expiry does not touch the index.
//
// After the columns grow, a larger index is built next to the current one, a few entries per insertion. The fields that a lookup
// reads are adjacent, because in a large window every separate access is a CPU cache miss.

import { IdHash } from "./id-hash.ts";

/** The size of an ID as `write` encodes it: three hash words (u32), then the sequence and the time in microseconds (f64). */
export const writtenIdBytes = 28;

/** The most IDs kept. Beyond this, the oldest are dropped before they expire. */
export const maxRememberedIds: number = 2 ** 23;

const firstCapacity = 32;
/** The columns shrink when fewer than 1/`sparseShare` of their entries are in use, and few enough to be copied in one turn. */
const sparseShare = 8;
const maxRebuiltIds = 32_768;
const entryBytes = 44;
/** An entry has three hash words and two links to the next older entry: one for the current index and one for the next. */
const wordsPerEntry = 5;
const linkWord = 3;
/** The number of entries added to the new index with each insertion. */
const rehashBatchSize = 4;
/** Shared by all empty windows. */
const noInts: Int32Array = new Int32Array(0);
const noDoubles: Float64Array = new Float64Array(0);
/** A link holds the low 31 bits of an entry's number. The top bit is set to distinguish it from an empty link. */
const numberMask = 0x7fffffff;
const present: number = ~numberMask;

/** A hash index with two buckets per entry, so that collisions are rare. */
class IdIndex {
  /** The link to the newest entry of each bucket, or 0 if it is empty. */
  readonly buckets: Int32Array;
  readonly mask: number;
  /** Which word of an entry holds this index's link to the next entry. */
  readonly nextWord: number;

  constructor(capacity: number, nextWord: number) {
    this.buckets = new Int32Array(capacity * 2);
    this.mask = capacity * 2 - 1;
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
  /** Holds `wordsPerEntry` words for each entry. */
  #ids: Int32Array = noInts;
  #sequences: Float64Array = noDoubles;
  #times: Float64Array = noDoubles;
  /** An entry's position in the columns is its number ANDed with this mask. */
  #mask = -1;
  #oldest = 1;
  /** The number that the next entry will get. */
  #next = 1;
  #index: IdIndex = noIndex;
  /** The larger index under construction. It contains the entries below #nextToRehash. */
  #wider: IdIndex | null = null;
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
    return this.size === 0 ? Number.POSITIVE_INFINITY : this.#sequenceOf(this.#oldest);
  }

  get memoryBytes(): number {
    return this.#times.length * entryBytes;
  }

  /** The time of the entry that `find` last returned. */
  foundMicros = 0;

  /** Returns the latest sequence stored with this ID, or 0 if it is unknown. The caller checks `foundMicros` for expiry. */
  find(id: string): number {
    if (this.size === 0) {
      return 0;
    }
    this.#hash.ofText(id);
    return this.findHashed(this.#hash);
  }

  findHashed({ one, two, three }: IdHash): number {
    const ids = this.#ids;
    const { buckets, nextWord, mask } = this.#index;
    let link = buckets[one & mask] ?? 0;
    for (let entry = this.#linkedEntry(link); entry !== 0; entry = this.#linkedEntry(link)) {
      const position = entry & this.#mask;
      const at = position * wordsPerEntry;
      if (ids[at] === one && ids[at + 1] === two && ids[at + 2] === three) {
        this.foundMicros = this.#times[position] ?? 0;
        return this.#sequences[position] ?? 0;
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
    if (this.size >= maxRememberedIds) {
      this.#oldest += 1;
    }
    if (this.size > this.#mask) {
      this.#grow();
    }
    const entry = this.#next;
    const position = entry & this.#mask;
    const at = position * wordsPerEntry;
    this.#ids[at] = one;
    this.#ids[at + 1] = two;
    this.#ids[at + 2] = three;
    this.#sequences[position] = sequence;
    this.#times[position] = timeMicros;
    this.#index.add(this.#ids, position, entry);
    this.#next += 1;
    if (this.#wider !== null) {
      this.#rehash(this.#wider);
    }
  }

  /** Returns the entry number for a sequence, or 0 if the message had no ID or has left the window. */
  entryOf(sequence: number): number {
    this.#sort();
    if (this.size === 0 || sequence < this.#sequenceOf(this.#oldest)) {
      return 0;
    }
    const entry = this.entryFrom(sequence);
    return entry < this.#next && this.#sequenceOf(entry) === sequence ? entry : 0;
  }

  /** Returns the first entry at or after this sequence, or one past the newest entry if there is none. */
  entryFrom(sequence: number): number {
    this.#sort();
    let low = this.#oldest;
    let high = this.#next;
    while (low < high) {
      const middle = low + Math.floor((high - low) / 2);
      if (this.#sequenceOf(middle) < sequence) {
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    return low;
  }

  write(entry: number, into: DataView, at: number): void {
    const id = (entry & this.#mask) * wordsPerEntry;
    into.setInt32(at, this.#ids[id] ?? 0, true);
    into.setInt32(at + 4, this.#ids[id + 1] ?? 0, true);
    into.setInt32(at + 8, this.#ids[id + 2] ?? 0, true);
    into.setFloat64(at + 12, this.#sequenceOf(entry), true);
    into.setFloat64(at + 20, this.#timeOf(entry), true);
  }

  /** Drops the leading entries that are older than `since` and below the sequence `below`, and frees memory if few remain. */
  forgetBefore(since: number, below: number = Number.POSITIVE_INFINITY): void {
    while (this.oldestSequence < below && this.#timeOf(this.#oldest) < since) {
      this.#oldest += 1;
    }
    if (this.size === 0 && this.#next > 1) {
      this.clear();
    } else if (this.size <= maxRebuiltIds && this.size * sparseShare < this.#mask - firstCapacity) {
      this.#rebuild();
    }
  }

  clear(): void {
    this.#ids = noInts;
    this.#sequences = noDoubles;
    this.#times = noDoubles;
    this.#mask = -1;
    this.#oldest = 1;
    this.#next = 1;
    this.#index = noIndex;
    this.#wider = null;
    this.#highestSequence = 0;
    this.#isSorted = true;
  }

  /** Lookups by sequence are binary searches, so late entries are sorted in first. */
  #sort(): void {
    if (!this.#isSorted) {
      this.#rebuild();
    }
  }

  /** Copies the entries, in sequence order, into columns of the smallest size. This renumbers them. */
  #rebuild(): void {
    const [ids, sequences, times] = [this.#ids, this.#sequences, this.#times];
    const positions = Array.from(
      { length: this.size },
      (_, at) => (this.#oldest + at) & this.#mask,
    );
    positions.sort((one, other) => (sequences[one] ?? 0) - (sequences[other] ?? 0));
    this.clear();
    for (const position of positions) {
      const at = position * wordsPerEntry;
      this.#hash.set(ids[at] ?? 0, ids[at + 1] ?? 0, ids[at + 2] ?? 0);
      this.addHashed(this.#hash, sequences[position] ?? 0, times[position] ?? 0);
    }
    this.#isSorted = true;
  }

  /** Resolves a link to an entry number. Returns 0 if the link is empty or its entry has expired. */
  #linkedEntry(link: number): number {
    if (link === 0) {
      return 0;
    }
    const age = ((link & numberMask) - (this.#oldest & numberMask)) & numberMask;
    return age < this.size ? this.#oldest + age : 0;
  }

  #sequenceOf(entry: number): number {
    return this.#sequences[entry & this.#mask] ?? 0;
  }

  #timeOf(entry: number): number {
    return this.#times[entry & this.#mask] ?? 0;
  }

  #grow(): void {
    const capacity = this.#mask < 0 ? firstCapacity : (this.#mask + 1) * 2;
    const from = this.#oldest & this.#mask;
    const to = this.#oldest & (capacity - 1);
    const words = new Int32Array(capacity * wordsPerEntry);
    this.#ids = moved(words, this.#ids, from * wordsPerEntry, to * wordsPerEntry);
    this.#sequences = moved(new Float64Array(capacity), this.#sequences, from, to);
    this.#times = moved(new Float64Array(capacity), this.#times, from, to);
    if (this.#mask < 0) {
      this.#index = new IdIndex(capacity, linkWord);
    } else {
      const otherWord = this.#index.nextWord === linkWord ? linkWord + 1 : linkWord;
      this.#wider = new IdIndex(capacity, otherWord);
      this.#nextToRehash = this.#oldest;
    }
    this.#mask = capacity - 1;
  }

  #rehash(wider: IdIndex): void {
    this.#nextToRehash = Math.max(this.#nextToRehash, this.#oldest);
    const until = Math.min(this.#nextToRehash + rehashBatchSize, this.#next);
    for (; this.#nextToRehash < until; this.#nextToRehash++) {
      wider.add(this.#ids, this.#nextToRehash & this.#mask, this.#nextToRehash);
    }
    if (this.#nextToRehash === this.#next) {
      this.#index = wider;
      this.#wider = null;
    }
  }
}

/** Copies a full ring buffer into one of twice the size. The oldest element moves from position `from` to position `to`. */
function moved<Column extends Int32Array | Float64Array>(
  wider: Column,
  column: Column,
  from: number,
  to: number,
): Column {
  const ahead = column.length - from;
  wider.set(column.subarray(from), to);
  wider.set(column.subarray(0, from), (to + ahead) % wider.length);
  return wider;
}
