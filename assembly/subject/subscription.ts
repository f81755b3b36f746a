// One interest: who wants it, under which sid, and where it is linked in. Also the table from slot and sid to it.

import { Slot } from "../connection/slot";
import { alloc, free } from "../memory/arena";
import { Buckets, hasChainToSplit, headOf, makeBuckets, wantsGrowth } from "../memory/buckets";
import { equalBytes, hashBytes } from "../memory/copy";
import { QueueName } from "./queue-name";

/** For a receiver inside the server; `sid` holds its number. */
export const SUB_INTERNAL: u16 = 1;
/** In a list of patterns ending with `>`. */
export const SUB_TAIL: u16 = 2;
/** In a list of a trie node, not of a literal subject. */
export const SUB_PATTERN: u16 = 4;
export const SUB_FILTERS_DENIED: u16 = 8;
/** The sid does not fit and stands elsewhere. */
export const SUB_LONG_SID: u16 = 16;
/** Its last message was delivered; removed when that message is through. */
export const SUB_SPENT: u16 = 32;
/** A shadow subscription of another subscription. */
export const SUB_SHADOW: u16 = 64;
/** It, or its primary, has subjects denied to it alone. */
export const SUB_OWN_DENIALS: u16 = 128;
/** What a service import listens with in the importing account. */
export const SUB_SERVICE_IMPORT: u16 = 256;
/**
 * What another server wants: its slot is a link. `max` is how many members of its group it stands for; in place of a sid it
 * has what link-interest.ts finds it by.
 */
export const SUB_LINK: u16 = 512;

/** A receiver inside that is for this server alone: no link is told of it. */
export const SUB_UNSHARED: u16 = 1024;
/** An internal subscription that is advertised on leaf node links only. */
export const SUB_LEAF_ONLY: u16 = 2048;

const SHORT_SID: u32 = 8;

/**
 * A subscription, 64 bytes: a million of them is the budget that this size comes from.
 *
 *   in its list:  previous, next        in its slot:  previousOfSlot, nextOfSlot        in the sid table:  nextOfSid
 */
@unmanaged
export class Subscription {
  slot: Slot | null;
  /** Address of the head and tail of the list it is in. */
  list: usize;
  previous: u32;
  next: u32;
  // 16
  previousOfSlot: u32;
  nextOfSlot: u32;
  nextOfSid: u32;
  queue: QueueName | null;
  // 32
  delivered: u64;
  /** 0 is no limit; another thing of SUB_LINK. */
  max: u32;
  /** What only shadows and those who have them need (shadow.ts), or 0. */
  extension: u32;
  // 48
  flags: u16;
  sidLength: u16;
  /** Eight bytes of sid, or the address of a longer one, or the receiver's number. */
  sid: u32;
  sidEnd: u32;
  /** Counts up with every subscription made: matches are delivered oldest first. */
  order: u32;
}

if (offsetof<Subscription>() != 64) {
  ERROR("a subscription is 64 bytes");
}

let lastOrder: u32 = 0;

/** Of the next one that is made. */
export function nextOrder(): u32 {
  return lastOrder;
}

const sids: Buckets = makeBuckets(memory.data(offsetof<Buckets>()));

export function sidBytes(subscription: Subscription): usize {
  if (subscription.flags & SUB_LONG_SID) {
    return subscription.sid;
  }
  return changetype<usize>(subscription) + offsetof<Subscription>("sid");
}

/** A cleared subscription with its sid; null when memory is out. */
export function newSubscription(sid: usize, sidLength: u32): Subscription | null {
  const piece = alloc(offsetof<Subscription>());
  if (piece == 0) {
    return null;
  }
  memory.fill(piece, 0, offsetof<Subscription>());
  const subscription = changetype<Subscription>(piece);
  subscription.sidLength = <u16>sidLength;
  subscription.order = lastOrder++;
  if (sidLength <= SHORT_SID) {
    memory.copy(piece + offsetof<Subscription>("sid"), sid, sidLength);
    return subscription;
  }
  const long = alloc(sidLength);
  if (long == 0) {
    free(piece, offsetof<Subscription>());
    return null;
  }
  memory.copy(long, sid, sidLength);
  subscription.sid = <u32>long;
  subscription.flags = SUB_LONG_SID;
  return subscription;
}

export function freeSubscription(subscription: Subscription): void {
  if (subscription.flags & SUB_LONG_SID) {
    free(subscription.sid, subscription.sidLength);
  }
  free(changetype<usize>(subscription), offsetof<Subscription>());
}

function sidHash(slot: Slot, sid: usize, sidLength: usize): u32 {
  return hashBytes(sid, sidLength, slot.index);
}

export function findSid(slot: Slot, sid: usize, sidLength: u32): Subscription | null {
  return nextWithSid(slot, sid, sidLength, null);
}

/** The next one behind `after`, or the first: of links several may have the same. */
export function nextWithSid(
  slot: Slot,
  sid: usize,
  sidLength: u32,
  after: Subscription | null,
): Subscription | null {
  let record: usize =
    after == null ? load<u32>(headOf(sids, sidHash(slot, sid, sidLength))) : after.nextOfSid;
  while (record != 0) {
    const subscription = changetype<Subscription>(record);
    if (
      subscription.slot == slot &&
      <u32>subscription.sidLength == sidLength &&
      equalBytes(sidBytes(subscription), sid, sidLength)
    ) {
      return subscription;
    }
    record = subscription.nextOfSid;
  }
  return null;
}

export function linkSid(slot: Slot, subscription: Subscription): void {
  if (wantsGrowth(sids)) {
    growSids();
  }
  const head = headOf(sids, sidHash(slot, sidBytes(subscription), subscription.sidLength));
  subscription.nextOfSid = load<u32>(head);
  store<u32>(head, <u32>changetype<usize>(subscription));
  sids.count++;
}

export function unlinkSid(slot: Slot, subscription: Subscription): void {
  const address = <u32>changetype<usize>(subscription);
  let place = headOf(sids, sidHash(slot, sidBytes(subscription), subscription.sidLength));
  while (load<u32>(place) != address) {
    place = <usize>load<u32>(place) + offsetof<Subscription>("nextOfSid");
  }
  store<u32>(place, subscription.nextOfSid);
  sids.count--;
}

// As buckets.grow, but the hash is computed again: four bytes less in each of a million subscriptions.
function growSids(): void {
  if (!hasChainToSplit(sids)) {
    return;
  }
  const chain = sids.chains;
  const half = (sids.mask >> 1) + 1;
  const lower = sids.heads + ((<usize>(chain - half)) << 2);
  const upper = sids.heads + ((<usize>chain) << 2);
  let record: usize = load<u32>(lower);
  store<u32>(lower, 0);
  store<u32>(upper, 0);
  while (record != 0) {
    const subscription = changetype<Subscription>(record);
    const next: usize = subscription.nextOfSid;
    const slot = subscription.slot;
    if (slot != null) {
      const hash = sidHash(slot, sidBytes(subscription), subscription.sidLength);
      const head = hash & half ? upper : lower;
      subscription.nextOfSid = load<u32>(head);
      store<u32>(head, <u32>record);
    }
    record = next;
  }
  sids.chains++;
}

/** Puts it behind the newest of its slot. */
export function linkSlot(slot: Slot, subscription: Subscription): void {
  const address = <u32>changetype<usize>(subscription);
  subscription.previousOfSlot = slot.lastSubscription;
  if (slot.lastSubscription != 0) {
    changetype<Subscription>(<usize>slot.lastSubscription).nextOfSlot = address;
  } else {
    slot.firstSubscription = address;
  }
  slot.lastSubscription = address;
}

export function unlinkSlot(slot: Slot, subscription: Subscription): void {
  if (subscription.previousOfSlot != 0) {
    changetype<Subscription>(<usize>subscription.previousOfSlot).nextOfSlot =
      subscription.nextOfSlot;
  } else {
    slot.firstSubscription = subscription.nextOfSlot;
  }
  if (subscription.nextOfSlot != 0) {
    changetype<Subscription>(<usize>subscription.nextOfSlot).previousOfSlot =
      subscription.previousOfSlot;
  } else {
    slot.lastSubscription = subscription.previousOfSlot;
  }
}

/** Puts it behind the newest of a list. */
export function linkList(list: usize, subscription: Subscription): void {
  const address = <u32>changetype<usize>(subscription);
  const last = load<u32>(list + 4);
  subscription.list = list;
  subscription.previous = last;
  subscription.next = 0;
  if (last != 0) {
    changetype<Subscription>(<usize>last).next = address;
  } else {
    store<u32>(list, address);
  }
  store<u32>(list + 4, address);
}

export function unlinkList(subscription: Subscription): void {
  const list = subscription.list;
  if (subscription.previous != 0) {
    changetype<Subscription>(<usize>subscription.previous).next = subscription.next;
  } else {
    store<u32>(list, subscription.next);
  }
  if (subscription.next != 0) {
    changetype<Subscription>(<usize>subscription.next).previous = subscription.previous;
  } else {
    store<u32>(list + 4, subscription.previous);
  }
}
