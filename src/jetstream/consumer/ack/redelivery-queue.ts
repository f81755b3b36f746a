// Keeps the FIFO queue of messages to redeliver. Each queued message gets a number, called its
// turn, which is also stored in its pending entry. Removal is lazy: a queue entry whose number no
// longer matches is stale and is dropped when it reaches the front.

import type { Pending } from "./pending.ts";

/**
 * A ring is compacted when it has more than twice as many entries as are queued, plus this many.
 */
const maxStaleEntries = 1024;

const firstCapacity = 64;
const keptCapacity = 4096;
const noDoubles: Float64Array = new Float64Array(0);
const noWords: Uint32Array = new Uint32Array(0);
const maxTurn = 2 ** 32 - 1;

export class RedeliveryQueue {
  readonly #pending: Pending;
  readonly #ready: TurnRing;
  /** The messages that are still queued, but that later ones may overtake. */
  #aside: TurnRing | null = null;
  #size = 0;
  #turn = 0;

  constructor(pending: Pending) {
    this.#pending = pending;
    this.#ready = new TurnRing(pending);
  }

  get size(): number {
    return this.#size;
  }

  get memoryBytes(): number {
    return this.#ready.memoryBytes + (this.#aside?.memoryBytes ?? 0);
  }

  has(index: number): boolean {
    return this.#pending.turn(index) !== 0;
  }

  add(index: number): void {
    if (!this.has(index)) {
      this.#turn = this.#turn === maxTurn ? 1 : this.#turn + 1;
      this.#pending.setTurn(index, this.#turn);
      this.#ready.push(index, this.#size++);
    }
  }

  removeUpTo(sequence: number): void {
    this.#size -= this.#pending.removeUpTo(sequence, this.#size);
  }

  take(index: number): void {
    if (this.has(index)) {
      this.#pending.setTurn(index, 0);
      this.#size--;
    }
  }

  /** Returns the pending index of the first message that is not set aside, or -1. */
  first(): number {
    return this.#size === 0 ? -1 : this.#ready.first();
  }

  /** Returns the pending index of the first message that is set aside, or -1. */
  firstAside(): number {
    return this.#aside?.first() ?? -1;
  }

  /** Sets aside the message that `first` has just returned. */
  setAside(index: number): void {
    this.#aside ??= new TurnRing(this.#pending);
    this.#aside.push(index, this.#size);
    this.#ready.shift();
  }

  /** Moves the messages that were set aside to the end of the queue. */
  restoreAside(): void {
    for (let index = this.firstAside(); index !== -1; index = this.firstAside()) {
      this.#ready.push(index, this.#size);
      this.#aside?.shift();
    }
    this.#aside = null;
  }

  clear(): void {
    this.#ready.clear();
    this.#aside = null;
    this.#size = 0;
  }
}

/** A growing ring of sequences with their turns. */
class TurnRing {
  readonly #pending: Pending;
  #sequences: Float64Array = noDoubles;
  #turns: Uint32Array = noWords;
  #head = 0;
  #entries = 0;

  constructor(pending: Pending) {
    this.#pending = pending;
  }

  get memoryBytes(): number {
    return this.#sequences.length * 12;
  }

  /** `queued` is an upper bound for the entries that are not stale. */
  push(index: number, queued: number): void {
    if (this.#entries > queued * 2 + maxStaleEntries) {
      this.#dropStale();
    }
    if (this.#entries === this.#sequences.length) {
      this.#resize(Math.max(firstCapacity, this.#entries * 2));
    }
    const at = (this.#head + this.#entries) & (this.#sequences.length - 1);
    this.#sequences[at] = this.#pending.sequence(index);
    this.#turns[at] = this.#pending.turn(index);
    this.#entries++;
  }

  /** Returns the pending index of the first entry that is not stale, or -1. */
  first(): number {
    while (this.#entries > 0) {
      const index = this.#indexAt(this.#head);
      if (index !== -1) {
        return index;
      }
      this.shift();
    }
    return -1;
  }

  shift(): void {
    this.#head = (this.#head + 1) & (this.#sequences.length - 1);
    this.#entries--;
  }

  clear(): void {
    this.#head = 0;
    this.#entries = 0;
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
