// Stores subject patterns in a token trie to detect overlaps without comparing every pair. The traversal is iterative, because a
// subject may have any number of tokens.

import { collide } from "./overlap.ts";
import { anyTail, anyToken, tokensOf } from "./tokens.ts";

interface Node {
  /** Children by literal token; null if there are none. */
  literals: Map<string, Node> | null;
  /** The child for a `*` token. */
  any: Node | null;
  /** The number of patterns that end with `>` after this node. */
  tails: number;
  /** The number of patterns that end at this node. */
  ends: number;
}

/** The relation to search for: the two patterns overlap ("shares"), or the first is a subset of the second ("inside"). */
type Relation = "shares" | "inside";

/** A multiset of patterns. The patterns must be valid. */
export class PatternTree {
  readonly #root: Node = newNode();

  constructor(patterns: readonly string[] = []) {
    this.add(patterns);
  }

  add(patterns: readonly string[]): void {
    for (const pattern of patterns) {
      this.#count(pattern, 1);
    }
  }

  /** The patterns must have been added before. */
  remove(patterns: readonly string[]): void {
    for (const pattern of patterns) {
      this.#count(pattern, -1);
    }
  }

  /** Returns whether any of these patterns overlaps a pattern in the tree. */
  collides(patterns: readonly string[]): boolean {
    return this.collidesWith(new PatternTree(patterns));
  }

  collidesWith(other: PatternTree): boolean {
    return relate(other.#root, this.#root, "shares");
  }

  /** A pattern in the tree that matches this subject, which has no wildcards. */
  patternFor(subject: string): string | null {
    const tokens = tokensOf(subject);
    const open = [{ node: this.#root, depth: 0, path: "" }];
    for (let next = open.pop(); next !== undefined; next = open.pop()) {
      const { node, depth, path } = next;
      const token = tokens[depth];
      if (token === undefined ? node.ends > 0 : node.tails > 0) {
        return (token === undefined ? path : `${path}.${anyTail}`).slice(1);
      }
      const literal = token === undefined ? undefined : node.literals?.get(token);
      if (literal !== undefined) {
        open.push({ node: literal, depth: depth + 1, path: `${path}.${token}` });
      }
      if (token !== undefined && node.any !== null) {
        open.push({ node: node.any, depth: depth + 1, path: `${path}.${anyToken}` });
      }
    }
    return null;
  }

  /** Whether any two patterns in the tree overlap or are equal. */
  get hasCollision(): boolean {
    return relatesToItself(this.#root, "shares");
  }

  /** Whether any pattern in the tree is a subset of, or equal to, another. */
  get hasSubset(): boolean {
    return relatesToItself(this.#root, "inside");
  }

  #count(pattern: string, by: number): void {
    const tokens = tokensOf(pattern);
    const isOpen = tokens.at(-1) === anyTail;
    const fixed = isOpen ? tokens.length - 1 : tokens.length;
    const path = [this.#root];
    let node = this.#root;
    for (let at = 0; at < fixed; at++) {
      node = childFor(node, tokens[at] ?? "");
      path.push(node);
    }
    if (isOpen) {
      node.tails += by;
    } else {
      node.ends += by;
    }
    for (let at = fixed; at > 0 && isEmpty(path[at]); at--) {
      dropChild(path[at - 1], tokens[at - 1] ?? "");
    }
  }
}

/**
 * Returns the index of the first pattern that overlaps a later one, and the index of the first such later pattern. Returns null
 * if there is no overlap. Uses a binary search that tests each half as a whole.
 */
export function firstCollision(patterns: readonly string[]): readonly [number, number] | null {
  if (!new PatternTree(patterns).hasCollision) {
    return null;
  }
  let low = 0;
  let high = patterns.length - 1;
  const behind = new PatternTree();
  while (low < high) {
    const middle = (low + high) >>> 1;
    const half = new PatternTree(patterns.slice(low, middle + 1));
    const rest = patterns.slice(middle + 1, high + 1);
    behind.add(rest);
    if (half.hasCollision || half.collidesWith(behind)) {
      high = middle;
    } else {
      behind.remove(rest);
      low = middle + 1;
    }
  }
  const first = patterns[low] ?? "";
  return [low, patterns.findIndex((other, position) => position > low && collide(first, other))];
}

function newNode(): Node {
  return { literals: null, any: null, tails: 0, ends: 0 };
}

function childFor(node: Node, token: string): Node {
  if (token === anyToken) {
    node.any ??= newNode();
    return node.any;
  }
  node.literals ??= new Map();
  const known = node.literals.get(token);
  if (known !== undefined) {
    return known;
  }
  const made = newNode();
  node.literals.set(token, made);
  return made;
}

function dropChild(node: Node | undefined, token: string): void {
  if (node === undefined) {
    return;
  }
  if (token === anyToken) {
    node.any = null;
  } else {
    node.literals?.delete(token);
  }
}

function isEmpty(node: Node | undefined): boolean {
  return node === undefined || (node.ends === 0 && !reachesFurther(node));
}

/** Returns whether any pattern continues past this node. */
function reachesFurther({ tails, any, literals }: Node): boolean {
  return tails > 0 || any !== null || (literals !== null && literals.size > 0);
}

function relatesToItself(root: Node, relation: Relation): boolean {
  const nodes = [root];
  for (let node = nodes.pop(); node !== undefined; node = nodes.pop()) {
    const { ends, tails, any, literals } = node;
    const hasOther = tails > 1 || any !== null || (literals !== null && literals.size > 0);
    if (ends > 1 || (tails > 0 && hasOther)) {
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

/** Returns whether a pattern under `first` has the relation to one under `second`. The paths to the two nodes already have it. */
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
      (inner.ends > 0 && outer.ends > 0) ||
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
  return tails > 0 && reachesFurther(other);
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
      pairs.push(...(isInnerSmaller ? [child, other] : [other, child]));
    }
  }
}
