// Exports the subscription operations that TypeScript uses: subscribing, querying and listing. A
// list is written to the collector as addresses, and the caller must read it immediately.

import { Slot, slotAt } from "../connection/slot";
import { headOf } from "../memory/buckets";
import { equalBytes } from "../memory/copy";
import { subjectScratch } from "../memory/layout";
import { Account, entriesOf, nodesOf } from "./account";
import {
  accountOf,
  denyAlso,
  firstShadowOf,
  insert,
  nextShadowOf,
  primaryOf,
  removeSubscription,
  subscribe as subscribeSlot,
  tieShadow,
  writeSubject,
} from "./interest";
import {
  firstOf,
  originCluster,
  SOURCE_LEAF_ONLY,
  SOURCE_ROUTE,
  SOURCE_SERVICE_IMPORT,
  SOURCE_UNSHARED,
} from "./interest-weight";
import {
  anyInterest,
  clearCollector,
  collect,
  collector,
  findMatch,
  matchItems,
  releaseMatch,
} from "./match";
import { PatternSet } from "./permission-set";
import { queueBytes } from "./queue-name";
import { compileShow, freeExtension, newExtension } from "./shadow";
import { Match, SubjectEntry } from "./subject-table";
import {
  findSid,
  newSubscription,
  SUB_AT_ENTRY,
  SUB_FILTERS_DENIED,
  SUB_HANDED,
  SUB_INTERNAL,
  SUB_LEAF_ONLY,
  SUB_LINK,
  SUB_OBSERVER,
  SUB_OWN_DENIALS,
  SUB_SERVICE_IMPORT,
  SUB_SHADOW,
  SUB_UNSHARED,
  Subscription,
  sidBytes,
} from "./subscription";
import { isValidPattern, TrieNode } from "./trie";

/**
 * Adds a subscription, or returns the existing one with this sid. Returns 0 when out of memory or
 * the subject is invalid. `alsoDenied` is a pattern set or 0; a newly created subscription takes
 * ownership of it.
 */
export function subscribe(
  index: u32,
  account: Account,
  subject: usize,
  subjectLength: u32,
  queue: usize,
  queueLength: u32,
  sid: usize,
  sidLength: u32,
  filtersDenied: u32,
  alsoDenied: usize,
): usize {
  const slot = slotAt(index);
  const known = findSid(slot, sid, sidLength);
  if (known != null) {
    return changetype<usize>(known);
  }
  if (!isValidPattern(subject, subjectLength)) {
    return 0;
  }
  const made = subscribeSlot(
    slot,
    account,
    subject,
    subjectLength,
    queue,
    queueLength,
    sid,
    sidLength,
    (filtersDenied ? SUB_FILTERS_DENIED : 0) | (alsoDenied != 0 ? SUB_OWN_DENIALS : 0),
  );
  if (made != null && alsoDenied != 0 && !denyAlso(made, changetype<PatternSet>(alsoDenied))) {
    removeSubscription(made);
    return 0;
  }
  return made == null ? 0 : changetype<usize>(made);
}

/**
 * Makes the messages of a connection's subscription rows for this receiver. Shadows that are added
 * later inherit that.
 */
export function setReceiver(index: u32, subscription: Subscription, receiver: u32): void {
  slotAt(index).receiver = receiver;
  subscription.flags |= SUB_HANDED;
}

/**
 * Sets the number of messages that a connection's subscription has received, and its
 * auto-unsubscribe limit.
 */
export function setDeliveryCount(subscription: Subscription, delivered: f64, max: u32): void {
  subscription.delivered = <u64>delivered;
  subscription.max = max;
}

/** Subscribes an internal subscriber. Its receiver number is stored in place of a sid. */
export function subscribeInternal(
  account: Account,
  subject: usize,
  subjectLength: u32,
  queue: usize,
  queueLength: u32,
  receiver: u32,
  source: u32,
): usize {
  if (!isValidPattern(subject, subjectLength)) {
    return 0;
  }
  const made = newSubscription(subject, 0);
  if (made == null) {
    return 0;
  }
  made.flags |= SUB_INTERNAL;
  if (source == SOURCE_SERVICE_IMPORT) {
    made.flags |= SUB_SERVICE_IMPORT;
  } else if (source == SOURCE_UNSHARED) {
    made.flags |= SUB_UNSHARED;
  } else if (source == SOURCE_LEAF_ONLY) {
    made.flags |= SUB_LEAF_ONLY;
  } else if (source == SOURCE_ROUTE) {
    made.flags |= SUB_AT_ENTRY;
  }
  made.sid = receiver;
  return insert(account, made, subject, subjectLength, queue, queueLength)
    ? changetype<usize>(made)
    : 0;
}

/**
 * Adds a shadow of `primary` to the exporting account. With `showLength` 0, the published subject
 * is delivered unchanged. The shadow of a link's interest has the primary's weight, and
 * `importNumber` in place of a sid; a link has one shadow per import and interest, which a second
 * call returns.
 */
export function addShadow(
  primary: Subscription,
  account: Account,
  subject: usize,
  subjectLength: u32,
  show: usize,
  showLength: u32,
  importNumber: u32,
): usize {
  const isOfLink = (primary.flags & SUB_LINK) != 0;
  const known: usize = isOfLink ? findLinkShadow(primary, importNumber) : 0;
  if (known != 0) {
    return known;
  }
  const slot = primary.slot;
  const extension = newExtension();
  if (slot == null || extension == null || !isValidPattern(subject, subjectLength)) {
    return 0;
  }
  if (showLength > 0 && !compileShow(extension, show, showLength, subject, subjectLength)) {
    freeExtension(extension);
    return 0;
  }
  const name = primary.queue;
  const flags: u16 =
    SUB_SHADOW | (primary.flags & (SUB_FILTERS_DENIED | SUB_OWN_DENIALS | SUB_LINK | SUB_HANDED));
  const made = subscribeSlot(
    slot,
    account,
    subject,
    subjectLength,
    name == null ? 0 : queueBytes(name),
    name == null ? 0 : name.length,
    sidBytes(primary),
    primary.sidLength,
    flags,
    isOfLink ? primary.max : 0,
  );
  if (made == null) {
    freeExtension(extension);
    return 0;
  }
  if (isOfLink) {
    made.sid = importNumber;
  }
  if (!tieShadow(primary, made, extension)) {
    freeExtension(extension);
    removeSubscription(made);
    return 0;
  }
  return changetype<usize>(made);
}

function findLinkShadow(primary: Subscription, importNumber: u32): usize {
  let shadow = firstShadowOf(primary);
  while (shadow != null && shadow.sid != importNumber) {
    shadow = nextShadowOf(shadow);
  }
  return shadow == null ? 0 : changetype<usize>(shadow);
}

export function unsubscribe(subscription: Subscription): void {
  removeSubscription(subscription);
}

export function findSubscription(index: u32, sid: usize, sidLength: u32): usize {
  const found = findSid(slotAt(index), sid, sidLength);
  return found == null ? 0 : changetype<usize>(found);
}

export function firstSubscriptionOf(index: u32): u32 {
  return slotAt(index).firstSubscription;
}

export function nextSubscriptionOf(subscription: Subscription): u32 {
  return subscription.nextOfSlot;
}

function slotIndexOf(slot: Slot | null): u32 {
  return slot == null ? 0 : slot.index;
}

/**
 * Returns one field of a subscription: 0 slot, 1 account, 2 sid length, 3 delivered, 4 max, 5
 * whether it is a shadow, 6 sid address, 7 whether it is internal, 8 queue name length, 9 origin
 * cluster name length, any other: whether it filters denied subjects.
 */
export function subscriptionField(subscription: Subscription, field: u32): f64 {
  const name = subscription.queue;
  switch (field) {
    case 0:
      return <f64>slotIndexOf(subscription.slot);
    case 1:
      return <f64>accountOf(subscription).index;
    case 2:
      return subscription.flags & SUB_LINK ? 0 : <f64>subscription.sidLength;
    case 3:
      return <f64>primaryOf(subscription).delivered;
    case 4:
      return <f64>primaryOf(subscription).max;
    case 5:
      return subscription.flags & SUB_SHADOW ? 1 : 0;
    case 6:
      return <f64>sidBytes(subscription);
    case 7:
      return subscription.flags & SUB_INTERNAL ? 1 : 0;
    case 8:
      return name == null ? 0 : <f64>name.length;
    case 9: {
      const cluster = originCluster(subscription);
      return cluster == null ? 0 : <f64>cluster.length;
    }
    default:
      return subscription.flags & SUB_FILTERS_DENIED ? 1 : 0;
  }
}

/** Writes the subscription's subject to `subjectText` and returns its length. */
export function subscriptionSubject(subscription: Subscription): u32 {
  return writeSubject(subscription);
}

export function subjectText(): usize {
  return subjectScratch;
}

/** Returns the address of the queue group name. Field 8 is its length. */
export function subscriptionQueue(subscription: Subscription): usize {
  const name = subscription.queue;
  return name == null ? 0 : queueBytes(name);
}

/** Returns the address of the origin cluster's name. Field 9 is its length. */
export function subscriptionCluster(subscription: Subscription): usize {
  const cluster = originCluster(subscription);
  return cluster == null ? 0 : queueBytes(cluster);
}

export function hasInterest(account: Account, subject: usize, subjectLength: u32): bool {
  return anyInterest(account, subject, subjectLength);
}

/**
 * Whether there is a subscription to exactly this subject in this queue group, or in no group if
 * the name is empty. Observers do not count.
 */
export function hasListener(
  account: Account,
  subject: usize,
  subjectLength: u32,
  queue: usize,
  queueLength: u32,
): bool {
  let record = firstOf(account, subject, subjectLength);
  while (record != 0) {
    const subscription = changetype<Subscription>(record);
    const name = subscription.queue;
    const length: u32 = name == null ? 0 : name.length;
    if (
      !(subscription.flags & SUB_OBSERVER) &&
      length == queueLength &&
      (name == null || equalBytes(queueBytes(name), queue, queueLength))
    ) {
      return true;
    }
    record = subscription.next;
  }
  return false;
}

/** Collects the subscriptions that match the subject, and returns their count. */
export function matchInto(account: Account, subject: usize, subjectLength: u32): u32 {
  const record = findMatch(account, subject, subjectLength, false);
  clearCollector();
  if (record == 0) {
    return 0;
  }
  const match = changetype<Match>(record);
  for (let index: u32 = 0; index < match.total; index++) {
    collect(load<u32>(matchItems(match) + ((<usize>index) << 2)));
  }
  releaseMatch(record);
  return collector.count;
}

/** Returns the address of the collected list. */
export function collected(): usize {
  return collector.items;
}

function collectChain(first: u32, limit: u32): void {
  let record = first;
  while (record != 0 && collector.count < limit) {
    collect(record);
    record = changetype<Subscription>(<usize>record).next;
  }
}

// Collects a trie node and the chain of `*` nodes below it, which are not in the hash table.
function collectNode(record: usize, limit: u32): void {
  let pointer = record;
  while (pointer != 0) {
    const node = changetype<TrieNode>(pointer);
    collectChain(node.firstHere, limit);
    collectChain(node.firstTail, limit);
    pointer = node.star;
  }
}

/** Collects at most `limit` subscriptions of an account, and returns their count. */
export function walkAccount(account: Account, limit: u32): u32 {
  clearCollector();
  const entries = entriesOf(account);
  for (let chain: u32 = 0; chain < entries.chains && collector.count < limit; chain++) {
    let record: usize = load<u32>(headOf(entries, chain));
    while (record != 0) {
      const entry = changetype<SubjectEntry>(record);
      collectChain(entry.first, limit);
      record = entry.next;
    }
  }
  collectNode(account.root, limit);
  const nodes = nodesOf(account);
  for (let chain: u32 = 0; chain < nodes.chains && collector.count < limit; chain++) {
    let record: usize = load<u32>(headOf(nodes, chain));
    while (record != 0) {
      collectNode(record, limit);
      record = changetype<TrieNode>(record).next;
    }
  }
  return collector.count;
}
