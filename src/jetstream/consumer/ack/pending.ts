// Tracks the messages that are delivered but not yet acknowledged, in sequence order. They are kept
// in typed arrays, one per column, at 33 bytes per message. The caller supplies all times.

import { wholeNumber } from "../../../base/whole-number.ts";

const firstCapacity = 32;
/** An empty table releases its arrays if they are larger than this. */
const keptCapacity = 4096;

/**
 * An entry that is added out of order shifts at most this many others. Otherwise holes are made.
 */
const maxShifted = 128;
/** The same limit for a table without holes, which needs no search for one. */
const maxShiftedToEnd = 512;
/**
 * The share of live entries up to which a window can supply holes. It falls each time the window is
 * doubled, so that large windows are rarely needed.
 */
const firstDensity = 0.85;
const densityStep = 0.04;
const minDensity = 0.5;

const bytesPerEntry = 33;
const isRemoved = 1;
const hasOwnDue = 2;
const isUnsent = 4;
const isNaked = 8;

type Column = Float64Array | Uint32Array | Uint8Array;

const noDoubles: Float64Array = new Float64Array(0);
const noWords: Uint32Array = new Uint32Array(0);
const noBytes: Uint8Array = new Uint8Array(0);

/** The pending messages that one step of a long job handles. */
export const stepPending = 4096;

/**
 * Entries are identified by their index, which is valid until the next add(). Sequences ascend.
 * Removed entries remain as holes until the space is needed. A hole may repeat the sequence before
 * it, so of several equal sequences only the first can be live.
 *
 *   0 ........ head ............................ end ...... capacity
 *   (free)     first live, live or hole, ...     (free)
 */
export class Pending {
  #sequences: Float64Array = noDoubles;
  #consumerSequences: Float64Array = noDoubles;
  #times: Float64Array = noDoubles;
  #deliveries: Uint32Array = noWords;
  #turns: Uint32Array = noWords;
  #flags: Uint8Array = noBytes;
  #head = 0;
  #end = 0;
  #size = 0;
  #redelivered = 0;
  /** The results of `freeze` that may still share arrays with this table. */
  #frozen: Set<Pending> | null = null;

  get size(): number {
    return this.#size;
  }

  /** The number of pending messages that have been delivered more than once. */
  get redelivered(): number {
    return this.#redelivered;
  }

  get memoryBytes(): number {
    return this.#sequences.length * bytesPerEntry;
  }

  /**
   * Adds a sequence that is not in the table yet and returns its index. `time` is the delivery time
   * in milliseconds.
   */
  add(sequence: number, consumerSequence: number, time: number, deliveries = 1): number {
    if (this.#end === this.#sequences.length) {
      this.#makeSpace();
    }
    let index = this.#end;
    if (index > this.#head && (this.#sequences[index - 1] ?? 0) >= sequence) {
      index = this.#openHole(sequence);
    } else {
      this.#end++;
    }
    this.#size++;
    this.#sequences[index] = sequence;
    this.#consumerSequences[index] = consumerSequence;
    this.#times[index] = time;
    this.#deliveries[index] = deliveries;
    this.#turns[index] = 0;
    this.#flags[index] = 0;
    if (deliveries > 1) {
      this.#redelivered++;
    }
    return index;
  }

  /**
   * An empty table takes the arrays of another, which must not be used afterwards. The first writes
   * to new large arrays are slow.
   */
  reuse(other: Pending): void {
    other.#unshare();
    this.#share(other);
  }

  #share(other: Pending): void {
    this.#sequences = other.#sequences;
    this.#consumerSequences = other.#consumerSequences;
    this.#times = other.#times;
    this.#deliveries = other.#deliveries;
    this.#turns = other.#turns;
    this.#flags = other.#flags;
  }

  /** Like `reuse`, but keeps the other table's entries. */
  adopt(other: Pending): void {
    this.#share(other);
    this.#head = other.#head;
    this.#end = other.#end;
    this.#size = other.#size;
    this.#redelivered = other.#redelivered;
  }

  /**
   * Returns a read-only table with the current entries. It shares their arrays until this table
   * overwrites an entry, which adding at the end and removing do not. Pass it to `release`
   * afterwards.
   */
  freeze(): Pending {
    const frozen = new Pending();
    frozen.adopt(this);
    frozen.#flags = this.#flags.slice(0, this.#end);
    this.#frozen ??= new Set();
    this.#frozen.add(frozen);
    return frozen;
  }

  release(frozen: Pending): void {
    if (this.#frozen?.delete(frozen) && this.#frozen.size === 0) {
      this.#frozen = null;
    }
  }

  /**
   * Gives the frozen tables their own times and delivery counts, and also their own sequences if
   * entries are about to move.
   */
  #unshare(includesSequences = true): void {
    if (this.#frozen === null) {
      return;
    }
    for (const frozen of this.#frozen) {
      if (frozen.#times === this.#times) {
        frozen.#times = this.#times.slice(0, frozen.#end);
        frozen.#deliveries = this.#deliveries.slice(0, frozen.#end);
      }
      if (includesSequences && frozen.#sequences === this.#sequences) {
        frozen.#sequences = this.#sequences.slice(0, frozen.#end);
        frozen.#consumerSequences = this.#consumerSequences.slice(0, frozen.#end);
      }
    }
  }

  /** Makes space for this many more entries at once. */
  reserve(count: number): void {
    if (this.#end + count > this.#sequences.length) {
      this.#makeSpace(count);
    }
  }

  /**
   * Adds the first deliveries of consecutive sequences, which are above those of all live entries.
   */
  addRange(sequence: number, consumerSequence: number, count: number, time: number): void {
    const hasLaterHoles = this.#end > 0 && (this.#sequences[this.#end - 1] ?? 0) >= sequence;
    if (hasLaterHoles || this.#end + count > this.#sequences.length) {
      this.#makeSpace(count);
    }
    const start = this.#end;
    const sequences = this.#sequences;
    const consumerSequences = this.#consumerSequences;
    const times = this.#times;
    const deliveries = this.#deliveries;
    const turns = this.#turns;
    const flags = this.#flags;
    for (let offset = 0; offset < count; offset++) {
      const index = start + offset;
      sequences[index] = sequence + offset;
      consumerSequences[index] = consumerSequence + offset;
      times[index] = time;
      deliveries[index] = 1;
      turns[index] = 0;
      flags[index] = 0;
    }
    this.#end += count;
    this.#size += count;
  }

  /**
   * Whether the first `count` entries are these consecutive sequences, and no entry is removed or
   * redelivered.
   */
  beginsWith(sequence: number, count: number): boolean {
    const head = this.#head;
    return (
      this.#size === this.#end - head &&
      this.#redelivered === 0 &&
      count <= this.#size &&
      this.#sequences[head] === sequence &&
      this.#sequences[head + count - 1] === sequence + count - 1
    );
  }

  /**
   * The number of entries directly after this one that continue both of its sequences, with the
   * same time and deliveries, up to `max`.
   */
  rangeAfter(index: number, max: number): number {
    const sequences = this.#sequences;
    const consumerSequences = this.#consumerSequences;
    const times = this.#times;
    const deliveries = this.#deliveries;
    const flags = this.#flags;
    const sequence = (sequences[index] ?? 0) - index;
    const consumerSequence = (consumerSequences[index] ?? 0) - index;
    const time = times[index];
    const count = deliveries[index];
    const end = Math.min(this.#end, index + 1 + max);
    let next = index + 1;
    while (
      next < end &&
      ((flags[next] ?? 0) & isRemoved) === 0 &&
      sequences[next] === sequence + next &&
      consumerSequences[next] === consumerSequence + next &&
      times[next] === time &&
      deliveries[next] === count
    ) {
      next++;
    }
    return next - index - 1;
  }

  /** Removes the entries that `beginsWith` has confirmed. */
  removeFirst(count: number): void {
    this.#head += count - 1;
    this.#size -= count - 1;
    this.remove(this.#head);
  }

  /**
   * Removes the entries up to this sequence. Returns how many of the `allQueued` entries that await
   * redelivery were among them.
   */
  removeUpTo(sequence: number, allQueued: number): number {
    const end = this.#lowerBound(sequence + 1);
    if (end === this.#end) {
      this.clear();
      return allQueued;
    }
    if (allQueued === 0 && this.#redelivered === 0 && this.#size === this.#end - this.#head) {
      this.#size = this.#end - end;
      this.#head = end;
      return 0;
    }
    const [flags, deliveries, turns] = [this.#flags, this.#deliveries, this.#turns];
    let queued = 0;
    for (let index = this.#head; index < end; index++) {
      if (((flags[index] ?? 0) & isRemoved) === 0) {
        flags[index] = isRemoved;
        this.#size--;
        this.#redelivered -= (deliveries[index] ?? 0) > 1 ? 1 : 0;
        queued += turns[index] === 0 ? 0 : 1;
      }
    }
    if (this.#size === 0) {
      this.clear();
    } else {
      this.#head = this.#liveFrom(end);
    }
    return queued;
  }

  /** Returns the index of a sequence, or -1 if it is not pending. */
  find(sequence: number): number {
    const index = this.#lowerBound(sequence);
    const isHere = index < this.#end && this.#sequences[index] === sequence;
    return isHere && ((this.#flags[index] ?? 0) & isRemoved) === 0 ? index : -1;
  }

  /**
   * Returns the index of the first entry at or after this sequence, or -1 if there is none. The
   * search begins at `fromIndex`.
   */
  firstFrom(sequence: number, fromIndex = 0): number {
    return this.#liveFrom(this.#lowerBound(sequence, Math.max(fromIndex, this.#head)));
  }

  first(): number {
    return this.#liveFrom(this.#head);
  }

  /** Returns the index of the next entry, or -1 if there is none. */
  after(index: number): number {
    return this.#liveFrom(index + 1);
  }

  remove(index: number): void {
    this.#flags[index] = isRemoved;
    this.#size--;
    if ((this.#deliveries[index] ?? 0) > 1) {
      this.#redelivered--;
    }
    if (this.#size === 0) {
      this.clear();
    } else if (index === this.#head) {
      this.#head = this.#liveFrom(index);
    }
  }

  clear(): void {
    this.#head = 0;
    this.#end = 0;
    this.#size = 0;
    this.#redelivered = 0;
    if (this.#sequences.length > keptCapacity) {
      this.#resize(0);
    }
    this.#unshare();
  }

  sequence(index: number): number {
    return wholeNumber(this.#sequences[index] ?? 0);
  }

  consumerSequence(index: number): number {
    return wholeNumber(this.#consumerSequences[index] ?? 0);
  }

  time(index: number): number {
    return this.#times[index] ?? 0;
  }

  setTime(index: number, time: number): void {
    this.#unshare(false);
    this.#times[index] = time;
  }

  deliveries(index: number): number {
    return this.#deliveries[index] ?? 0;
  }

  /** Increments the delivery count and returns the new value. */
  addDelivery(index: number): number {
    this.#unshare(false);
    const deliveries = (this.#deliveries[index] ?? 0) + 1;
    this.#deliveries[index] = deliveries;
    this.#flags[index] = (this.#flags[index] ?? 0) & ~isNaked;
    if (deliveries === 2) {
      this.#redelivered++;
    }
    return deliveries;
  }

  /** The entry's number in the redelivery queue, or 0 if it is not queued. */
  turn(index: number): number {
    return this.#turns[index] ?? 0;
  }

  setTurn(index: number, turn: number): void {
    this.#turns[index] = turn;
  }

  /**
   * Whether the entry's deadline is tracked in the heap instead of following the order of first
   * delivery.
   */
  hasOwnDue(index: number): boolean {
    return ((this.#flags[index] ?? 0) & hasOwnDue) !== 0;
  }

  setOwnDue(index: number, is: boolean): void {
    const flags = this.#flags[index] ?? 0;
    this.#flags[index] = is ? flags | hasOwnDue : flags & ~hasOwnDue;
  }

  /**
   * Whether the last delivery was recorded, but reached no client. This is not stored or
   * replicated.
   */
  isUnsent(index: number): boolean {
    return ((this.#flags[index] ?? 0) & isUnsent) !== 0;
  }

  setUnsent(index: number, is: boolean): void {
    const flags = this.#flags[index] ?? 0;
    this.#flags[index] = is ? flags | isUnsent : flags & ~isUnsent;
  }

  /** Whether the last delivery has received a -NAK. This is not stored or replicated. */
  isNaked(index: number): boolean {
    return ((this.#flags[index] ?? 0) & isNaked) !== 0;
  }

  setNaked(index: number): void {
    this.#flags[index] = (this.#flags[index] ?? 0) | isNaked;
  }

  #liveFrom(from: number): number {
    for (let index = from; index < this.#end; index++) {
      if (((this.#flags[index] ?? 0) & isRemoved) === 0) {
        return index;
      }
    }
    return -1;
  }

  /** Returns the first index, live or hole, whose sequence is at least `sequence`. */
  #lowerBound(sequence: number, fromIndex: number = this.#head): number {
    const sequences = this.#sequences;
    let low = fromIndex;
    let high = this.#end;
    // Sequences usually increase by at least one per entry, so the entry is rarely further away.
    const distance = sequence - (sequences[low] ?? 0);
    if (distance <= 0) {
      return low;
    }
    if (distance < high - low) {
      // `| 0` makes the engine treat the index as an integer.
      const guess = low + (distance | 0);
      if ((sequences[guess] ?? 0) < sequence) {
        low = guess + 1;
      } else if ((sequences[guess - 1] ?? 0) < sequence) {
        return guess;
      } else {
        high = guess;
      }
    }
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((sequences[middle] ?? 0) < sequence) {
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    return low;
  }

  /**
   * Opens a gap in the middle for a sequence that is added out of order, by shifting the entries
   * towards the nearest hole. There must be space at the end.
   */
  #openHole(sequence: number): number {
    this.#unshare();
    for (;;) {
      const index = this.#lowerBound(sequence);
      const opened = this.#shiftToHole(index);
      if (opened !== -1) {
        return opened;
      }
      this.#makeHoles(index);
    }
  }

  /** Returns the index of the gap, or -1 if no hole is near. */
  #shiftToHole(index: number): number {
    if (this.#size === this.#end - this.#head && this.#end - index <= maxShiftedToEnd) {
      this.#move(index + 1, index, this.#end++);
      return index;
    }
    const flags = this.#flags;
    for (let below = index - 1, above = index; above <= index + maxShifted; below--, above++) {
      // The entry at `index` may be the hole of an earlier delivery of this sequence, which must be
      // reused.
      if (above === this.#end || ((flags[above] ?? 0) & isRemoved) !== 0) {
        this.#end += above === this.#end ? 1 : 0;
        this.#move(index + 1, index, above);
        return index;
      }
      if (below >= 0 && (below < this.#head || ((flags[below] ?? 0) & isRemoved) !== 0)) {
        this.#head = Math.min(this.#head, below);
        this.#move(below, below + 1, index);
        return index - 1;
      }
    }
    return -1;
  }

  /**
   * Spreads the entries of the smallest window around `index` that has enough holes, as a packed
   * memory array does. A window may reach beyond the end. If the arrays are too short for that,
   * they are only enlarged.
   */
  #makeHoles(index: number): void {
    for (let width = 4 * maxShifted, density = firstDensity; ; width *= 2) {
      const from = Math.max(this.#head, index - width / 2);
      const end = Math.min(this.#end, from + width);
      const needed = Math.ceil(this.#countLive(from, end) / density);
      const to = Math.max(end, from + needed);
      if (needed <= width && to < this.#sequences.length) {
        this.#spread(from, index, to);
        return;
      }
      if (needed <= width) {
        this.#closeHoles();
        this.#resize(Math.max(this.#sequences.length, 3 * this.#size));
        return;
      }
      density = Math.max(minDensity, density - densityStep);
    }
  }

  #countLive(from: number, to: number): number {
    const flags = this.#flags;
    let holes = 0;
    for (let index = from; index < to; index++) {
      holes += (flags[index] ?? 0) & isRemoved;
    }
    return to - from - holes;
  }

  /**
   * Half of the window's holes go before the live entry at `index`, where the next message of the
   * same key is likely to be added. The others are distributed evenly.
   */
  #spread(from: number, index: number, to: number): void {
    const before = this.#countLive(from, index);
    const live = this.#pack(from, Math.min(to, this.#end), from) - from;
    const even = Math.floor((to - from - live) / 2);
    const gap = to - from - live - even;
    let above = to;
    for (let rank = live - 1; rank >= 0; rank--) {
      const at = from + rank + Math.floor(((rank + 1) * even) / live) + (rank < before ? 0 : gap);
      this.#copy(from + rank, at);
      this.#markHoles(at + 1, above);
      above = at;
    }
    this.#markHoles(from, above);
    this.#end = Math.max(this.#end, to);
    this.#head = this.#liveFrom(this.#head);
  }

  /** The holes get the highest sequence that can be added before the live entry at `to`. */
  #markHoles(from: number, to: number): void {
    for (let index = from; index < to; index++) {
      this.#sequences[index] = (this.#sequences[to] ?? 0) - 1;
      this.#flags[index] = isRemoved;
    }
  }

  #move(to: number, start: number, end: number): void {
    if (start < end) {
      this.#sequences.copyWithin(to, start, end);
      this.#consumerSequences.copyWithin(to, start, end);
      this.#times.copyWithin(to, start, end);
      this.#deliveries.copyWithin(to, start, end);
      this.#turns.copyWithin(to, start, end);
      this.#flags.copyWithin(to, start, end);
    }
  }

  #makeSpace(count = 1): void {
    this.#closeHoles();
    const capacity = this.#sequences.length;
    if (this.#size * 2 > capacity || this.#size + count > capacity) {
      this.#resize(Math.max(firstCapacity, capacity * 2, this.#size + count));
    }
  }

  #closeHoles(): void {
    if (this.#size === this.#end) {
      return;
    }
    this.#unshare();
    this.#end = this.#pack(this.#head, this.#end, 0);
    this.#head = 0;
  }

  /** Moves the live entries of a range down to `target`, and returns their new end. */
  #pack(start: number, end: number, target: number): number {
    let to = target;
    for (let from = start; from < end; from++) {
      if (((this.#flags[from] ?? 0) & isRemoved) === 0) {
        this.#copy(from, to++);
      }
    }
    return to;
  }

  #copy(from: number, to: number): void {
    if (to !== from) {
      this.#sequences[to] = this.#sequences[from] ?? 0;
      this.#consumerSequences[to] = this.#consumerSequences[from] ?? 0;
      this.#times[to] = this.#times[from] ?? 0;
      this.#deliveries[to] = this.#deliveries[from] ?? 0;
      this.#turns[to] = this.#turns[from] ?? 0;
      this.#flags[to] = this.#flags[from] ?? 0;
    }
  }

  #resize(capacity: number): void {
    const resized = <T extends Column>(from: T, to: T): T => {
      if (this.#end > 0) {
        to.set(from.subarray(0, this.#end));
      }
      return to;
    };
    this.#sequences = resized(this.#sequences, new Float64Array(capacity));
    this.#consumerSequences = resized(this.#consumerSequences, new Float64Array(capacity));
    this.#times = resized(this.#times, new Float64Array(capacity));
    this.#deliveries = resized(this.#deliveries, new Uint32Array(capacity));
    this.#turns = resized(this.#turns, new Uint32Array(capacity));
    this.#flags = resized(this.#flags, new Uint8Array(capacity));
  }
}
