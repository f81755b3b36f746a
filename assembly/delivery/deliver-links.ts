// Delivers a message that came from a link or matches a link's interest, following the rules in
// hops.ts. One member of each queue group receives it, preferably a nearby one. Each link is sent
// the message once, with the names of all groups it was chosen for.

import { isOverMaxPending } from "../connection/outbox";
import {
  carrierOf,
  FLAG_OPEN,
  LINK_IS_ISOLATED,
  LINK_IS_NATS_SERVER,
  Slot,
  slotAt,
} from "../connection/slot";
import { alloc, free } from "../memory/arena";
import { Account, countOnLink } from "../subject/account";
import { primaryOf, removeSpent } from "../subject/interest";
import { advertisePending } from "../subject/interest-feed";
import { isOfCluster } from "../subject/interest-weight";
import { clearCollector, collector, matchGroups, matchItems, releaseMatch } from "../subject/match";
import { QueueName, queueBytes } from "../subject/queue-name";
import { Extension, writeDisplaySubject } from "../subject/shadow";
import { Match } from "../subject/subject-table";
import {
  SUB_FILTERS_DENIED,
  SUB_GATE,
  SUB_LINK,
  SUB_OBSERVER,
  SUB_SHADOW,
  Subscription,
} from "../subject/subscription";
import {
  deliverTo,
  fitsDisplaySubject,
  isAvoided,
  isDeniedToSlot,
  nextRandom,
  stallLimit,
} from "./deliver-one";
import {
  endHeld,
  held,
  isHeldForLeaf,
  isHoldGroup,
  isMoveGate,
  isWithheld,
  leafLinkSendsKeys,
  offerToGate,
} from "./holds";
import { KIND_CLIENT, KIND_GATEWAY, KIND_HUB, KIND_LEAF, KIND_ROUTE, mayForward } from "./hops";
import { noteSent, wasAskedFor } from "./link-answers";
import { beginFrame, endFrame, putHoldNames, putQueue, putReply, writtenWhole } from "./link-frame";
import { displayPrefix, message } from "./message";
import { reportForwarded } from "./observers";
import { isRecording, recordReceiver } from "./receivers";
import { beginRenaming, endRenaming } from "./renamed-accounts";
import { source } from "./source";
import { isForStandby, isStandby } from "./standby";
import { beginHop, endHop, isFollowed, isForLinksOnly } from "./traced-links";
import { isForStreams } from "./traffic-log";

/** `$IMPORT.` as a little-endian word: the prefix of import groups. */
const IMPORT_GROUP: u64 = 0x2e54524f504d4924;

/**
 * The origin `$REROUTED`. It marks a routed message that is passed on because no queue member here
 * took it. The next server has already served its plain subscribers, and does not pass the message
 * on again, so it cannot circle between servers.
 */
export const rerouted: QueueName = changetype<QueueName>(memory.data(offsetof<QueueName>() + 9));
rerouted.length = 9;
store<u8>(queueBytes(rerouted), 36);
store<u64>(queueBytes(rerouted), 0x444554554f524552, 1);

/**
 * `$NOLEAF` and a space. As the first queue group of a rerouted message, it says that an isolated
 * leaf node may get the message.
 */
export const NO_LEAF: u64 = 0x204641454c4f4e24;
const noLeaf: QueueName = changetype<QueueName>(memory.data(offsetof<QueueName>() + 8));
noLeaf.length = 7;
store<u64>(queueBytes(noLeaf), NO_LEAF);

/**
 * The origin `$HUB`. It marks a request that this server mapped for its leaf cluster. The request
 * may reach the next server before the interest in its reply does, which travels over that server's
 * own link to the hub.
 */
export const mappedRequest: QueueName = changetype<QueueName>(
  memory.data(offsetof<QueueName>() + 4),
);
mappedRequest.length = 4;
store<u32>(queueBytes(mappedRequest), 0x42554824);

/**
 * The origin `$TOP`. It marks a response that returns to the server which mapped the request, for
 * the hub only.
 */
export const returnedResponse: QueueName = changetype<QueueName>(
  memory.data(offsetof<QueueName>() + 4),
);
returnedResponse.length = 4;
store<u32>(queueBytes(returnedResponse), 0x504f5424);

/** Whether the server behind this route gets its own copy from the hub, and changes that itself. */
function hasOwnCopy(slot: Slot): bool {
  const hub = source.hub;
  return (
    hub != null &&
    slot.kind == KIND_ROUTE &&
    (hub.importGroup == null || (slot.linkFlags & LINK_IS_NATS_SERVER) != 0)
  );
}

function choose(subscription: Subscription): bool {
  if (source.chosenCount == source.capacity) {
    const capacity: u32 = source.capacity == 0 ? 64 : source.capacity << 1;
    const chosen = alloc(4 * <usize>capacity);
    if (chosen == 0) {
      return false;
    }
    if (source.capacity != 0) {
      memory.copy(chosen, source.chosen, 4 * <usize>source.capacity);
      free(source.chosen, 4 * <usize>source.capacity);
    }
    source.chosen = chosen;
    source.capacity = capacity;
  }
  store<u32>(
    source.chosen + ((<usize>source.chosenCount) << 2),
    <u32>changetype<usize>(subscription),
  );
  source.chosenCount++;
  return true;
}

export function chosenAt(index: u32): Subscription {
  return changetype<Subscription>(<usize>load<u32>(source.chosen + ((<usize>index) << 2)));
}

/** Returns the leaf node cluster that a route's interest represents, or null. */
function clusterOf(subscription: Subscription): QueueName | null {
  return subscription.extension == 0
    ? null
    : changetype<Extension>(<usize>subscription.extension).cluster;
}

/** Whether delivery to this subscription would return the message to its origin cluster. */
function returnsToOrigin(subscription: Subscription, slot: Slot): bool {
  const cluster = source.cluster;
  return (
    cluster != null &&
    (clusterOf(subscription) == cluster || isOfCluster(subscription.flags, slot, cluster))
  );
}

function isOfLeaf(): bool {
  const origin = message.origin;
  return source.isOfFarLeaf != 0 || (origin != null && origin.kind == KIND_LEAF);
}

/**
 * Gives the message the subject that it has in the importing account. False if that is too long.
 */
function renameFor(shadow: Subscription): bool {
  const extension = changetype<Extension>(<usize>shadow.extension);
  if (extension.show == 0) {
    return true;
  }
  if (!fitsDisplaySubject(extension)) {
    return false;
  }
  message.subjectLength = writeDisplaySubject(
    extension,
    message.subject,
    message.subjectLength,
    displayPrefix,
  );
  message.subject = displayPrefix;
  message.isAsWritten = 0;
  return true;
}

function isDenied(slot: Slot): bool {
  return isDeniedToSlot(slot, message.subject, message.subjectLength) && !wasAskedFor(slot);
}

/** A link's permissions apply to the subject in its own account. */
function isDeniedToShadow(shadow: Subscription, slot: Slot): bool {
  const subject = message.subject;
  const subjectLength = message.subjectLength;
  const isKeptOut = !renameFor(shadow) || isDenied(slot);
  message.subject = subject;
  message.subjectLength = subjectLength;
  return isKeptOut;
}

/**
 * Whether the subscription is a hub's interest in this account, and not the shadow of its interest
 * in another.
 */
export function isOfHub(subscription: Subscription): bool {
  const slot = subscription.slot;
  return slot != null && slot.kind == KIND_HUB && !(subscription.flags & SUB_SHADOW);
}

export function isOfMesh(slot: Slot): bool {
  return slot.kind == KIND_ROUTE || slot.kind == KIND_GATEWAY;
}

/** Whether a frame on this link carries the keys of the current message. */
function getsKeys(slot: Slot): bool {
  return isOfMesh(slot) || isHeldForLeaf(slot);
}

/** Whether the keys in a frame from this link count. */
export function sendsKeys(slot: Slot): bool {
  return isOfMesh(slot) || leafLinkSendsKeys(slot);
}

function mayHave(subscription: Subscription, slot: Slot): bool {
  if (held.isReleased != 0 && (held.isLocal != 0 || !getsKeys(slot))) {
    return false;
  }
  if (!(slot.flags & FLAG_OPEN) || slot == message.origin || returnsToOrigin(subscription, slot)) {
    return false;
  }
  const isShadow = (subscription.flags & SUB_SHADOW) != 0;
  if (hasOwnCopy(slot) || (slot.linkFlags & LINK_IS_ISOLATED && !isShadow && isOfLeaf())) {
    return false;
  }
  if (
    subscription.flags & SUB_FILTERS_DENIED &&
    (isShadow ? isDeniedToShadow(subscription, slot) : isDenied(slot))
  ) {
    return false;
  }
  if ((source.isReturned | source.skipsHub) != 0 && isOfHub(subscription)) {
    return source.isReturned != 0;
  }
  return source.isReturned == 0 && mayForward(source.kind, slot.kind);
}

const NEVER: u32 = 0;
/** The rank of another server in the cluster, used when the intended member is gone. */
const REROUTE_CHOICE: u32 = 3;
/** The rank of gateways. Only the nearest one is tried. */
const FAR_CHOICE: u32 = 4;
/** The rank of avoided clients, which are about to be disconnected but still work. */
const LEAVING_CHOICE: u32 = 5;
/** The rank of avoided links. */
const SILENT_CHOICE: u32 = 6;
/** The rank of a reroute that the next server may drop: see `mayBeDropped`. */
const UNSAFE_CHOICE: u32 = 7;
/**
 * The rank of a reroute to a nats-server, which delivers the message to its plain subscribers
 * again.
 */
const LAST_CHOICE: u32 = 8;

function hasPlainInterest(match: Match, slot: Slot): bool {
  for (let index: u32 = 0; index < match.plain; index++) {
    if (memberAt(matchItems(match), index).slot == slot) {
      return true;
    }
  }
  return false;
}

/**
 * Whether the member needs a reroute to a leaf cluster that also has plain interest behind the same
 * route. The next server does not send a rerouted message on a link with plain interest.
 */
function mayBeDropped(match: Match, member: Subscription): bool {
  const slot = member.slot;
  if (source.kind != KIND_ROUTE || slot == null || slot.kind != KIND_ROUTE) {
    return false;
  }
  const cluster = clusterOf(member);
  for (let index: u32 = 0; cluster != null && index < match.plain; index++) {
    const plain = memberAt(matchItems(match), index);
    if (plain.slot == slot && clusterOf(plain) == cluster) {
      return true;
    }
  }
  return false;
}

/** Whether the member has this rank. The usual ranks, 1 and 2, never search the plain interest. */
function hasChoice(match: Match, member: Subscription, choice: u32): bool {
  const own = choiceOf(member);
  if (own < REROUTE_CHOICE || own > choice || !mayBeDropped(match, member)) {
    return own == choice;
  }
  return choice == max(own, UNSAFE_CHOICE);
}

/** Returns the rank of a queue group member: 1 is tried first, and NEVER is not tried. */
function choiceOf(subscription: Subscription): u32 {
  const choice = usualChoiceOf(subscription);
  if (choice == NEVER || !isAvoided(subscription)) {
    return choice;
  }
  return max(choice, subscription.flags & SUB_LINK ? SILENT_CHOICE : LEAVING_CHOICE);
}

function usualChoiceOf(subscription: Subscription): u32 {
  const slot = subscription.slot;
  if (!(subscription.flags & SUB_LINK) || slot == null) {
    return 1;
  }
  const reroutedTo = source.reroutedTo;
  if (reroutedTo != null && (slot.kind == KIND_ROUTE || hasPlainInterest(reroutedTo, slot))) {
    // A second frame would reach the plain subscribers behind the link again.
    return NEVER;
  }
  if (source.kind == KIND_ROUTE && slot.kind == KIND_ROUTE) {
    // The intended member is gone. Another server, including the sender, may have one.
    if (!(slot.flags & FLAG_OPEN) || returnsToOrigin(subscription, slot)) {
      return NEVER;
    }
    return slot.linkFlags & LINK_IS_NATS_SERVER ? LAST_CHOICE : REROUTE_CHOICE;
  }
  if (!mayHave(subscription, slot)) {
    return NEVER;
  }
  if (slot.kind == KIND_GATEWAY) {
    return FAR_CHOICE;
  }
  return slot.kind == KIND_ROUTE && clusterOf(subscription) == null ? 1 : 2;
}

/** Returns the number of queue group members that the subscription represents. */
function weightOf(subscription: Subscription): u32 {
  return subscription.flags & SUB_LINK ? max(subscription.max, 1) : 1;
}

function memberAt(items: usize, index: u32): Subscription {
  return changetype<Subscription>(<usize>load<u32>(items + ((<usize>index) << 2)));
}

/** An import group always uses its oldest member, so that a publisher's messages stay in order. */
function isImportGroup(name: QueueName | null): bool {
  return name != null && name.length > 8 && load<u64>(queueBytes(name)) == IMPORT_GROUP;
}

/**
 * `_midge_m` and `qtt_`: the prefix of the groups that capture messages for persistent MQTT
 * sessions.
 */
const SESSION_GROUP_START: u64 = 0x6d5f656764696d5f;
const SESSION_GROUP_END: u32 = 0x5f747471;

function isSessionGroup(name: QueueName | null): bool {
  return (
    name != null &&
    name.length > 12 &&
    load<u64>(queueBytes(name)) == SESSION_GROUP_START &&
    load<u32>(queueBytes(name), 8) == SESSION_GROUP_END
  );
}

/**
 * Chooses the link with the lowest slot. It is the same for all subjects, so one server stores a
 * publisher's messages, in order.
 */
function deliverToFirstLink(match: Match, items: usize, start: u32, count: u32, choice: u32): bool {
  let first: Subscription | null = null;
  let lowest: u32 = u32.MAX_VALUE;
  for (let index = start; index < start + count; index++) {
    const member = memberAt(items, index);
    const slot = member.slot;
    if (
      slot != null &&
      member.flags & SUB_LINK &&
      slot.index < lowest &&
      hasChoice(match, member, choice)
    ) {
      first = member;
      lowest = slot.index;
    }
  }
  return first != null && choose(first);
}

/**
 * Tries the members of one rank in turn, starting at a random one chosen in proportion to its
 * weight.
 */
function deliverToChoice(match: Match, items: usize, start: u32, count: u32, choice: u32): bool {
  let total: u64 = 0;
  for (let index = start; index < start + count; index++) {
    const member = memberAt(items, index);
    total += hasChoice(match, member, choice) ? weightOf(member) : 0;
  }
  if (total == 0) {
    return false;
  }
  if (
    isSessionGroup(memberAt(items, start).queue) &&
    deliverToFirstLink(match, items, start, count, choice)
  ) {
    return true;
  }
  let left: u64 =
    total == 1 || isImportGroup(memberAt(items, start).queue) ? 0 : <u64>nextRandom() % total;
  let first = start;
  while (true) {
    const member = memberAt(items, first);
    const weight: u64 = hasChoice(match, member, choice) ? weightOf(member) : 0;
    if (left < weight) {
      break;
    }
    left -= weight;
    first++;
  }
  for (let tried: u32 = 0; tried < count; tried++) {
    const member = memberAt(items, start + ((first - start + tried) % count));
    if (hasChoice(match, member, choice) && offer(member)) {
      return true;
    }
  }
  return false;
}

function deliverHere(subscription: Subscription): bool {
  if (
    subscription.flags & (SUB_GATE | SUB_OBSERVER) ||
    (held.count != 0 && isWithheld(subscription))
  ) {
    return false;
  }
  return source.isReturned == 0 && (isForLinksOnly() || deliverTo(subscription));
}

function offer(subscription: Subscription): bool {
  return subscription.flags & SUB_LINK ? choose(subscription) : deliverHere(subscription);
}

/**
 * Whether all members of a queue group are behind hubs. The server that returned the response has
 * served every other group.
 */
function isOnlyAtHub(items: usize, start: u32, count: u32): bool {
  for (let index = start; index < start + count; index++) {
    if (!isOfHub(memberAt(items, index))) {
      return false;
    }
  }
  return true;
}

/**
 * Whether this queue group receives the message. A link names the groups; a local publish goes to
 * all of them.
 */
export function isNamed(items: usize, start: u32): bool {
  if (source.kind == KIND_CLIENT) {
    return true;
  }
  const name = memberAt(items, start).queue;
  return name != null && name.namedBy == source.count;
}

function isForGroup(match: Match, items: usize, start: u32, count: u32): bool {
  if (held.isReleased != 0 || isHoldGroup(memberAt(items, start).queue)) {
    return false;
  }
  const isChosen =
    source.isReturned != 0 ? isOnlyAtHub(items, start, count) : isNamed(items, start);
  const member = memberAt(items, start);
  return isStandby(member) && (isChosen || source.reroutedTo == null)
    ? isForStandby(match, member, source.kind, isChosen)
    : isChosen;
}

function deliverFar(items: usize, start: u32, count: u32): bool {
  let nearest: Subscription | null = null;
  let distance: u32 = u32.MAX_VALUE;
  for (let index = start; index < start + count; index++) {
    const member = memberAt(items, index);
    const slot = member.slot;
    if (
      slot != null &&
      choiceOf(member) == FAR_CHOICE &&
      (nearest == null || slot.distance < distance)
    ) {
      nearest = member;
      distance = slot.distance;
    }
  }
  return nearest != null && choose(nearest);
}

/** `_midge_`, the prefix of the server's own queue groups. */
const OWN_GROUP: u64 = 0x5f656764696d5f;
const SEVEN_BYTES: u64 = 0xffffffffffffff;
/** `_sys_`, the queue group of direct gets. */
const RESERVED_GROUP: u64 = 0x5f7379735f;
const FIVE_BYTES: u64 = 0xffffffffff;

function isOwnGroup(name: QueueName): bool {
  const bytes = load<u64>(queueBytes(name));
  return name.length == 5
    ? (bytes & FIVE_BYTES) == RESERVED_GROUP
    : name.length >= 8 && (bytes & SEVEN_BYTES) == OWN_GROUP;
}

/**
 * The server's own groups only pick a server to act on a message. Picking this one saves a hop and
 * keeps messages in order.
 */
export function deliverToOwnGroup(items: usize, start: u32, count: u32): bool {
  const name = memberAt(items, start).queue;
  if (name == null || !isOwnGroup(name)) {
    return false;
  }
  for (let index = start; index < start + count; index++) {
    const member = memberAt(items, index);
    if (member.slot == null && offer(member)) {
      return true;
    }
  }
  return false;
}

function deliverToGroup(match: Match, items: usize, start: u32, count: u32): bool {
  if (deliverToOwnGroup(items, start, count)) {
    return true;
  }
  for (let choice: u32 = 1; choice <= LAST_CHOICE; choice++) {
    if (
      choice == FAR_CHOICE
        ? deliverFar(items, start, count)
        : deliverToChoice(match, items, start, count, choice)
    ) {
      return true;
    }
  }
  return false;
}

/**
 * A link gets one frame per message, or one per stream import that brings the message into its
 * account.
 */
function sharesFrame(one: Subscription, other: Subscription): bool {
  const slot = one.slot;
  const second = other.slot;
  if (slot == second || slot == null || second == null) {
    return slot == second && (!(one.flags & SUB_SHADOW) || one.sid == other.sid);
  }
  // A link that moves and its successor are diverted to the same backlog.
  return (
    slot.divertedTo != 0 &&
    slot.divertedTo == second.divertedTo &&
    !((one.flags | other.flags) & SUB_SHADOW)
  );
}

/** The origin that the frame names, if the link is a route that takes origins. */
function originFor(slot: Slot): QueueName | null {
  if (source.kind == KIND_ROUTE) {
    return slot.linkFlags & LINK_IS_NATS_SERVER ? null : rerouted;
  }
  // The server publishes a request for its JetStream domain again, in the name of the link.
  const origin = message.origin;
  const isForDomain = origin != null && origin.kind == KIND_HUB && source.kind == KIND_CLIENT;
  const hub = isForDomain ? origin : source.hub;
  if (hub != null && message.replyLength > 0 && hub.account == message.account) {
    return mappedRequest;
  }
  return source.kind == KIND_LEAF || source.kind == KIND_HUB ? source.cluster : null;
}

/** Writes the frame for the chosen subscription at `first` and all that share it. */
function sendTo(slot: Slot, first: u32): bool {
  const leader = chosenAt(first);
  const origin = originFor(slot);
  let queues = 0;
  let queue: QueueName | null = null;
  for (let index = first; index < source.chosenCount; index++) {
    const subscription = chosenAt(index);
    if (subscription.queue != null && sharesFrame(subscription, leader)) {
      queue = subscription.queue;
      queues++;
    }
  }
  const namesHolds = held.count != 0 && getsKeys(slot);
  const namesNoLeaf = origin == rerouted && slot.kind == KIND_ROUTE && queues > 0 && !isOfLeaf();
  if (queues < 2 && !namesHolds && !namesNoLeaf && writtenWhole(slot, origin, queue)) {
    return true;
  }
  if (!beginFrame(slot, origin)) {
    return false;
  }
  putReply(slot, queues > 0 || namesHolds);
  if (namesNoLeaf) {
    putQueue(slot, noLeaf);
  }
  if (namesHolds) {
    putHoldNames(slot);
  }
  for (let index = first; index < source.chosenCount; index++) {
    const subscription = chosenAt(index);
    const named = subscription.queue;
    if (named != null && sharesFrame(subscription, leader)) {
      putQueue(slot, named);
    }
  }
  return endFrame(slot, origin);
}

function isFirstOfFrame(subscription: Subscription, index: u32): bool {
  for (let earlier: u32 = 0; earlier < index; earlier++) {
    if (sharesFrame(chosenAt(earlier), subscription)) {
      return false;
    }
  }
  return true;
}

function countSent(subscription: Subscription, slot: Slot, account: Account): void {
  const payload: u64 = message.payloadLength;
  subscription.delivered++;
  slot.outMessages++;
  slot.outBytes += payload;
  if (isRecording) {
    recordReceiver(slot);
  }
  noteSent(slot);
  account.outMessages++;
  account.outBytes += payload;
  countOnLink(account, slot.kind, true, payload);
  if (slot.pending > stallLimit() && slot.pending > slot.ceiling && message.stalledBy == 0) {
    message.stalledBy = slot.index;
  }
  if (isOverMaxPending(slot)) {
    noteFullLink(slot);
  }
}

let fullLink: u32 = 0;

function noteFullLink(slot: Slot): void {
  const origin = message.origin;
  if (
    origin != null &&
    origin.kind != KIND_CLIENT &&
    (fullLink == 0 || slotAt(fullLink).pending < slot.pending)
  ) {
    fullLink = slot.index;
  }
}

/**
 * Returns the fullest link above max_pending that another link's message was forwarded to since the
 * previous call, or 0.
 */
export function takeFullLink(): u32 {
  const index = fullLink;
  fullLink = 0;
  return index;
}

function sendRenamed(slot: Slot, first: u32): bool {
  beginRenaming(slot);
  const isSent = sendTo(slot, first);
  endRenaming();
  return isSent;
}

function sendOneTo(slot: Slot, first: u32): bool {
  if (!isFollowed()) {
    return sendRenamed(slot, first);
  }
  const isSent = beginHop(slot) && sendRenamed(slot, first);
  endHop();
  return isSent;
}

function sendImported(shadow: Subscription, slot: Slot, index: u32): bool {
  const subject = message.subject;
  const subjectLength = message.subjectLength;
  const isSent = renameFor(shadow) && sendOneTo(slot, index);
  if (isSent) {
    countSent(primaryOf(shadow), slot, slot.account);
  }
  message.subject = subject;
  message.subjectLength = subjectLength;
  return isSent;
}

/** Returns the number of frames written. */
function sendToChosen(): u32 {
  let sent: u32 = 0;
  for (let index: u32 = 0; index < source.chosenCount; index++) {
    const subscription = chosenAt(index);
    const slot = subscription.slot;
    if (slot == null || !isFirstOfFrame(subscription, index)) {
      continue;
    }
    if (subscription.flags & SUB_SHADOW) {
      sent += sendImported(subscription, slot, index) ? 1 : 0;
      continue;
    }
    const carrier = carrierOf(slot, message.account);
    if (sendOneTo(carrier, index)) {
      countSent(subscription, carrier, message.account);
      sent++;
    }
  }
  return sent;
}

/** Returns how many members on this server got the message. */
function deliverToGroups(match: Match): u32 {
  const items = matchItems(match);
  let receivers: u32 = 0;
  const groups = matchGroups(match);
  for (let group: u32 = 0; group < match.groups; group++) {
    const groupEntry = groups + ((<usize>group) << 3);
    const start = load<u32>(groupEntry);
    const count = load<u32>(groupEntry, 4);
    const before = source.chosenCount;
    if (isForGroup(match, items, start, count) && deliverToGroup(match, items, start, count)) {
      receivers += source.chosenCount == before ? 1 : 0;
    }
  }
  return receivers;
}

/** Returns how many gates took the message. */
function offerToGates(items: usize, plain: u32, areOfMoves: bool): u32 {
  let taken: u32 = 0;
  for (let index: u32 = 0; index < plain && source.isReturned == 0 && !isForLinksOnly(); index++) {
    const subscription = memberAt(items, index);
    taken +=
      subscription.flags & SUB_GATE &&
      isMoveGate(subscription) == areOfMoves &&
      offerToGate(subscription, source.kind)
        ? 1
        : 0;
  }
  return taken;
}

/**
 * Like `deliver`, for a message from a link or a match that includes links. Returns how many
 * receivers and links got it.
 */
export function deliverWithLinks(match: Match): u32 {
  const items = matchItems(match);
  if (match.links & SUB_LINK) {
    // A subscription that was made before the message may be meant for its response, or for its
    // trace events.
    advertisePending();
  }
  message.number++;
  clearCollector();
  source.chosenCount = 0;
  const plain: u32 = source.reroutedTo == null ? match.plain : 0;
  let receivers: u32 =
    match.links & SUB_GATE
      ? offerToGates(items, plain, true) + offerToGates(items, plain, false)
      : 0;
  for (let index: u32 = 0; index < plain; index++) {
    const subscription = memberAt(items, index);
    const slot = subscription.slot;
    if (!(subscription.flags & SUB_LINK) || slot == null) {
      receivers += deliverHere(subscription) ? 1 : 0;
    } else if (mayHave(subscription, slot)) {
      choose(subscription);
    }
  }
  if (match.groups > 0) {
    receivers += deliverToGroups(match);
  }
  receivers += sendToChosen();
  if (message.account.logsTraffic != 0 || isForStreams()) {
    reportForwarded(match, source.kind, source.chosen, source.chosenCount);
  }
  if (held.count != 0) {
    endHeld();
  }
  if (collector.count > 0) {
    removeSpent(match);
  }
  releaseMatch(changetype<usize>(match));
  return receivers;
}
