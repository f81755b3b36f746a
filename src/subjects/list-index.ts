// Narrows a search in a list of items with subject patterns, such as an account's imports, to the
// few items that can be relevant. A long list gets a trie when it is first searched.

import { PatternTrie } from "./pattern-trie.ts";
import { isValidSubscription } from "./subject.ts";
import { anyTail } from "./tokens.ts";

/** Lists up to this length get no trie, because a server may have very many of them. */
const shortListLength = 4;

interface Indexed {
  readonly positions: PatternTrie<number>;
  count: number;
}

/** A list may grow between searches, but the pattern at a position must never change. */
export class ListIndex<Item> {
  readonly #patternOf: (item: Item) => string;
  readonly #lists: WeakMap<readonly Item[], Indexed> = new WeakMap();

  constructor(patternOf: (item: Item) => string) {
    this.#patternOf = patternOf;
  }

  /**
   * Returns the items that may overlap `pattern`, in the order of the list. The caller must still
   * test each of them.
   */
  candidates<Kind extends Item>(list: readonly Kind[], pattern: string): readonly Kind[] {
    return list.length <= shortListLength
      ? list
      : this.positions(list, pattern).map((position) => list[position] as Kind);
  }

  /** Like `candidates`, but returns positions in the list. */
  positions(list: readonly Item[], pattern: string): number[] {
    if (list.length <= shortListLength || !isValidSubscription(pattern)) {
      return list.map((_, position) => position);
    }
    return this.#trieOf(list)
      .colliding(pattern)
      .sort((first, second) => first - second);
  }

  #trieOf(list: readonly Item[]): PatternTrie<number> {
    let indexed = this.#lists.get(list);
    if (indexed === undefined) {
      indexed = { positions: new PatternTrie(), count: 0 };
      this.#lists.set(list, indexed);
    }
    for (; indexed.count < list.length; indexed.count++) {
      const pattern = this.#patternOf(list[indexed.count] as Item);
      indexed.positions.add(isValidSubscription(pattern) ? pattern : anyTail, indexed.count);
    }
    return indexed.positions;
  }
}
