// Defines the slot, the record of one connection: its account, flags, limits, counters and the
// heads of its lists.

import { SLOT_BYTES, SLOT_CAPACITY, slotsBase } from "../memory/layout";
import { Account } from "../subject/account";
import { PermissionSet } from "../subject/permission-set";
import { QueueName } from "../subject/queue-name";

/**
 * Cleared while a closing slot still has subscriptions, so that nothing more is delivered to it.
 */
export const FLAG_OPEN: u32 = 1;
export const FLAG_CONNECTED: u32 = 2;
export const FLAG_VERBOSE: u32 = 4;
export const FLAG_PEDANTIC: u32 = 8;
export const FLAG_ECHO: u32 = 16;
export const FLAG_HEADERS: u32 = 32;
export const FLAG_NO_RESPONDERS: u32 = 64;
export const FLAG_DECIDES_SUBSCRIPTIONS: u32 = 128;
export const FLAG_REPORTS_FIRST_PING: u32 = 256;
export const FLAG_SYSTEM: u32 = 512;
/** A hub whose mappings or imports may lead into a bucket. */
export const FLAG_BUCKET_HUB: u32 = 4096;
/** The flags that `setSlotOptions` replaces. */
export const OPTION_FLAGS: u32 = 1022 | FLAG_BUCKET_HUB;
export const FLAG_TOUCHED: u32 = 1024;
export const FLAG_OVERFLOWED: u32 = 2048;
export const FLAG_AWAITS_PONG: u32 = 8192;
/** The kept bytes are unparsed input saved by `saveInput`, not a single incomplete op. */
export const FLAG_INPUT_SAVED: u32 = 16384;
/** A parse error was reported, so further input is ignored. */
export const FLAG_BROKEN: u32 = 32768;
/** The pedantic-mode error for the incomplete op has already been sent. */
export const FLAG_COMPLAINED: u32 = 65536;
/** The parser stops before the slot's next publish. */
export const FLAG_STOPS: u32 = 131072;
/**
 * The control line of the incomplete publish has been accepted, so FLAG_STOPS does not apply to it.
 */
export const FLAG_ALLOWED: u32 = 262144;
/** The slot's queue members get a message only if no other member takes it. */
export const FLAG_AVOIDED: u32 = 524288;
/** The slot is in the list of delivery/receivers.ts. */
export const FLAG_RECORDED: u32 = 1048576;

/**
 * Protocol lines on this link name the account. Without this flag the link belongs to one account.
 */
export const LINK_NAMES_ACCOUNT: u32 = 1;
/** This route supports lines that name the origin cluster of a leaf node's message. */
export const LINK_TAKES_ORIGIN: u32 = 2;
/** This leaf node or hub receives neither the interest nor the messages of other leaf nodes. */
export const LINK_IS_ISOLATED: u32 = 4;
/**
 * The link also carries accounts that have dedicated routes, because there are none to this peer.
 */
export const LINK_IS_ONLY: u32 = 8;
/** The remote server reports message traces itself. */
export const LINK_TAKES_TRACES: u32 = 16;
/**
 * The route leads to a nats-server, which applies imports and mappings to its own copy of each
 * message from the hub.
 */
export const LINK_IS_NATS_SERVER: u32 = 32;
/** On this leaf node link, the frames from the hub carry the keys of held messages. */
export const LINK_TAKES_HOLDS: u32 = 64;
/** A leaf node link that carries the keys of moving streams, in both directions. */
export const LINK_TAKES_MOVES: u32 = 128;

/**
 * A connection. `pending` is the number of bytes in its outbox. `kept` buffers incomplete input;
 * when `bodyNeed` is not 0, that input is one op of this total length, of which `keptLength` bytes
 * have arrived.
 *
 *   keptLength ≤ keptCapacity;  bodyNeed = 0 or keptLength ≤ bodyNeed
 */
@unmanaged
export class Slot {
  flags: u32;
  account: Account;
  permissions: PermissionSet | null;
  maxPayload: u32;
  // 16: the outbox
  writePointer: u32;
  writeEnd: u32;
  pending: u32;
  firstBlock: u32;
  lastBlock: u32;
  nextTouched: u32;
  nextOverflowed: u32;
  maxControlLine: u32;
  // 48
  inMessages: u64;
  inBytes: u64;
  outMessages: u64;
  outBytes: u64;
  // 80
  maxSubscriptions: u32;
  subscriptions: u32;
  firstSubscription: u32;
  lastSubscription: u32;
  // 96
  kept: u32;
  keptLength: u32;
  keptCapacity: u32;
  bodyNeed: u32;
  // 112
  firstReply: u32;
  replies: u32;
  index: u32;
  nextFree: u32;
  // 128: when the allow_responses replies were last pruned
  prunedMillis: f64;
  // 136: link fields (delivery/hops.ts). A client has kind 0 and uses none of the others.
  kind: u32;
  linkFlags: u32;
  /** The remote cluster's name, on a link to a leaf node or hub. */
  cluster: QueueName | null;
  // 148: for a link that interest is advertised to (subject/link-advertising.ts)
  nextAdvertising: u32;
  /**
   * The link carries the accounts whose name hash modulo `shares` equals `share`. 0: no interest is
   * advertised to it.
   */
  shares: u32;
  share: u32;
  // 160: progress in advertising the interest that existed when the link connected
  advertisePhase: u32;
  advertiseCursor: u32;
  // 168: the hash by which gateway replies address the remote side (delivery/gateway-replies.ts),
  // or 0
  peer: u64;
  nextPeer: u32;
  /**
   * The sequence number of a gateway that interest is advertised to
   * (subject/introduced-accounts.ts).
   */
  gateway: u32;
  /** The round-trip time to the remote side, in microseconds. */
  distance: u32;
  /**
   * On a leaf cluster's link to its hub: the queue group in which service imports and mappings are
   * advertised.
   */
  importGroup: QueueName | null;
  /** The receiver number in the rows of subscriptions with SUB_HANDED. */
  receiver: u32;
  /**
   * The MQTT version in which those subscriptions get common messages without a row
   * (mqtt/write-publish.ts), or 0.
   */
  mqttVersion: u32;
  /** The `rowRound` in which the last such row was added. */
  handedRound: u64;
  /** The number of the last message that was written as a packet, outside queue groups. */
  lastPacket: u64;
  /**
   * If not 0, the link that carries this link's messages of `divertedAccount`, or all if that is
   * null.
   */
  divertedTo: u32;
  divertedAccount: Account | null;
  /** Whether `consumerDeliveries` is counted. */
  isMetered: u32;
  /**
   * The messages with a reply subject of JetStream that the slot has received since this was last
   * read.
   */
  consumerDeliveries: u32;
  nextRecorded: u32;
  /** The slot is reported as full only above this many pending bytes. */
  ceiling: u32;
  /** The account that `advertiseCursor` is in, or null when all interest has been advertised. */
  advertiseAccount: Account | null;
}

if (offsetof<Slot>() > SLOT_BYTES) {
  ERROR("a slot is larger than the space reserved for it");
}

let usedSlots: u32 = 1;
let freeSlots: u32 = 0;

export function slotAt(index: u32): Slot {
  return changetype<Slot>(slotsBase + <usize>index * SLOT_BYTES);
}

/** Returns the link on which a message of this account is written, if it is meant for `link`. */
export function carrierOf(link: Slot, account: Account): Slot {
  return link.divertedTo != 0 && (link.divertedAccount == account || link.divertedAccount == null)
    ? slotAt(link.divertedTo)
    : link;
}

/** Returns a zeroed slot, or null if all slots are in use. */
export function takeSlot(): Slot | null {
  let index = freeSlots;
  if (index != 0) {
    freeSlots = slotAt(index).nextFree;
  } else if (usedSlots < SLOT_CAPACITY) {
    index = usedSlots++;
  } else {
    return null;
  }
  const slot = slotAt(index);
  memory.fill(changetype<usize>(slot), 0, offsetof<Slot>());
  slot.index = index;
  slot.flags = FLAG_OPEN;
  return slot;
}

export function releaseSlot(slot: Slot): void {
  slot.flags = 0;
  slot.nextFree = freeSlots;
  freeSlots = slot.index;
}
