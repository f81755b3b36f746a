// Finds the subscriptions that match a subject, in the literal table and the wildcard trie, and
// compiles them into a match. A match lists plain subscriptions oldest first, then the members of
// each queue group, with groups ordered by their oldest member.

import { alloc, free } from "../memory/arena";
import { DOORKEEPER_BITS, DOORKEEPER_LIMIT, doorkeeperBase } from "../memory/layout";
import { Account } from "./account";
import { isAcknowledgement, matchOfPrefix, rememberPrefix } from "./prefix-match";
import { isStandbyName } from "./queue-name";
import {
  dropMatch,
  findEntry,
  keepMatch,
  Match,
  makeEntry,
  rememberEntry,
  repeatedEntry,
  SubjectEntry,
  subjectHash,
} from "./subject-table";
import { SUB_GATE, SUB_LINK, SUB_OBSERVER, Subscription } from "./subscription";
import { hasNoEmptyToken, literalChild, parentOf, TrieNode, tokenEnd, tokenStart } from "./trie";

/** A growable list of subscriptions. The module has one, which is used by one walk at a time. */
@unmanaged
export class Collector {
  items: usize;
  capacity: u32;
  count: u32;
  /** The number of non-empty lists collected. Each is already sorted by age. */
  runs: u32;
  /** The number of trie nodes visited. */
  steps: u32;
  /** A sequence number for each compilation. See `QueueName.compilation`. */
  compilation: u32;
  isShort: u32;
  /** The result may depend on the subject's last token. */
  wantsLastToken: u32;
  /** The end address of the last token whose text affected the result. */
  reach: u32;
}

export const collector: Collector = changetype<Collector>(memory.data(offsetof<Collector>()));

let matches: u64 = 0;
let hits: u64 = 0;
let doorkeeperCount: u32 = 0;

export function matchCount(): u64 {
  return matches;
}

export function hitCount(): u64 {
  return hits;
}

export function collect(subscription: u32): void {
  if (collector.count == collector.capacity) {
    const capacity: u32 = collector.capacity == 0 ? 1024 : collector.capacity << 1;
    const items = alloc(4 * <usize>capacity);
    if (items == 0) {
      collector.isShort = 1;
      return;
    }
    if (collector.capacity != 0) {
      memory.copy(items, collector.items, 4 * <usize>collector.count);
      free(collector.items, 4 * <usize>collector.capacity);
    }
    collector.items = items;
    collector.capacity = capacity;
  }
  store<u32>(collector.items + ((<usize>collector.count) << 2), subscription);
  collector.count++;
}

export function clearCollector(): void {
  collector.count = 0;
  collector.runs = 0;
  collector.steps = 0;
  collector.isShort = 0;
  collector.wantsLastToken = 0;
  collector.reach = 0;
}

function collectList(first: u32): void {
  if (first == 0) {
    return;
  }
  collector.runs++;
  let record = first;
  while (record != 0) {
    collect(record);
    record = changetype<Subscription>(<usize>record).next;
  }
}

/**
 * Visits the nodes that match a subject, depth first and literal before `*`. With `collects`, it
 * collects their subscriptions; otherwise it returns true at the first match. It backtracks along
 * parent links, so a subject may have any number of tokens.
 */
function search(root: usize, start: usize, end: usize, collects: bool): bool {
  let node = changetype<TrieNode>(root);
  let token = start;
  // The number of ancestors whose `*` child is still to be visited.
  let branches: u32 = 0;
  do {
    const star: usize = node.star;
    const stop = (node.literals | node.star) != 0 ? tokenEnd(token, end) : end;
    const literal =
      node.literals != 0 ? literalChild(changetype<usize>(node), token, stop - token) : 0;
    if (visit(node, literal, stop, end, collects)) {
      return true;
    }
    if (stop != end && (literal | star) != 0) {
      branches += <u32>(min(literal, star) != 0);
      node = changetype<TrieNode>(literal != 0 ? literal : star);
      token = stop + 1;
    } else if (branches != 0) {
      branches--;
      while (node.isStar != 0 || parentOf(node).star == 0) {
        node = parentOf(node);
        token = tokenStart(start, token - 1);
      }
      node = changetype<TrieNode>(<usize>parentOf(node).star);
    } else {
      token = 0;
    }
  } while (token != 0);
  return false;
}

/**
 * `stop` is the end of the token that selects the node's children, and `literal` is the child for
 * that token.
 */
function visit(node: TrieNode, literal: usize, stop: usize, end: usize, collects: bool): bool {
  if (!collects) {
    return node.firstTail != 0 || (stop == end && (firstAt(literal) | firstAt(node.star)) != 0);
  }
  collector.steps++;
  collectList(node.firstTail);
  if (node.literals != 0) {
    collector.reach = max(collector.reach, <u32>stop);
  }
  if (stop == end) {
    collector.wantsLastToken |= node.literals;
    collectList(firstAt(literal));
    collectList(firstAt(node.star));
  }
  return false;
}

function firstAt(record: usize): u32 {
  return record == 0 ? 0 : changetype<TrieNode>(record).firstHere;
}

/** `$MQT` and `T.` as little-endian words. */
const MQTT_HEAD: u32 = 0x54514d24;
const MQTT_TAIL: u16 = 0x2e54;
const MQTT_TOKEN_LENGTH: usize = 5;

/** Like `search`, but for a hidden subject it visits only the patterns that name `$MQTT`. */
function searchAccount(account: Account, start: usize, length: usize, collects: bool): bool {
  let root: usize = account.root;
  let token = start;
  if (
    account.hidesMqtt != 0 &&
    length > MQTT_TOKEN_LENGTH &&
    load<u32>(start) == MQTT_HEAD &&
    load<u16>(start, 4) == MQTT_TAIL
  ) {
    root = literalChild(root, start, MQTT_TOKEN_LENGTH);
    token += MQTT_TOKEN_LENGTH + 1;
  }
  return root != 0 && search(root, token, start + length, collects);
}

/** Whether any pattern of the tree matches; the subject has no empty token. */
export function anyPattern(root: usize, start: usize, end: usize): bool {
  return search(root, start, end, false);
}

// Bottom-up merge sort by age. It is needed only when several lists were concatenated.
function sortByAge(): void {
  const count = collector.count;
  const bytes: usize = 4 * <usize>count;
  const spare = alloc(bytes);
  if (spare == 0) {
    return;
  }
  let from = collector.items;
  let to = spare;
  for (let width: u32 = 1; width < count; width <<= 1) {
    for (let start: u32 = 0; start < count; start += width << 1) {
      mergeRuns(from, to, start, min(start + width, count), min(start + (width << 1), count));
    }
    const swap = from;
    from = to;
    to = swap;
  }
  if (from != collector.items) {
    memory.copy(collector.items, from, bytes);
  }
  free(spare, bytes);
}

function mergeRuns(from: usize, to: usize, start: u32, middle: u32, end: u32): void {
  let left = start;
  let right = middle;
  for (let position = start; position < end; position++) {
    let takesLeft = left < middle;
    if (takesLeft && right < end) {
      const a = changetype<Subscription>(<usize>load<u32>(from + ((<usize>left) << 2)));
      const b = changetype<Subscription>(<usize>load<u32>(from + ((<usize>right) << 2)));
      takesLeft = a.order <= b.order;
    }
    const source = takesLeft ? left++ : right++;
    store<u32>(to + ((<usize>position) << 2), load<u32>(from + ((<usize>source) << 2)));
  }
}

/** Where the subscriptions of a match begin. */
export function matchItems(match: Match): usize {
  return changetype<usize>(match) + offsetof<Match>();
}

/** Returns the address of the table with each queue group's start and count. */
export function matchGroups(match: Match): usize {
  return matchItems(match) + 4 * <usize>match.total;
}

// Compiles the collected subscriptions into a match. Returns 0 if there are none, or when out of
// memory.
function compile(): usize {
  const count = collector.count;
  if (count == 0) {
    return 0;
  }
  if (collector.runs > 1) {
    sortByAge();
  }
  const items = collector.items;
  let plain: u32 = 0;
  let groups: u32 = 0;
  let links: u32 = 0;
  const compilation = ++collector.compilation;
  for (let index: u32 = 0; index < count; index++) {
    const subscription = changetype<Subscription>(<usize>load<u32>(items + ((<usize>index) << 2)));
    const name = subscription.queue;
    links |= subscription.flags & (SUB_LINK | SUB_GATE | SUB_OBSERVER);
    if (name == null) {
      plain++;
    } else if (name.compilation != compilation) {
      name.compilation = compilation;
      name.group = groups++;
      links |= isStandbyName(name) ? SUB_LINK : 0;
    }
  }
  const bytes = offsetof<Match>() + 4 * <usize>count + 8 * <usize>groups;
  const record = alloc(bytes);
  if (record == 0) {
    return 0;
  }
  const match = changetype<Match>(record);
  match.bytes = <u32>bytes;
  match.entry = 0;
  match.plain = plain;
  match.groups = groups;
  match.total = count;
  match.links = links;
  if (groups == 0) {
    copyExactly(matchItems(match), items, 4 * <usize>count);
  } else {
    layOutGroups(match, items);
  }
  return record;
}

function copyExactly(target: usize, source: usize, length: usize): void {
  if (length == 4) {
    store<u32>(target, load<u32>(source));
  } else {
    memory.copy(target, source, length);
  }
}

// Arranges the subscriptions by queue group with a stable counting sort.
function layOutGroups(match: Match, items: usize): void {
  const table = matchGroups(match);
  memory.fill(table, 0, 8 * <usize>match.groups);
  for (let index: u32 = 0; index < match.total; index++) {
    const name = changetype<Subscription>(<usize>load<u32>(items + ((<usize>index) << 2))).queue;
    if (name != null) {
      const groupEntry = table + ((<usize>name.group) << 3) + 4;
      store<u32>(groupEntry, load<u32>(groupEntry) + 1);
    }
  }
  let start = match.plain;
  for (let group: u32 = 0; group < match.groups; group++) {
    const groupEntry = table + ((<usize>group) << 3);
    store<u32>(groupEntry, start);
    start += load<u32>(groupEntry, 4);
    store<u32>(groupEntry + 4, 0);
  }
  let plain: u32 = 0;
  const target = matchItems(match);
  for (let index: u32 = 0; index < match.total; index++) {
    const record = load<u32>(items + ((<usize>index) << 2));
    const name = changetype<Subscription>(<usize>record).queue;
    if (name == null) {
      store<u32>(target + ((<usize>plain) << 2), record);
      plain++;
    } else {
      const groupEntry = table + ((<usize>name.group) << 3);
      const member = load<u32>(groupEntry) + load<u32>(groupEntry, 4);
      store<u32>(groupEntry + 4, load<u32>(groupEntry, 4) + 1);
      store<u32>(target + ((<usize>member) << 2), record);
    }
  }
}

function collectAll(
  account: Account,
  entry: SubjectEntry | null,
  start: usize,
  length: usize,
): void {
  clearCollector();
  if (entry != null) {
    collectList(entry.first);
  }
  if (account.wildcards > 0 && hasNoEmptyToken(start, length)) {
    searchAccount(account, start, length, true);
  }
}

function bucketGeneration(account: Account, bucket: u8): u32 {
  return (
    account.generation +
    load<u32>(changetype<usize>(account) + offsetof<Account>() + ((<usize>bucket) << 2))
  );
}

// Whether the doorkeeper has seen this subject hash before. If not, it is recorded.
function isKnown(hash: u32): bool {
  const pointer = doorkeeperBase + <usize>((hash & (DOORKEEPER_BITS - 1)) >> 3);
  const bit: u8 = 1 << (<u8>(hash & 7));
  const bits = load<u8>(pointer);
  if (bits & bit) {
    return true;
  }
  if (++doorkeeperCount > DOORKEEPER_LIMIT) {
    doorkeeperCount = 0;
    memory.fill(doorkeeperBase, 0, DOORKEEPER_BITS / 8);
  }
  store<u8>(pointer, load<u8>(pointer) | bit);
  return false;
}

// An empty result is not worth caching if the walk visited at most this many nodes.
const SHORT_WALK: u32 = 3;

function isFresh(account: Account, entry: SubjectEntry): bool {
  return entry.match != 0 && entry.generation == bucketGeneration(account, entry.bucket);
}

function use(entry: SubjectEntry): usize {
  entry.isUsed = 1;
  hits++;
  return changetype<Match>(<usize>entry.match).total == 0 ? 0 : entry.match;
}

/**
 * Returns the match of a subject, or 0 if there is no interest. The caller must call
 * `releaseMatch`, which frees an uncached match. `isOnce` marks a single-use subject, such as a
 * request's inbox, which is not cached because it would only evict others.
 */
export function findMatch(account: Account, start: usize, length: usize, isOnce: bool): usize {
  matches++;
  const hash = subjectHash(account, start, length);
  // The compiler inlines only functions with a single caller, and the call costs a small publish
  // several per cent.
  const entry = inline.always(findEntry(account, start, length, hash));
  if (entry != null && isFresh(account, entry)) {
    rememberEntry(entry);
    return use(entry);
  }
  return entry == null && account.wildcards == 0
    ? 0
    : matchUncached(account, start, length, hash, entry, isOnce);
}

/**
 * Like `findMatch`, for a client's publish. A publisher often repeats its subject, which then needs
 * no hash and no call.
 */
export function findPublished(account: Account, start: usize, length: usize): usize {
  const entry = repeatedEntry(account, start, length);
  if (entry != null && isFresh(account, entry)) {
    matches++;
    return use(entry);
  }
  return findMatch(account, start, length, isAcknowledgement(start, length));
}

/**
 * Like `findMatch`, for a reply subject, which is usually single-use. Having a second caller also
 * keeps the compiler from inlining `matchUncached` into `findMatch`, which would slow a publish to
 * a cached subject by five per cent.
 */
export function findListeners(account: Account, start: usize, length: usize): usize {
  matches++;
  const hash = subjectHash(account, start, length);
  const entry = findEntry(account, start, length, hash);
  return entry != null && isFresh(account, entry)
    ? use(entry)
    : matchUncached(account, start, length, hash, entry, true);
}

function matchUncached(
  account: Account,
  start: usize,
  length: usize,
  hash: u32,
  entry: SubjectEntry | null,
  isOnce: bool,
): usize {
  if (entry != null) {
    dropMatch(entry);
    collectAll(account, entry, start, length);
    return compileAndKeep(entry, bucketGeneration(account, entry.bucket));
  }
  if (account.wildcards == 0) {
    return 0;
  }
  const kept = matchOfPrefix(account, start, length);
  if (kept != 0) {
    hits++;
    return kept;
  }
  collectAll(account, null, start, length);
  if (collector.count == 0 && collector.steps <= SHORT_WALK) {
    return 0;
  }
  if (!isOnce && isKnown(hash)) {
    const made = makeEntry(account, start, length, hash);
    if (made != null) {
      return compileAndKeep(made, bucketGeneration(account, made.bucket));
    }
  }
  const record = compile();
  if (record != 0 && collector.wantsLastToken == 0 && collector.isShort == 0) {
    rememberPrefix(account, start, length, changetype<Match>(record), collector.reach);
  }
  return record;
}

function compileAndKeep(entry: SubjectEntry, generation: u32): usize {
  const record = compile();
  if (record != 0) {
    keepMatch(entry, changetype<Match>(record), generation);
  } else if (collector.count == 0) {
    keepNothing(entry, generation);
  }
  return record;
}

// Caches an empty match for a subject without interest.
function keepNothing(entry: SubjectEntry, generation: u32): void {
  const bytes = offsetof<Match>();
  const record = alloc(bytes);
  if (record == 0) {
    return;
  }
  memory.fill(record, 0, bytes);
  const match = changetype<Match>(record);
  match.bytes = <u32>bytes;
  keepMatch(entry, match, generation);
}

export function releaseMatch(record: usize): void {
  if (record != 0) {
    const match = changetype<Match>(record);
    if (match.entry == 0) {
      free(record, match.bytes);
    }
  }
}

/** Whether any subscription matches the subject. It neither compiles nor caches a match. */
export function anyInterest(account: Account, start: usize, length: usize): bool {
  const entry = findEntry(account, start, length, subjectHash(account, start, length));
  if (entry != null && entry.first != 0) {
    return true;
  }
  return (
    account.wildcards > 0 &&
    hasNoEmptyToken(start, length) &&
    searchAccount(account, start, length, false)
  );
}
