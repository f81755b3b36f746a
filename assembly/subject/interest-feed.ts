// Queues interest changes for links and TypeScript: a subject that gains its first subscription or
// loses its last, or a queue group that changes size. Each is queued once with its old weight and
// recounted when it is reported, so changes that cancel out are not reported. Links are updated
// when TypeScript polls, or earlier when a request is sent to a link, so that the response can
// return.

import { alloc, free } from "../memory/arena";
import { Buckets, grow, headOf, link, makeBuckets, unlink, wantsGrowth } from "../memory/buckets";
import { equalBytes, hashBytes } from "../memory/copy";
import { MAX_INTEREST_CHANGES } from "../memory/layout";
import { Account } from "./account";
import { countOf, firstOf, originOf, sourceOf } from "./interest-weight";
import { advertiseToLinks, isAdvertised } from "./link-advertising";
import { QueueName, queueBytes, releaseQueueName } from "./queue-name";
import { Subscription } from "./subscription";

/** TypeScript reads the first eight words in this order. */
@unmanaged
export class InterestChange {
  /** The number by which TypeScript identifies the account. */
  accountIndex: u32;
  source: u32;
  /**
   * The size of the queue group, or for plain interest 1 or 0. It is counted when the change is
   * reported.
   */
  weight: u32;
  subject: u32;
  // 16
  subjectLength: u32;
  queue: u32;
  queueLength: u32;
  /** Changes were lost, in any account. The other fields are then meaningless. */
  isIncomplete: u32;
  // 32: links for the hash table and the queue
  next: u32;
  hash: u32;
  nextChange: u32;
  account: Account;
  queueName: QueueName | null;
  /** The origin cluster, which distinguishes the interest of different leaf nodes. */
  origin: QueueName | null;
  /** The weight that was last reported. */
  before: u32;
  // then the subject
}

@unmanaged
class ChangeList {
  changes: Buckets;
  first: u32;
  last: u32;
}

function makeList(pointer: usize, changes: Buckets): ChangeList {
  const list = changetype<ChangeList>(pointer);
  list.changes = changes;
  return list;
}

const forLinks: ChangeList = makeList(
  memory.data(offsetof<ChangeList>()),
  makeBuckets(memory.data(offsetof<Buckets>())),
);
const forTypeScript: ChangeList = makeList(
  memory.data(offsetof<ChangeList>()),
  makeBuckets(memory.data(offsetof<Buckets>())),
);
const incomplete: InterestChange = changetype<InterestChange>(
  memory.data(offsetof<InterestChange>()),
);
/** The change that TypeScript is currently reading. */
let reported: u32 = 0;
let hasMissed: bool = false;

/** Whether interest changes in this account are tracked. */
export function isFollowed(account: Account): bool {
  return account.reportsInterest != 0 || isAdvertised(account);
}

function findChange(
  list: ChangeList,
  account: Account,
  subject: usize,
  length: usize,
  queue: QueueName | null,
  source: u32,
  origin: QueueName | null,
  hash: u32,
): bool {
  let record: usize = load<u32>(headOf(list.changes, hash));
  while (record != 0) {
    const change = changetype<InterestChange>(record);
    if (
      change.hash == hash &&
      change.account == account &&
      change.queueName == queue &&
      change.source == source &&
      change.origin == origin &&
      change.subjectLength == <u32>length &&
      equalBytes(change.subject, subject, length)
    ) {
      return true;
    }
    record = change.next;
  }
  return false;
}

/**
 * Queues a change before a subscription is added or removed. Plain interest is unaffected if `max`
 * subscriptions already exist.
 */
function note(
  account: Account,
  subscription: Subscription,
  subject: usize,
  length: usize,
  max: u32,
): void {
  if (isAdvertised(account)) {
    noteIn(forLinks, account, subscription, subject, length, max);
  }
  if (account.reportsInterest != 0) {
    noteIn(forTypeScript, account, subscription, subject, length, max);
  }
}

function noteIn(
  list: ChangeList,
  account: Account,
  subscription: Subscription,
  subject: usize,
  length: usize,
  max: u32,
): void {
  const queue = subscription.queue;
  const source = sourceOf(subscription);
  const origin = originOf(subscription);
  const hash = hashBytes(subject, length, account.id ^ <u32>changetype<usize>(queue));
  if (findChange(list, account, subject, length, queue, source, origin, hash)) {
    return;
  }
  const limit = queue == null ? max : u32.MAX_VALUE;
  const before = countOf(firstOf(account, subject, length), queue, source, origin, limit);
  if (queue == null && before == max) {
    return;
  }
  if (list.changes.count >= MAX_INTEREST_CHANGES) {
    makeRoom();
  }
  const piece = alloc(offsetof<InterestChange>() + length);
  if (piece == 0) {
    hasMissed = true;
    return;
  }
  memory.fill(piece, 0, offsetof<InterestChange>());
  memory.copy(piece + offsetof<InterestChange>(), subject, length);
  const change = changetype<InterestChange>(piece);
  change.accountIndex = account.index;
  change.source = source;
  change.subject = <u32>(piece + offsetof<InterestChange>());
  change.subjectLength = <u32>length;
  change.account = account;
  change.before = before;
  change.hash = hash;
  if (queue != null) {
    queue.users++;
    change.queueName = queue;
    change.queue = <u32>queueBytes(queue);
    change.queueLength = queue.length;
  }
  if (origin != null) {
    origin.users++;
    change.origin = origin;
  }
  append(list, piece, change);
}

function append(list: ChangeList, piece: usize, change: InterestChange): void {
  const changes = list.changes;
  if (wantsGrowth(changes)) {
    grow(changes, offsetof<InterestChange>("next"), offsetof<InterestChange>("hash"));
  }
  link(changes, change.hash, piece, offsetof<InterestChange>("next"));
  if (list.last == 0) {
    list.first = <u32>piece;
  } else {
    changetype<InterestChange>(<usize>list.last).nextChange = <u32>piece;
  }
  list.last = <u32>piece;
}

/** Queues the change for a new subscription. Call it before linking the subscription. */
export function noteArrival(
  account: Account,
  subscription: Subscription,
  subject: usize,
  length: usize,
): void {
  note(account, subscription, subject, length, 1);
}

/** Queues the change for a removed subscription. Call it before unlinking the subscription. */
export function noteDeparture(
  account: Account,
  subscription: Subscription,
  subject: usize,
  length: usize,
): void {
  note(account, subscription, subject, length, 2);
}

function freeChange(change: InterestChange): void {
  const queue = change.queueName;
  if (queue != null) {
    releaseQueueName(queue);
  }
  const origin = change.origin;
  if (origin != null) {
    releaseQueueName(origin);
  }
  free(changetype<usize>(change), offsetof<InterestChange>() + <usize>change.subjectLength);
}

function takeFirst(list: ChangeList): InterestChange {
  const change = changetype<InterestChange>(<usize>list.first);
  list.first = change.nextChange;
  if (list.first == 0) {
    list.last = 0;
  }
  unlink(list.changes, change.hash, changetype<usize>(change), offsetof<InterestChange>("next"));
  return change;
}

/** Recounts the weight. Returns whether it differs from the old one. */
function settle(change: InterestChange): bool {
  const queue = change.queueName;
  const max: u32 = queue == null ? 1 : u32.MAX_VALUE;
  const first = firstOf(change.account, change.subject, change.subjectLength);
  change.weight = countOf(first, queue, change.source, change.origin, max);
  return change.weight != change.before;
}

/** Writes all queued changes to the links' outboxes, ahead of anything that is sent later. */
export function advertisePending(): void {
  while (forLinks.first != 0) {
    const change = takeFirst(forLinks);
    if (settle(change)) {
      advertiseToLinks(
        change.account,
        change.subject,
        change.subjectLength,
        change.queueName,
        change.source,
        change.origin,
        change.before,
        change.weight,
      );
    }
    freeChange(change);
  }
}

/**
 * Empties both queues when one is full. Links are updated now, and TypeScript is later notified
 * that changes were lost.
 */
function makeRoom(): void {
  advertisePending();
  while (forTypeScript.first != 0) {
    const change = takeFirst(forTypeScript);
    hasMissed = (settle(change) && change.account.reportsInterest != 0) || hasMissed;
    freeChange(change);
  }
}

/**
 * Sends all queued changes to links, and then returns the next change for TypeScript, or 0 if there
 * is none. The record is valid until the next call.
 */
export function takeChange(): usize {
  if (reported != 0) {
    freeChange(changetype<InterestChange>(<usize>reported));
    reported = 0;
  }
  advertisePending();
  while (forTypeScript.first != 0) {
    const change = takeFirst(forTypeScript);
    if (settle(change) && change.account.reportsInterest != 0) {
      reported = <u32>changetype<usize>(change);
      return reported;
    }
    freeChange(change);
  }
  if (hasMissed) {
    hasMissed = false;
    incomplete.isIncomplete = 1;
    return changetype<usize>(incomplete);
  }
  return 0;
}

/** Discards the queued changes of an account that is being closed. */
export function dropChangesOf(account: Account): void {
  dropFrom(forLinks, account);
  dropFrom(forTypeScript, account);
}

function dropFrom(list: ChangeList, account: Account): void {
  for (let left = list.changes.count; left > 0; left--) {
    const change = takeFirst(list);
    if (change.account == account) {
      freeChange(change);
    } else {
      change.nextChange = 0;
      append(list, changetype<usize>(change), change);
    }
  }
}
