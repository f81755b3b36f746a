// Finds related patterns in token tries. It compares sets of nodes instead of pairs, so a `*` is
// compared with all the literal tokens beside it at once.
//
// A node is visited at most once for each arrangement of wildcards on the other side. The search is
// depth-first and queues a node at most twice, so its memory is proportional to the tries.

import type { OverlapBudget } from "./overlap-budget.ts";
import { type PatternNode, reachesFurther } from "./pattern-node.ts";

/**
 * The relation to search for: the two patterns overlap ("shares"), or the inner is a subset of the
 * outer ("inside").
 */
export type Relation = "shares" | "inside";

type Nodes = readonly PatternNode[];

/** The path to every inner node has the relation to the path to every outer node. */
interface Comparison<Side = Nodes> {
  readonly inner: Side;
  readonly outer: Side;
}

/** Returns whether two patterns under `root` have the relation, or the budget is exhausted. */
export function relatesToItself(
  root: PatternNode,
  relation: Relation,
  budget: OverlapBudget,
): boolean {
  const nodes = [root];
  for (let node = nodes.pop(); node !== undefined; node = nodes.pop()) {
    const { ends, tails, any, literals } = node;
    const tailOverlaps = tails !== null && (tails.length > 1 || any !== null || literals !== null);
    if (tailOverlaps || (ends !== null && ends.length > 1)) {
      return true;
    }
    if (any !== null) {
      if (literals !== null && relate([...literals.values()], [any], relation, budget)) {
        return true;
      }
      nodes.push(any);
    }
    for (const child of literals?.values() ?? []) {
      nodes.push(child);
    }
  }
  return false;
}

/**
 * Returns whether a pattern under `inner` has the relation to one under `outer`, or the budget is
 * exhausted.
 */
export function relate(
  inner: Nodes,
  outer: Nodes,
  relation: Relation,
  budget: OverlapBudget,
): boolean {
  const isMutual = relation === "shares";
  const queue: Comparison[] = [{ inner, outer }];
  for (let next = queue.pop(); next !== undefined; next = queue.pop()) {
    budget.spend(next.inner.length + next.outer.length);
    const endsHere =
      (next.inner.some(hasEnds) && next.outer.some(hasEnds)) ||
      takesRest(next.outer, next.inner) ||
      (isMutual && takesRest(next.inner, next.outer));
    if (endsHere || budget.isExhausted) {
      return true;
    }
    queueSameTokens(next, queue, budget);
    queueAnyTokens(next, isMutual, queue);
  }
  return false;
}

function hasEnds({ ends }: PatternNode): boolean {
  return ends !== null;
}

function hasTails({ tails }: PatternNode): boolean {
  return tails !== null;
}

/** Returns whether a `>` at one of the nodes matches the rest of some pattern under `others`. */
function takesRest(nodes: Nodes, others: Nodes): boolean {
  return nodes.some(hasTails) && others.some(reachesFurther);
}

/** Queues the children that a `*` on the other side matches. */
function queueAnyTokens(
  { inner, outer }: Comparison,
  isMutual: boolean,
  queue: Comparison[],
): void {
  const innerAny = anyChildren(inner);
  const outerAny = anyChildren(outer);
  if (isMutual && innerAny.length > 0) {
    enqueue(innerAny, addLiteralChildren(outer, []), queue);
  }
  if (outerAny.length > 0) {
    enqueue(addLiteralChildren(inner, [...innerAny]), outerAny, queue);
  }
}

function enqueue(inner: Nodes, outer: Nodes, queue: Comparison[]): void {
  if (inner.length > 0 && outer.length > 0) {
    queue.push({ inner, outer });
  }
}

function anyChildren(nodes: Nodes): PatternNode[] {
  const children: PatternNode[] = [];
  for (const { any } of nodes) {
    if (any !== null) {
      children.push(any);
    }
  }
  return children;
}

function addLiteralChildren(nodes: Nodes, children: PatternNode[]): PatternNode[] {
  for (const { literals } of nodes) {
    literals?.forEach((child) => {
      children.push(child);
    });
  }
  return children;
}

function literalCount(nodes: Nodes): number {
  return nodes.reduce((sum, { literals }) => sum + (literals?.size ?? 0), 0);
}

/**
 * Queues the children that have the same literal token. The side with fewer tokens is listed and
 * the other is only searched, so a small request does not pay for a large trie.
 */
function queueSameTokens(
  { inner, outer }: Comparison,
  queue: Comparison[],
  budget: OverlapBudget,
): void {
  const innerCount = literalCount(inner);
  const outerCount = literalCount(outer);
  if (innerCount === 0 || outerCount === 0) {
    return;
  }
  const isInnerSmaller = innerCount <= outerCount;
  const few = isInnerSmaller ? inner : outer;
  const many = isInnerSmaller ? outer : inner;
  const add = (ofFew: Nodes, ofMany: Nodes): void => {
    queue.push(isInnerSmaller ? { inner: ofFew, outer: ofMany } : { inner: ofMany, outer: ofFew });
  };
  // Patterns without wildcards only ever compare single nodes, which need no grouping.
  if (few.length === 1 && many.length === 1) {
    budget.spend(Math.min(innerCount, outerCount));
    few[0]?.literals?.forEach((child, token) => {
      const other = many[0]?.literals?.get(token);
      if (other !== undefined) {
        add([child], [other]);
      }
    });
    return;
  }
  const byToken = childrenByToken(few, null, budget);
  childrenByToken(many, byToken, budget).forEach((children, token) => {
    add(byToken.get(token) ?? [], children);
  });
}

/** Groups the literal children of the nodes. With `only`, other tokens are left out. */
function childrenByToken(
  nodes: Nodes,
  only: ReadonlyMap<string, unknown> | null,
  budget: OverlapBudget,
): ReadonlyMap<string, Nodes> {
  const byToken = new Map<string, PatternNode[]>();
  for (const { literals } of nodes) {
    if (literals === null) {
      continue;
    }
    const tokens = only !== null && only.size < literals.size ? only : literals;
    budget.spend(tokens.size);
    for (const token of tokens.keys()) {
      const child = literals.get(token);
      if (child !== undefined && only?.has(token) !== false) {
        addChild(byToken, token, child);
      }
    }
  }
  return byToken;
}

function addChild(byToken: Map<string, PatternNode[]>, token: string, child: PatternNode): void {
  const children = byToken.get(token);
  if (children === undefined) {
    byToken.set(token, [child]);
  } else {
    children.push(child);
  }
}
