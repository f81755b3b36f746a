// Finds the values whose MQTT filters match a subject, with MQTT's rules: `#` also matches its parent level, and a leading
// wildcard does not match a topic that begins with $.

import { anyTail, anyToken, tokensOf } from "../../subjects/tokens.ts";

interface Node<Value> {
  children: Map<string, Node<Value>> | null;
  values: Set<Value> | null;
}

export class FilterIndex<Value> {
  readonly #root: Node<Value> = { children: null, values: null };

  /** `pattern` is a filter in its subject form. */
  add(pattern: string, value: Value): void {
    let node = this.#root;
    for (const token of tokensOf(pattern)) {
      node.children ??= new Map();
      const child = node.children.get(token) ?? { children: null, values: null };
      node.children.set(token, child);
      node = child;
    }
    node.values ??= new Set();
    node.values.add(value);
  }

  remove(pattern: string, value: Value): void {
    removeBelow(this.#root, tokensOf(pattern), 0, value);
  }

  /** For the same contents and subject, the order of the result is the same. */
  match(subject: string): Value[] {
    const found: Value[] = [];
    if (this.#root.children !== null) {
      collect(this.#root, tokensOf(subject), 0, found);
    }
    return found;
  }
}

// The depth of both recursions is bounded by `maxFilterLevels`.
function removeBelow<Value>(
  node: Node<Value>,
  tokens: readonly string[],
  depth: number,
  value: Value,
): void {
  const token = tokens[depth];
  const child = token === undefined ? undefined : node.children?.get(token);
  if (token === undefined) {
    node.values?.delete(value);
  } else if (child !== undefined) {
    removeBelow(child, tokens, depth + 1, value);
    if (child.children === null && (child.values?.size ?? 0) === 0) {
      node.children?.delete(token);
    }
  }
  if (node.children?.size === 0) {
    node.children = null;
  }
}

function collect<Value>(
  node: Node<Value> | undefined,
  tokens: readonly string[],
  depth: number,
  found: Value[],
): void {
  if (node === undefined) {
    return;
  }
  const token = tokens[depth];
  const takesWildcards = depth > 0 || token?.[0] !== "$";
  if (takesWildcards) {
    addValues(node.children?.get(anyTail), found);
  }
  if (token === undefined) {
    addValues(node, found);
    return;
  }
  if (token !== anyToken && token !== anyTail) {
    collect(node.children?.get(token), tokens, depth + 1, found);
  }
  if (takesWildcards) {
    collect(node.children?.get(anyToken), tokens, depth + 1, found);
  }
}

function addValues<Value>(node: Node<Value> | undefined, found: Value[]): void {
  for (const value of node?.values ?? []) {
    found.push(value);
  }
}
