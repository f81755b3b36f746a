// Stores many short FIFO lists of sequences in one pair of typed arrays, at 12 bytes per sequence.

const firstCapacity = 64;
/** When all lists are empty, larger arrays are released. */
const keptCapacity = 4096;

/** The part of a list that its owner stores. `head` and `tail` are node indexes, and meaningless while the list is empty. */
export interface SequenceList {
  head: number;
  tail: number;
  listed: number;
}

export class SequenceLists {
  #sequences: Float64Array = new Float64Array(0);
  #next: Int32Array = new Int32Array(0);
  /** The first node of the chain of reusable nodes, or -1. Nodes from `#end` on have not been used yet. */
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
