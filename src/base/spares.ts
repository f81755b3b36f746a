// Keeps objects that are needed in every turn for their next use, so that they do not become
// garbage.

/** Further objects that are given back are left to the garbage collector. */
const maxSpares = 64;

export class Spares<Item> {
  readonly #create: () => Item;
  readonly #items: Item[] = [];

  constructor(create: () => Item) {
    this.#create = create;
  }

  /** The result has the field values of its last use. The caller need not give it back. */
  take(): Item {
    return this.#items.pop() ?? this.#create();
  }

  /** The caller must have the only reference, and must not use it again. */
  give(item: Item): void {
    if (this.#items.length < maxSpares) {
      this.#items.push(item);
    }
  }
}
