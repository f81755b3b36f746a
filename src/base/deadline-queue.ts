// Implements a min-heap of numeric IDs ordered by deadline, with lazy deletion. Entries cannot be removed by ID: a callback
// reports which are still live, and dead entries are skipped and eventually swept. The caller supplies the time.

import type { ByteSource } from "./byte-snapshot.ts";
import type { Gradual } from "./gradual.ts";

const entryNumbers = 2;
const fewest = 16;
/** A queue of up to this many entries is never swept for dead entries. */
const smallQueue = 1024;
const loadStepBytes = 1 << 20;

export class DeadlineQueue {
  readonly #counts: (id: number, deadline: number) => boolean;
  /** A binary heap of (deadline, ID) pairs, earliest deadline first. */
  #heap: Float64Array = new Float64Array(fewest * entryNumbers);
  #size = 0;
  #dead = 0;

  /** `counts` returns whether an entry is still live. It may be called many times for the same entry. */
  constructor(counts: (id: number, deadline: number) => boolean) {
    this.#counts = counts;
  }

  /** Entries held, dead ones included. */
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

  /** Records that an entry has died. Calling this is optional, but it triggers the sweeps that bound memory use. */
  noteDead(): void {
    this.#dead++;
    if (this.#size > smallQueue && this.#dead * 2 > this.#size) {
      this.#sweep();
    }
  }

  /** Returns the earliest deadline of a live entry, or 0 if there is none. */
  next(): number {
    while (this.#size > 0) {
      const deadline = this.#heap[0] ?? 0;
      if (this.#counts(this.#heap[1] ?? 0, deadline)) {
        return deadline;
      }
      this.#dropFirst();
      this.#dead = Math.max(0, this.#dead - 1);
    }
    this.#dead = 0;
    return 0;
  }

  /** Returns up to `max` IDs that are due at `now`, earliest first. They stay in the queue for as long as they are live. */
  due(now: number, max: number): readonly number[] {
    const ids: number[] = [];
    const deadlines: number[] = [];
    while (ids.length < max) {
      const deadline = this.next();
      if (this.#size === 0 || deadline > now) {
        break;
      }
      ids.push(this.#heap[1] ?? 0);
      deadlines.push(deadline);
      this.#dropFirst();
    }
    for (const [index, id] of ids.entries()) {
      this.add(id, deadlines[index] ?? 0);
    }
    return ids;
  }

  /** Removes the entry whose deadline `next` has just returned, and returns its ID. */
  takeNext(): number {
    const id = this.#heap[1] ?? 0;
    this.#dropFirst();
    return id;
  }

  clear(): void {
    this.#heap = new Float64Array(fewest * entryNumbers);
    this.#size = 0;
    this.#dead = 0;
  }

  /** Serializes the queue for `load`. */
  dump(): Uint8Array {
    const numbers = this.#heap.slice(0, this.#size * entryNumbers);
    return new Uint8Array(numbers.buffer);
  }

  /** Replaces the entries with the `length` bytes of a `dump`. Returns false, and leaves the queue empty, if they are incomplete. */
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

  #dropFirst(): void {
    const heap = this.#heap;
    this.#size--;
    const last = this.#size * entryNumbers;
    if (this.#size > 0) {
      this.#sink(0, heap[last] ?? 0, heap[last + 1] ?? 0);
    }
    if (heap.length > fewest * entryNumbers && last * 4 < heap.length) {
      this.#resize(heap.length / 2);
    }
  }

  #rise(index: number, deadline: number, id: number): void {
    const heap = this.#heap;
    let at = index;
    while (at > 0) {
      const parent = (at - 1) >>> 1;
      const above = heap[parent * 2] ?? 0;
      if (above < deadline || (above === deadline && (heap[parent * 2 + 1] ?? 0) < id)) {
        break;
      }
      heap[at * 2] = above;
      heap[at * 2 + 1] = heap[parent * 2 + 1] ?? 0;
      at = parent;
    }
    heap[at * 2] = deadline;
    heap[at * 2 + 1] = id;
  }

  #sink(index: number, deadline: number, id: number): void {
    const heap = this.#heap;
    let at = index;
    for (;;) {
      const child = this.#earlierChild(at);
      const below = heap[child * 2] ?? 0;
      if (
        child >= this.#size ||
        below > deadline ||
        (below === deadline && (heap[child * 2 + 1] ?? 0) > id)
      ) {
        break;
      }
      heap[at * 2] = below;
      heap[at * 2 + 1] = heap[child * 2 + 1] ?? 0;
      at = child;
    }
    heap[at * 2] = deadline;
    heap[at * 2 + 1] = id;
  }

  #earlierChild(at: number): number {
    const heap = this.#heap;
    const left = 2 * at + 1;
    const right = left + 1;
    if (right >= this.#size) {
      return left;
    }
    const one = heap[left * 2] ?? 0;
    const other = heap[right * 2] ?? 0;
    const isLeft =
      one < other || (one === other && (heap[left * 2 + 1] ?? 0) < (heap[right * 2 + 1] ?? 0));
    return isLeft ? left : right;
  }

  #sweep(): void {
    const heap = this.#heap;
    const entries = this.#size;
    this.#size = 0;
    this.#dead = 0;
    for (let at = 0; at < entries; at++) {
      const deadline = heap[at * 2] ?? 0;
      const id = heap[at * 2 + 1] ?? 0;
      if (this.#counts(id, deadline)) {
        this.#size++;
        this.#rise(this.#size - 1, deadline, id);
      }
    }
    let length = heap.length;
    while (length > fewest * entryNumbers && this.#size * entryNumbers * 4 < length) {
      length /= 2;
    }
    this.#resize(length);
  }

  #resize(length: number): void {
    const moved = new Float64Array(length);
    moved.set(this.#heap.subarray(0, this.#size * entryNumbers));
    this.#heap = moved;
  }
}
