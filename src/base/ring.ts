// Implements a bounded FIFO ring buffer. Adding to a full buffer evicts the oldest item.

import { assert } from "./assert.ts";

export class Ring<T> {
  readonly capacity: number;
  readonly #items: (T | undefined)[] = [];
  #first = 0;
  #size = 0;

  constructor(capacity: number) {
    assert(capacity > 0, "ring capacity must be at least 1");
    this.capacity = capacity;
  }

  get size(): number {
    return this.#size;
  }

  get oldest(): T | undefined {
    return this.#items[this.#first];
  }

  /** Returns the evicted item, if there is one. */
  add(item: T): T | undefined {
    const position = (this.#first + this.#size) % this.capacity;
    if (this.#size < this.capacity) {
      this.#items[position] = item;
      this.#size += 1;
      return undefined;
    }
    const left = this.#items[this.#first];
    this.#items[this.#first] = item;
    this.#first = (this.#first + 1) % this.capacity;
    return left;
  }

  /** Removes and returns the oldest item. */
  take(): T | undefined {
    if (this.#size === 0) {
      return undefined;
    }
    const item = this.#items[this.#first];
    this.#items[this.#first] = undefined;
    this.#first = (this.#first + 1) % this.capacity;
    this.#size -= 1;
    return item;
  }

  clear(): void {
    this.#items.length = 0;
    this.#first = 0;
    this.#size = 0;
  }

  /** From the oldest to the newest. */
  *[Symbol.iterator](): IterableIterator<T> {
    for (let index = 0; index < this.#size; index++) {
      yield this.#items[(this.#first + index) % this.capacity] as T;
    }
  }
}
