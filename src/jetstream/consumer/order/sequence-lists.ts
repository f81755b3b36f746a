// Stores many FIFO lists of sequences in shared typed arrays. A node of 32 bytes holds one sequence
// and the distances to the following ones as varints, so a long list takes 1.5 to 5 bytes per
// sequence.

const firstCapacity = 64;
/** When all lists are empty, larger arrays are released. */
const keptCapacity = 4096;
/** Large arrays grow by this many nodes instead of doubling. */
const growthNodes = 256 * 1024;
const gapBytes = 20;
const nodeBytes = 32;
const gapBase = 128;
/** A longer distance begins a new node. */
const maxGap = 2 ** 28 - 1;

/** The part of a list that its owner stores. Only `listed` has a meaning while it is empty. */
export interface SequenceList {
  listed: number;
  /** The first node, the offset of its next distance, and the first sequence. */
  head: number;
  headAt: number;
  first: number;
  /** The last node, the end of its distances, and the last sequence. */
  tail: number;
  tailAt: number;
  last: number;
}

export function emptyList(): SequenceList {
  return { listed: 0, head: 0, headAt: 0, first: 0, tail: 0, tailAt: 0, last: 0 };
}

/** Makes `to` refer to the nodes of `from`. Only one of them may be changed afterwards. */
export function copyList(from: SequenceList, to: SequenceList): SequenceList {
  to.listed = from.listed;
  to.head = from.head;
  to.headAt = from.headAt;
  to.first = from.first;
  to.tail = from.tail;
  to.tailAt = from.tailAt;
  to.last = from.last;
  return to;
}

export class SequenceLists {
  #sequences: Float64Array = new Float64Array(0);
  #next: Int32Array = new Int32Array(0);
  /** A node's distances end with a zero byte, or with its space. */
  #gaps: Uint8Array = new Uint8Array(0);
  /** The first reusable node, or -1. Nodes from `#end` on have not been used yet. */
  #free = -1;
  #end = 0;
  #nodes = 0;
  #size = 0;

  /** The number of sequences in all lists. */
  get size(): number {
    return this.#size;
  }

  get usedBytes(): number {
    return this.#nodes * nodeBytes;
  }

  push(list: SequenceList, sequence: number): void {
    let gap = sequence - list.last;
    this.#size++;
    list.last = sequence;
    if (list.listed++ > 0 && gap > 0 && gap <= maxGap && list.tailAt + sizeOf(gap) <= gapBytes) {
      const start = list.tail * gapBytes;
      for (; gap >= gapBase; gap >>>= 7) {
        this.#gaps[start + list.tailAt++] = (gap % gapBase) + gapBase;
      }
      this.#gaps[start + list.tailAt++] = gap;
      return;
    }
    const node = this.#allocate(sequence);
    if (list.listed === 1) {
      list.head = node;
      list.headAt = 0;
      list.first = sequence;
    } else {
      this.#next[list.tail] = node;
    }
    list.tail = node;
    list.tailAt = 0;
  }

  unshift(list: SequenceList, sequence: number): void {
    if (list.listed === 0) {
      this.push(list, sequence);
      return;
    }
    // The first node is rewritten to begin at the list's first sequence.
    const start = list.head * gapBytes;
    this.#sequences[list.head] = list.first;
    this.#gaps.copyWithin(start, start + list.headAt, start + gapBytes);
    this.#gaps.fill(0, start + gapBytes - list.headAt, start + gapBytes);
    list.tailAt -= list.tail === list.head ? list.headAt : 0;
    const node = this.#allocate(sequence);
    this.#next[node] = list.head;
    list.head = node;
    list.headAt = 0;
    list.first = sequence;
    list.listed++;
    this.#size++;
  }

  /** Removes the first sequence of a list that is not empty. */
  shift(list: SequenceList): void {
    const node = list.head;
    this.#size--;
    if (this.#step(list)) {
      this.#next[node] = this.#free;
      this.#free = node;
      if (--this.#nodes === 0 && this.#end > keptCapacity) {
        this.clear();
      }
    }
  }

  /** Moves to the second sequence. Returns whether that has left the first node. */
  #step(list: SequenceList): boolean {
    const gaps = this.#gaps;
    const start = list.head * gapBytes;
    if (--list.listed === 0) {
      return true;
    }
    if (list.headAt === gapBytes || gaps[start + list.headAt] === 0) {
      list.head = this.#next[list.head] ?? 0;
      list.headAt = 0;
      list.first = this.#sequences[list.head] ?? 0;
      return true;
    }
    for (let shift = 0, byte = gapBase; byte >= gapBase; shift += 7) {
      byte = gaps[start + list.headAt++] ?? 0;
      list.first += (byte % gapBase) << shift;
    }
    return false;
  }

  /** Tests only the first `max` sequences, and counts all later ones. */
  count(list: SequenceList, max: number, counts: (sequence: number) => boolean): number {
    const rest = copyList(list, emptyList());
    let count = 0;
    for (let left = max; left > 0 && rest.listed > 0; left--) {
      count += counts(rest.first) ? 1 : 0;
      this.#step(rest);
    }
    return count + rest.listed;
  }

  /** Releases all nodes. The caller must set `listed` of every list to 0. */
  clear(): void {
    this.#sequences = new Float64Array(0);
    this.#next = new Int32Array(0);
    this.#gaps = new Uint8Array(0);
    this.#free = -1;
    this.#end = 0;
    this.#nodes = 0;
    this.#size = 0;
  }

  #allocate(sequence: number): number {
    let node = this.#free;
    if (node === -1) {
      node = this.#end++;
      if (node === this.#next.length) {
        this.#grow(Math.max(firstCapacity, node + Math.min(node, growthNodes)));
      }
    } else {
      this.#free = this.#next[node] ?? -1;
      this.#gaps.fill(0, node * gapBytes, (node + 1) * gapBytes);
    }
    this.#sequences[node] = sequence;
    this.#nodes++;
    return node;
  }

  #grow(capacity: number): void {
    const sequences = new Float64Array(capacity);
    const next = new Int32Array(capacity);
    const gaps = new Uint8Array(capacity * gapBytes);
    sequences.set(this.#sequences);
    next.set(this.#next);
    gaps.set(this.#gaps);
    this.#sequences = sequences;
    this.#next = next;
    this.#gaps = gaps;
  }
}

function sizeOf(gap: number): number {
  return Math.ceil((32 - Math.clz32(gap)) / 7);
}
