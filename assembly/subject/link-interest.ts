// Stores the subscription interest that other servers advertise. It has no sid, so it is indexed in
// the sid table by a hash of its account, subject, queue group and origin cluster.

import { Slot, slotAt } from "../connection/slot";
import { hashBytes } from "../memory/copy";
import { subjectScratch } from "../memory/layout";
import { Account } from "./account";
import {
  accountOf,
  firstShadowOf,
  nextShadowOf,
  removeSubscription,
  subscribe,
  writeSubject,
} from "./interest";
import { isFollowed, noteDeparture } from "./interest-feed";
import { firstOf, originCluster, storeWeight } from "./interest-weight";
import { hidesAny } from "./permission";
import {
  findQueueName,
  QueueName,
  queueBytes,
  releaseQueueName,
  takeQueueName,
} from "./queue-name";
import { Extension, freeExtension, newExtension } from "./shadow";
import { nextWithSid, SUB_FILTERS_DENIED, SUB_LINK, Subscription } from "./subscription";
import { isValidPattern } from "./trie";

const KEY_BYTES: u32 = 8;
const key: usize = memory.data(8);

function writeKey(
  account: Account,
  subject: usize,
  length: usize,
  queue: QueueName | null,
  cluster: QueueName | null,
): void {
  store<u32>(key, hashBytes(subject, length, account.id));
  store<u32>(key, <u32>changetype<usize>(queue) ^ ((<u32>changetype<usize>(cluster)) << 1), 4);
}

function find(
  slot: Slot,
  account: Account,
  subject: usize,
  length: usize,
  queue: QueueName | null,
  cluster: QueueName | null,
): Subscription | null {
  writeKey(account, subject, length, queue, cluster);
  let found = nextWithSid(slot, key, KEY_BYTES, null);
  if (found == null) {
    return null;
  }
  const first = firstOf(account, subject, length);
  const list: usize = first == 0 ? 0 : changetype<Subscription>(first).list;
  while (found != null) {
    if (found.list == list && found.queue == queue && originCluster(found) == cluster) {
      return found;
    }
    found = nextWithSid(slot, key, KEY_BYTES, found);
  }
  return null;
}

function setWeight(subscription: Subscription, weight: u32): void {
  const account = accountOf(subscription);
  if (isFollowed(account)) {
    noteDeparture(account, subscription, subjectScratch, writeSubject(subscription));
  }
  storeWeight(subscription, weight);
}

/**
 * Changes the number of queue members behind a link, also in the accounts that the interest imports
 * from.
 */
function weigh(subscription: Subscription, weight: u32): void {
  if (subscription.max == weight) {
    return;
  }
  setWeight(subscription, weight);
  let shadow = firstShadowOf(subscription);
  while (shadow != null) {
    setWeight(shadow, weight);
    shadow = nextShadowOf(shadow);
  }
}

/**
 * Adds a link's interest, or updates its weight if it exists. Returns 0 when out of memory or the
 * subject is invalid.
 */
export function subscribeLink(
  index: u32,
  account: Account,
  subject: usize,
  length: u32,
  queue: usize,
  queueLength: u32,
  weight: u32,
  cluster: usize,
  clusterLength: u32,
): usize {
  if (!isValidPattern(subject, length)) {
    return 0;
  }
  const slot = slotAt(index);
  const group: QueueName | null = queueLength == 0 ? null : takeQueueName(queue, queueLength);
  const behind: QueueName | null =
    clusterLength == 0 ? null : takeQueueName(cluster, clusterLength);
  const known = find(slot, account, subject, length, group, behind);
  let made = known;
  if (known != null) {
    weigh(known, weight);
  } else {
    made = make(slot, account, subject, length, group, weight, behind);
  }
  if (group != null) {
    releaseQueueName(group);
  }
  if (behind != null) {
    releaseQueueName(behind);
  }
  return made == null ? 0 : changetype<usize>(made);
}

function make(
  slot: Slot,
  account: Account,
  subject: usize,
  length: u32,
  queue: QueueName | null,
  weight: u32,
  cluster: QueueName | null,
): Subscription | null {
  const permissions = slot.permissions;
  const filters = permissions != null && hidesAny(permissions);
  const extension: Extension | null = cluster == null ? null : newExtension();
  if (cluster != null) {
    if (extension == null) {
      return null;
    }
    cluster.users++;
    extension.cluster = cluster;
  }
  const made = subscribe(
    slot,
    account,
    subject,
    length,
    queue == null ? 0 : queueBytes(queue),
    queue == null ? 0 : queue.length,
    key,
    KEY_BYTES,
    filters ? SUB_LINK | SUB_FILTERS_DENIED : SUB_LINK,
    weight,
    <u32>changetype<usize>(extension),
  );
  if (made == null && extension != null) {
    freeExtension(extension);
  }
  return made;
}

/** Removes a link's interest. Unknown interest is ignored. */
export function unsubscribeLink(
  index: u32,
  account: Account,
  subject: usize,
  length: u32,
  queue: usize,
  queueLength: u32,
  cluster: usize,
  clusterLength: u32,
): void {
  const group: QueueName | null = queueLength == 0 ? null : findQueueName(queue, queueLength);
  const behind: QueueName | null =
    clusterLength == 0 ? null : findQueueName(cluster, clusterLength);
  if ((queueLength > 0 && group == null) || (clusterLength > 0 && behind == null)) {
    return;
  }
  const known = find(slotAt(index), account, subject, length, group, behind);
  if (known != null) {
    removeSubscription(known);
  }
}
