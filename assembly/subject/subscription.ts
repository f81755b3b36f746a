// Defines the subscription record and the lists it is linked into, and the table that finds a
// subscription by slot and sid.

import { Slot } from "../connection/slot";
import { alloc, free } from "../memory/arena";
import { Buckets, hasChainToSplit, headOf, makeBuckets, wantsGrowth } from "../memory/buckets";
import { equalBytes, hashBytes } from "../memory/copy";
import { QueueName } from "./queue-name";

/** An internal subscriber's subscription. `sid` is the receiver number. */
export const SUB_INTERNAL: u16 = 1;
/** The subscription is in a list of patterns that end with `>`. */
export const SUB_TAIL: u16 = 2;
/** The subscription is in a trie node's list, not a literal subject's. */
export const SUB_PATTERN: u16 = 4;
export const SUB_FILTERS_DENIED: u16 = 8;
/** The sid does not fit in the record and is allocated separately. */
export const SUB_LONG_SID: u16 = 16;
/**
 * The subscription reached its message limit, and is removed when the current delivery finishes.
 */
export const SUB_SPENT: u16 = 32;
/** A shadow subscription of another subscription. */
export const SUB_SHADOW: u16 = 64;
/** The subscription, or its primary, has its own deny list. */
export const SUB_OWN_DENIALS: u16 = 128;
/** A service import's subscription in the importing account. */
export const SUB_SERVICE_IMPORT: u16 = 256;
/**
 * Another server's interest; its slot is a link. `max` is the number of queue group members that it
 * represents. In place of a sid it has the lookup key of link-interest.ts.
 */
export const SUB_LINK: u16 = 512;

/** An internal subscription for this server only. It is not advertised to any link. */
export const SUB_UNSHARED: u16 = 1024;
/** An internal subscription that is advertised on leaf node links only. */
export const SUB_LEAF_ONLY: u16 = 2048;
/**
 * An internal subscription that is advertised like a route's interest: to the gateways and leaf
 * nodes whose messages enter here.
 */
export const SUB_AT_ENTRY: u16 = 4096;
// The roles of internal subscriptions in delivery/holds.ts.
export const SUB_GATE: u16 = 8192;
export const SUB_OBSERVER: u16 = 16384;

/**
 * A connection's subscription whose messages become rows for the slot's `receiver` instead of MSG
 * frames.
 */
export const SUB_HANDED: u16 = 0x8000;

const SHORT_SID: u32 = 8;

/**
 * A subscription. The size of 64 bytes follows from the memory budget for a million of them.
 *
 *   in its list:       previous, next
 *   in its slot:       previousOfSlot, nextOfSlot
 *   in the sid table:  nextOfSid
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
  /** The message limit, or 0 for none. With SUB_LINK it is the weight instead. */
  max: u32;
  /** The address of the extension record (shadow.ts), or 0. */
  extension: u32;
  // 48
  flags: u16;
  sidLength: u16;
  /** Up to eight bytes of sid, or the address of a longer sid, or the receiver number. */
  sid: u32;
  /** For an internal subscription, the key of its stream (delivery/holds.ts), or 0. */
  sidEnd: u32;
  /**
   * A sequence number assigned at creation. Messages are delivered to the oldest subscription
   * first.
   */
  order: u32;
}

if (offsetof<Subscription>() != 64) {
  ERROR("a subscription is 64 bytes");
}

let lastOrder: u32 = 0;

/** Returns the `order` that the next subscription will get. */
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

/** Allocates a zeroed subscription with this sid. Returns null when out of memory. */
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

/**
 * Returns the next subscription with this sid after `after`, or the first if that is null. A link's
 * keys may collide.
 */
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
  let pointer = headOf(sids, sidHash(slot, sidBytes(subscription), subscription.sidLength));
  while (load<u32>(pointer) != address) {
    pointer = <usize>load<u32>(pointer) + offsetof<Subscription>("nextOfSid");
  }
  store<u32>(pointer, subscription.nextOfSid);
  sids.count--;
}

// Like `grow` in buckets.ts, but recomputes the hash, which saves four bytes per subscription.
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

/** Appends the subscription to its slot's list. */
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

/** Appends the subscription to a subject's or pattern's list. */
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
