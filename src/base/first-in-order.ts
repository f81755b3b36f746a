// Selects the first N items of a large sequence in a given order, without storing or sorting all of
// them.

/**
 * The buffer is sorted and truncated when it contains twice the requested number of items plus this
 * many.
 */
const spare = 1000;

export class FirstInOrder<Item> {
  readonly #compare: (one: Item, other: Item) => number;
  readonly #max: number;
  #buffer: Item[] = [];
  /**
   * The last item kept by the latest truncation. Items that sort after it are discarded
   * immediately.
   */
  #last: Item | undefined;

  constructor(compare: (one: Item, other: Item) => number, max: number) {
    this.#compare = compare;
    this.#max = max;
  }

  add(item: Item): void {
    if (this.#last !== undefined && this.#compare(item, this.#last) > 0) {
      return;
    }
    this.#buffer.push(item);
    if (this.#buffer.length >= this.#max * 2 + spare) {
      this.#buffer = [...this.items()];
      this.#last = this.#buffer.at(-1);
    }
  }

  /** Returns the selected items in sorted order. */
  items(): readonly Item[] {
    return this.#buffer.sort(this.#compare).slice(0, this.#max);
  }
}
