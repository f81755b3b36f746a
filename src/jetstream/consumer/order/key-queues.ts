// Tracks the keys of an ordered consumer that are busy or have backlogged messages, and chooses the
// next backlogged message to deliver. Nothing here is persisted or read from the stream.
//
// A key lists only its first few backlogged messages. For the rest, its overflow, it remembers
// where they begin, so a backlog of any length costs the same. When a free key's list is empty, a
// refill pass goes through the backlogged messages from that position, and fills the lists of all
// keys that it meets on the way.

import { DeadlineQueue } from "../../../base/deadline-queue.ts";
import type { SequenceSet } from "../../../base/sequence-set.ts";
import { wholeNumber } from "../../../base/whole-number.ts";

/**
 * The most backlogged messages that one key of an ordered consumer lists. Later ones are found
 * again in the stream.
 */
const maxListedPerKey = 1024;
/** The most backlogged messages that all keys of an ordered consumer list, beyond one per key. */
const maxListed = 1024 * 1024;
/** The number of unused key records that are kept for reuse. */
const keptKeys = 16_384;

const firstCapacity = 64;
/** When all lists are empty, larger arrays are released. */
const keptCapacity = 4096;

/**
 * The part of a list that its owner stores. `head` and `tail` are node indexes, and meaningless
 * while the list is empty.
 */
interface SequenceList {
  head: number;
  tail: number;
  listed: number;
}

export class Key implements SequenceList {
  hash = 0;
  /**
   * The number of messages that keep the key busy. It exceeds 1 only after the failure settings
   * were changed.
   */
  occupants = 0;
  /** When the key became busy, on the consumer's monotonic clock. */
  since = 0;
  /**
   * A key that is not busy is "ready" if it lists a message, and otherwise "starved" until a refill
   * pass finds one.
   */
  state: "busy" | "ready" | "starved" = "busy";
  head = 0;
  tail = 0;
  listed = 0;
  /**
   * The backlogged messages from `overflowFrom` to `overflowTo` are not listed. `overflowFrom` is 0
   * if there are none.
   */
  overflowFrom = 0;
  overflowTo = 0;
  /** The number of the key's unlisted messages, including any that the stream has removed since. */
  overflow = 0;
  /** The last refill pass that went past one of the key's messages without listing it. */
  missedPass = 0;
}

export class KeyQueues {
  readonly #backlogged: SequenceSet;
  readonly #keys: Map<number, Key> = new Map();
  readonly #unused: Key[] = [];
  readonly #lists: SequenceLists = new SequenceLists();
  /**
   * The hashes of the ready keys by their first listed sequence, and of the starved keys by
   * `overflowFrom`.
   */
  readonly #ready: DeadlineQueue = new DeadlineQueue(() => true);
  readonly #starved: DeadlineQueue = new DeadlineQueue(
    (hash) => this.#keys.get(hash)?.state === "starved",
  );
  /** The ready key that `nextReady` returned, until its message is taken. */
  #offered: Key | null = null;
  /**
   * The refill pass: its number, the key that it was started for, where it began and where it
   * continues.
   */
  #pass = 0;
  #target: Key | null = null;
  #passFrom = 0;
  #passAt = 0;

  /** Lists may contain sequences that have left `backlogged`. They are skipped. */
  constructor(backlogged: SequenceSet) {
    this.#backlogged = backlogged;
  }

  get size(): number {
    return this.#keys.size;
  }

  /** Whether a free key is waiting for a refill pass. */
  get isStarved(): boolean {
    return this.#target?.state === "starved" || this.#starved.next() > 0;
  }

  find(hash: number): Key | undefined {
    return this.#keys.get(hash);
  }

  /**
   * Adds a key that is not tracked yet. The caller must then occupy it or add a message to its
   * backlog.
   */
  add(hash: number): Key {
    const key = this.#unused.pop() ?? new Key();
    key.hash = hash;
    key.state = "busy";
    this.#keys.set(hash, key);
    return key;
  }

  release(key: Key): void {
    key.occupants--;
    this.#advance(key);
  }

  /** Queues a message after all others of its key. */
  append(key: Key, sequence: number): void {
    if (key.overflowFrom === 0 && this.#hasSpace(key)) {
      this.#lists.push(key, sequence);
      if (key.state === "busy") {
        this.#advance(key);
      }
    } else {
      key.overflowFrom ||= sequence;
      key.overflowTo = sequence;
      key.overflow++;
    }
  }

  /**
   * Like `append` for `count` consecutive messages up to `last`, for a key that already has
   * overflow ones.
   */
  appendOverflow(key: Key, last: number, count: number): void {
    key.overflowTo = last;
    key.overflow += count;
  }

  /** Queues a message before all others of its busy key. */
  prepend(key: Key, sequence: number): void {
    this.#lists.unshift(key, sequence);
  }

  /**
   * Returns the free key with the lowest listed sequence, or null. It returns the same key until
   * `take` is called.
   */
  nextReady(): Key | null {
    for (;;) {
      if (this.#offered === null && this.#ready.size === 0) {
        return null;
      }
      const key = this.#offered ?? this.#keys.get(this.#ready.takeNext()) ?? null;
      if (key !== null && this.#backlogged.has(this.firstOf(key))) {
        this.#offered = key;
        return key;
      }
      this.#offered = null;
      if (key !== null) {
        this.#advance(key);
      }
    }
  }

  firstOf(key: Key): number {
    return wholeNumber(this.#lists.first(key));
  }

  /**
   * Removes the first message of the key that `nextReady` returned. The caller must then occupy the
   * key.
   */
  take(key: Key): void {
    this.#offered = null;
    this.#lists.shift(key);
    key.state = "busy";
  }

  /**
   * The number of the key's backlogged messages. It may be too high if the stream has removed some
   * that were not listed.
   */
  backlogOf(key: Key): number {
    const backlogged = this.#backlogged;
    const { overflowFrom, overflowTo, overflow } = key;
    const possible = overflowFrom === 0 ? 0 : backlogged.countBetween(overflowFrom, overflowTo);
    return this.#lists.count(key, (one) => backlogged.has(one)) + Math.min(overflow, possible);
  }

  /** Forgets which messages belong to which key. Busy keys stay busy. */
  clearLists(): void {
    this.#lists.clear();
    this.#ready.clear();
    this.#starved.clear();
    this.#offered = null;
    this.#target = null;
    for (const key of this.#keys.values()) {
      key.listed = 0;
      endOverflow(key);
      this.#advance(key);
    }
  }

  // --- refill

  /**
   * Returns the next backlogged message whose key the refill pass needs to know, or 0 if no key
   * needs a refill.
   */
  nextToRefill(): number {
    for (let target = this.#target ?? this.#beginPass(); target !== null;) {
      const sequence = this.#backlogged.nextPresent(this.#passAt);
      const hasMissed = target.missedPass === this.#pass;
      if (!hasMissed && target.overflowFrom > 0) {
        if (sequence > 0 && sequence <= target.overflowTo) {
          return sequence;
        }
        endOverflow(target);
      }
      this.#target = null;
      if (target.state === "starved") {
        this.#advance(target);
      }
      target = this.#beginPass();
    }
    return 0;
  }

  /** Continues the pass after the message that `nextToRefill` returned. */
  refill(hash: number, sequence: number): void {
    this.#passAt = sequence + 1;
    const key = this.#keys.get(hash);
    // A key whose overflow messages begin before the pass did may have earlier ones.
    if (key === undefined || key.overflowFrom < this.#passFrom || sequence < key.overflowFrom) {
      return;
    }
    if (key.missedPass === this.#pass || !this.#hasSpace(key)) {
      key.missedPass = this.#pass;
      return;
    }
    this.#lists.push(key, sequence);
    key.overflowFrom = sequence + 1;
    key.overflow--;
    if (sequence >= key.overflowTo) {
      endOverflow(key);
    }
    if (key.state === "starved") {
      this.#advance(key);
    }
  }

  #beginPass(): Key | null {
    const starved = this.#starved;
    const target = starved.next() > 0 ? (this.#keys.get(starved.takeNext()) ?? null) : null;
    if (target !== null) {
      this.#pass++;
      this.#target = target;
      this.#passFrom = target.overflowFrom;
      this.#passAt = target.overflowFrom;
    }
    return target;
  }

  #hasSpace({ listed }: Key): boolean {
    const isWithinShare = listed < maxListedPerKey && listed * this.#keys.size < maxListed;
    return listed === 0 || (isWithinShare && this.#lists.size < maxListed);
  }

  /**
   * Unless the key is busy, makes it ready or starved, or removes it. It must not be in the queue
   * of ready keys.
   */
  #advance(key: Key): void {
    if (key.occupants > 0) {
      return;
    }
    while (key.listed > 0 && !this.#backlogged.has(this.firstOf(key))) {
      this.#lists.shift(key);
    }
    if (key.listed > 0) {
      key.state = "ready";
      this.#ready.add(key.hash, this.firstOf(key));
    } else if (key.overflowFrom > 0) {
      key.state = "starved";
      this.#starved.add(key.hash, key.overflowFrom);
    } else {
      this.#remove(key);
    }
  }

  #remove(key: Key): void {
    this.#keys.delete(key.hash);
    if (key === this.#target) {
      this.#target = null;
    }
    if (this.#unused.length < keptKeys) {
      this.#unused.push(key);
    }
  }
}

function endOverflow(key: Key): void {
  key.overflowFrom = 0;
  key.overflow = 0;
  key.missedPass = 0;
}

/**
 * Stores many short FIFO lists of sequences in one pair of typed arrays, at 12 bytes per sequence.
 */
class SequenceLists {
  #sequences: Float64Array = new Float64Array(0);
  #next: Int32Array = new Int32Array(0);
  /**
   * The first node of the chain of reusable nodes, or -1. Nodes from `#end` on have not been used
   * yet.
   */
  #free = -1;
  #end = 0;
  #size = 0;

  /** The number of sequences in all lists. */
  get size(): number {
    return this.#size;
  }

  first(list: SequenceList): number {
    return this.#sequences[list.head] ?? 0;
  }

  push(list: SequenceList, sequence: number): void {
    const node = this.#allocate(sequence);
    if (list.listed++ === 0) {
      list.head = node;
    } else {
      this.#next[list.tail] = node;
    }
    list.tail = node;
  }

  unshift(list: SequenceList, sequence: number): void {
    const node = this.#allocate(sequence);
    this.#next[node] = list.head;
    list.head = node;
    if (list.listed++ === 0) {
      list.tail = node;
    }
  }

  /** Removes the first sequence of a list that is not empty. */
  shift(list: SequenceList): void {
    const node = list.head;
    list.head = this.#next[node] ?? 0;
    list.listed--;
    this.#next[node] = this.#free;
    this.#free = node;
    if (--this.#size === 0 && this.#end > keptCapacity) {
      this.clear();
    }
  }

  count(list: SequenceList, counts: (sequence: number) => boolean): number {
    let count = 0;
    for (let left = list.listed, node = list.head; left > 0; left--) {
      count += counts(this.#sequences[node] ?? 0) ? 1 : 0;
      node = this.#next[node] ?? 0;
    }
    return count;
  }

  /** Releases all nodes. The caller must set `listed` of every list to 0. */
  clear(): void {
    this.#sequences = new Float64Array(0);
    this.#next = new Int32Array(0);
    this.#free = -1;
    this.#end = 0;
    this.#size = 0;
  }

  #allocate(sequence: number): number {
    let node = this.#free;
    if (node === -1) {
      node = this.#end++;
      if (node === this.#next.length) {
        this.#grow(Math.max(firstCapacity, node * 2));
      }
    } else {
      this.#free = this.#next[node] ?? -1;
    }
    this.#sequences[node] = sequence;
    this.#size++;
    return node;
  }

  #grow(capacity: number): void {
    const sequences = new Float64Array(capacity);
    const next = new Int32Array(capacity);
    sequences.set(this.#sequences);
    next.set(this.#next);
    this.#sequences = sequences;
    this.#next = next;
  }
}
