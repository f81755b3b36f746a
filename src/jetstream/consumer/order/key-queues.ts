// Tracks the keys of an ordered or fair consumer that have messages in flight or backlogged, and
// chooses the next backlogged message to deliver. Nothing here is persisted or read from the
// stream.
//
// A key may list only its first backlogged messages. For the rest, its overflow, it remembers where
// they begin, so a backlog of any length costs the same. When a free key's list is empty, a refill
// pass goes through the backlogged messages from that position, and fills the lists of all keys
// that it meets on the way.

import { DeadlineQueue } from "../../../base/deadline-queue.ts";
import type { SequenceSet } from "../../../base/sequence-set.ts";
import { wholeNumber } from "../../../base/whole-number.ts";
import { ReadyKeys } from "./ready-keys.ts";
import { copyList, emptyList, type SequenceList, SequenceLists } from "./sequence-lists.ts";

/**
 * The most backlogged messages that one key of an ordered consumer lists. Later ones are found
 * again in the stream.
 */
const maxListedPerKey = 1024;
/** The most backlogged messages that all keys of an ordered consumer list, beyond one per key. */
const maxListed = 1024 * 1024;
/** The number of unused key records that are kept for reuse. */
const keptKeys = 16_384;
/**
 * The most memory in which a fair consumer lists every backlogged message. Its keys advance through
 * the stream at different speeds, so they cannot share refill passes.
 */
const maxFairListBytes = 32 * 1024 * 1024;
/** The most listed sequences that one step checks for removed messages. */
const checkedPerStep = 32_768;
/** A fair consumer sweeps its lists when more than one in this many messages has been removed. */
const sweepRatio = 16;

export class Key implements SequenceList {
  hash = 0;
  /**
   * The number of the key's messages in flight. With ordering, that includes failed messages which
   * keep the key busy, and it exceeds 1 only after the failure settings were changed.
   */
  occupants = 0;
  /** When the key became busy, on the consumer's monotonic clock. */
  since = 0;
  /**
   * A key that is not busy is "ready" if it lists a message, and otherwise "starved" until a refill
   * pass finds one.
   */
  state: "busy" | "ready" | "starved" = "busy";
  /**
   * Decides between ready keys with equally many occupants. It is the first listed sequence or, for
   * a fair consumer, a count that tells when the key appeared or was last served.
   */
  turn = 0;
  heapIndex = -1;
  /** The key for display, once a fair consumer has needed it. */
  text: string | null = null;
  listed = 0;
  head = 0;
  headAt = 0;
  first = 0;
  tail = 0;
  tailAt = 0;
  last = 0;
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
  readonly #isFair: boolean;
  /** Until the lists use this much, they take every message. */
  readonly #maxListBytes: number;
  /** A key with this many occupants is busy. */
  #capacity: number;
  #turns = 0;
  readonly #ready: ReadyKeys<Key> = new ReadyKeys();
  /** The hashes of the starved keys by `overflowFrom`. */
  readonly #starved: DeadlineQueue = new DeadlineQueue(
    (hash) => this.#keys.get(hash)?.state === "starved",
  );
  /** The number of removed messages that have been skipped at the front of a list. */
  #skipped = 0;
  #isSkipping = false;
  /**
   * The sweep: the keys that it has not reached, the key that it is at, and the part of that key's
   * list that it has kept so far.
   */
  #unswept: Iterator<Key, undefined> | null = null;
  #swept: Key | null = null;
  readonly #kept: SequenceList = emptyList();
  /**
   * The refill pass: its number, the key that it was started for, where it began and where it
   * continues.
   */
  #pass = 0;
  #target: Key | null = null;
  #passFrom = 0;
  #passAt = 0;

  /** Lists may contain sequences that have left `backlogged`. They are skipped. */
  constructor(
    backlogged: SequenceSet,
    capacity = 1,
    isFair = false,
    maxListBytes: number = maxFairListBytes,
  ) {
    this.#maxListBytes = isFair ? maxListBytes : 0;
    this.#backlogged = backlogged;
    this.#capacity = capacity;
    this.#isFair = isFair;
  }

  get keys(): Iterable<Key> {
    return this.#keys.values();
  }

  get size(): number {
    return this.#keys.size;
  }

  /** Whether a free key is waiting for a refill pass. */
  get isStarved(): boolean {
    return this.#target?.state === "starved" || this.#starved.next() > 0;
  }

  /** Whether a key may become ready in the next turn, when more removed messages are dropped. */
  get isDroppingRemoved(): boolean {
    return this.#isSkipping || this.#swept !== null;
  }

  /** `occupied` must include every key that has occupants. */
  setCapacity(capacity: number, occupied: Iterable<Key>): void {
    if (capacity !== this.#capacity) {
      this.#capacity = capacity;
      for (const key of occupied) {
        this.#advance(key);
      }
    }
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
    key.turn = this.#turns++;
    key.text = null;
    this.#keys.set(hash, key);
    return key;
  }

  occupy(key: Key): void {
    key.occupants++;
    key.turn = this.#turns++;
    this.#advance(key);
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

  /** Like `append` for `count` consecutive messages. */
  appendRange(key: Key, first: number, count: number): void {
    const end = first + count;
    let next = first;
    while (next < end && key.overflowFrom === 0) {
      this.append(key, next++);
    }
    key.overflowTo = end - 1;
    key.overflow += end - next;
  }

  /** Queues a message before all others of its busy key. */
  prepend(key: Key, sequence: number): void {
    this.#lists.unshift(key === this.#swept ? this.#kept : key, sequence);
  }

  /** Returns the ready key whose turn it is, or null. See also `isDroppingRemoved`. */
  nextReady(): Key | null {
    const maxSkipped = this.#skipped + checkedPerStep;
    let key = this.#ready.first;
    this.#isSkipping = false;
    while (key !== null && !this.#backlogged.has(this.firstOf(key))) {
      this.#advance(key);
      this.#isSkipping = this.#skipped >= maxSkipped;
      key = this.#isSkipping ? null : this.#ready.first;
    }
    return key;
  }

  firstOf(key: Key): number {
    return wholeNumber(key.first);
  }

  /**
   * Removes the first message of the key that `nextReady` returned. The caller must then occupy the
   * key.
   */
  take(key: Key): void {
    this.#lists.shift(key);
  }

  /** Like `backlogOf`, but in constant time. It includes the removed messages until a sweep. */
  queuedOf(key: Key): number {
    return key.listed + key.overflow + (key === this.#swept ? this.#kept.listed : 0);
  }

  /**
   * The number of the key's backlogged messages. It may be too high if the stream has removed some
   * after the key's first `maxListedPerKey`.
   */
  backlogOf(key: Key): number {
    const backlogged = this.#backlogged;
    const { overflowFrom, overflowTo, overflow } = key;
    const possible = overflowFrom === 0 ? 0 : backlogged.countBetween(overflowFrom, overflowTo);
    const listed = this.#lists.count(key, maxListedPerKey, (one) => backlogged.has(one));
    return listed + Math.min(overflow, possible) + (key === this.#swept ? this.#kept.listed : 0);
  }

  /** Forgets which messages belong to which key. Keys keep their occupants. */
  clearLists(): void {
    this.#lists.clear();
    this.#ready.clear();
    this.#starved.clear();
    this.#target = null;
    this.#unswept = null;
    this.#swept = null;
    this.#kept.listed = 0;
    for (const key of this.#keys.values()) {
      key.listed = 0;
      endOverflow(key);
      this.#advance(key);
    }
  }

  // --- sweep

  /**
   * Takes a step in dropping the removed messages from a fair consumer's lists, so that the counts
   * of its keys stay close to the truth. Returns false if there was nothing to do.
   */
  sweep(): boolean {
    const listed = this.#lists.size;
    if (this.#unswept === null && (listed - this.#backlogged.size) * sweepRatio <= listed) {
      return false;
    }
    this.#unswept ??= this.#keys.values();
    for (let left = checkedPerStep; left > 0; left--) {
      const key = this.#swept ?? this.#unswept.next().value;
      if (key === undefined) {
        this.#unswept = null;
        break;
      }
      this.#sweepFirst(key);
    }
    return true;
  }

  /** The key is busy until the sweep has reached the end of its list. */
  #sweepFirst(key: Key): void {
    const kept = this.#kept;
    if (key.listed === 0) {
      return;
    }
    const sequence = this.firstOf(key);
    if (this.#swept === null) {
      this.#swept = key;
      this.#ready.remove(key);
      key.state = "busy";
    }
    this.#lists.shift(key);
    if (this.#backlogged.has(sequence)) {
      this.#lists.push(kept, sequence);
    }
    if (key.listed === 0) {
      copyList(kept, key);
      kept.listed = 0;
      this.#swept = null;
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
        // The pass has taken the key out of the queue of starved keys.
        target.state = "busy";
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
    if (listed === 0 || this.#lists.usedBytes < this.#maxListBytes) {
      return true;
    }
    const isWithinShare = listed < maxListedPerKey && listed * this.#keys.size < maxListed;
    return isWithinShare && (this.#isFair || this.#lists.size < maxListed);
  }

  /** Makes the key busy, ready or starved, or removes it. */
  #advance(key: Key): void {
    if (key.occupants >= this.#capacity || key === this.#swept) {
      this.#ready.remove(key);
      key.state = "busy";
      return;
    }
    this.#skipRemoved(key);
    if (key.listed > 0) {
      key.state = "ready";
      key.turn = this.#isFair ? key.turn : this.firstOf(key);
      this.#ready.put(key);
      return;
    }
    this.#ready.remove(key);
    if (key.overflowFrom === 0) {
      key.state = "busy";
      if (key.occupants === 0) {
        this.#remove(key);
      }
    } else if (key.state !== "starved") {
      key.state = "starved";
      this.#starved.add(key.hash, key.overflowFrom);
    }
  }

  /** A long list may still begin with a removed message afterwards. */
  #skipRemoved(key: Key): void {
    for (let left = maxListedPerKey; left > 0 && key.listed > 0; left--) {
      if (this.#backlogged.has(this.firstOf(key))) {
        return;
      }
      this.#lists.shift(key);
      this.#skipped++;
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
