// Keeps a bounded list of patterns that matches at least the subjects of all patterns added to it,
// each until its own time. A full list replaces its most similar patterns with what they have in
// common, such as `q.task.*` for `q.task.1` and `q.task.2`.

import { isSubsetOfTokens } from "../../../subjects/overlap.ts";
import { anyTail, anyToken, separator, tokensOf } from "../../../subjects/tokens.ts";

export const maxReservedPatterns = 32;
/** A longer list of new patterns is first reduced to one, which takes linear time. */
const maxPatternsAtOnce = 64;
/** A common pattern has `>` in place of any further tokens. */
const maxCommonTokens = 16;

type Tokens = readonly string[];

interface Entry {
  readonly tokens: Tokens;
  readonly untilMillis: number;
}

export class PatternCover {
  readonly #entries: Map<string, Entry> = new Map();

  get size(): number {
    return this.#entries.size;
  }

  get patterns(): readonly string[] {
    return [...this.#entries.keys()];
  }

  get entries(): readonly (readonly [pattern: string, untilMillis: number])[] {
    return [...this.#entries].map(([pattern, { untilMillis }]) => [pattern, untilMillis]);
  }

  /** Infinity if the list is empty. */
  get firstEndMillis(): number {
    return this.#entries
      .values()
      .reduce((first, { untilMillis }) => Math.min(first, untilMillis), Number.POSITIVE_INFINITY);
  }

  /**
   * Covers the patterns until `untilMillis`, except those that are already covered until
   * `enoughMillis`. Returns whether the list has changed.
   */
  add(
    patterns: readonly string[],
    untilMillis: number,
    enoughMillis: number = untilMillis,
  ): boolean {
    const all = patterns.map(tokensOf);
    let isChanged = false;
    for (const tokens of all.length > maxPatternsAtOnce ? [all.reduce(commonTokens)] : all) {
      if (!this.#covers(tokens, enoughMillis)) {
        this.#entries.set(tokens.join(separator), { tokens, untilMillis });
        isChanged = true;
      }
      if (this.size > maxReservedPatterns) {
        this.#collapse();
      }
    }
    return isChanged;
  }

  dropEnded(nowMillis: number): void {
    for (const [pattern, { untilMillis }] of this.#entries) {
      if (untilMillis <= nowMillis) {
        this.#entries.delete(pattern);
      }
    }
  }

  #covers(tokens: Tokens, untilMillis: number): boolean {
    return this.#entries
      .values()
      .some((entry) => entry.untilMillis >= untilMillis && isSubsetOfTokens(tokens, entry.tokens));
  }

  #collapse(): void {
    const common = closestCommonPattern([...this.#entries.values()].map((one) => one.tokens));
    const tokens = tokensOf(common);
    let untilMillis = Number.NEGATIVE_INFINITY;
    for (const [pattern, entry] of this.#entries) {
      if (isSubsetOfTokens(entry.tokens, tokens)) {
        untilMillis = Math.max(untilMillis, entry.untilMillis);
        this.#entries.delete(pattern);
      }
    }
    this.#entries.set(common, { tokens, untilMillis });
  }
}

/**
 * Of the common patterns of all pairs, returns the one with the most literal tokens. Among equals,
 * the one that the most pairs share wins.
 */
function closestCommonPattern(patterns: readonly Tokens[]): string {
  const pairCounts = new Map<string, number>();
  let best = { pattern: anyTail, literals: 0, pairs: 0 };
  for (const [at, first] of patterns.entries()) {
    for (const second of patterns.slice(at + 1)) {
      const tokens = commonTokens(first, second);
      const literals = tokens.filter((token) => token !== anyToken && token !== anyTail).length;
      if (literals >= best.literals) {
        const pattern = tokens.join(separator);
        const pairs = (pairCounts.get(pattern) ?? 0) + 1;
        pairCounts.set(pattern, pairs);
        best = literals > best.literals || pairs > best.pairs ? { pattern, literals, pairs } : best;
      }
    }
  }
  return best.pattern;
}

/** Returns the narrowest pattern that matches the subjects of both. */
function commonTokens(first: Tokens, second: Tokens): Tokens {
  const length = Math.min(first.length, second.length, maxCommonTokens);
  const common = first
    .slice(0, length)
    .map((token, at) => (token === second[at] ? token : anyToken));
  const isOpenEnded = (tokens: Tokens): boolean =>
    tokens.length > length || tokens.at(-1) === anyTail;
  return isOpenEnded(first) || isOpenEnded(second) ? common.with(-1, anyTail) : common;
}
