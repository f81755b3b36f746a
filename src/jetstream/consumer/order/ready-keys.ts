// Keeps the keys that may get a delivery in a binary heap: the fewest occupants first, and among
// those the lowest `turn`. Each key stores its index, so that it can move when either changes.

export interface RankedKey {
  readonly occupants: number;
  readonly turn: number;
  /** -1 while the key is not in the heap. */
  heapIndex: number;
}

export class ReadyKeys<Key extends RankedKey> {
  #heap: Key[] = [];

  get first(): Key | null {
    return this.#heap[0] ?? null;
  }

  /** Adds the key, or moves it after its rank has changed. */
  put(key: Key): void {
    this.#settle(key, key.heapIndex === -1 ? this.#heap.push(key) - 1 : key.heapIndex);
  }

  remove(key: Key): void {
    const { heapIndex } = key;
    const last = heapIndex === -1 ? undefined : this.#heap.pop();
    key.heapIndex = -1;
    if (last !== undefined && last !== key) {
      this.#settle(last, heapIndex);
    }
  }

  clear(): void {
    for (const key of this.#heap) {
      key.heapIndex = -1;
    }
    this.#heap = [];
  }

  #settle(key: Key, from: number): void {
    const heap = this.#heap;
    let at = from;
    while (at > 0 && isBefore(key, heap[(at - 1) >> 1])) {
      at = this.#move((at - 1) >> 1, at);
    }
    for (let left = 2 * at + 1; left < heap.length; left = 2 * at + 1) {
      const child =
        left + 1 < heap.length && isBefore(heap[left + 1], heap[left]) ? left + 1 : left;
      if (!isBefore(heap[child], key)) {
        break;
      }
      at = this.#move(child, at);
    }
    heap[at] = key;
    key.heapIndex = at;
  }

  /** Returns the index that has become free. */
  #move(from: number, to: number): number {
    const key = this.#heap[from];
    if (key !== undefined) {
      this.#heap[to] = key;
      key.heapIndex = to;
    }
    return from;
  }
}

function isBefore(one: RankedKey | undefined, other: RankedKey | undefined): boolean {
  if (one === undefined || other === undefined) {
    return false;
  }
  return one.occupants === other.occupants
    ? one.turn < other.turn
    : one.occupants < other.occupants;
}
