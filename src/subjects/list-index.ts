// Narrows a search in a list of items with subject patterns, such as an account's imports, to the
// few items that can be relevant. A long list gets a trie when it is first searched.
//
// A search for `a.*.x` visits every literal second token in the trie. If such searches waste much
// work, the list also gets a projection: a trie of its patterns with `*` as their second token,
// which gives the same result for these searches.

import { OverlapBudget } from "./overlap-budget.ts";
import { PatternTrie } from "./pattern-trie.ts";
import { isValidSubscription } from "./subject.ts";
import { anyTail, anyToken, separator, tokensOf } from "./tokens.ts";

/** Lists up to this length get no trie, because a server may have very many of them. */
const shortListLength = 4;

/** The projections of one list. Searches with other wildcards use its plain trie. */
const maxProjections = 8;

/** A search that takes up to this many steps, and this many for each result, wastes none. */
const freeSteps = 32;

/** Wasted steps for each item of a list that justify a projection, which costs about as much. */
const projectionStepsPerItem = 32;

interface Indexed {
  readonly positions: PatternTrie<number>;
  count: number;
}

interface Tries extends Indexed {
  /** Keyed by the indexes of the tokens that are replaced. */
  projections: Map<string, Indexed> | null;
  wastedSteps: number;
}

/** A list may grow between searches, but the pattern at a position must never change. */
export class ListIndex<Item> {
  readonly #patternOf: (item: Item) => string;
  readonly #lists: WeakMap<readonly Item[], Tries> = new WeakMap();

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
    return this.#search(list, pattern).sort(ascending);
  }

  /** Like `candidates`, for the items of which `pattern` may be a subset. */
  coveringCandidates(list: readonly Item[], pattern: string): readonly Item[] {
    if (list.length <= shortListLength || !isValidSubscription(pattern)) {
      return list;
    }
    return this.#filled(this.#triesOf(list), list, [])
      .covering(pattern)
      .sort(ascending)
      .map((position) => list[position] as Item);
  }

  #search(list: readonly Item[], pattern: string): number[] {
    const tries = this.#triesOf(list);
    const stars = tries.projections === null ? [] : innerStarsOf(pattern);
    const projection = tries.projections?.get(stars.join());
    if (projection !== undefined) {
      return this.#filled(projection, list, stars).colliding(pattern);
    }
    const work = new OverlapBudget();
    const found = this.#filled(tries, list, []).colliding(pattern, work);
    const wasted = work.spent - freeSteps * (found.length + 1);
    if (wasted > 0 && innerStarsOf(pattern).length > 0) {
      tries.wastedSteps += wasted;
      if (tries.wastedSteps > projectionStepsPerItem * list.length) {
        addProjection(tries, innerStarsOf(pattern).join());
      }
    }
    return found;
  }

  #triesOf(list: readonly Item[]): Tries {
    return this.#lists.getOrInsertComputed(list, newTries);
  }

  /** Adds the items that the trie lacks, with `*` as the tokens at the indexes `stars`. */
  #filled(indexed: Indexed, list: readonly Item[], stars: readonly number[]): PatternTrie<number> {
    for (; indexed.count < list.length; indexed.count++) {
      const pattern = this.#patternOf(list[indexed.count] as Item);
      const key = isValidSubscription(pattern) ? projected(pattern, stars) : anyTail;
      indexed.positions.add(key, indexed.count);
    }
    return indexed.positions;
  }
}

function newTries(): Tries {
  return { positions: new PatternTrie(), count: 0, projections: null, wastedSteps: 0 };
}

function addProjection(tries: Tries, key: string): void {
  tries.wastedSteps = 0;
  tries.projections ??= new Map();
  if (tries.projections.size < maxProjections) {
    tries.projections.set(key, { positions: new PatternTrie(), count: 0 });
  }
}

/** Returns the indexes of the `*` tokens before the last token, in ascending order. */
function innerStarsOf(pattern: string): number[] {
  return tokensOf(pattern)
    .slice(0, -1)
    .flatMap((token, index) => (token === anyToken ? index : []));
}

function projected(pattern: string, stars: readonly number[]): string {
  if (stars.length === 0) {
    return pattern;
  }
  const tokens = [...tokensOf(pattern)];
  for (const index of stars) {
    if (index >= tokens.length || tokens[index] === anyTail) {
      break;
    }
    tokens[index] = anyToken;
  }
  return tokens.join(separator);
}

function ascending(first: number, second: number): number {
  return first - second;
}
