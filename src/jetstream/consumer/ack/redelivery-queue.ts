// Implements the FIFO queue of messages to redeliver. Each queued message gets a number, called its turn, which is also stored in
// its pending entry. Removal is lazy: a queue entry whose number no longer matches is stale and is dropped when it reaches the
// front.

import type { Pending } from "./pending.ts";

const firstCapacity = 64;
const keptCapacity = 4096;
const noDoubles: Float64Array = new Float64Array(0);
const noWords: Uint32Array = new Uint32Array(0);

/** The queue is compacted when its stale entries outnumber the live ones by more than this. */
const maxStaleEntries = 1024;
const maxTurn = 2 ** 32 - 1;

export class RedeliveryQueue {
  readonly #pending: Pending;
  #sequences: Float64Array = noDoubles;
  #turns: Uint32Array = noWords;
  #head = 0;
  #entries = 0;
  #size = 0;
  #turn = 0;

  constructor(pending: Pending) {
    this.#pending = pending;
  }

  get size(): number {
    return this.#size;
  }

  get memoryBytes(): number {
    return this.#sequences.length * 12;
  }

  has(index: number): boolean {
    return this.#pending.turn(index) !== 0;
  }

  add(index: number): void {
    if (this.has(index)) {
      return;
    }
    if (this.#entries > this.#size * 2 + maxStaleEntries) {
      this.#dropStale();
    }
    if (this.#entries === this.#sequences.length) {
      this.#resize(Math.max(firstCapacity, this.#entries * 2));
    }
    this.#turn = this.#turn === maxTurn ? 1 : this.#turn + 1;
    const at = (this.#head + this.#entries) & (this.#sequences.length - 1);
    this.#sequences[at] = this.#pending.sequence(index);
    this.#turns[at] = this.#turn;
    this.#pending.setTurn(index, this.#turn);
    this.#entries++;
    this.#size++;
  }

  take(index: number): void {
    if (this.has(index)) {
      this.#pending.setTurn(index, 0);
      this.#size--;
    }
  }

  /** Returns the pending index of the first queued message, or -1 if the queue is empty. */
  first(): number {
    while (this.#size > 0 && this.#entries > 0) {
      const index = this.#indexAt(this.#head);
      if (index !== -1) {
        return index;
      }
      this.#head = (this.#head + 1) & (this.#sequences.length - 1);
      this.#entries--;
    }
    return -1;
  }

  clear(): void {
    this.#head = 0;
    this.#entries = 0;
    this.#size = 0;
    if (this.#sequences.length > keptCapacity) {
      this.#sequences = noDoubles;
      this.#turns = noWords;
    }
  }

  /** Returns the pending index for a queue entry, or -1 if the entry is stale. */
  #indexAt(at: number): number {
    const index = this.#pending.find(this.#sequences[at] ?? 0);
    return index !== -1 && this.#pending.turn(index) === this.#turns[at] ? index : -1;
  }

  #dropStale(): void {
    const mask = this.#sequences.length - 1;
    let kept = 0;
    for (let position = 0; position < this.#entries; position++) {
      const from = (this.#head + position) & mask;
      if (this.#indexAt(from) !== -1) {
        const to = (this.#head + kept) & mask;
        this.#sequences[to] = this.#sequences[from] ?? 0;
        this.#turns[to] = this.#turns[from] ?? 0;
        kept++;
      }
    }
    this.#entries = kept;
  }

  /** Capacities are powers of two. */
  #resize(capacity: number): void {
    const mask = this.#sequences.length - 1;
    const sequences = new Float64Array(capacity);
    const turns = new Uint32Array(capacity);
    for (let position = 0; position < this.#entries; position++) {
      const from = (this.#head + position) & mask;
      sequences[position] = this.#sequences[from] ?? 0;
      turns[position] = this.#turns[from] ?? 0;
    }
    this.#sequences = sequences;
    this.#turns = turns;
    this.#head = 0;
  }
}
