// Implements the trie of subject patterns, which is used for subscriptions, permissions and
// mappings. A hash table finds a node by its parent and token, so lookup time does not depend on
// the number of children. Each node has two lists (head, tail): the patterns that end at it, and
// those that end with `>` directly below it.

import { alloc, free } from "../memory/arena";
import { Buckets, grow, headOf, link, makeBuckets, unlink, wantsGrowth } from "../memory/buckets";
import { equalBytes, hashBytes } from "../memory/copy";
import { Account, nodesOf } from "./account";

export const DOT: u8 = 46;
export const STAR: u8 = 42;
export const TAIL: u8 = 62;

@unmanaged
export class TrieNode {
  next: u32;
  hash: u32;
  parent: u32;
  tokenLength: u32;
  // 16: patterns ending here
  firstHere: u32;
  lastHere: u32;
  // 24: patterns ending with `>` below
  firstTail: u32;
  lastTail: u32;
  // 32
  star: u32;
  literals: u32;
  /** The account that owns the trie, or 0 for a pattern set. */
  owner: u32;
  isStar: u32;
  // then the token
}

const patternSetNodes: Buckets = makeBuckets(memory.data(offsetof<Buckets>()));

/** Returns the hash table that contains the literal children of this node. */
function tableBelow(parent: usize): Buckets {
  const owner: usize = changetype<TrieNode>(parent).owner;
  return owner == 0 ? patternSetNodes : nodesOf(changetype<Account>(owner));
}

export function tokenBytes(node: TrieNode): usize {
  return changetype<usize>(node) + offsetof<TrieNode>();
}

export function hereList(node: TrieNode): usize {
  return changetype<usize>(node) + offsetof<TrieNode>("firstHere");
}

export function tailList(node: TrieNode): usize {
  return changetype<usize>(node) + offsetof<TrieNode>("firstTail");
}

function newNode(parent: u32, owner: u32, token: usize, tokenLength: usize): usize {
  const piece = alloc(offsetof<TrieNode>() + tokenLength);
  if (piece == 0) {
    return 0;
  }
  memory.fill(piece, 0, offsetof<TrieNode>());
  const node = changetype<TrieNode>(piece);
  node.parent = parent;
  node.owner = owner;
  node.tokenLength = <u32>tokenLength;
  memory.copy(tokenBytes(node), token, tokenLength);
  return piece;
}

/** Returns the root of a new trie, or 0 when out of memory. */
export function newTrie(owner: usize): usize {
  return newNode(0, <u32>owner, 0, 0);
}

/** End of the token that begins at `start`. */
export function tokenEnd(start: usize, end: usize): usize {
  let pointer = start;
  while (pointer < end && load<u8>(pointer) != DOT) {
    pointer++;
  }
  return pointer;
}

/** Returns the start of the token that ends at `stop`, in the subject that begins at `start`. */
export function tokenStart(start: usize, stop: usize): usize {
  let pointer = stop;
  while (pointer > start && load<u8>(pointer - 1) != DOT) {
    pointer--;
  }
  return pointer;
}

export function parentOf(node: TrieNode): TrieNode {
  return changetype<TrieNode>(<usize>node.parent);
}

export function literalChild(parent: usize, token: usize, tokenLength: usize): usize {
  const hash = hashBytes(token, tokenLength, <u32>parent);
  let record: usize = load<u32>(headOf(tableBelow(parent), hash));
  while (record != 0) {
    const node = changetype<TrieNode>(record);
    if (
      node.hash == hash &&
      node.parent == <u32>parent &&
      node.tokenLength == <u32>tokenLength &&
      equalBytes(tokenBytes(node), token, tokenLength)
    ) {
      return record;
    }
    record = node.next;
  }
  return 0;
}

function makeChild(parent: usize, token: usize, tokenLength: usize): usize {
  const above = changetype<TrieNode>(parent);
  const record = newNode(<u32>parent, above.owner, token, tokenLength);
  if (record == 0) {
    return 0;
  }
  const node = changetype<TrieNode>(record);
  if (tokenLength == 1 && load<u8>(token) == STAR) {
    node.isStar = 1;
    above.star = <u32>record;
    return record;
  }
  const nodes = tableBelow(parent);
  if (wantsGrowth(nodes)) {
    grow(nodes, offsetof<TrieNode>("next"), offsetof<TrieNode>("hash"));
  }
  node.hash = hashBytes(token, tokenLength, <u32>parent);
  link(nodes, node.hash, record, offsetof<TrieNode>("next"));
  above.literals++;
  return record;
}

function childOf(parent: usize, token: usize, tokenLength: usize): usize {
  if (tokenLength == 1 && load<u8>(token) == STAR) {
    return changetype<TrieNode>(parent).star;
  }
  return literalChild(parent, token, tokenLength);
}

/** Returns the list for a valid pattern, creating missing nodes. Returns 0 when out of memory. */
export function makePattern(root: usize, start: usize, length: usize): usize {
  const end = start + length;
  let node = root;
  let token = start;
  while (true) {
    const stop = tokenEnd(token, end);
    if (stop == end && stop - token == 1 && load<u8>(token) == TAIL) {
      return tailList(changetype<TrieNode>(node));
    }
    let child = childOf(node, token, stop - token);
    if (child == 0) {
      child = makeChild(node, token, stop - token);
      if (child == 0) {
        pruneNode(node);
        return 0;
      }
    }
    node = child;
    if (stop == end) {
      return hereList(changetype<TrieNode>(node));
    }
    token = stop + 1;
  }
}

/** Returns the list for a valid pattern, or 0 if its node does not exist. */
export function findPattern(root: usize, start: usize, length: usize): usize {
  const end = start + length;
  let node = root;
  let token = start;
  while (node != 0) {
    const stop = tokenEnd(token, end);
    if (stop == end && stop - token == 1 && load<u8>(token) == TAIL) {
      return tailList(changetype<TrieNode>(node));
    }
    node = childOf(node, token, stop - token);
    if (stop == end) {
      return node == 0 ? 0 : hereList(changetype<TrieNode>(node));
    }
    token = stop + 1;
  }
  return 0;
}

/**
 * Removes a node that has no patterns or children, and each ancestor that becomes empty. The root
 * is never removed.
 */
export function pruneNode(bare: usize): void {
  let record = bare;
  while (true) {
    const node = changetype<TrieNode>(record);
    const parent: usize = node.parent;
    if (
      parent == 0 ||
      node.firstHere != 0 ||
      node.firstTail != 0 ||
      node.star != 0 ||
      node.literals != 0
    ) {
      return;
    }
    const above = changetype<TrieNode>(parent);
    if (node.isStar) {
      above.star = 0;
    } else {
      unlink(tableBelow(parent), node.hash, record, offsetof<TrieNode>("next"));
      above.literals--;
    }
    free(record, offsetof<TrieNode>() + <usize>node.tokenLength);
    record = parent;
  }
}

/** Frees the root of an empty trie. */
export function freeTrie(root: usize): void {
  free(root, offsetof<TrieNode>());
}

/** Writes a node's pattern to `target`, without the `.>` of a tail list. Returns its length. */
export function writePattern(record: usize, target: usize): usize {
  let length: usize = 0;
  for (let node = changetype<TrieNode>(record); node.parent != 0; node = parentOf(node)) {
    length += <usize>node.tokenLength + <usize>(length > 0);
  }
  let pointer = target + length;
  for (let node = changetype<TrieNode>(record); node.parent != 0; node = parentOf(node)) {
    pointer -= node.tokenLength;
    memory.copy(pointer, tokenBytes(node), node.tokenLength);
    if (pointer > target) {
      pointer--;
      store<u8>(pointer, DOT);
    }
  }
  return length;
}

/** Whether every token of the subject is non-empty. */
export function hasNoEmptyToken(start: usize, length: usize): bool {
  if (length == 0 || load<u8>(start) == DOT || load<u8>(start + length - 1) == DOT) {
    return false;
  }
  for (let offset: usize = 1; offset < length; offset++) {
    if (load<u8>(start + offset) == DOT && load<u8>(start + offset - 1) == DOT) {
      return false;
    }
  }
  return true;
}

/**
 * Whether the subject is valid for a subscription: no token is empty, and `>` appears only as the
 * last token.
 */
export function isValidPattern(start: usize, length: usize): bool {
  if (!hasNoEmptyToken(start, length)) {
    return false;
  }
  for (let offset: usize = 0; offset + 1 < length; offset++) {
    if (
      load<u8>(start + offset) == TAIL &&
      load<u8>(start + offset + 1) == DOT &&
      (offset == 0 || load<u8>(start + offset - 1) == DOT)
    ) {
      return false;
    }
  }
  return true;
}

/** Whether a valid pattern has `*` or `>` as a token. */
export function hasWildcard(start: usize, length: usize): bool {
  for (let offset: usize = 0; offset < length; offset++) {
    const byte = load<u8>(start + offset);
    if (byte == STAR || byte == TAIL) {
      const isFirst = offset == 0 || load<u8>(start + offset - 1) == DOT;
      const isLast = offset + 1 == length || load<u8>(start + offset + 1) == DOT;
      if (isFirst && isLast) {
        return true;
      }
    }
  }
  return false;
}
