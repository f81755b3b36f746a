// Message ids of the last minutes, and under which sequence each was stored. It keeps 96 bits of each id instead of the
// id, in columns outside of the collector's sight. When an entry is too old is told it with every question.
//
//   entries   1 2 3 ... in order of arrival, round and round in columns
//   index     the newest entry of each bucket, and from each entry the next older one. Behind one that is gone all are
//             gone, so that forgetting costs nothing.
//
// When the columns have grown, a wider index is built beside the one in use, a few entries with every new one. What a search
// looks at in an entry lies together: in a large window each place is a miss in the processor's cache.

import { IdHash } from "./id-hash.ts";

/** Of an id as `write` leaves it: three parts of its hash (u32), sequence and time in microseconds (f64). */
export const writtenIdBytes = 28;

/** More ids than this are not remembered: the oldest are forgotten before their time. */
export const maxRememberedIds: number = 2 ** 23;

const firstCapacity = 32;
const entryBytes = 44;
/** Of an entry: three parts of the id's hash, then the next older entry in the index and in the other one. */
const wordsPerEntry = 5;
const nextAt = 3;
/** Entered into a new index with every entry that comes. */
const rehashBatchSize = 4;
/** Of windows that remember nothing. */
const noInts: Int32Array = new Int32Array(0);
const noDoubles: Float64Array = new Float64Array(0);
/** As much of an entry's number as the index holds, beside a bit that says that there is one. */
const numberMask = 0x7fffffff;
const present: number = ~numberMask;

/** Two places for each entry: few buckets are shared. */
class IdIndex {
  /** Marks of entries; 0 is none. */
  readonly buckets: Int32Array;
  readonly mask: number;
  /** Which of an entry's words leads to the next one. */
  readonly nextWord: number;

  constructor(capacity: number, nextWord: number) {
    this.buckets = new Int32Array(capacity * 2);
    this.mask = capacity * 2 - 1;
    this.nextWord = nextWord;
  }

  add(ids: Int32Array, place: number, entry: number): void {
    const at = place * wordsPerEntry;
    const bucket = (ids[at] ?? 0) & this.mask;
    ids[at + this.nextWord] = this.buckets[bucket] ?? 0;
    this.buckets[bucket] = (entry & numberMask) | present;
  }
}

/** Nothing is ever written to it: the first entry makes a wider one. */
const noIndex: IdIndex = new IdIndex(0, nextAt);

export class DuplicateWindow {
  readonly #hash: IdHash = new IdHash();
  /** wordsPerEntry for each. */
  #ids: Int32Array = noInts;
  #sequences: Float64Array = noDoubles;
  #times: Float64Array = noDoubles;
  /** An entry's place is its number under this mask. */
  #mask = -1;
  #oldest = 1;
  /** The next one's number. */
  #next = 1;
  #index: IdIndex = noIndex;
  /** Being built: the entries below #moving are in it. */
  #wider: IdIndex | null = null;
  #moving = 0;
  #highestSequence = 0;
  /** False after a replica learned an id late, from a replayed log or a snapshot. */
  #isSorted = true;

  get size(): number {
    return this.#next - this.#oldest;
  }

  /** 0 when there is none. */
  get oldestMicros(): number {
    return this.size === 0 ? 0 : this.#timeOf(this.#oldest);
  }

  get memoryBytes(): number {
    return this.#times.length * entryBytes;
  }

  /** When the one that `find` gave was stored. */
  foundMicros = 0;

  /** The sequence under which it was stored last; 0 is not known. Whether that is too long ago the caller decides. */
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
    let mark = buckets[one & mask] ?? 0;
    for (let entry = this.#entryOf(mark); entry !== 0; entry = this.#entryOf(mark)) {
      const place = entry & this.#mask;
      const at = place * wordsPerEntry;
      if (ids[at] === one && ids[at + 1] === two && ids[at + 2] === three) {
        this.foundMicros = this.#times[place] ?? 0;
        return this.#sequences[place] ?? 0;
      }
      mark = ids[at + nextWord] ?? 0;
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
    const place = entry & this.#mask;
    const at = place * wordsPerEntry;
    this.#ids[at] = one;
    this.#ids[at + 1] = two;
    this.#ids[at + 2] = three;
    this.#sequences[place] = sequence;
    this.#times[place] = timeMicros;
    this.#index.add(this.#ids, place, entry);
    this.#next += 1;
    if (this.#wider !== null) {
      this.#move(this.#wider);
    }
  }

  /** The entry of the message's id; 0: it had none, or is older than all. */
  entryOf(sequence: number): number {
    this.#sort();
    if (this.size === 0 || sequence < this.#sequenceOf(this.#oldest)) {
      return 0;
    }
    const entry = this.entryFrom(sequence);
    return entry < this.#next && this.#sequenceOf(entry) === sequence ? entry : 0;
  }

  /** The first entry of this sequence or a later one; behind the newest: there is none. */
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

  /** Forgets those that are older; all memory when none is left. */
  forgetBefore(since: number): void {
    while (this.size > 0 && this.#timeOf(this.#oldest) < since) {
      this.#oldest += 1;
    }
    if (this.size === 0 && this.#next > 1) {
      this.clear();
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

  /** Lookups by sequence are binary searches, so late entries are moved into place first. This renumbers all entries. */
  #sort(): void {
    if (this.#isSorted) {
      return;
    }
    const [ids, sequences, times] = [this.#ids, this.#sequences, this.#times];
    const places = Array.from({ length: this.size }, (_, at) => (this.#oldest + at) & this.#mask);
    places.sort((one, other) => (sequences[one] ?? 0) - (sequences[other] ?? 0));
    this.clear();
    for (const place of places) {
      const at = place * wordsPerEntry;
      this.#hash.set(ids[at] ?? 0, ids[at + 1] ?? 0, ids[at + 2] ?? 0);
      this.addHashed(this.#hash, sequences[place] ?? 0, times[place] ?? 0);
    }
    this.#isSorted = true;
  }

  /** 0 when the mark is none, or that of an entry that is gone. */
  #entryOf(mark: number): number {
    if (mark === 0) {
      return 0;
    }
    const age = ((mark & numberMask) - (this.#oldest & numberMask)) & numberMask;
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
      this.#index = new IdIndex(capacity, nextAt);
    } else {
      const otherWord = this.#index.nextWord === nextAt ? nextAt + 1 : nextAt;
      this.#wider = new IdIndex(capacity, otherWord);
      this.#moving = this.#oldest;
    }
    this.#mask = capacity - 1;
  }

  #move(wider: IdIndex): void {
    this.#moving = Math.max(this.#moving, this.#oldest);
    const until = Math.min(this.#moving + rehashBatchSize, this.#next);
    for (; this.#moving < until; this.#moving++) {
      wider.add(this.#ids, this.#moving & this.#mask, this.#moving);
    }
    if (this.#moving === this.#next) {
      this.#index = wider;
      this.#wider = null;
    }
  }
}

/** A full ring into one of twice the size, where its oldest comes to stand at `to`. */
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
