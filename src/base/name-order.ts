// Sorts named items for a list that clients request page by page. It remembers the order, and uses
// it again only for exactly the same names, so its owner need not report changes.

import type { Gradual } from "./gradual.ts";
import { sorted } from "./gradual-sort.ts";
import { compareText } from "./text.ts";

export class NameOrder {
  #names: readonly string[] = [];
  /** The indexes of `#names`, in the order of the names. */
  #order: readonly number[] = [];

  /** Returns the items in the order of their names, without the first `offset` ones. */
  *sort<Item extends { readonly name: string }>(
    items: readonly Item[],
    offset: number,
  ): Gradual<Item[]> {
    const known = this.#names;
    if (items.length !== known.length || items.some(({ name }, at) => name !== known[at])) {
      const names = items.map(({ name }) => name);
      const compare = (one: number, other: number): number =>
        compareText(names[one] ?? "", names[other] ?? "");
      this.#order = yield* sorted([...names.keys()], compare);
      this.#names = names;
    }
    return this.#order.slice(offset).map((at) => items[at] as Item);
  }
}
