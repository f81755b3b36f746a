// Counts the interest in one subject by source: the members of a queue group, or whether any plain
// subscription exists.

import { LINK_IS_ISOLATED, Slot } from "../connection/slot";
import { Account } from "./account";
import { QueueName, queueBytes } from "./queue-name";
import { Extension } from "./shadow";
import { findEntry, subjectHash } from "./subject-table";
import {
  SUB_AT_ENTRY,
  SUB_LEAF_ONLY,
  SUB_LINK,
  SUB_SERVICE_IMPORT,
  SUB_SHADOW,
  SUB_UNSHARED,
  Subscription,
} from "./subscription";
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

export function sourceOf(subscription: Subscription): u32 {
  if (subscription.flags & SUB_SERVICE_IMPORT) {
    return SOURCE_SERVICE_IMPORT;
  }
  if (subscription.flags & SUB_UNSHARED) {
    return SOURCE_UNSHARED;
  }
  if (subscription.flags & SUB_LEAF_ONLY) {
    return SOURCE_LEAF_ONLY;
  }
  if (subscription.flags & SUB_AT_ENTRY) {
    return SOURCE_ROUTE;
  }
  const slot = subscription.slot;
  return slot == null ? SOURCE_LOCAL : slot.kind;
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
  const slot = subscription.slot;
  if (slot == null || slot.kind != SOURCE_LEAF) {
    return slot != null && slot.kind == SOURCE_ROUTE ? originCluster(subscription) : null;
  }
  return subscription.flags & SUB_SHADOW ? noCluster : slot.cluster;
}

/**
 * Whether the link of this subscription is excluded from traffic of its own cluster. A hub's stream
 * import does connect two accounts of one leaf cluster; a leaf node's import never connects two
 * accounts of its hub.
 */
export function isOfCluster(subscription: Subscription, slot: Slot, cluster: QueueName): bool {
  return slot.cluster == cluster && !(subscription.flags & SUB_SHADOW && slot.kind == SOURCE_LEAF);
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
export function weightOf(subscription: Subscription): u32 {
  return subscription.flags & SUB_LINK && subscription.queue != null ? subscription.max : 1;
}

/**
 * Sums the weights of the subscriptions from `first` on with this group, source and origin. Stops
 * at `max`.
 */
export function countOf(
  first: usize,
  queue: QueueName | null,
  source: u32,
  origin: QueueName | null,
  max: u32,
): u32 {
  let record = first;
  let count: u32 = 0;
  while (record != 0 && count < max) {
    const subscription = changetype<Subscription>(record);
    if (
      subscription.queue == queue &&
      sourceOf(subscription) == source &&
      originOf(subscription) == origin
    ) {
      count += weightOf(subscription);
    }
    record = subscription.next;
  }
  return count;
}

/**
 * Whether the subscription may be advertised to this link. `sources` has a bit per source. Interest
 * never returns to its origin.
 */
export function isFor(subscription: Subscription, slot: Slot, sources: u32): bool {
  const other = subscription.slot;
  const source = sourceOf(subscription);
  if (((sources >> source) & 1) == 0 || other == slot) {
    return false;
  }
  const behind = originCluster(subscription);
  if (slot.linkFlags & LINK_IS_ISOLATED && (source == SOURCE_LEAF || behind != null)) {
    return false;
  }
  const cluster = slot.cluster;
  return (
    cluster == null ||
    (behind != cluster && (other == null || !isOfCluster(subscription, other, cluster)))
  );
}

/**
 * Sums the weights of the subscriptions from `first` on in this group that may be advertised to the
 * link. Stops at `max`.
 */
export function countFor(
  first: usize,
  queue: QueueName | null,
  slot: Slot,
  sources: u32,
  max: u32,
): u32 {
  let record = first;
  let count: u32 = 0;
  while (record != 0 && count < max) {
    const subscription = changetype<Subscription>(record);
    if (subscription.queue == queue && isFor(subscription, slot, sources)) {
      count += weightOf(subscription);
    }
    record = subscription.next;
  }
  return count;
}
