// Routes responses back across gateways. A requester may have subscribed so recently that the other
// cluster has not seen its interest yet. The reply subject is then wrapped in a prefix that names
// the way back:
//
//   _GR_.<cluster>.<server>.<reply>       six characters each: hashes of the requester's cluster
//                                         name and server id
//
// The responder's server delivers the bare reply subject, and remembers the prefix for a while. A
// leaf node has no gateways itself: it sends the wrapped response to the link that advertises
// `_GR_.>`.

import { carrierOf, FLAG_OPEN, LINK_NAMES_ACCOUNT, Slot, slotAt } from "../connection/slot";
import { alloc, free } from "../memory/arena";
import { Buckets, grow, headOf, link, makeBuckets, unlink, wantsGrowth } from "../memory/buckets";
import { equalBytes, hashBytes } from "../memory/copy";
import { cursor } from "../protocol/op";
import { Account, countOnLink } from "../subject/account";
import { advertisePending } from "../subject/interest-feed";
import { firstOf } from "../subject/interest-weight";
import { advertiseReply } from "../subject/link-advertising";
import { findListeners, matchItems, releaseMatch } from "../subject/match";
import { isAcknowledgement } from "../subject/prefix-match";
import { QueueName } from "../subject/queue-name";
import { Match } from "../subject/subject-table";
import { nextOrder, SUB_GATE, SUB_SHADOW, Subscription } from "../subject/subscription";
import { isOfHub, returnedResponse } from "./deliver-links";
import { isDeniedToSlot } from "./deliver-one";
import {
  CLUSTER,
  HASH_BYTES,
  hasGateways,
  own,
  SERVER,
  WRAP_BYTES,
  wrapLength,
} from "./gateway-wrap";
import { KIND_GATEWAY, KIND_HUB, KIND_LEAF, KIND_ROUTE } from "./hops";
import { beginFrame, endFrame, putReply } from "./link-frame";
import { displayPrefix, message } from "./message";
import { isRecording, recordReceiver } from "./receivers";
import { hasStandby } from "./standby";
import { beginHop, endHop, isFollowed } from "./traced-links";

/** How long a reply's prefix is remembered, and how long a subscription counts as recent. */
const RECENT_MILLIS: f64 = 2000;
/** At this limit, the oldest remembered reply is evicted. */
const MAX_REMEMBERED: u32 = 65536;

/** A reply subject and the prefix that routes its response. */
@unmanaged
class Remembered {
  next: u32;
  hash: u32;
  account: Account;
  length: u32;
  until: f64;
  // 24: a list ordered by age, oldest first
  previousOld: u32;
  nextOld: u32;
  /** The slot that the request arrived on. See `forgetOrigin` for one that is closed. */
  origin: Slot | null;
  /** The response returns over the route as it is, and the wrap is unused: see `rememberForHub`. */
  isForHub: u32;
  // then the wrap and the reply
}

const remembered: Buckets = makeBuckets(memory.data(offsetof<Buckets>()));
let oldest: u32 = 0;
let newest: u32 = 0;

/** Subscriptions whose order is `marked` or higher were created after `markedMillis`. */
let marked: u32 = 0;
let markedMillis: f64 = 0;
let markedBefore: u32 = 0;

// --- the requester's side

/**
 * Sets `message.wrapsReply` if the reply subject has a recent subscription. Call it before matching
 * the message.
 */
export function checkReplyInterest(): void {
  message.wrapsReply = 0;
  if (message.replyLength == 0) {
    return;
  }
  if (cursor.nowMillis - markedMillis >= RECENT_MILLIS) {
    markedBefore = marked;
    marked = nextOrder();
    markedMillis = cursor.nowMillis;
  }
  const record = findListeners(message.account, message.reply, message.replyLength);
  if (record == 0) {
    return;
  }
  const match = changetype<Match>(record);
  const items = matchItems(match);
  for (let index: u32 = 0; index < match.total; index++) {
    const subscription = changetype<Subscription>(<usize>load<u32>(items + ((<usize>index) << 2)));
    if (subscription.order - markedBefore < 0x80000000) {
      message.wrapsReply = 1;
      break;
    }
  }
  releaseMatch(record);
}

// --- the responder's side

function addressOf(record: Remembered): usize {
  return changetype<usize>(record) + offsetof<Remembered>();
}

function find(account: Account, start: usize, length: usize, hash: u32): Remembered | null {
  let pointer: usize = load<u32>(headOf(remembered, hash));
  while (pointer != 0) {
    const record = changetype<Remembered>(pointer);
    if (
      record.hash == hash &&
      record.account == account &&
      record.length == <u32>length &&
      equalBytes(addressOf(record) + WRAP_BYTES, start, length)
    ) {
      return record;
    }
    pointer = record.next;
  }
  return null;
}

function forget(record: Remembered): void {
  if (record.previousOld == 0) {
    oldest = record.nextOld;
  } else {
    changetype<Remembered>(<usize>record.previousOld).nextOld = record.nextOld;
  }
  if (record.nextOld == 0) {
    newest = record.previousOld;
  } else {
    changetype<Remembered>(<usize>record.nextOld).previousOld = record.previousOld;
  }
  record.account.gatewayReplies--;
  unlink(remembered, record.hash, changetype<usize>(record), offsetof<Remembered>("next"));
  free(changetype<usize>(record), offsetof<Remembered>() + WRAP_BYTES + <usize>record.length);
}

/** Forgets a reply, and withdraws the interest that `rememberForHub` advertised for it. */
function expire(record: Remembered): void {
  if (record.isForHub != 0) {
    advertiseReply(record.account, addressOf(record) + WRAP_BYTES, record.length, 0);
  }
  forget(record);
}

function forgetExpired(): void {
  while (
    oldest != 0 &&
    (changetype<Remembered>(<usize>oldest).until <= cursor.nowMillis ||
      remembered.count >= MAX_REMEMBERED)
  ) {
    expire(changetype<Remembered>(<usize>oldest));
  }
}

/** Drops the remembered replies of an account that is being closed. */
export function forgetRepliesOf(account: Account): void {
  let pointer: usize = oldest;
  while (pointer != 0 && account.gatewayReplies != 0) {
    const record = changetype<Remembered>(pointer);
    pointer = record.nextOld;
    if (record.account == account) {
      forget(record);
    }
  }
}

/** Keeps the responses that were meant for a closing link from the next connection in its slot. */
export function forgetOrigin(slot: Slot): void {
  // A server with gateways uses only the origins that are routes.
  if (slot.kind == 0 || (slot.kind != KIND_ROUTE && hasGateways())) {
    return;
  }
  let address: usize = oldest;
  while (address != 0) {
    const record = changetype<Remembered>(address);
    if (record.origin == slot) {
      record.origin = null;
    }
    address = record.nextOld;
  }
}

/** `wrap` is 0 for a response that returns over the route unwrapped. */
function remember(account: Account, wrap: usize, reply: usize, length: usize): void {
  const hash = hashBytes(reply, length, account.id);
  const known = find(account, reply, length, hash);
  if (known != null) {
    expire(known);
  }
  forgetExpired();
  const piece = alloc(offsetof<Remembered>() + WRAP_BYTES + length);
  if (piece == 0) {
    return;
  }
  memory.fill(piece, 0, offsetof<Remembered>());
  const record = changetype<Remembered>(piece);
  record.hash = hash;
  record.account = account;
  record.length = <u32>length;
  record.origin = message.origin;
  record.until = cursor.nowMillis + RECENT_MILLIS;
  record.isForHub = wrap == 0 ? 1 : 0;
  memory.copy(addressOf(record), wrap, wrap == 0 ? 0 : WRAP_BYTES);
  memory.copy(addressOf(record) + WRAP_BYTES, reply, length);
  record.previousOld = newest;
  if (newest == 0) {
    oldest = <u32>piece;
  } else {
    changetype<Remembered>(<usize>newest).nextOld = <u32>piece;
  }
  newest = <u32>piece;
  account.gatewayReplies++;
  if (wantsGrowth(remembered)) {
    grow(remembered, offsetof<Remembered>("next"), offsetof<Remembered>("hash"));
  }
  link(remembered, hash, piece, offsetof<Remembered>("next"));
}

/**
 * Strips the gateway prefix from the reply subject of a message from a link, so that local
 * receivers see the bare subject.
 */
export function unwrapReply(): void {
  message.wrapped = 0;
  if (wrapLength(message.reply, message.replyLength) == 0) {
    return;
  }
  message.wrapped = message.reply;
  message.reply += WRAP_BYTES;
  message.replyLength -= WRAP_BYTES;
}

/**
 * Remembers the prefix of a wrapped reply. Call it after any `@subject` suffix has been removed
 * from the reply.
 */
export function rememberReply(): void {
  if (message.wrapped != 0) {
    remember(message.account, message.wrapped, message.reply, message.replyLength);
  }
}

/**
 * For a request that another server of this leaf cluster mapped. If the hub has not yet asked this
 * server for the reply, responses return through that other server, which it has asked. This
 * server's leaf nodes are asked for the reply at once.
 */
export function rememberForHub(): void {
  const reply = message.reply;
  const length = message.replyLength;
  if (length == 0 || wrapLength(reply, length) != 0) {
    return;
  }
  const record = findListeners(message.account, reply, length);
  let isKnown = false;
  if (record != 0) {
    const match = changetype<Match>(record);
    // Queue interest does not count: if a nearer member takes the response, nothing is sent to the
    // hub.
    for (let index: u32 = 0; index < match.plain; index++) {
      const member: usize = load<u32>(matchItems(match) + ((<usize>index) << 2));
      isKnown = isKnown || isOfHub(changetype<Subscription>(member));
    }
    releaseMatch(record);
  }
  if (!isKnown) {
    remember(message.account, 0, reply, length);
    advertiseReply(message.account, reply, length, 1);
  }
}

/** The link that a traced message was sent to because of its wrapped subject, or 0. */
let passedTo: u32 = 0;

/** Returns and clears `passedTo` of the last traced message. */
export function takePassedTo(): u32 {
  const slot = passedTo;
  passedTo = 0;
  return slot;
}

/**
 * Sends the message to one link under this wrapped subject. Returns false if the link cannot accept
 * it.
 */
function sendWrapped(
  to: Slot,
  subject: usize,
  length: usize,
  origin: QueueName | null = null,
): bool {
  const slot = carrierOf(to, message.account);
  advertisePending();
  const bare = message.subject;
  const bareLength = message.subjectLength;
  message.subject = subject;
  message.subjectLength = length;
  const isHop = isFollowed();
  let isSent = (!isHop || beginHop(slot)) && beginFrame(slot, origin);
  if (isSent) {
    putReply(slot, false);
    isSent = endFrame(slot, origin);
  }
  if (isHop) {
    endHop();
    passedTo = slot.index;
  }
  message.subject = bare;
  message.subjectLength = bareLength;
  slot.outMessages++;
  slot.outBytes += message.payloadLength;
  if (isRecording) {
    recordReceiver(slot);
  }
  const account = message.account;
  account.outMessages++;
  account.outBytes += message.payloadLength;
  countOnLink(account, slot.kind, true, message.payloadLength);
  return isSent;
}

/** Returns the link of this kind whose remote side has this hash, or null. */
function peerWith(hash: usize, kind: u32, account: Account): Slot | null {
  for (let index = firstPeer; index != 0; index = slotAt(index).nextPeer) {
    const slot = slotAt(index);
    if (
      slot.kind == kind &&
      equalBytes(changetype<usize>(slot) + offsetof<Slot>("peer"), hash, HASH_BYTES) &&
      (slot.linkFlags & LINK_NAMES_ACCOUNT || slot.account == account)
    ) {
      return slot;
    }
  }
  return null;
}

/** `_GR_.>` */
const allWrapped: usize = memory.data<u8>([95, 71, 82, 95, 46, 62]);

/** The leaf node link that leads to gateways: the one that the request came from, or else a hub. */
function linkToGateways(account: Account, origin: Slot | null): Slot | null {
  let found: Slot | null = null;
  let record = firstOf(account, allWrapped, 6);
  while (record != 0) {
    const subscription = changetype<Subscription>(record);
    const slot = subscription.slot;
    if (slot != null && slot.flags & FLAG_OPEN && !(subscription.flags & SUB_SHADOW)) {
      if (slot == origin && (slot.kind == KIND_HUB || slot.kind == KIND_LEAF)) {
        return slot;
      }
      if (found == null && slot.kind == KIND_HUB) {
        found = slot;
      }
    }
    record = subscription.next;
  }
  return found;
}

/**
 * The link that a remembered response is sent to, or null if it has to follow ordinary interest.
 */
function linkFor(known: Remembered): Slot | null {
  const origin = known.origin;
  if (known.isForHub != 0) {
    const isUsable =
      origin != null &&
      (origin.flags & FLAG_OPEN) != 0 &&
      origin.kind == KIND_ROUTE &&
      ((origin.linkFlags & LINK_NAMES_ACCOUNT) != 0 || origin.account == known.account);
    return isUsable ? origin : null;
  }
  if (hasGateways()) {
    return peerWith(addressOf(known) + CLUSTER, KIND_GATEWAY, known.account);
  }
  const slot = linkToGateways(known.account, origin);
  return slot == null || isDeniedToSlot(slot, message.subject, message.subjectLength) ? null : slot;
}

/** The unexpired record of the reply that the current message responds to, or null. */
function findCurrent(): Remembered | null {
  const account = message.account;
  const start = message.subject;
  const length = message.subjectLength;
  const known = find(account, start, length, hashBytes(start, length, account.id));
  if (known == null || known.until <= cursor.nowMillis) {
    // Publishes take the fast path again once the account has no remembered replies.
    forgetExpired();
    return null;
  }
  return known;
}

/**
 * Whether a response to this subject would follow a remembered request, whatever interest has
 * arrived.
 */
export function awaitsResponse(account: Account, subject: usize, length: u32): bool {
  const known = find(account, subject, length, hashBytes(subject, length, account.id));
  return known != null && known.until > cursor.nowMillis;
}

/**
 * Sends the hub's copy of a response through the server that mapped the request. If this returns
 * true, the caller delivers the response to all other interest as usual, but not to the hub.
 */
export function returnToHub(): bool {
  const known = findCurrent();
  const slot: Slot | null = known == null || known.isForHub == 0 ? null : linkFor(known);
  return (
    slot != null && sendWrapped(slot, message.subject, message.subjectLength, returnedResponse)
  );
}

/**
 * Whether the current message matches a plain subscription of this link, or one with any of these
 * flags.
 */
export function matchesLinkOr(slot: Slot, flags: u32): bool {
  const record = findListeners(message.account, message.subject, message.subjectLength);
  let isMatched = false;
  if (record != 0) {
    const match = changetype<Match>(record);
    for (let index: u32 = 0; index < match.plain; index++) {
      const member: usize = load<u32>(matchItems(match) + ((<usize>index) << 2));
      const subscription = changetype<Subscription>(member);
      isMatched = isMatched || subscription.slot == slot || (subscription.flags & flags) != 0;
    }
    releaseMatch(record);
  }
  return isMatched;
}

/**
 * An acknowledgement follows subscription interest as soon as there is some, so that a change of
 * leader can hold or repeat it.
 */
function isRoutableAck(slot: Slot): bool {
  return isAcknowledgement(message.subject, message.subjectLength) && matchesLinkOr(slot, SUB_GATE);
}

/**
 * Sends a response that is awaited across a gateway there and nowhere else. Call it before
 * matching. Returns whether it was sent.
 */
export function respondByGateway(): bool {
  const known = findCurrent();
  if (known == null || known.isForHub != 0) {
    return false;
  }
  const slot = linkFor(known);
  if (slot == null || isRoutableAck(slot)) {
    return false;
  }
  const length = message.subjectLength;
  message.wrapped = 0;
  memory.copy(displayPrefix, addressOf(known), WRAP_BYTES + length);
  return sendWrapped(slot, displayPrefix, WRAP_BYTES + length);
}

// --- a response on its way back

/** Result of `takeWrapped`: the message is for another server, and was forwarded or dropped. */
export const PASSED_ON: u32 = 0;
/**
 * Result of `takeWrapped`: the subject is now unwrapped, and the message continues like a local
 * publish.
 */
export const ARRIVED: u32 = 1;

export function takeWrapped(from: Slot): u32 {
  const subject = message.subject;
  const length = message.subjectLength;
  if (!equalBytes(subject + CLUSTER, own + CLUSTER, HASH_BYTES)) {
    // Only responses from leaf node links are forwarded. Other servers of the cluster have their
    // own gateways.
    const next: Slot | null =
      from.kind == KIND_ROUTE || from.kind == KIND_GATEWAY
        ? null
        : peerWith(subject + CLUSTER, KIND_GATEWAY, message.account);
    if (next != null) {
      sendWrapped(next, subject, length);
    }
    return PASSED_ON;
  }
  if (from.kind != KIND_ROUTE && !equalBytes(subject + SERVER, own + SERVER, HASH_BYTES)) {
    const next = peerWith(subject + SERVER, KIND_ROUTE, message.account);
    // The requester has left that server if its inbox is kept, and the server may exit before the
    // response arrives.
    if (next != null && !hasStandby(subject + WRAP_BYTES, length - WRAP_BYTES)) {
      sendWrapped(next, subject, length);
      return PASSED_ON;
    }
  }
  message.subject += WRAP_BYTES;
  message.subjectLength -= WRAP_BYTES;
  return ARRIVED;
}

let firstPeer: u32 = 0;

/**
 * Sets the six-character hash by which responses address this link's remote side. Length 0 removes
 * it.
 */
export function setPeer(slot: Slot, hash: usize, length: u32): void {
  forgetPeer(slot);
  if (length == <u32>HASH_BYTES) {
    memory.copy(changetype<usize>(slot) + offsetof<Slot>("peer"), hash, HASH_BYTES);
    slot.nextPeer = firstPeer;
    firstPeer = slot.index;
  }
}

export function forgetPeer(slot: Slot): void {
  if (slot.peer == 0) {
    return;
  }
  slot.peer = 0;
  if (firstPeer == slot.index) {
    firstPeer = slot.nextPeer;
    return;
  }
  let previous = slotAt(firstPeer);
  while (previous.nextPeer != slot.index) {
    previous = slotAt(previous.nextPeer);
  }
  previous.nextPeer = slot.nextPeer;
}
