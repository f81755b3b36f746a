// Keeps a message from a stream while a gate holds a copy of it, and later delivers the copy to
// that stream alone. A stream is known by its key. Frames to routes and gateways carry the keys in
// the list of queue groups, as `$HELD.<key>`, and a released copy also carries `$HELD.0`. Frames to
// a leaf node carry only the keys of streams in leaf clusters. The key of a moving stream crosses
// the leaf node links that share a JetStream, in both directions.

import { LINK_TAKES_HOLDS, LINK_TAKES_MOVES, Slot } from "../connection/slot";
import { writeDecimal } from "../memory/copy";
import { fnvOfBytes } from "../memory/fnv";
import { QueueName, queueBytes } from "../subject/queue-name";
import { SUB_AT_ENTRY, SUB_GATE, SUB_OBSERVER, Subscription } from "../subject/subscription";
import { addRow } from "./handoff";
import { KIND_CLIENT, KIND_HUB, KIND_LEAF } from "./hops";
import { message } from "./message";

// These match `holdRole` in src/base/holds.ts.
const ROLE_GATE: u32 = 2;
const ROLE_OBSERVER: u32 = 3;

/** Only stream imports let one message reach several streams. Further gates do not take it. */
const MAX_KEYS: u32 = 16;
/** `$HELD.` as a little-endian word. */
const PREFIX: u64 = 0x2e444c454824;
const SIX_BYTES: u64 = 0xffffffffffff;
const PREFIX_BYTES: usize = 6;
const MAX_DIGITS: usize = 10;
/** It matches `minLeafHoldKey` in src/base/holds.ts. */
const MIN_LEAF_KEY: u32 = 1 << 30;
/** See `moveHoldKey` in src/base/holds.ts. */
const MOVE_BIT: u32 = 0x80000000;

/** What is known about the current message. All fields are 0 between messages. */
@unmanaged
export class Held {
  /** The number of keys, counting 0 for a released message. */
  count: u32;
  isReleased: u32;
  /** The released message is for this server only. */
  isLocal: u32;
  /** A gate of this server has taken the released message again. */
  isRetaken: u32;
  /** One of the keys is that of a moving stream. */
  isMoving: u32;
}

export const held: Held = changetype<Held>(memory.data(offsetof<Held>()));
const keys: usize = memory.data(4 * MAX_KEYS);
/** The buffer that `writeHoldName` fills. */
export const holdName: usize = memory.data(24);

/** An internal subscription keeps its key in the unused half of its sid. */
export function assignHold(subscription: Subscription, role: u32, key: u32): void {
  subscription.sidEnd = key;
  if (role == ROLE_GATE) {
    subscription.flags |= SUB_GATE;
  } else if (role == ROLE_OBSERVER) {
    subscription.flags |= SUB_OBSERVER;
  }
}

function keyAt(index: u32): u32 {
  return load<u32>(keys + ((<usize>index) << 2));
}

function hasKey(key: u32): bool {
  for (let index: u32 = 0; index < held.count; index++) {
    if (((keyAt(index) ^ key) & ~MOVE_BIT) == 0) {
      return true;
    }
  }
  return false;
}

function addKey(key: u32): void {
  if (held.count < MAX_KEYS && !hasKey(key)) {
    store<u32>(keys + ((<usize>held.count) << 2), key);
    held.count++;
    held.isMoving |= key & MOVE_BIT;
    held.isReleased |= key == 0 ? 1 : 0;
  }
}

/** The next message is one that a gate has held for the stream with this key. */
export function beginRelease(key: u32, isLocal: u32): void {
  addKey(0);
  addKey(key);
  held.isLocal = isLocal;
}

export function endHeld(): void {
  held.count = 0;
  held.isReleased = 0;
  held.isLocal = 0;
  held.isRetaken = 0;
  held.isMoving = 0;
}

export function isHoldName(start: usize, length: usize): bool {
  return length > PREFIX_BYTES && (load<u64>(start) & SIX_BYTES) == PREFIX;
}

/**
 * No message is sent to a remote queue group with such a name, because the other server would take
 * it for a key.
 */
export function isHoldGroup(name: QueueName | null): bool {
  return name != null && isHoldName(queueBytes(name), name.length);
}

/** Adds the key in a name for which `isHoldName` is true. A malformed one is ignored. */
export function readHoldName(start: usize, length: usize): void {
  if (length > PREFIX_BYTES + MAX_DIGITS) {
    return;
  }
  let key: u64 = 0;
  for (let offset = PREFIX_BYTES; offset < length; offset++) {
    const digit = <u32>load<u8>(start + offset) - 48;
    if (digit > 9) {
      return;
    }
    key = key * 10 + digit;
  }
  if (key < 3 * <u64>MIN_LEAF_KEY) {
    addKey(<u32>key);
  }
}

export function leafLinkSendsKeys(slot: Slot): bool {
  return takesMoves(slot) || (slot.kind == KIND_HUB && (slot.linkFlags & LINK_TAKES_HOLDS) != 0);
}

function takesMoves(slot: Slot | null): bool {
  return slot != null && slot.kind != KIND_CLIENT && (slot.linkFlags & LINK_TAKES_MOVES) != 0;
}

function crossesLeafLink(key: u32, slot: Slot): bool {
  return key >= MOVE_BIT
    ? takesMoves(slot)
    : key >= MIN_LEAF_KEY && slot.kind == KIND_LEAF && (slot.linkFlags & LINK_TAKES_HOLDS) != 0;
}

/** Whether the message has a key that the other end of this leaf node link must be told. */
export function isHeldForLeaf(slot: Slot): bool {
  for (let index: u32 = 0; index < held.count; index++) {
    if (crossesLeafLink(keyAt(index), slot)) {
      return true;
    }
  }
  return false;
}

/** See `leafHoldKey` in src/base/holds.ts. */
function keyAtLeaf(key: u32, cluster: QueueName | null): u32 {
  const hash = cluster != null ? fnvOfBytes(queueBytes(cluster), cluster.length) : fnvOfBytes(0, 0);
  return (key ^ hash) & (MIN_LEAF_KEY - 1);
}

/**
 * Writes the name of one of the message's keys to `holdName`, and returns its length, or 0 if the
 * link does not get it.
 */
export function writeHoldName(index: u32, slot: Slot): usize {
  let key = keyAt(index);
  if ((slot.kind == KIND_LEAF || slot.kind == KIND_HUB) && key != 0) {
    if (!crossesLeafLink(key, slot)) {
      return 0;
    }
    key = key >= MOVE_BIT ? key : keyAtLeaf(key, slot.cluster);
  }
  store<u64>(holdName, PREFIX);
  return PREFIX_BYTES + writeDecimal(holdName + PREFIX_BYTES, key);
}

/** Whether a message from this kind of source enters the cluster at this server. */
export function entersHere(kind: u32): bool {
  return kind == KIND_CLIENT || kind == KIND_LEAF;
}

/** Such a gate comes before the stream's other gates, which may take what it releases. */
export function isMoveGate(gate: Subscription): bool {
  return gate.sidEnd >= MOVE_BIT;
}

function isWantedBy(gate: Subscription, kind: u32): bool {
  const key = gate.sidEnd;
  if (isMoveGate(gate)) {
    // A leaf node that shares the JetStream holds its own messages.
    if (held.isReleased != 0 || takesMoves(message.origin)) {
      return false;
    }
  } else if (key >= MIN_LEAF_KEY && held.isMoving != 0) {
    return false;
  }
  return held.isReleased != 0
    ? (kind != KIND_CLIENT || held.isMoving != 0) && held.isRetaken == 0 && hasKey(key)
    : held.count < MAX_KEYS && !hasKey(key);
}

/** Returns whether the gate takes the message, which came from this kind of source. */
export function offerToGate(gate: Subscription, kind: u32): bool {
  if (
    !isWantedBy(gate, kind) ||
    (gate.flags & SUB_AT_ENTRY && !entersHere(kind)) ||
    !addRow(gate)
  ) {
    return false;
  }
  gate.delivered++;
  held.isRetaken = held.isReleased;
  held.isLocal |= held.isMoving != 0 ? held.isRetaken : 0;
  addKey(gate.sidEnd);
  return true;
}

/** Whether a subscription of this server must not receive the current message, which has keys. */
export function isWithheld(subscription: Subscription): bool {
  const key: u32 = subscription.slot == null ? subscription.sidEnd : 0;
  const isOfKey = key != 0 && hasKey(key);
  return held.isReleased != 0 ? !isOfKey || held.isRetaken != 0 : isOfKey;
}
