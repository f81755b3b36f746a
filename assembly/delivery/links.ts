// What links do in the fabric: a slot becomes one, tells what the other side wants, and hands over messages that name their
// account themselves.

import { Slot, slotAt } from "../connection/slot";
import { equalBytes } from "../memory/copy";
import { cursor } from "../protocol/op";
import { isWhitespace } from "../protocol/scan";
import { Account } from "../subject/account";
import { beginWalk } from "../subject/initial-interest";
import { beginAdvertising, endAdvertising } from "../subject/link-advertising";
import { clearCollector, collect, collector, findMatch } from "../subject/match";
import { isAcknowledgement } from "../subject/prefix-match";
import {
  findQueueName,
  giveQueueName,
  QueueName,
  queueBytes,
  takeQueueName,
} from "../subject/queue-name";
import { Match } from "../subject/subject-table";
import { deliver } from "./deliver";
import {
  beginChangedFromHub,
  chosenAt,
  deliverWithLinks,
  endSource,
  mappedRequest,
  rerouted,
  returnedResponse,
  source,
} from "./deliver-links";
import { countIn } from "./fast-publish";
import { isForged } from "./forged-replies";
import {
  checkReplyInterest,
  forgetPeer,
  PASSED_ON,
  rememberForHub,
  rememberReply,
  returnToHub,
  setPeer,
  takeWrapped,
  unwrapReply,
} from "./gateway-replies";
import { hasGateways, isWrapped } from "./gateway-wrap";
import { KIND_CLIENT, KIND_HUB, KIND_LEAF, KIND_ROUTE } from "./hops";
import { noteAsked } from "./link-answers";
import { compose, message } from "./message";
import { beginInternal, route } from "./publish";
import { follow, unfollow } from "./traced-links";

const DOT: u8 = 46;
const AT: u8 = 64;
/** An acknowledgement subject has so many dots before what may follow behind an `@`. */
const ACK_DOTS: u32 = 8;

function nameOf(start: usize, length: u32): QueueName | null {
  return length == 0 ? null : takeQueueName(start, length);
}

/** The slot has no subscriptions yet. What it is told of ends until `tell` is called. */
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

/** The link is told who listens, of one in `shares` accounts if it is told of all; first by tellMore what stands there. */
export function tell(index: u32, share: u32, shares: u32): void {
  const slot = slotAt(index);
  beginAdvertising(slot, share, shares);
  beginWalk(slot);
}

/** Answers across gateways find the other side by this hash, of its server's id or its cluster's name. */
export function namePeer(index: u32, hash: usize, length: u32): void {
  setPeer(slotAt(index), hash, length);
}

/** Sets the queue group in which the hub is told of service imports and mappings. Length 0: they are plain interest. */
export function nameImportGroup(index: u32, name: usize, length: u32): void {
  const slot = slotAt(index);
  const before = slot.importGroup;
  if (before != null) {
    giveQueueName(before);
  }
  slot.importGroup = nameOf(name, length);
}

/** Among several clusters with members of a queue group the nearest gets the message. */
export function setDistance(index: u32, microseconds: u32): void {
  slotAt(index).distance = microseconds;
}

/** The slot is about to be closed, or another kind of link. */
export function leaveLinks(slot: Slot): void {
  endAdvertising(slot);
  forgetPeer(slot);
  nameImportGroup(slot.index, 0, 0);
  const cluster = slot.cluster;
  if (cluster != null) {
    giveQueueName(cluster);
    slot.cluster = null;
  }
}

/** The next message is traced: links get this staged header block, ended by a number from `hops` on. */
export function followMessage(block: usize, length: u32, hops: u32, isOnly: u32): void {
  source.chosenCount = 0;
  follow(block, length, hops, isOnly);
}

/** It was published: collects the interest by which links were chosen, and gives how much that is. */
export function leaveMessage(): u32 {
  unfollow();
  clearCollector();
  for (let index: u32 = 0; index < source.chosenCount; index++) {
    collect(<u32>changetype<usize>(chosenAt(index)));
  }
  return collector.count;
}

/** What links call the account. */
export function nameAccount(account: Account, name: usize, length: u32): void {
  const before = account.name;
  if (before != null) {
    before.account = null;
    giveQueueName(before);
  }
  const named = nameOf(name, length);
  if (named != null) {
    named.account = account;
  }
  account.name = named;
  account.nameHash = hashOfName(name, length);
}

/** FNV-1a: servers of a cluster spread accounts over their connections by it. */
function hashOfName(name: usize, length: u32): u32 {
  let hash: u32 = 0x811c9dc5;
  for (let offset: u32 = 0; offset < length; offset++) {
    hash = (hash ^ load<u8>(name + offset)) * 0x01000193;
  }
  return hash;
}

/** The account has links of its own: those that are told of all are not told of it. */
export function setApart(account: Account, hasDedicatedRoute: u32): void {
  account.hasDedicatedRoute = hasDedicatedRoute;
}

/** Marks the groups that the message names, with blanks between them. */
function markQueues(start: usize, length: usize): void {
  const end = start + length;
  let place = start;
  while (place < end) {
    let stop = place;
    while (stop < end && !isWhitespace(load<u8>(stop))) {
      stop++;
    }
    const name = findQueueName(place, stop - place);
    if (name != null) {
      name.namedBy = source.count;
    }
    place = stop + 1;
  }
}

/** `$JS.ACK.S.C.1.2.3.4.5@subject`: clients are shown the subject behind the `@`, and the reply without it. */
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
      message.shown = start + offset + 1;
      message.shownLength = length - offset - 1;
      return;
    }
  }
}

/** `message` has come whole from this link; `cluster` is told by routes, where it came from a leaf node there. */
export function deliverMatch(
  slot: Slot,
  match: Match,
  queues: usize,
  queuesLength: usize,
  cluster: QueueName | null,
): u32 {
  source.kind = slot.kind;
  source.count++;
  source.cluster = slot.kind == KIND_LEAF || slot.kind == KIND_HUB ? slot.cluster : cluster;
  markQueues(queues, queuesLength);
  const isSimple = match.links == 0 && source.reroutedTo == null && source.isReturned == 0;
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

/** `message` came from this link, its parts and account are filled in. Gives how many receivers and links got it. */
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
  if (isForged(message.subject, message.subjectLength, message.reply, message.replyLength)) {
    return 0;
  }
  if (isWrapped(message.subject, message.subjectLength)) {
    return takeAnswer(slot);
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
  }
  const receivers = isMappedFromHub
    ? deliverMappedFromHub(slot, match)
    : deliverMatch(slot, changetype<Match>(match), queues, queuesLength, origin);
  source.isOfFarLeaf = 0;
  source.isReturned = 0;
  source.skipsHub = 0;
  source.reroutedTo = null;
  message.shownLength = 0;
  message.wrapped = 0;
  return receivers + returned;
}

/** Who asks behind a leaf node may have begun to listen lately, too. */
function checkReplyInterestFrom(slot: Slot): void {
  message.wrapsReply = 0;
  const isNear = slot.kind == KIND_LEAF || slot.kind == KIND_HUB;
  if (isNear && hasGateways() && !isWrapped(message.reply, message.replyLength)) {
    checkReplyInterest();
  }
}

/** An answer that comes back across a gateway: where it was asked for, it goes on as if it were published there. */
function takeAnswer(slot: Slot): u32 {
  if (takeWrapped(slot) == PASSED_ON) {
    return 0;
  }
  unwrapReply();
  splitReply();
  rememberReply();
  compose();
  const receivers = route();
  message.shownLength = 0;
  message.wrapped = 0;
  return receivers;
}

/** All parts are staged, CRLF behind the payload. Gives what deliverFromLink gives. */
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
