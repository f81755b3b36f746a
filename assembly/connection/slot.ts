// One connection: account, flags, limits, counters, and the heads of what belongs to it.

import { SLOT_BYTES, SLOT_CAPACITY, slotsBase } from "../memory/layout";
import { Account } from "../subject/account";
import { PermissionSet } from "../subject/permission";
import { QueueName } from "../subject/queue-name";

/** Without it nobody delivers to the slot: it closes, and some of its subscriptions are left. */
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
/** What setSlotOptions replaces. */
export const OPTION_FLAGS: u32 = 1022;
export const FLAG_TOUCHED: u32 = 1024;
export const FLAG_OVERFLOWED: u32 = 2048;
export const FLAG_STUCK: u32 = 4096;
export const FLAG_AWAITS_PONG: u32 = 8192;
/** The kept bytes are a stretch of raw ops (hold), not one unfinished op. */
export const FLAG_HELD: u32 = 16384;
/** A parse error was reported: nothing more is taken. */
export const FLAG_BROKEN: u32 = 32768;
/** The pedantic complaint about the unfinished op was written. */
export const FLAG_COMPLAINED: u32 = 65536;

/** Lines to this link name the account; else the link belongs to one. */
export const LINK_NAMES_ACCOUNT: u32 = 1;
/** This route understands lines that tell from which cluster's leaf node a message came. */
export const LINK_TAKES_ORIGIN: u32 = 2;
/** This leaf node, or hub, is not told what other leaf nodes want, nor sent what they publish. */
export const LINK_IS_ISOLATED: u32 = 4;
/** It is told of accounts that have links of their own, too: not with this server. */
export const LINK_IS_ONLY: u32 = 8;
/** The other server tells of traced messages itself. */
export const LINK_TAKES_TRACES: u32 = 16;
/** The route leads to a nats-server, which applies imports and mappings to its own copy of each message from the hub. */
export const LINK_IS_NATS_SERVER: u32 = 32;

/**
 * A connection. Pending: the bytes in its outbox. Kept: unfinished bytes of the ingress; when `bodyNeed` is not 0 they
 * are an op of that length, of which `keptLength` bytes are there.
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
  // 128: when remembered replies were last searched for expired ones
  prunedMillis: f64;
  // 136: of a link (delivery/hops.ts); a client has kind 0 and nothing else of this
  kind: u32;
  linkFlags: u32;
  /** The other side's, of a leaf node or hub. */
  cluster: QueueName | null;
  // 148: of a link that is told who listens here (subject/link-advertising.ts)
  nextAdvertising: u32;
  /** It is told of one in so many accounts: of those whose name's hash leaves `share`. 0: it is told nothing. */
  shares: u32;
  share: u32;
  // 160: how far it was told of what stood there before
  advertisePhase: u32;
  advertiseCursor: u32;
  // 168: what answers across gateways find the other side by (delivery/gateway-replies.ts), or 0
  peer: u64;
  nextPeer: u32;
  /** Of a gateway that is told: its number among them (subject/introduced-accounts.ts). */
  gateway: u32;
  /** The round trip to the other side in microseconds. */
  distance: u32;
  /** On a leaf cluster's link to its hub: the queue group in which service imports and mappings are advertised. */
  importGroup: QueueName | null;
}

if (offsetof<Slot>() > SLOT_BYTES) {
  ERROR("a slot outgrew its place");
}

let usedSlots: u32 = 1;
let freeSlots: u32 = 0;

export function slotAt(index: u32): Slot {
  return changetype<Slot>(slotsBase + <usize>index * SLOT_BYTES);
}

/** A cleared slot, or null when all are taken. */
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

export function giveSlot(slot: Slot): void {
  slot.flags = 0;
  slot.nextFree = freeSlots;
  freeSlots = slot.index;
}
