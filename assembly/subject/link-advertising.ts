// Advertises subscription interest to links. A link either belongs to one account and is listed on
// it, or carries its share of all accounts.
//
//   routes, gateways         RS+ [account] subject [queue weight]
//                            RS- [account] subject [queue]
//   routes, for leaf nodes   LS+ cluster [account] subject [queue weight]
//                            LS- cluster [account] subject [queue]
//   leaf nodes, hubs         LS+ subject [queue weight]
//                            LS- subject [queue]

import { append, noteAppended } from "../connection/outbox";
import {
  LINK_IS_ISOLATED,
  LINK_IS_ONLY,
  LINK_NAMES_ACCOUNT,
  LINK_TAKES_ORIGIN,
  Slot,
  slotAt,
} from "../connection/slot";
import { writeDecimal } from "../memory/copy";
import { Account } from "./account";
import {
  countFor,
  countOf,
  firstOf,
  SOURCE_GATEWAY,
  SOURCE_HUB,
  SOURCE_LEAF,
  SOURCE_LEAF_ONLY,
  SOURCE_LOCAL,
  SOURCE_ROUTE,
  SOURCE_SERVICE_IMPORT,
} from "./interest-weight";
import { introduce, numberGateway } from "./introduced-accounts";
import { contains, hasPattern, listsAllow, overlaps } from "./permission";
import { PatternSet } from "./permission-set";
import { isStandbyName, QueueName, queueBytes, STANDBY_LENGTH } from "./queue-name";
import { hasWildcard, isValidPattern } from "./trie";

const SPACE: u8 = 32;
const PLUS: u8 = 43;
const MINUS: u8 = 45;
const LETTER_R: u8 = 82;
const LETTER_L: u8 = 76;
const LETTER_S: u8 = 83;

const head: usize = memory.data(4);
const number: usize = memory.data(12);
const marks: usize = memory.data<u8>([SPACE, 13, 10]);
const space: usize = marks;
const lineEnd: usize = marks + 1;

// Prefixes that are exempt from permissions on leaf node links, because loop detection and response
// routing need them.
const LOOP: u64 = 0x2e53444c24; // $LDS.
const GATEWAY_REPLY: u64 = 0x2e5f52475f; // _GR_.
const SERVICE_REPLY: u32 = 0x2e5f525f; // _R_.
const FIVE_BYTES: u64 = 0xffffffffff;

/** The head of the list of links that carry all accounts. */
let firstOfAll: u32 = 0;

export function firstLinkOfAll(): u32 {
  return firstOfAll;
}

/** Whether any link may need this account's interest changes. */
export function isAdvertised(account: Account): bool {
  return firstOfAll != 0 || account.firstAdvertising != 0;
}

export function isOfAll(slot: Slot): bool {
  return (slot.linkFlags & LINK_NAMES_ACCOUNT) != 0;
}

/** Whether this account belongs to the share of a link for all accounts. */
export function carries(slot: Slot, account: Account): bool {
  const isOthers = account.hasDedicatedRoute != 0 && (slot.linkFlags & LINK_IS_ONLY) == 0;
  return account.name != null && !isOthers && account.nameHash % slot.shares == slot.share;
}

/** Adds a link to those that interest is advertised to. */
export function beginAdvertising(slot: Slot, share: u32, shares: u32): void {
  endAdvertising(slot);
  slot.share = share;
  slot.shares = max(shares, 1);
  if (slot.kind == SOURCE_GATEWAY) {
    numberGateway(slot);
  }
  if (isOfAll(slot)) {
    slot.nextAdvertising = firstOfAll;
    firstOfAll = slot.index;
  } else {
    slot.nextAdvertising = slot.account.firstAdvertising;
    slot.account.firstAdvertising = slot.index;
  }
}

export function endAdvertising(slot: Slot): void {
  if (slot.shares == 0) {
    return;
  }
  slot.shares = 0;
  slot.advertiseAccount = null;
  const first = isOfAll(slot) ? firstOfAll : slot.account.firstAdvertising;
  if (first == slot.index) {
    if (isOfAll(slot)) {
      firstOfAll = slot.nextAdvertising;
    } else {
      slot.account.firstAdvertising = slot.nextAdvertising;
    }
    return;
  }
  let previous = slotAt(first);
  while (previous.nextAdvertising != slot.index) {
    previous = slotAt(previous.nextAdvertising);
  }
  previous.nextAdvertising = slot.nextAdvertising;
}

/** Returns a bit for each source whose interest is advertised to the link. */
export function sourcesFor(slot: Slot): u32 {
  const local: u32 = 1 << SOURCE_LOCAL;
  const leaf: u32 = 1 << SOURCE_LEAF;
  // With an import group, service imports are advertised separately, as members of that group.
  const plainImports: u32 = slot.importGroup == null ? 1 << SOURCE_SERVICE_IMPORT : 0;
  const imports: u32 = plainImports | (1 << SOURCE_LEAF_ONLY);
  if (slot.kind == SOURCE_ROUTE) {
    return local | leaf;
  }
  if (slot.kind == SOURCE_HUB) {
    return local | leaf | imports;
  }
  const cluster: u32 = local | leaf | (1 << SOURCE_ROUTE) | (1 << SOURCE_HUB);
  return slot.kind == SOURCE_GATEWAY ? cluster : cluster | (1 << SOURCE_GATEWAY) | imports;
}

/** Whether leaf node interest is advertised separately on this route, with its origin cluster. */
export function advertisesLeafOrigin(slot: Slot): bool {
  return slot.kind == SOURCE_ROUTE && (slot.linkFlags & LINK_TAKES_ORIGIN) != 0;
}

function isExempt(slot: Slot, subject: usize, length: usize): bool {
  if ((slot.kind != SOURCE_LEAF && slot.kind != SOURCE_HUB) || length < 5) {
    return false;
  }
  const first =
    length < 8 ? <u64>load<u32>(subject) | ((<u64>load<u8>(subject, 4)) << 32) : load<u64>(subject);
  return (
    (first & FIVE_BYTES) == LOOP ||
    (first & FIVE_BYTES) == GATEWAY_REPLY ||
    <u32>first == SERVICE_REPLY
  );
}

/**
 * Whether the remote side may publish to the subject, which also permits advertising interest in
 * it.
 */
export function mayPeerPublish(slot: Slot, subject: usize, length: usize): bool {
  const permissions = slot.permissions;
  return (
    permissions == null ||
    listsAllow(permissions, subject, length) ||
    isExempt(slot, subject, length)
  );
}

/**
 * Also allows a wildcard on a leaf node link if only part of it is permitted. The remote side sends
 * only the permitted part.
 */
function mayAdvertise(slot: Slot, subject: usize, length: usize): bool {
  const permissions = slot.permissions;
  if (permissions == null || mayPeerPublish(slot, subject, length)) {
    return true;
  }
  if (permissions.hasResponses != 0 && slot.kind == SOURCE_LEAF) {
    // With allow_responses, any subject may be a permitted response.
    return true;
  }
  const allow = permissions.publishAllow;
  const deny = permissions.publishDeny;
  return (
    (slot.kind == SOURCE_LEAF || slot.kind == SOURCE_HUB) &&
    allow != null &&
    hasWildcard(subject, length) &&
    overlaps(allow, subject, length) &&
    (deny == null || !contains(deny, subject, length))
  );
}

/**
 * Whether the subject is the source of a mapping. It is advertised on leaf node links even without
 * a subscriber.
 */
function isAlwaysAdvertised(slot: Slot, account: Account, subject: usize, length: usize): bool {
  const mapped = changetype<PatternSet | null>(<usize>account.mapped);
  const isOfLeaf = slot.kind == SOURCE_LEAF || slot.kind == SOURCE_HUB;
  return mapped != null && isOfLeaf && hasPattern(mapped, subject, length);
}

function put(slot: Slot, start: usize, length: usize): usize {
  return append(slot, start, length) ? length : 0;
}

function putWord(slot: Slot, start: usize, length: usize): usize {
  return put(slot, space, 1) + put(slot, start, length);
}

/**
 * Writes one interest line. `weight` 0 removes the interest. `origin` is the cluster of a leaf
 * node.
 */
export function writeLine(
  slot: Slot,
  account: Account,
  subject: usize,
  length: usize,
  queue: QueueName | null,
  weight: u32,
  origin: QueueName | null,
): void {
  const isKeptForLeaf = queue != null && isStandbyName(queue) && queue.length > STANDBY_LENGTH;
  if (
    !mayAdvertise(slot, subject, length) ||
    (isKeptForLeaf && slot.linkFlags & LINK_IS_ISOLATED)
  ) {
    return;
  }
  if (
    weight == 0 &&
    queue == slot.importGroup &&
    isAlwaysAdvertised(slot, account, subject, length)
  ) {
    return;
  }
  if (slot.kind == SOURCE_GATEWAY) {
    introduce(account, slot, firstOfAll);
  }
  const isRouted = slot.kind == SOURCE_ROUTE || slot.kind == SOURCE_GATEWAY;
  store<u8>(head, isRouted && origin == null ? LETTER_R : LETTER_L);
  store<u8>(head, LETTER_S, 1);
  store<u8>(head, weight == 0 ? MINUS : PLUS, 2);
  let written = put(slot, head, 3);
  if (origin != null) {
    written += putWord(slot, queueBytes(origin), origin.length);
  }
  const name = account.name;
  if (isOfAll(slot) && name != null) {
    written += putWord(slot, queueBytes(name), name.length);
  }
  written += putWord(slot, subject, length);
  if (queue != null) {
    written += putWord(slot, queueBytes(queue), queue.length);
    if (weight > 0) {
      // A gateway only needs to know whether the group has any members.
      const reported: u32 = slot.kind == SOURCE_GATEWAY ? 1 : weight;
      written += putWord(slot, number, writeDecimal(number, reported));
    }
  }
  noteAppended(slot, written + put(slot, lineEnd, 2));
}

/**
 * Advertises a subject that has become the source of a mapping, or withdraws one that nothing else
 * needs any more.
 */
export function advertiseMapping(index: u32, subject: usize, length: u32): void {
  const slot = slotAt(index);
  const account = slot.account;
  const group = slot.importGroup;
  const first = firstOf(account, subject, length);
  let weight: u32 = 1;
  if (!isAlwaysAdvertised(slot, account, subject, length)) {
    weight =
      group == null
        ? countFor(first, null, slot, sourcesFor(slot), 1)
        : countOf(first, null, SOURCE_SERVICE_IMPORT, null, 1);
  }
  writeLine(slot, account, subject, length, group, weight, null);
}

/**
 * Asks the account's leaf nodes for a reply subject before the hub's interest in it arrives. Weight
 * 0 withdraws it, except from leaf nodes that have been asked for it on behalf of a subscription.
 */
export function advertiseReply(account: Account, reply: usize, length: usize, weight: u32): void {
  if (!isValidPattern(reply, length) || hasWildcard(reply, length)) {
    return;
  }
  const first = firstOf(account, reply, length);
  for (let index = account.firstAdvertising; index != 0; index = slotAt(index).nextAdvertising) {
    const slot = slotAt(index);
    if (
      slot.kind == SOURCE_LEAF &&
      !isExempt(slot, reply, length) &&
      (weight != 0 || countFor(first, null, slot, sourcesFor(slot), 1) == 0)
    ) {
      writeLine(slot, account, reply, length, null, weight, null);
    }
  }
}

/**
 * Advertises one change from one source to a link. The subscription lists already reflect the
 * change.
 */
function advertiseToLink(
  slot: Slot,
  account: Account,
  subject: usize,
  length: usize,
  queue: QueueName | null,
  source: u32,
  origin: QueueName | null,
  before: u32,
  weight: u32,
): void {
  if (source == SOURCE_SERVICE_IMPORT && slot.importGroup != null) {
    writeLine(slot, account, subject, length, slot.importGroup, weight, null);
    return;
  }
  const sources = sourcesFor(slot);
  if (((sources >> source) & 1) == 0 || (origin != null && isKeptFrom(slot, origin))) {
    return;
  }
  if (advertisesLeafOrigin(slot)) {
    writeLine(slot, account, subject, length, queue, weight, origin);
    return;
  }
  const isWeighed = queue != null && slot.kind != SOURCE_GATEWAY;
  const max: u32 = isWeighed ? u32.MAX_VALUE : 1;
  const all = countFor(firstOf(account, subject, length), queue, slot, sources, max);
  // An unweighted change matters only for the first or last subscription.
  if (isWeighed ? all + before > 0 : (before == 0) == all > 0) {
    writeLine(slot, account, subject, length, queue, all, null);
  }
}

function isKeptFrom(slot: Slot, origin: QueueName): bool {
  return slot.cluster == origin || (slot.linkFlags & LINK_IS_ISOLATED) != 0;
}

/** Advertises a change to every link that carries the account. */
export function advertiseToLinks(
  account: Account,
  subject: usize,
  length: usize,
  queue: QueueName | null,
  source: u32,
  origin: QueueName | null,
  before: u32,
  weight: u32,
): void {
  for (let index = firstOfAll; index != 0; index = slotAt(index).nextAdvertising) {
    const slot = slotAt(index);
    if (carries(slot, account)) {
      advertiseToLink(slot, account, subject, length, queue, source, origin, before, weight);
    }
  }
  for (let index = account.firstAdvertising; index != 0; index = slotAt(index).nextAdvertising) {
    advertiseToLink(slotAt(index), account, subject, length, queue, source, origin, before, weight);
  }
}
