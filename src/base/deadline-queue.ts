// Implements a min-heap of numeric IDs ordered by deadline, with lazy deletion. Entries cannot be
// removed by ID: a callback reports which are still live, and dead entries are skipped and
// eventually swept. The caller supplies the time.

import { ArenaSnapshot } from "./arena-snapshot.ts";
import { type ByteSnapshot, type ByteSource, joinedSnapshot } from "./byte-snapshot.ts";
import type { Gradual } from "./gradual.ts";

const entryNumbers = 2;
const fewest = 16;
/** A queue of up to this many entries is never swept for dead entries. */
const smallQueue = 1024;
/** A sweep checks this many entries whenever one dies. */
const sweptPerDeath = 4;
/** The most dead entries that one call of `trim` or `due` drops. */
const maxDroppedAtOnce = 2048;
const entryWords = 4;
/** A snapshot is read in pages of this many entries. */
const pageEntries = 4096;
const loadStepBytes = 1 << 20;
const noSnapshots: readonly ArenaSnapshot[] = [];

export class DeadlineQueue {
  readonly #counts: (id: number, deadline: number) => boolean;
  /** A binary heap of (deadline, ID) pairs, earliest deadline first. */
  #heap: Float64Array = new Float64Array(fewest * entryNumbers);
  #size = 0;
  #dead = 0;
  /** The current sweep has yet to check the entries below this index. */
  #unswept = 0;
  /** The open snapshots that share the memory of `#heap`. */
  #frozen: readonly ArenaSnapshot[] = noSnapshots;

  /**
   * `counts` returns whether an entry is still live. It may be called many times for the same
   * entry.
   */
  constructor(counts: (id: number, deadline: number) => boolean) {
    this.#counts = counts;
  }

  /** Entries in the queue, dead ones included. */
  get size(): number {
    return this.#size;
  }

  get memoryBytes(): number {
    return this.#heap.byteLength + 64;
  }

  add(id: number, deadline: number): void {
    if (this.#size * entryNumbers === this.#heap.length) {
      this.#resize(this.#heap.length * 2);
    }
    this.#size++;
    this.#rise(this.#size - 1, deadline, id);
  }

  /**
   * Records that an entry has died. Calling this is optional, but it triggers the sweeps that bound
   * memory use.
   */
  noteDead(): void {
    this.#dead++;
    if (this.#unswept === 0 && this.#size > smallQueue && this.#dead * 2 > this.#size) {
      this.#unswept = this.#size;
      this.#dead = 0;
    }
    for (let left = sweptPerDeath; left > 0 && this.#unswept > 0; left--) {
      if (this.#isLive(this.#unswept - 1)) {
        this.#unswept--;
      } else {
        this.#drop(this.#unswept - 1);
      }
    }
  }

  /**
   * Drops up to `max` dead entries from the front. Returns true if none is left there, so that
   * `next` takes constant time.
   */
  trim(max: number = maxDroppedAtOnce): boolean {
    for (let left = max; this.#size > 0 && !this.#isLive(0); left--) {
      if (left === 0) {
        return false;
      }
      this.#drop(0);
      this.#dead = Math.max(0, this.#dead - 1);
    }
    return true;
  }

  /** Returns the earliest deadline of a live entry, or 0 if there is none. */
  next(): number {
    this.trim(this.#size);
    return this.#size > 0 ? (this.#heap[0] ?? 0) : 0;
  }

  /**
   * Returns up to `max` IDs that are due at `now`, earliest first. They stay in the queue for as
   * long as they are live. The list ends early after many dead entries.
   */
  due(now: number, max: number): readonly number[] {
    const ids: number[] = [];
    const deadlines: number[] = [];
    const minSize = this.#size - maxDroppedAtOnce;
    while (ids.length < max && this.trim(this.#size + ids.length - minSize)) {
      const deadline = this.#heap[0] ?? 0;
      if (this.#size === 0 || deadline > now) {
        break;
      }
      ids.push(this.#heap[1] ?? 0);
      deadlines.push(deadline);
      this.#drop(0);
    }
    for (const [index, id] of ids.entries()) {
      this.add(id, deadlines[index] ?? 0);
    }
    return ids;
  }

  /** Removes the entry whose deadline `next` has just returned, and returns its ID. */
  takeNext(): number {
    const id = this.#heap[1] ?? 0;
    this.#drop(0);
    return id;
  }

  clear(): void {
    this.#heap = new Float64Array(fewest * entryNumbers);
    this.#size = 0;
    this.#dead = 0;
    this.#unswept = 0;
    this.#frozen = noSnapshots;
  }

  /** Serializes the queue for `load`. Only a small one is copied. */
  snapshot(): ByteSnapshot {
    const { buffer } = this.#heap;
    const byteLength = this.#size * entryWords * 4;
    if (this.#size <= pageEntries) {
      return joinedSnapshot([new Uint8Array(buffer.slice(0, byteLength))]);
    }
    const pageWords = pageEntries * entryWords;
    const pages = Array.from(
      { length: Math.ceil(this.#size / pageEntries) },
      (_, page) => new Uint32Array(buffer, page * pageWords * 4, pageWords),
    );
    const frozen = new ArenaSnapshot(pages, byteLength / 4 - (pages.length - 1) * pageWords);
    this.#frozen = [...this.#frozen, frozen];
    return {
      byteLength,
      parts: () => frozen.contents(),
      [Symbol.dispose]: (): void => {
        this.#frozen = this.#frozen.filter((other) => other !== frozen);
      },
    };
  }

  /**
   * Replaces the entries with the `length` bytes of a `snapshot`. Returns false, and leaves the
   * queue empty, if they are incomplete.
   */
  *load(source: ByteSource, length: number): Gradual<boolean> {
    this.clear();
    if (length % (8 * entryNumbers) !== 0) {
      return false;
    }
    let capacity = this.#heap.length;
    while (capacity * 8 < length) {
      capacity *= 2;
    }
    const heap = new Float64Array(capacity);
    for (let at = 0; at < length; at += loadStepBytes) {
      if (!source.takeInto(new Uint8Array(heap.buffer, at, Math.min(loadStepBytes, length - at)))) {
        return false;
      }
      yield;
    }
    this.#heap = heap;
    this.#size = length / (8 * entryNumbers);
    return true;
  }

  #isLive(index: number): boolean {
    return this.#counts(this.#heap[index * 2 + 1] ?? 0, this.#heap[index * 2] ?? 0);
  }

  #drop(index: number): void {
    const heap = this.#heap;
    this.#size--;
    this.#unswept = Math.min(this.#unswept, this.#size);
    const last = this.#size * entryNumbers;
    if (index < this.#size) {
      // The last entry fills the gap, and may belong above or below it.
      this.#rise(this.#sinkGap(index, this.#size), heap[last] ?? 0, heap[last + 1] ?? 0);
    }
    if (heap.length > fewest * entryNumbers && last * 4 < heap.length) {
      this.#resize(heap.length / 2);
    }
  }

  /** Must precede each write of an entry. */
  #willChange(index: number): void {
    for (let at = this.#frozen.length - 1; at >= 0; at--) {
      const offset = (index % pageEntries) * entryWords;
      this.#frozen[at]?.preserve(Math.floor(index / pageEntries), offset, entryWords);
    }
  }

  /** Takes indexes, because compiled code boxes the deadlines that are passed to a call. */
  #move(from: number, to: number): void {
    const heap = this.#heap;
    this.#willChange(to);
    heap[to * 2] = heap[from * 2] ?? 0;
    heap[to * 2 + 1] = heap[from * 2 + 1] ?? 0;
  }

  #isEarlier(one: number, other: number): boolean {
    const heap = this.#heap;
    const own = heap[one * 2] ?? 0;
    const others = heap[other * 2] ?? 0;
    return (
      own < others || (own === others && (heap[one * 2 + 1] ?? 0) < (heap[other * 2 + 1] ?? 0))
    );
  }

  /** Puts an entry into the gap at `index`, or above it. */
  #rise(index: number, deadline: number, id: number): void {
    const heap = this.#heap;
    let at = index;
    while (at > 0) {
      const parent = (at - 1) >> 1;
      const above = heap[parent * 2] ?? 0;
      if (above < deadline || (above === deadline && (heap[parent * 2 + 1] ?? 0) < id)) {
        break;
      }
      this.#move(parent, at);
      at = parent;
    }
    this.#willChange(at);
    heap[at * 2] = deadline;
    heap[at * 2 + 1] = id;
  }

  /** Moves a gap down past the entries that are earlier than the one at `filler`. */
  #sinkGap(index: number, filler: number): number {
    const size = this.#size;
    let at = index;
    for (let left = 2 * at + 1; left < size; left = 2 * at + 1) {
      const child = left + 1 < size && this.#isEarlier(left + 1, left) ? left + 1 : left;
      if (!this.#isEarlier(child, filler)) {
        break;
      }
      this.#move(child, at);
      at = child;
    }
    return at;
  }

  #resize(length: number): void {
    const moved = new Float64Array(length);
    moved.set(this.#heap.subarray(0, this.#size * entryNumbers));
    this.#heap = moved;
    this.#frozen = noSnapshots;
  }
}
