// Implements a binary min-heap of sequences ordered by due time, stored in typed arrays. Entries are never updated, so the caller
// must check whether a popped entry is still valid.

const firstCapacity = 64;
const keptCapacity = 4096;

const noDoubles: Float64Array = new Float64Array(0);

export class DueHeap {
  #dueTimes: Float64Array = noDoubles;
  #sequences: Float64Array = noDoubles;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get memoryBytes(): number {
    return this.#dueTimes.length * 16;
  }

  /** The earliest due time, or Infinity if the heap is empty. */
  get firstDue(): number {
    return this.#size === 0 ? Number.POSITIVE_INFINITY : (this.#dueTimes[0] ?? 0);
  }

  get firstSequence(): number {
    return this.#sequences[0] ?? 0;
  }

  push(sequence: number, due: number): void {
    if (this.#size === this.#dueTimes.length) {
      this.#resize(Math.max(firstCapacity, this.#size * 2));
    }
    let at = this.#size;
    this.#size++;
    while (at > 0) {
      const parent = (at - 1) >> 1;
      const above = this.#dueTimes[parent] ?? 0;
      if (above <= due) {
        break;
      }
      this.#dueTimes[at] = above;
      this.#sequences[at] = this.#sequences[parent] ?? 0;
      at = parent;
    }
    this.#dueTimes[at] = due;
    this.#sequences[at] = sequence;
  }

  dropFirst(): void {
    if (this.#size === 0) {
      return;
    }
    this.#size--;
    const due = this.#dueTimes[this.#size] ?? 0;
    const sequence = this.#sequences[this.#size] ?? 0;
    let at = 0;
    for (;;) {
      let child = at * 2 + 1;
      if (child >= this.#size) {
        break;
      }
      if (
        child + 1 < this.#size &&
        (this.#dueTimes[child + 1] ?? 0) < (this.#dueTimes[child] ?? 0)
      ) {
        child++;
      }
      const below = this.#dueTimes[child] ?? 0;
      if (due <= below) {
        break;
      }
      this.#dueTimes[at] = below;
      this.#sequences[at] = this.#sequences[child] ?? 0;
      at = child;
    }
    this.#dueTimes[at] = due;
    this.#sequences[at] = sequence;
  }

  clear(): void {
    this.#size = 0;
    if (this.#dueTimes.length > keptCapacity) {
      this.#dueTimes = noDoubles;
      this.#sequences = noDoubles;
    }
  }

  #resize(capacity: number): void {
    const dueTimes = new Float64Array(capacity);
    dueTimes.set(this.#dueTimes);
    this.#dueTimes = dueTimes;
    const sequences = new Float64Array(capacity);
    sequences.set(this.#sequences);
    this.#sequences = sequences;
  }
}
