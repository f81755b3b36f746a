// What changed of the interest in followed accounts: a subject that got its first subscription or lost its last one, a queue
// group of another size. A subject that changes often is noted once, with what it was at first, and counted when it is told:
// what came and went in between is not told at all. TypeScript asks; links are told then, or before that with the first
// request that goes to one: an answer must find its way back.

import { alloc, free } from "../memory/arena";
import { Buckets, grow, headOf, link, makeBuckets, unlink, wantsGrowth } from "../memory/buckets";
import { equalBytes, hashBytes } from "../memory/copy";
import { INTEREST_CHANGES_MAX } from "../memory/layout";
import { Account } from "./account";
import { countOf, firstOf, originOf, sourceOf } from "./interest-weight";
import { advertiseToLinks, isAdvertised } from "./link-advertising";
import { giveQueueName, QueueName, queueBytes } from "./queue-name";
import { Subscription } from "./subscription";

/** TypeScript reads the first eight words in this order. */
@unmanaged
export class InterestChange {
  /** The number TypeScript knows the account by. */
  accountIndex: u32;
  source: u32;
  /** Members of the queue group; without one, whether there is any: 1 or 0. Counted when it is told. */
  weight: u32;
  subject: u32;
  // 16
  subjectLength: u32;
  queue: u32;
  queueLength: u32;
  /** More changed than could be noted, in any account; the rest says nothing. */
  isIncomplete: u32;
  // 32: for the table and the order
  next: u32;
  hash: u32;
  nextChange: u32;
  account: Account;
  queueName: QueueName | null;
  /** Leaf nodes are told apart by their cluster. */
  origin: QueueName | null;
  /** The weight that was told last. */
  before: u32;
  // then the subject
}

@unmanaged
class ChangeList {
  changes: Buckets;
  first: u32;
  last: u32;
}

function makeList(place: usize, changes: Buckets): ChangeList {
  const list = changetype<ChangeList>(place);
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
/** The one TypeScript reads. */
let reported: u32 = 0;
let hasMissed: bool = false;

/** Whether changes in this account are noted. */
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

/** Before one comes or goes: `most` is how many others make no difference. */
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
  if (list.changes.count >= INTEREST_CHANGES_MAX) {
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

/** To be called before it is linked. */
export function noteArrival(
  account: Account,
  subscription: Subscription,
  subject: usize,
  length: usize,
): void {
  note(account, subscription, subject, length, 1);
}

/** To be called before it is unlinked. */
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
    giveQueueName(queue);
  }
  const origin = change.origin;
  if (origin != null) {
    giveQueueName(origin);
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

/** Counts what it is now. Whether it is another weight than before. */
function settle(change: InterestChange): bool {
  const queue = change.queueName;
  const max: u32 = queue == null ? 1 : u32.MAX_VALUE;
  const first = firstOf(change.account, change.subject, change.subjectLength);
  change.weight = countOf(first, queue, change.source, change.origin, max);
  return change.weight != change.before;
}

/** What changed until now; it stands in their outboxes before whatever follows. */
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

/** There are too many to keep: links are told now, and TypeScript that something is missing. */
function makeRoom(): void {
  advertisePending();
  while (forTypeScript.first != 0) {
    const change = takeFirst(forTypeScript);
    hasMissed = (settle(change) && change.account.reportsInterest != 0) || hasMissed;
    freeChange(change);
  }
}

/**
 * The next one in an account that TypeScript watches, valid until this is called again; 0 when there is none. Links were told
 * of all that changed.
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

/** The account goes: nothing more is told of it. */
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
