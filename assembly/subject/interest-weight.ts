// Counts the interest in one subject by source: the members of a queue group, or whether any plain
// subscription exists.

import { LINK_IS_ISOLATED, Slot, slotAt } from "../connection/slot";
import { Account } from "./account";
import { QueueName, queueBytes } from "./queue-name";
import { Extension } from "./shadow";
import { findEntry, subjectHash } from "./subject-table";
import {
  linkList,
  SUB_AT_ENTRY,
  SUB_LEAF_ONLY,
  SUB_LINK,
  SUB_SERVICE_IMPORT,
  SUB_SHADOW,
  SUB_UNSHARED,
  Subscription,
  unlinkList,
} from "./subscription";
import { firstSubtotal, freeSubtotal, nextSubtotal, Subtotal, subtotalFor } from "./subtotals";
import { findPattern, hasWildcard } from "./trie";

// These match `interestSource` in src/wasm/fabric.ts. Values 1 to 4 equal the link kinds.
export const SOURCE_LOCAL: u32 = 0;
export const SOURCE_ROUTE: u32 = 1;
export const SOURCE_GATEWAY: u32 = 2;
export const SOURCE_LEAF: u32 = 3;
export const SOURCE_HUB: u32 = 4;
export const SOURCE_SERVICE_IMPORT: u32 = 5;
export const SOURCE_UNSHARED: u32 = 6;
export const SOURCE_LEAF_ONLY: u32 = 7;

/**
 * The origin `_`, which routes use for a leaf node outside any cluster. Interest that reaches an
 * account through a stream import is advertised with it: it ranks as a leaf node's in queue groups,
 * but is withheld from no cluster.
 */
const noCluster: QueueName = changetype<QueueName>(memory.data(offsetof<QueueName>() + 1));
noCluster.users = 1;
noCluster.length = 1;
store<u8>(queueBytes(noCluster), 95);

/** The flags that affect where a subscription is advertised. */
const PARTY_FLAGS: u32 =
  SUB_SHADOW | SUB_SERVICE_IMPORT | SUB_UNSHARED | SUB_LEAF_ONLY | SUB_AT_ENTRY;
const PARTY_LINK_SHIFT: u32 = 13;

/**
 * Returns those flags and the index of the subscription's link, if it has one. Subscriptions with
 * the same party and origin cluster are advertised alike, so all clients are one party.
 */
function partyOf(subscription: Subscription): u32 {
  const slot = subscription.slot;
  const link: u32 = slot == null || slot.kind == SOURCE_LOCAL ? 0 : slot.index;
  return (link << PARTY_LINK_SHIFT) | (subscription.flags & PARTY_FLAGS);
}

function linkOf(party: u32): Slot | null {
  const index = party >> PARTY_LINK_SHIFT;
  return index == 0 ? null : slotAt(index);
}

function sourceOfParty(party: u32): u32 {
  if (party & SUB_SERVICE_IMPORT) {
    return SOURCE_SERVICE_IMPORT;
  }
  if (party & SUB_UNSHARED) {
    return SOURCE_UNSHARED;
  }
  if (party & SUB_LEAF_ONLY) {
    return SOURCE_LEAF_ONLY;
  }
  if (party & SUB_AT_ENTRY) {
    return SOURCE_ROUTE;
  }
  const link = linkOf(party);
  return link == null ? SOURCE_LOCAL : link.kind;
}

export function sourceOf(subscription: Subscription): u32 {
  return sourceOfParty(partyOf(subscription));
}

/** Returns the leaf node cluster that a route's interest represents, or null. */
export function originCluster(subscription: Subscription): QueueName | null {
  return subscription.flags & SUB_LINK && subscription.extension != 0
    ? changetype<Extension>(<usize>subscription.extension).cluster
    : null;
}

/**
 * Returns the cluster of the leaf node that has this interest, directly or behind a route;
 * otherwise null. Changes are tracked per origin, because a leaf node is not sent its own cluster's
 * interest, and routes are sent each cluster's separately.
 */
export function originOf(subscription: Subscription): QueueName | null {
  return originOfParty(partyOf(subscription), originCluster(subscription));
}

function originOfParty(party: u32, behind: QueueName | null): QueueName | null {
  const link = linkOf(party);
  if (link == null || link.kind != SOURCE_LEAF) {
    return link != null && link.kind == SOURCE_ROUTE ? behind : null;
  }
  return party & SUB_SHADOW ? noCluster : link.cluster;
}

/**
 * Whether the link of a subscription with these flags is excluded from traffic of its own cluster.
 * A hub's stream import does connect two accounts of one leaf cluster; a leaf node's import never
 * connects two accounts of its hub.
 */
export function isOfCluster(flags: u32, slot: Slot, cluster: QueueName): bool {
  return slot.cluster == cluster && !(flags & SUB_SHADOW && slot.kind == SOURCE_LEAF);
}

/** Returns the first subscription to exactly this subject, or 0. */
export function firstOf(account: Account, subject: usize, length: usize): usize {
  if (hasWildcard(subject, length)) {
    const list = findPattern(account.root, subject, length);
    return list == 0 ? 0 : load<u32>(list);
  }
  const entry = findEntry(account, subject, length, subjectHash(account, subject, length));
  return entry == null ? 0 : entry.first;
}

/**
 * A link's queue subscription counts as its advertised weight. Any other subscription counts as 1.
 */
function weightOf(subscription: Subscription): u32 {
  return subscription.flags & SUB_LINK && subscription.queue != null ? subscription.max : 1;
}

/** For a subscription that is not the first of its list. Returns null when out of memory. */
function subtotalOf(member: Subscription): Subtotal | null {
  return subtotalFor(member.list, member.queue, partyOf(member), originCluster(member));
}

/** Appends the subscription to a list and counts it. Returns false when out of memory. */
export function linkAndCount(list: usize, subscription: Subscription): bool {
  linkList(list, subscription);
  if (subscription.previous == 0) {
    return true;
  }
  const subtotal = subtotalOf(subscription);
  if (subtotal == null) {
    unlinkList(subscription);
    return false;
  }
  subtotal.members++;
  subtotal.weight += weightOf(subscription);
  return true;
}

/** Call this before the subscription loses its extension and is unlinked from its list. */
export function stopCounting(subscription: Subscription): void {
  // The successor of the first subscription becomes the first, and so leaves its subtotal.
  const leaving =
    subscription.previous != 0
      ? subscription
      : changetype<Subscription | null>(<usize>subscription.next);
  if (leaving == null) {
    return;
  }
  const subtotal = changetype<Subtotal>(subtotalOf(leaving));
  subtotal.weight -= weightOf(leaving);
  if (--subtotal.members == 0) {
    freeSubtotal(subtotal);
  }
}

/** Sets the number of queue members that a link's subscription represents. */
export function storeWeight(subscription: Subscription, weight: u32): void {
  const before = weightOf(subscription);
  subscription.max = weight;
  if (subscription.previous != 0) {
    changetype<Subtotal>(subtotalOf(subscription)).weight += weightOf(subscription) - before;
  }
}

/**
 * Sums the weights of the subscriptions with this group, source and origin in the list that begins
 * with `first`, up to `max`.
 */
export function countOf(
  first: usize,
  queue: QueueName | null,
  source: u32,
  origin: QueueName | null,
  max: u32,
): u32 {
  if (first == 0) {
    return 0;
  }
  const head = changetype<Subscription>(first);
  const isCounted = head.queue == queue && sourceOf(head) == source && originOf(head) == origin;
  let count: u32 = isCounted ? weightOf(head) : 0;
  let part: Subtotal | null = head.next == 0 ? null : firstSubtotal(head.list, queue);
  while (part != null && count < max) {
    const party = part.party;
    if (sourceOfParty(party) == source && originOfParty(party, part.behind) == origin) {
      count += part.weight;
    }
    part = nextSubtotal(part);
  }
  return min(count, max);
}

/**
 * Whether the subscription may be advertised to this link. `sources` has a bit per source. Interest
 * never returns to its origin.
 */
export function isFor(subscription: Subscription, slot: Slot, sources: u32): bool {
  return isPartyFor(partyOf(subscription), originCluster(subscription), slot, sources);
}

function isPartyFor(party: u32, behind: QueueName | null, slot: Slot, sources: u32): bool {
  const other = linkOf(party);
  const source = sourceOfParty(party);
  if (((sources >> source) & 1) == 0 || other == slot) {
    return false;
  }
  if (slot.linkFlags & LINK_IS_ISOLATED && (source == SOURCE_LEAF || behind != null)) {
    return false;
  }
  const cluster = slot.cluster;
  return (
    cluster == null || (behind != cluster && (other == null || !isOfCluster(party, other, cluster)))
  );
}

/** Like `countOf`, for the subscriptions in this group that may be advertised to the link. */
export function countFor(
  first: usize,
  queue: QueueName | null,
  slot: Slot,
  sources: u32,
  max: u32,
): u32 {
  if (first == 0) {
    return 0;
  }
  const head = changetype<Subscription>(first);
  let count: u32 = head.queue == queue && isFor(head, slot, sources) ? weightOf(head) : 0;
  let part: Subtotal | null = head.next == 0 ? null : firstSubtotal(head.list, queue);
  while (part != null && count < max) {
    if (isPartyFor(part.party, part.behind, slot, sources)) {
      count += part.weight;
    }
    part = nextSubtotal(part);
  }
  return min(count, max);
}
