// The first so many of very many items in some order, found while they pass by, without sorting them all at once.

/** So many more than wanted are held before the last ones go. */
const spare = 1000;

export class FirstInOrder<Item> {
  readonly #compare: (one: Item, other: Item) => number;
  readonly #max: number;
  #held: Item[] = [];
  /** Behind it nothing is wanted any more. */
  #last: Item | undefined;

  constructor(compare: (one: Item, other: Item) => number, max: number) {
    this.#compare = compare;
    this.#max = max;
  }

  add(item: Item): void {
    if (this.#last !== undefined && this.#compare(item, this.#last) > 0) {
      return;
    }
    this.#held.push(item);
    if (this.#held.length >= this.#max * 2 + spare) {
      this.#held = [...this.items()];
      this.#last = this.#held.at(-1);
    }
  }

  /** In order. */
  items(): readonly Item[] {
    return this.#held.sort(this.#compare).slice(0, this.#max);
  }
}
