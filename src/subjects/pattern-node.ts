// Defines a node of the token trie that `PatternTrie` builds and `trie-relation.ts` compares.

/** An empty collection is always null. */
export interface PatternNode<Value = unknown> {
  /** Children by literal token. */
  literals: Map<string, PatternNode<Value>> | null;
  /** The child for a `*` token. */
  any: PatternNode<Value> | null;
  /** The values of the patterns that end with `>` after this node. */
  tails: Value[] | null;
  /** The values of the patterns that end at this node. */
  ends: Value[] | null;
}

/** Returns whether any pattern continues past this node. */
export function reachesFurther({ tails, any, literals }: PatternNode): boolean {
  return tails !== null || any !== null || literals !== null;
}
