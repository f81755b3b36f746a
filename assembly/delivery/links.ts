// Implements the fabric's link operations: turning a slot into a link, naming accounts and peers,
// and delivering the messages that arrive on links.

import { Slot, slotAt } from "../connection/slot";
import { equalBytes } from "../memory/copy";
import { fnvOfBytes } from "../memory/fnv";
import { cursor } from "../protocol/op";
import { isWhitespace } from "../protocol/scan";
import { Account, countOnLink } from "../subject/account";
import { beginWalk } from "../subject/initial-interest";
import { beginAdvertising, endAdvertising } from "../subject/link-advertising";
import { clearCollector, collect, collector, findMatch, releaseMatch } from "../subject/match";
import { isAcknowledgement } from "../subject/prefix-match";
import {
  findQueueName,
  QueueName,
  queueBytes,
  releaseQueueName,
  takeQueueName,
} from "../subject/queue-name";
import { Match } from "../subject/subject-table";
import { deliver } from "./deliver";
import {
  chosenAt,
  deliverWithLinks,
  isOfMesh,
  mappedRequest,
  NO_LEAF,
  rerouted,
  returnedResponse,
  sendsKeys,
} from "./deliver-links";
import { countIn } from "./fast-publish";
import { isForged } from "./forged-replies";
import {
  checkReplyInterest,
  forgetOrigin,
  forgetPeer,
  matchesLinkOr,
  PASSED_ON,
  rememberForHub,
  rememberReply,
  returnToHub,
  setPeer,
  takeWrapped,
  unwrapReply,
} from "./gateway-replies";
import { hasGateways, isWrapped } from "./gateway-wrap";
import { setRowsOfFarLeaf } from "./handoff";
import { held, isHoldName, readHoldName } from "./holds";
import { KIND_CLIENT, KIND_HUB, KIND_LEAF, KIND_ROUTE } from "./hops";
import { noteAsked } from "./link-answers";
import { compose, message } from "./message";
import { beginInternal, route } from "./publish";
import { beginChangedFromHub, endSource, source } from "./source";
import { hasStandby } from "./standby";
import { isMuted, mutingCount } from "./tallies";
import { follow, unfollow } from "./traced-links";
import { logArrived } from "./traffic-log";

const DOT: u8 = 46;
const AT: u8 = 64;
/** An acknowledgement subject has at least this many dots before an `@subject` suffix. */
const ACK_DOTS: u32 = 8;

function nameOf(start: usize, length: u32): QueueName | null {
  return length == 0 ? null : takeQueueName(start, length);
}

/**
 * Turns a slot without subscriptions into a link. No interest is advertised to it until
 * `startAdvertising`.
 */
export function makeLink(
  index: u32,
  kind: u32,
  linkFlags: u32,
  cluster: usize,
  clusterLength: u32,
): void {
  const slot = slotAt(index);
  leaveLinks(slot);
  slot.kind = kind;
  slot.linkFlags = linkFlags;
  slot.cluster = nameOf(cluster, clusterLength);
}

/**
 * Starts advertising interest to the link; a link for all accounts gets one in `shares` of them.
 * `advertiseMore` sends the existing interest.
 */
export function startAdvertising(index: u32, share: u32, shares: u32): void {
  const slot = slotAt(index);
  beginAdvertising(slot, share, shares);
  beginWalk(slot);
}

/**
 * Sets the hash by which gateway replies address the remote side: that of its server id or its
 * cluster name.
 */
export function namePeer(index: u32, hash: usize, length: u32): void {
  setPeer(slotAt(index), hash, length);
}

/**
 * Sets the queue group in which service imports and mappings are advertised to the hub. Length 0:
 * they are plain interest.
 */
export function nameImportGroup(index: u32, name: usize, length: u32): void {
  const slot = slotAt(index);
  const before = slot.importGroup;
  if (before != null) {
    releaseQueueName(before);
  }
  slot.importGroup = nameOf(name, length);
}

/**
 * Sets the link's round-trip time. When several clusters have members of a queue group, the nearest
 * gets the message.
 */
export function setDistance(index: u32, microseconds: u32): void {
  slotAt(index).distance = microseconds;
}

/**
 * Writes the link's messages of one account, or of all, on the link `to` instead, or again on the
 * link itself if `to` is 0.
 */
export function divertAccount(index: u32, account: Account | null, to: u32): void {
  const slot = slotAt(index);
  slot.divertedAccount = account;
  slot.divertedTo = to;
}

/** Clears the link state of a slot that is about to be closed or to become another kind of link. */
export function leaveLinks(slot: Slot): void {
  endAdvertising(slot);
  forgetPeer(slot);
  forgetOrigin(slot);
  nameImportGroup(slot.index, 0, 0);
  const cluster = slot.cluster;
  if (cluster != null) {
    releaseQueueName(cluster);
    slot.cluster = null;
  }
}

/**
 * Traces the next message. Links receive it with this staged header block, completed by a hop
 * number that counts on from `hops`.
 */
export function followMessage(block: usize, length: u32, hops: u32, isOnly: u32): void {
  source.chosenCount = 0;
  follow(block, length, hops, isOnly);
}

/**
 * Ends tracing after the publish. Collects the link subscriptions that were chosen, and returns
 * their count.
 */
export function leaveMessage(): u32 {
  unfollow();
  clearCollector();
  for (let index: u32 = 0; index < source.chosenCount; index++) {
    collect(<u32>changetype<usize>(chosenAt(index)));
  }
  return collector.count;
}

/** Sets the name by which links refer to the account. */
export function nameAccount(account: Account, name: usize, length: u32): void {
  const before = account.name;
  if (before != null) {
    before.account = 0;
    releaseQueueName(before);
  }
  const named = nameOf(name, length);
  if (named != null) {
    named.account = changetype<usize>(account);
  }
  account.name = named;
  // The servers of a cluster use this hash to assign accounts to pooled routes.
  account.nameHash = fnvOfBytes(name, length);
}

/**
 * Sets whether the account has dedicated routes. If so, its interest is not advertised on pooled
 * routes.
 */
export function setDedicatedRoute(account: Account, hasDedicatedRoute: u32): void {
  account.hasDedicatedRoute = hasDedicatedRoute;
}

/**
 * Marks the queue groups that the message names in a whitespace-separated list, and reads the keys
 * of a held message.
 */
function markQueues(slot: Slot, start: usize, length: usize): void {
  const end = start + length;
  let pointer = start;
  while (pointer < end) {
    let stop = pointer;
    while (stop < end && !isWhitespace(load<u8>(stop))) {
      stop++;
    }
    const name = findQueueName(pointer, stop - pointer);
    if (isHoldName(pointer, stop - pointer) && sendsKeys(slot)) {
      readHoldName(pointer, stop - pointer);
    } else if (name != null) {
      name.namedBy = source.count;
    }
    pointer = stop + 1;
  }
}

/**
 * Splits a reply like `$JS.ACK.S.C.1.2.3.4.5@subject`. Clients see the part after the `@` as the
 * subject, and the rest as the reply.
 */
function splitReply(): void {
  const start = message.reply;
  const length = message.replyLength;
  if (!isAcknowledgement(start, length)) {
    return;
  }
  let dots: u32 = 0;
  for (let offset: usize = 0; offset + 1 < length; offset++) {
    const byte = load<u8>(start + offset);
    if (byte == DOT) {
      dots++;
    } else if (byte == AT && dots >= ACK_DOTS) {
      message.replyLength = offset;
      message.displaySubject = start + offset + 1;
      message.displayLength = length - offset - 1;
      return;
    }
  }
}

/**
 * Delivers `message`, received on this link, to a match. `cluster` is the origin that a route named
 * for a leaf node's message.
 */
export function deliverMatch(
  slot: Slot,
  match: Match,
  queues: usize,
  queuesLength: usize,
  cluster: QueueName | null,
): u32 {
  if (mutingCount != 0 && isMuted()) {
    releaseMatch(changetype<usize>(match));
    return 0;
  }
  source.kind = slot.kind;
  source.count++;
  source.cluster = slot.kind == KIND_LEAF || slot.kind == KIND_HUB ? slot.cluster : cluster;
  markQueues(slot, queues, queuesLength);
  if (message.account.logsTraffic != 0) {
    logArrived(isOfMesh(slot));
  }
  const isSimple =
    (match.links | held.count) == 0 && source.reroutedTo == null && source.isReturned == 0;
  const receivers = isSimple ? deliver(changetype<usize>(match)) : deliverWithLinks(match);
  source.kind = KIND_CLIENT;
  source.cluster = null;
  return receivers;
}

function isName(name: QueueName, start: usize, length: usize): bool {
  return length == <usize>name.length && equalBytes(start, queueBytes(name), length);
}

function deliverMappedFromHub(hub: Slot, match: usize): u32 {
  beginChangedFromHub(hub);
  const receivers = deliver(match);
  endSource();
  return receivers;
}

/**
 * Delivers `message`, received on this link, with its parts and account already set. Returns how
 * many receivers and links got it.
 */
export function deliverFromLink(
  slot: Slot,
  queues: usize,
  queuesLength: usize,
  cluster: usize,
  clusterLength: usize,
  isMappedFromHub: bool = false,
): u32 {
  const account = message.account;
  countIn(slot, account, message.payloadLength);
  countOnLink(account, slot.kind, false, message.payloadLength);
  if (isForged(message.subject, message.subjectLength, message.reply, message.replyLength)) {
    return 0;
  }
  if (isWrapped(message.subject, message.subjectLength)) {
    return takeWrappedResponse(slot);
  }
  checkReplyInterestFrom(slot);
  const subject = message.subject;
  const subjectLength = message.subjectLength;
  const isOnce = isAcknowledgement(subject, subjectLength);
  const isMappedRequest = slot.kind == KIND_ROUTE && isName(mappedRequest, cluster, clusterLength);
  if (isMappedRequest) {
    rememberForHub();
  }
  const returned: u32 =
    slot.kind == KIND_LEAF && account.gatewayReplies != 0 && returnToHub() ? 1 : 0;
  const match = findMatch(account, subject, subjectLength, isOnce);
  if (match == 0) {
    return returned;
  }
  source.skipsHub = returned;
  unwrapReply();
  splitReply();
  rememberReply();
  noteAsked(slot);
  compose();
  const origin = findQueueName(cluster, clusterLength);
  source.isOfFarLeaf = slot.kind == KIND_ROUTE && clusterLength > 0 && !isMappedRequest ? 1 : 0;
  source.isReturned =
    source.isOfFarLeaf != 0 && isName(returnedResponse, cluster, clusterLength) ? 1 : 0;
  if (source.isOfFarLeaf != 0 && isName(rerouted, cluster, clusterLength)) {
    source.reroutedTo = changetype<Match>(match);
    source.isOfFarLeaf = queuesLength > 8 && load<u64>(queues) == NO_LEAF ? 0 : 1;
  }
  setRowsOfFarLeaf(source.isOfFarLeaf);
  const receivers = isMappedFromHub
    ? deliverMappedFromHub(slot, match)
    : deliverMatch(slot, changetype<Match>(match), queues, queuesLength, origin);
  source.isOfFarLeaf = 0;
  setRowsOfFarLeaf(0);
  source.isReturned = 0;
  source.skipsHub = 0;
  source.reroutedTo = null;
  message.displayLength = 0;
  message.wrapped = 0;
  return receivers + returned;
}

/**
 * Checks for recent interest in the reply subject, since a requester behind a leaf node may also
 * have just subscribed.
 */
function checkReplyInterestFrom(slot: Slot): void {
  message.wrapsReply = 0;
  const isNear = slot.kind == KIND_LEAF || slot.kind == KIND_HUB;
  if (isNear && hasGateways() && !isWrapped(message.reply, message.replyLength)) {
    checkReplyInterest();
  }
}

/**
 * Handles a response with a gateway prefix. On the requester's server it continues like a local
 * publish.
 */
function takeWrappedResponse(slot: Slot): u32 {
  if (takeWrapped(slot) == PASSED_ON || (mutingCount != 0 && isMuted())) {
    return 0;
  }
  unwrapReply();
  splitReply();
  if (message.account.logsTraffic != 0) {
    logArrived(isOfMesh(slot));
  }
  rememberReply();
  if (
    slot.kind == KIND_ROUTE &&
    (matchesLinkOr(slot, 0) || hasStandby(message.subject, message.subjectLength))
  ) {
    // The requester may have reconnected to the server that has passed the response on.
    message.origin = null;
  }
  compose();
  const receivers = route(true);
  message.displayLength = 0;
  message.wrapped = 0;
  return receivers;
}

/** Like `deliverFromLink`, for a message whose parts are staged, with CRLF after the payload. */
export function publishFromLink(
  index: u32,
  account: Account,
  subject: usize,
  subjectLength: u32,
  reply: usize,
  replyLength: u32,
  queues: usize,
  queuesLength: u32,
  cluster: usize,
  clusterLength: u32,
  payload: usize,
  headerLength: u32,
  payloadLength: u32,
  isMappedFromHub: u32,
): u32 {
  const slot = slotAt(index);
  beginInternal(account, slot, cursor.nowMillis);
  message.subject = subject;
  message.subjectLength = subjectLength;
  message.reply = reply;
  message.replyLength = replyLength;
  message.payload = payload;
  message.headerLength = headerLength;
  message.payloadLength = payloadLength;
  const receivers = deliverFromLink(
    slot,
    queues,
    queuesLength,
    cluster,
    clusterLength,
    isMappedFromHub != 0,
  );
  if (cursor.internalStall == 0) {
    cursor.internalStall = message.stalledBy;
  }
  return receivers;
}
