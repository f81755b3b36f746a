// Decides whether a connection may publish to or receive a subject. It implements pattern sets,
// whose recent results share one direct-mapped cache, and tracks the reply subjects that
// allow_responses permits.

import { Slot } from "../connection/slot";
import { alloc, free } from "../memory/arena";
import { Buckets, grow, headOf, link, makeBuckets, unlink, wantsGrowth } from "../memory/buckets";
import { equalBytes, hashBytes } from "../memory/copy";
import {
  PERMISSION_CACHE_BYTES,
  PERMISSION_CACHE_LINES,
  permissionCacheBase,
} from "../memory/layout";
import { anyPattern } from "./match";
import { PatternSet, PermissionSet } from "./permission-set";
import {
  DOT,
  findPattern,
  freeTrie,
  hasNoEmptyToken,
  makePattern,
  newTrie,
  pruneNode,
  STAR,
  TAIL,
  TrieNode,
  tokenBytes,
  tokenEnd,
} from "./trie";

let nextSetId: u32 = 1;

export function newPatternSet(): PatternSet | null {
  const piece = alloc(offsetof<PatternSet>());
  if (piece == 0) {
    return null;
  }
  const root = newTrie(0);
  if (root == 0) {
    free(piece, offsetof<PatternSet>());
    return null;
  }
  const set = changetype<PatternSet>(piece);
  set.id = nextSetId++;
  set.root = <u32>root;
  set.firstList = 0;
  set.count = 0;
  return set;
}

// The end of the chain of marked lists.
const LAST_LIST: u32 = 1;

/** Adds a pattern, which must be valid. Returns false when out of memory. */
export function addPattern(set: PatternSet, start: usize, length: usize): bool {
  const list = makePattern(set.root, start, length);
  if (list == 0) {
    return false;
  }
  if (load<u32>(list) == 0) {
    store<u32>(list, set.firstList == 0 ? LAST_LIST : set.firstList);
    set.firstList = <u32>list;
    set.count++;
    if (length == 1 || load<u8>(start + length - 2) == 46) {
      store<u32>(list + 4, load<u8>(start + length - 1) == 62 ? 1 : 0);
    } else {
      store<u32>(list + 4, 0);
    }
  }
  return true;
}

/** Whether exactly this pattern is in the set. */
export function hasPattern(set: PatternSet, start: usize, length: usize): bool {
  const list = findPattern(set.root, start, length);
  return list != 0 && load<u32>(list) != 0;
}

export function freePatternSet(set: PatternSet): void {
  let list: usize = set.firstList;
  while (list > LAST_LIST) {
    const next: usize = load<u32>(list);
    const offset =
      load<u32>(list, 4) == 1 ? offsetof<TrieNode>("firstTail") : offsetof<TrieNode>("firstHere");
    store<u32>(list, 0);
    pruneNode(list - offset);
    list = next;
  }
  freeTrie(set.root);
  free(changetype<usize>(set), offsetof<PatternSet>());
}

/**
 * The layout of a cached result:
 *
 *   0 set id u32 | 4 length u16 | 6 result u8 | 8 the subject, up to 56 bytes
 */
const CACHED_SUBJECT_OFFSET: usize = 8;
const MAX_CACHED_SUBJECT: usize = PERMISSION_CACHE_BYTES - CACHED_SUBJECT_OFFSET;

function evaluate(set: PatternSet, start: usize, length: usize): bool {
  return hasNoEmptyToken(start, length) && anyPattern(set.root, start, start + length);
}

export function contains(set: PatternSet, start: usize, length: usize): bool {
  if (length > MAX_CACHED_SUBJECT) {
    return evaluate(set, start, length);
  }
  const hash = hashBytes(start, length, set.id);
  const line =
    permissionCacheBase + <usize>(hash & (PERMISSION_CACHE_LINES - 1)) * PERMISSION_CACHE_BYTES;
  if (
    load<u32>(line) == set.id &&
    <usize>load<u16>(line, 4) == length &&
    equalBytes(line + CACHED_SUBJECT_OFFSET, start, length)
  ) {
    return load<u8>(line, 6) != 0;
  }
  const result = evaluate(set, start, length);
  store<u32>(line, set.id);
  store<u16>(line, <u16>length, 4);
  store<u8>(line, result ? 1 : 0, 6);
  memory.copy(line + CACHED_SUBJECT_OFFSET, start, length);
  return result;
}

function depthOf(record: usize): u32 {
  let depth: u32 = 0;
  for (let node = changetype<TrieNode>(record); node.parent != 0; depth++) {
    node = changetype<TrieNode>(<usize>node.parent);
  }
  return depth;
}

/** Returns the end of the first `count` tokens, or `start` if `count` is 0. */
function endOfTokens(start: usize, end: usize, count: u32): usize {
  let stop = start;
  for (let token: u32 = 0; token < count; token++) {
    stop = tokenEnd(token == 0 ? start : stop + 1, end);
  }
  return stop;
}

function countTokens(start: usize, end: usize): u32 {
  let count: u32 = 1;
  for (let pointer = start; pointer < end; pointer++) {
    count += load<u8>(pointer) == DOT ? 1 : 0;
  }
  return count;
}

function isToken(node: TrieNode, start: usize, length: usize): bool {
  return (
    node.isStar != 0 ||
    (length == 1 && load<u8>(start) == STAR) ||
    (<usize>node.tokenLength == length && equalBytes(tokenBytes(node), start, length))
  );
}

/**
 * Whether the given pattern overlaps the one that ends at this node, followed by `>` if `hasTail`
 * is set.
 */
function sharesSubjects(record: usize, hasTail: bool, start: usize, end: usize): bool {
  const lastDot = end - 2;
  const isOpen = load<u8>(end - 1) == TAIL && (lastDot < start || load<u8>(lastDot) == DOT);
  const depth = depthOf(record);
  const fixed = countTokens(start, end) - (isOpen ? 1 : 0);
  // A `>` matches at least one token.
  const fits = hasTail ? isOpen || fixed > depth : isOpen ? depth > fixed : depth == fixed;
  if (!fits) {
    return false;
  }
  const common = min(depth, fixed);
  let node = changetype<TrieNode>(record);
  for (let above = depth; above > common; above--) {
    node = changetype<TrieNode>(<usize>node.parent);
  }
  let stop = endOfTokens(start, end, common);
  for (let left = common; left > 0; left--) {
    let first = stop;
    while (first > start && load<u8>(first - 1) != DOT) {
      first--;
    }
    if (!isToken(node, first, stop - first)) {
      return false;
    }
    node = changetype<TrieNode>(<usize>node.parent);
    stop = first - 1;
  }
  return true;
}

/**
 * Whether some subject matches both this pattern and a pattern of the set. It scans the whole set.
 */
export function overlaps(set: PatternSet, start: usize, length: usize): bool {
  let list: usize = set.firstList;
  while (list > LAST_LIST) {
    const hasTail = load<u32>(list, 4) == 1;
    const offset = hasTail ? offsetof<TrieNode>("firstTail") : offsetof<TrieNode>("firstHere");
    if (sharesSubjects(list - offset, hasTail, start, start + length)) {
      return true;
    }
    list = load<u32>(list);
  }
  return false;
}

export function newPermissionSet(): PermissionSet | null {
  const piece = alloc(offsetof<PermissionSet>());
  if (piece == 0) {
    return null;
  }
  memory.fill(piece, 0, offsetof<PermissionSet>());
  return changetype<PermissionSet>(piece);
}

function freeIfAny(set: PatternSet | null): void {
  if (set != null) {
    freePatternSet(set);
  }
}

export function freePermissionSet(set: PermissionSet): void {
  freeIfAny(set.publishAllow);
  freeIfAny(set.publishDeny);
  freeIfAny(set.subscribeDeny);
  freeIfAny(set.subscribeAllow);
  freeIfAny(set.inspected);
  freeIfAny(set.inboxes);
  freeIfAny(set.readable);
  free(changetype<usize>(set), offsetof<PermissionSet>());
}

/** Whether the allow and deny lists permit publishing, without regard to allow_responses. */
export function listsAllow(set: PermissionSet, start: usize, length: usize): bool {
  const allow = set.publishAllow;
  if (allow != null && !contains(allow, start, length)) {
    return false;
  }
  const deny = set.publishDeny;
  return deny == null || !contains(deny, start, length);
}

/** Whether the permissions forbid delivering a message on this subject. */
export function hides(set: PermissionSet, start: usize, length: usize): bool {
  const deny = set.subscribeDeny;
  const allow = set.subscribeAllow;
  return (
    (deny != null && contains(deny, start, length)) ||
    (allow != null && !contains(allow, start, length))
  );
}

/** Whether the permissions restrict delivery at all. */
export function hidesAny(set: PermissionSet): bool {
  return set.subscribeDeny != null || set.subscribeAllow != null;
}

export function mayPublish(
  slot: Slot,
  set: PermissionSet,
  start: usize,
  length: usize,
  nowMillis: f64,
): bool {
  if (listsAllow(set, start, length)) {
    return true;
  }
  return set.hasResponses != 0 && useReply(slot, set, start, length, nowMillis);
}

/** A reply subject that allow_responses permits a connection to publish to. */
@unmanaged
class Reply {
  next: u32;
  hash: u32;
  slot: Slot;
  nextOfSlot: u32;
  since: f64;
  uses: i32;
  length: u32;
  previousOfSlot: u32;
  spare: u32;
  // then the subject
}

/** The limit per slot. Further replies are not recorded. */
const MAX_REPLIES: u32 = 65536;
/** Expired replies are pruned once a slot has PRUNE_FROM replies, at most every PRUNE_MILLIS. */
const PRUNE_FROM: u32 = 4096;
const PRUNE_MILLIS: f64 = 1000;

const replies: Buckets = makeBuckets(memory.data(offsetof<Buckets>()));

function replyBytes(reply: Reply): usize {
  return changetype<usize>(reply) + offsetof<Reply>();
}

function findReply(slot: Slot, start: usize, length: usize, hash: u32): Reply | null {
  let record: usize = load<u32>(headOf(replies, hash));
  while (record != 0) {
    const reply = changetype<Reply>(record);
    if (
      reply.hash == hash &&
      reply.slot == slot &&
      reply.length == <u32>length &&
      equalBytes(replyBytes(reply), start, length)
    ) {
      return reply;
    }
    record = reply.next;
  }
  return null;
}

function dropReply(reply: Reply): void {
  const slot = reply.slot;
  if (reply.previousOfSlot != 0) {
    changetype<Reply>(<usize>reply.previousOfSlot).nextOfSlot = reply.nextOfSlot;
  } else {
    slot.firstReply = reply.nextOfSlot;
  }
  if (reply.nextOfSlot != 0) {
    changetype<Reply>(<usize>reply.nextOfSlot).previousOfSlot = reply.previousOfSlot;
  }
  slot.replies--;
  unlink(replies, reply.hash, changetype<usize>(reply), offsetof<Reply>("next"));
  free(changetype<usize>(reply), offsetof<Reply>() + <usize>reply.length);
}

export function dropReplies(slot: Slot): void {
  while (slot.firstReply != 0) {
    dropReply(changetype<Reply>(<usize>slot.firstReply));
  }
}

function isExpired(reply: Reply, set: PermissionSet, nowMillis: f64): bool {
  return set.responseMillis > 0 && nowMillis - reply.since > set.responseMillis;
}

/** Whether a response on this subject is still permitted. It does not count as a use. */
export function isAwaited(
  slot: Slot,
  set: PermissionSet,
  start: usize,
  length: usize,
  nowMillis: f64,
): bool {
  const reply = findReply(slot, start, length, hashBytes(start, length, slot.index));
  return reply != null && !isExpired(reply, set, nowMillis);
}

/**
 * Counts one response and returns whether it is permitted. The reply is removed after its last use
 * or if it has expired.
 */
export function useReply(
  slot: Slot,
  set: PermissionSet,
  start: usize,
  length: usize,
  nowMillis: f64,
): bool {
  const reply = findReply(slot, start, length, hashBytes(start, length, slot.index));
  if (reply == null) {
    return false;
  }
  const isLate = isExpired(reply, set, nowMillis);
  reply.uses++;
  if (isLate || (set.responseMax > 0 && reply.uses >= set.responseMax)) {
    dropReply(reply);
  }
  return !isLate;
}

function pruneReplies(slot: Slot, set: PermissionSet, nowMillis: f64): void {
  let record: usize = slot.firstReply;
  while (record != 0) {
    const reply = changetype<Reply>(record);
    record = reply.nextOfSlot;
    if (isExpired(reply, set, nowMillis)) {
      dropReply(reply);
    }
  }
}

/** Permits responses to the reply subject of a message that is being delivered to the slot. */
export function rememberReply(
  slot: Slot,
  set: PermissionSet,
  start: usize,
  length: usize,
  nowMillis: f64,
): void {
  if (!listsAllow(set, start, length)) {
    keepReply(slot, set, start, length, nowMillis);
  }
}

/** Like `rememberReply`, for a subject that the lists are already known not to allow. */
export function keepReply(
  slot: Slot,
  set: PermissionSet,
  start: usize,
  length: usize,
  nowMillis: f64,
): void {
  const hash = hashBytes(start, length, slot.index);
  const known = findReply(slot, start, length, hash);
  if (known != null) {
    known.since = nowMillis;
    known.uses = 0;
    return;
  }
  if (slot.replies >= PRUNE_FROM && nowMillis - slot.prunedMillis >= PRUNE_MILLIS) {
    slot.prunedMillis = nowMillis;
    pruneReplies(slot, set, nowMillis);
  }
  if (slot.replies >= MAX_REPLIES) {
    return;
  }
  const piece = alloc(offsetof<Reply>() + length);
  if (piece == 0) {
    return;
  }
  memory.fill(piece, 0, offsetof<Reply>());
  const reply = changetype<Reply>(piece);
  reply.hash = hash;
  reply.slot = slot;
  reply.since = nowMillis;
  reply.length = <u32>length;
  reply.nextOfSlot = slot.firstReply;
  if (slot.firstReply != 0) {
    changetype<Reply>(<usize>slot.firstReply).previousOfSlot = <u32>piece;
  }
  slot.firstReply = <u32>piece;
  slot.replies++;
  memory.copy(replyBytes(reply), start, length);
  if (wantsGrowth(replies)) {
    grow(replies, offsetof<Reply>("next"), offsetof<Reply>("hash"));
  }
  link(replies, hash, piece, offsetof<Reply>("next"));
}
