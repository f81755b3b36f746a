// Maps subject patterns to values in a token trie. It finds the patterns that match a subject,
// cover a pattern or overlap one, and detects overlaps without comparing every pair. Every
// traversal is iterative, because a subject may have any number of tokens.

import { collide } from "./overlap.ts";
import { isValidSubscription } from "./subject.ts";
import { anyTail, anyToken, tokensOf } from "./tokens.ts";

/** An empty collection is always null. */
interface Node<Value = unknown> {
  /** Children by literal token. */
  literals: Map<string, Node<Value>> | null;
  /** The child for a `*` token. */
  any: Node<Value> | null;
  /** The values of the patterns that end with `>` after this node. */
  tails: Value[] | null;
  /** The values of the patterns that end at this node. */
  ends: Value[] | null;
}

/** A stack of the branches that a search has yet to visit. */
interface Branch<Value> {
  readonly node: Node<Value>;
  readonly depth: number;
  readonly next: Branch<Value> | null;
}

/**
 * The relation to search for: the two patterns overlap ("shares"), or the first is a subset of the
 * second ("inside").
 */
type Relation = "shares" | "inside";

/**
 * A pattern may be added more than once, also with the same value. For the same contents, results
 * have the same order.
 */
export class PatternTrie<Value> {
  readonly #root: Node<Value> = newNode();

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
      node = childOf(node, token) ?? addChild(node, token);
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
      node = parent;
    }
  }

  /**
   * Returns the values whose pattern matches a published subject. `*` and `>` in the subject are
   * treated as literal tokens.
   */
  match(subject: string): Value[] {
    // Most subjects that match nothing differ in their first token, and need not be split.
    const { any, tails, literals } = this.#root;
    const end = subject.indexOf(".");
    if (
      any === null &&
      tails === null &&
      !literals?.has(end < 0 ? subject : subject.slice(0, end))
    ) {
      return [];
    }
    return this.matchTokens(tokensOf(subject));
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
    return isValidSubscription(pattern) ? search(this.#root, tokensOf(pattern), "pattern") : [];
  }

  /** Returns the values whose pattern shares at least one subject with `pattern`. */
  colliding(pattern: string): Value[] {
    const found: Value[] = [];
    const tokens = tokensOf(pattern);
    let level = isValidSubscription(pattern) ? [this.#root] : [];
    for (let depth = 0; level.length > 0; depth++) {
      const isPastTail = depth >= tokens.length && tokens.at(-1) === anyTail;
      const token = isPastTail ? anyTail : tokens[depth];
      const below: Node<Value>[] = [];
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

  /** Returns whether any of these patterns overlaps a pattern in the trie. */
  collides(patterns: readonly string[]): boolean {
    return relate(PatternTrie.of(patterns).#root, this.#root, "shares");
  }

  /** Whether any two patterns in the trie overlap or are equal. */
  get hasCollision(): boolean {
    return relatesToItself(this.#root, "shares");
  }

  /** Whether any pattern in the trie is a subset of, or equal to, another. */
  get hasSubset(): boolean {
    return relatesToItself(this.#root, "inside");
  }
}

/**
 * Returns the index of the first pattern that overlaps a later one, and the index of the first such
 * later pattern. Returns null if there is no overlap. Uses a binary search that tests each half as
 * a whole.
 */
export function firstCollision(patterns: readonly string[]): readonly [number, number] | null {
  if (!PatternTrie.of(patterns).hasCollision) {
    return null;
  }
  let low = 0;
  let high = patterns.length - 1;
  const later = new PatternTrie<null>();
  while (low < high) {
    const middle = (low + high) >>> 1;
    const half = patterns.slice(low, middle + 1);
    const rest = patterns.slice(middle + 1, high + 1);
    for (const pattern of rest) {
      later.add(pattern, null);
    }
    if (PatternTrie.of(half).hasCollision || later.collides(half)) {
      high = middle;
    } else {
      for (const pattern of rest) {
        later.remove(pattern, null);
      }
      low = middle + 1;
    }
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

/** Returns whether any pattern continues past this node. */
function reachesFurther({ tails, any, literals }: Node): boolean {
  return tails !== null || any !== null || literals !== null;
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

function relatesToItself(root: Node, relation: Relation): boolean {
  const nodes = [root];
  for (let node = nodes.pop(); node !== undefined; node = nodes.pop()) {
    const { ends, tails, any, literals } = node;
    const tailOverlaps = tails !== null && (tails.length > 1 || any !== null || literals !== null);
    if (tailOverlaps || (ends !== null && ends.length > 1)) {
      return true;
    }
    if (any !== null) {
      nodes.push(any);
    }
    for (const child of literals?.values() ?? []) {
      if (any !== null && relate(child, any, relation)) {
        return true;
      }
      nodes.push(child);
    }
  }
  return false;
}

/**
 * Returns whether a pattern under `first` has the relation to one under `second`. The paths to the
 * two nodes already have it.
 */
function relate(first: Node, second: Node, relation: Relation): boolean {
  const isMutual = relation === "shares";
  const pairs: Node[] = [first, second];
  for (;;) {
    const outer = pairs.pop();
    const inner = pairs.pop();
    if (inner === undefined || outer === undefined) {
      return false;
    }
    const endsHere =
      (inner.ends !== null && outer.ends !== null) ||
      takesRest(outer, inner) ||
      (isMutual && takesRest(inner, outer));
    if (endsHere) {
      return true;
    }
    addSameTokens(inner, outer, pairs);
    addAnyTokens(inner, outer, isMutual, pairs);
  }
}

/** Returns whether a `>` at the first node matches the rest of some pattern under `other`. */
function takesRest({ tails }: Node, other: Node): boolean {
  return tails !== null && reachesFurther(other);
}

/** Queues the pairs of nodes in which a `*` on one side matches a literal token on the other. */
function addAnyTokens(inner: Node, outer: Node, isMutual: boolean, pairs: Node[]): void {
  if (outer.any !== null) {
    for (const child of inner.literals?.values() ?? []) {
      pairs.push(child, outer.any);
    }
  }
  if (isMutual && inner.any !== null) {
    for (const child of outer.literals?.values() ?? []) {
      pairs.push(inner.any, child);
    }
  }
}

/** Queues the pairs of children that have the same token, iterating over the smaller map. */
function addSameTokens(inner: Node, outer: Node, pairs: Node[]): void {
  if (inner.any !== null && outer.any !== null) {
    pairs.push(inner.any, outer.any);
  }
  if (inner.literals === null || outer.literals === null) {
    return;
  }
  const isInnerSmaller = inner.literals.size <= outer.literals.size;
  const [few, many] = isInnerSmaller
    ? [inner.literals, outer.literals]
    : [outer.literals, inner.literals];
  for (const [token, child] of few) {
    const other = many.get(token);
    if (other !== undefined) {
      pairs.push(isInnerSmaller ? child : other, isInnerSmaller ? other : child);
    }
  }
}
