// Maps subject patterns to values in a token trie. It finds the patterns that match a subject,
// cover a pattern or overlap one, and detects overlaps without comparing every pair. Every
// traversal is iterative, because a subject may have any number of tokens.

import { collide } from "./overlap.ts";
import { OverlapBudget } from "./overlap-budget.ts";
import { type PatternNode as Node, reachesFurther } from "./pattern-node.ts";
import { isValidSubscription } from "./subject.ts";
import { anyTail, anyToken, tokenEnd, tokensOf } from "./tokens.ts";
import { relate, relatesToItself } from "./trie-relation.ts";

/** A stack of the branches that a search has yet to visit. */
interface Branch<Value> {
  readonly node: Node<Value>;
  readonly depth: number;
  readonly next: Branch<Value> | null;
}

/**
 * A pattern may be added more than once, also with the same value. For the same contents, results
 * have the same order.
 */
export class PatternTrie<Value> {
  readonly #root: Node<Value> = newNode();
  #nodeCount = 0;

  /** Returns a trie in which each pattern is its own value. */
  static of(patterns: readonly string[]): PatternTrie<string> {
    const trie = new PatternTrie<string>();
    for (const pattern of patterns) {
      trie.add(pattern, pattern);
    }
    return trie;
  }

  get isEmpty(): boolean {
    return !reachesFurther(this.#root);
  }

  /** An invalid pattern is ignored. */
  add(pattern: string, value: Value): void {
    if (!isValidSubscription(pattern)) {
      return;
    }
    let node = this.#root;
    for (const token of tokensOf(pattern)) {
      if (token === anyTail) {
        node.tails = withValue(node.tails, value);
        return;
      }
      const child = childOf(node, token);
      this.#nodeCount += child === null ? 1 : 0;
      node = child ?? addChild(node, token);
    }
    node.ends = withValue(node.ends, value);
  }

  /** Removes one occurrence of the value from the pattern, if there is one. */
  remove(pattern: string, value: Value): void {
    const tokens = tokensOf(pattern);
    const fixed = fixedCount(tokens);
    const parents: Node<Value>[] = [];
    let node = this.#root;
    for (const token of tokens.slice(0, fixed)) {
      const child = childOf(node, token);
      if (child === null) {
        return;
      }
      parents.push(node);
      node = child;
    }
    if (fixed < tokens.length) {
      node.tails = withoutValue(node.tails, value);
    } else {
      node.ends = withoutValue(node.ends, value);
    }
    for (let parent = parents.pop(); parent !== undefined; parent = parents.pop()) {
      if (node.ends !== null || reachesFurther(node)) {
        return;
      }
      dropChild(parent, tokens[parents.length] ?? "");
      this.#nodeCount--;
      node = parent;
    }
  }

  /**
   * Returns the values whose pattern matches a published subject. `*` and `>` in the subject are
   * treated as literal tokens.
   */
  match(subject: string): Value[] {
    return this.#coversFirstToken(subject) ? this.matchTokens(tokensOf(subject)) : [];
  }

  /** Most subjects that match nothing differ in their first token, and need not be split. */
  #coversFirstToken(subject: string): boolean {
    const { any, tails, literals } = this.#root;
    return (
      any !== null ||
      tails !== null ||
      (literals?.has(subject.slice(0, tokenEnd(subject, 0))) ?? false)
    );
  }

  matchTokens(tokens: readonly string[]): Value[] {
    return tokens.includes("") ? [] : search(this.#root, tokens, "subject");
  }

  /**
   * Like `match`, with the rules of MQTT: `>` also matches its parent level, and a leading wildcard
   * does not match a subject that begins with $.
   */
  matchTopic(subject: string): Value[] {
    if (this.isEmpty) {
      return [];
    }
    const tokens = tokensOf(subject);
    if (subject[0] !== "$") {
      return search(this.#root, tokens, "topic");
    }
    const first = this.#root.literals?.get(tokens[0] ?? "");
    return first === undefined ? [] : search(first, tokens, "topic", 1);
  }

  /** Returns the values whose pattern matches every subject that `pattern` matches. */
  covering(pattern: string): Value[] {
    return this.#coversFirstToken(pattern) && isValidSubscription(pattern)
      ? search(this.#root, tokensOf(pattern), "pattern")
      : [];
  }

  /**
   * Returns the values whose pattern shares at least one subject with `pattern`. It visits each
   * node at most once, so `work` only counts the steps.
   */
  colliding(pattern: string, work?: OverlapBudget): Value[] {
    const found: Value[] = [];
    if (pattern[0] !== anyToken && pattern[0] !== anyTail && !this.#coversFirstToken(pattern)) {
      work?.spend(1);
      return found;
    }
    const tokens = tokensOf(pattern);
    let level = isValidSubscription(pattern) ? [this.#root] : [];
    for (let depth = 0; level.length > 0; depth++) {
      const isPastTail = depth >= tokens.length && tokens.at(-1) === anyTail;
      const token = isPastTail ? anyTail : tokens[depth];
      const below: Node<Value>[] = [];
      work?.spend(level.length);
      for (const node of level) {
        if (depth >= tokens.length) {
          append(found, node.ends);
        }
        if (token !== undefined) {
          append(found, node.tails);
          addOverlappingChildren(node, token, below);
        }
      }
      level = below;
    }
    return found;
  }

  /**
   * Returns whether any of these patterns overlaps a pattern in the trie. It also returns true if
   * the check exhausts the budget. Without a budget, the result is exact.
   */
  collides(
    patterns: readonly string[],
    budget: OverlapBudget = new OverlapBudget(Number.POSITIVE_INFINITY),
  ): boolean {
    if (this.isEmpty) {
      return false;
    }
    const other = PatternTrie.of(patterns);
    budget.allowFor(this.#nodeCount + other.#nodeCount);
    return relate([other.#root], [this.#root], "shares", budget);
  }

  /** Whether any two patterns in the trie overlap or are equal, or the budget is exhausted. */
  hasCollision(budget: OverlapBudget): boolean {
    budget.allowFor(this.#nodeCount);
    return relatesToItself(this.#root, "shares", budget);
  }

  /** Whether a pattern in the trie is a subset of or equals another, or the budget is exhausted. */
  hasSubset(budget: OverlapBudget): boolean {
    budget.allowFor(this.#nodeCount);
    return relatesToItself(this.#root, "inside", budget);
  }
}

/**
 * Returns the index of the first pattern that overlaps a later one, and the index of the first such
 * later pattern. Returns null if there is no overlap or the budget is exhausted. Uses a binary
 * search that tests each half as a whole.
 */
export function firstCollision(
  patterns: readonly string[],
  budget: OverlapBudget,
): readonly [number, number] | null {
  if (!PatternTrie.of(patterns).hasCollision(budget)) {
    return null;
  }
  let low = 0;
  let high = patterns.length - 1;
  const later = new PatternTrie<null>();
  while (low < high && !budget.isExhausted) {
    const middle = (low + high) >>> 1;
    const half = patterns.slice(low, middle + 1);
    const rest = patterns.slice(middle + 1, high + 1);
    for (const pattern of rest) {
      later.add(pattern, null);
    }
    if (PatternTrie.of(half).hasCollision(budget) || later.collides(half, budget)) {
      high = middle;
    } else {
      for (const pattern of rest) {
        later.remove(pattern, null);
      }
      low = middle + 1;
    }
  }
  if (budget.isExhausted) {
    return null;
  }
  const first = patterns[low] ?? "";
  return [low, patterns.findIndex((other, position) => position > low && collide(first, other))];
}

function newNode<Value>(): Node<Value> {
  return { literals: null, any: null, tails: null, ends: null };
}

function childOf<Value>(node: Node<Value>, token: string): Node<Value> | null {
  return token === anyToken ? node.any : (node.literals?.get(token) ?? null);
}

function addChild<Value>(node: Node<Value>, token: string): Node<Value> {
  const child = newNode<Value>();
  if (token === anyToken) {
    node.any = child;
  } else {
    node.literals ??= new Map();
    node.literals.set(token, child);
  }
  return child;
}

function dropChild(node: Node, token: string): void {
  if (token === anyToken) {
    node.any = null;
  } else if (node.literals?.delete(token) && node.literals.size === 0) {
    node.literals = null;
  }
}

function withValue<Value>(values: Value[] | null, value: Value): Value[] {
  values?.push(value);
  return values ?? [value];
}

function withoutValue<Value>(values: Value[] | null, value: Value): Value[] | null {
  const at = values?.lastIndexOf(value) ?? -1;
  if (at !== -1) {
    values?.splice(at, 1);
  }
  return values?.length === 0 ? null : values;
}

function append<Value>(found: Value[], values: readonly Value[] | null): void {
  if (values !== null) {
    for (const value of values) {
      found.push(value);
    }
  }
}

/**
 * Collects the values of the patterns that match `tokens`. It allocates only where a literal and a
 * `*` both match a token.
 */
function search<Value>(
  start: Node<Value>,
  tokens: readonly string[],
  kind: "subject" | "topic" | "pattern",
  startDepth = 0,
): Value[] {
  const found: Value[] = [];
  const maxAnyDepth = kind === "pattern" ? fixedCount(tokens) : tokens.length;
  let branches: Branch<Value> | null = null;
  let node = start;
  let depth = startDepth;
  for (;;) {
    const token = tokens[depth];
    collectAt(node, token === undefined, kind === "topic", found);
    const literal = token === undefined ? undefined : node.literals?.get(token);
    const any = depth < maxAnyDepth ? node.any : null;
    depth++;
    if (literal !== undefined) {
      branches = any === null ? branches : { node: any, depth, next: branches };
      node = literal;
    } else if (any !== null) {
      node = any;
    } else if (branches !== null) {
      ({ node, depth } = branches);
      branches = branches.next;
    } else {
      return found;
    }
  }
}

function collectAt<Value>(
  node: Node<Value>,
  isEnd: boolean,
  isTopic: boolean,
  found: Value[],
): void {
  if (!isEnd || isTopic) {
    append(found, node.tails);
  }
  if (isEnd) {
    append(found, node.ends);
  }
}

/**
 * Returns the number of tokens before a final `>`, which stands for more subjects than a `*`
 * covers.
 */
function fixedCount(tokens: readonly string[]): number {
  return tokens.at(-1) === anyTail ? tokens.length - 1 : tokens.length;
}

function addOverlappingChildren<Value>(node: Node<Value>, token: string, to: Node<Value>[]): void {
  if (node.any !== null) {
    to.push(node.any);
  }
  const isWildcard = token === anyToken || token === anyTail;
  for (const child of isWildcard ? (node.literals?.values() ?? []) : [node.literals?.get(token)]) {
    if (child !== undefined) {
      to.push(child);
    }
  }
}
