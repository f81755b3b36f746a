// Implements the general publish path: the checks in order, matching, delivery, and the 503 status
// if there was no receiver.

import { append, hasRoom, noteAppended } from "../connection/outbox";
import {
  FLAG_HEADERS,
  FLAG_NO_RESPONDERS,
  FLAG_SYSTEM,
  FLAG_VERBOSE,
  Slot,
} from "../connection/slot";
import { writeDecimal } from "../memory/copy";
import {
  cursor,
  OP_MAPPED,
  OP_PUBLISH_DENIED,
  OP_REPLY_DENIED,
  OP_TRACED,
  OUTCOME_NEXT,
  OUTCOME_OP,
  op,
  setOp,
} from "../protocol/op";
import { Account } from "../subject/account";
import { noteSpent, removeSpent } from "../subject/interest";
import {
  clearCollector,
  findListeners,
  findMatch,
  matchItems,
  releaseMatch,
} from "../subject/match";
import { contains, mayPublish } from "../subject/permission";
import { PatternSet } from "../subject/permission-set";
import { isAcknowledgement } from "../subject/prefix-match";
import { Match } from "../subject/subject-table";
import { SUB_SHADOW, Subscription, sidBytes } from "../subject/subscription";
import { deliver } from "./deliver";
import { deliverWithLinks } from "./deliver-links";
import { checkReplyInterest, respondByGateway, returnToHub } from "./gateway-replies";
import { hasGateways } from "./gateway-wrap";
import { held } from "./holds";
import { compose, displayPrefix, message } from "./message";
import { source } from "./source";

// Reserved subject prefixes as little-endian words.
const R_REPLY: u32 = 0x2e5f525f; // _R_.
const GATEWAY_REPLY: u32 = 0x5f52475f; // _GR_
const OLD_GATEWAY_REPLY: u32 = 0x2e524724; // $GR.
const RAFT: u32 = 0x47524e24; // $NRG
const STREAMS: u32 = 0x2e534a24; // $JS.
const CLUSTER_START: u32 = 0x44494d24; // $MID
const CLUSTER_END: u32 = 0x2e454744; // DGE., from the fourth byte
const DOT: u8 = 46;

const okText: usize = memory.data<u8>([43, 79, 75, 13, 10]);

/**
 * Appends a short control line even above the pending limit, in which case the slot is marked as
 * overflowed.
 */
export function writeControl(slot: Slot, text: usize, length: usize): void {
  const isWritten = append(slot, text, length);
  noteAppended(slot, isWritten ? length : 0);
}

export function writeOk(slot: Slot): void {
  if (slot.flags & FLAG_VERBOSE) {
    writeControl(slot, okText, 5);
  }
}

function isGatewaySubject(start: usize, length: usize): bool {
  if (length > 5 && load<u32>(start) == GATEWAY_REPLY && load<u8>(start, 4) == DOT) {
    return true;
  }
  return length > 4 && load<u32>(start) == OLD_GATEWAY_REPLY;
}

/**
 * Whether the subject is one of those on which the servers of a JetStream cluster exchange Raft
 * frames and requests.
 */
function isClusterSubject(start: usize, length: usize): bool {
  return length >= 7 && load<u32>(start) == CLUSTER_START && load<u32>(start, 3) == CLUSTER_END;
}

export function isReservedReply(start: usize, length: usize): bool {
  const first = load<u8>(start);
  if (first == 95) {
    return (
      (length > 3 && load<u32>(start) == R_REPLY) ||
      (length > 5 && load<u32>(start) == GATEWAY_REPLY && load<u8>(start, 4) == DOT)
    );
  }
  if (first != 36 || length <= 4) {
    return false;
  }
  const beginning = load<u32>(start);
  return beginning == STREAMS || beginning == OLD_GATEWAY_REPLY || isClusterSubject(start, length);
}

/**
 * Runs the checks that follow subject mapping. Returns 0 if they pass, otherwise the kind of op
 * that reports the rejection.
 */
function refusal(slot: Slot): u32 {
  const subject = message.subject;
  const length = message.subjectLength;
  const first = load<u8>(subject);
  const isOdd = first == 36 || first == 95;
  if (isOdd && (isGatewaySubject(subject, length) || isClusterSubject(subject, length))) {
    return OP_PUBLISH_DENIED;
  }
  const permissions = slot.permissions;
  if (permissions != null && !mayPublish(slot, permissions, subject, length, message.nowMillis)) {
    return OP_PUBLISH_DENIED;
  }
  if (
    isOdd &&
    !(slot.flags & FLAG_SYSTEM) &&
    length > 4 &&
    load<u32>(subject) == RAFT &&
    load<u8>(subject, 4) == DOT
  ) {
    return OP_PUBLISH_DENIED;
  }
  if (message.replyLength > 0 && isReservedReply(message.reply, message.replyLength)) {
    return OP_REPLY_DENIED;
  }
  return 0;
}

function setPublishOp(kind: u32): i32 {
  setOp(kind);
  op.subject = <u32>message.subject;
  op.subjectLength = <u32>message.subjectLength;
  op.reply = <u32>message.reply;
  op.replyLength = <u32>message.replyLength;
  op.headerLength = message.headerLength;
  op.header = <u32>message.payload;
  op.body = <u32>message.payload;
  op.bodyLength = message.payloadLength;
  return OUTCOME_OP;
}

/** Passes a traced or inspected message to TypeScript before it is processed. */
export function yieldTraced(): i32 {
  return setPublishOp(OP_TRACED);
}

/**
 * Delivers `message` to all matching subscriptions. Returns the number of receivers. `isUnwrapped`
 * marks a response that has arrived by its gateway prefix. It gets no second prefix, because two
 * servers that remember each other's would pass it back and forth.
 */
export function route(isUnwrapped: bool = false): u32 {
  let returned: u32 = 0;
  if (message.account.gatewayReplies != 0) {
    if (!isUnwrapped && respondByGateway()) {
      return 1;
    }
    returned = source.hub == null && returnToHub() ? 1 : 0;
  }
  if (hasGateways()) {
    checkReplyInterest();
  }
  const subject = message.subject;
  // An acknowledgement subject identifies one message, so it is not used again.
  const isOnce = message.isOnce != 0 || isAcknowledgement(subject, message.subjectLength);
  const match = findMatch(message.account, subject, message.subjectLength, isOnce);
  source.skipsHub = returned;
  let receivers: u32 = 0;
  if (match != 0) {
    receivers = held.count == 0 ? deliver(match) : deliverWithLinks(changetype<Match>(match));
  }
  source.skipsHub = 0;
  return receivers + returned;
}

function countIn(slot: Slot): void {
  const account = slot.account;
  const size: u64 = message.payloadLength;
  slot.inMessages++;
  slot.inBytes += size;
  account.inMessages++;
  account.inBytes += size;
}

/**
 * Processes a connection's publish, whose parts are in `message`. Delivers it, or leaves an op for
 * TypeScript.
 */
export function publish(slot: Slot): i32 {
  const account = slot.account;
  countIn(slot);
  if (account.mapped != 0) {
    const mapped = changetype<PatternSet>(<usize>account.mapped);
    if (contains(mapped, message.subject, message.subjectLength)) {
      return setPublishOp(OP_MAPPED);
    }
  }
  const refused = refusal(slot);
  if (refused != 0) {
    return setPublishOp(refused);
  }
  passOn(slot);
  return OUTCOME_NEXT;
}

function passOn(slot: Slot): u32 {
  writeOk(slot);
  const receivers = route();
  if (receivers == 0 && message.replyLength > 0) {
    sendNoResponders(
      slot,
      message.reply,
      message.replyLength,
      message.subject,
      message.subjectLength,
    );
  }
  if (message.stalledBy != 0 && cursor.slot == slot) {
    cursor.stalledBy = message.stalledBy;
  }
  return receivers;
}

/**
 * Delivers the pending mapped publish under its new subject. Returns the receiver count, or -1
 * (subject denied) or -2 (reply denied).
 */
export function publishMapped(slot: Slot): i32 {
  compose();
  const refused = refusal(slot);
  if (refused != 0) {
    return refused == OP_PUBLISH_DENIED ? -1 : -2;
  }
  return <i32>passOn(slot);
}

/**
 * Like `publishMapped`, for the pending traced publish. Unless `delivers` is set, it is only
 * checked and confirmed with +OK.
 */
export function publishTraced(slot: Slot, delivers: bool): i32 {
  countIn(slot);
  if (delivers) {
    return publishMapped(slot);
  }
  const refused = refusal(slot);
  if (refused != 0) {
    return refused == OP_PUBLISH_DENIED ? -1 : -2;
  }
  writeOk(slot);
  return 0;
}

// Returns the slot's own plain subscription in the match of a reply subject, or null.
function listenerOf(slot: Slot, record: usize): Subscription | null {
  const match = changetype<Match>(record);
  const items = matchItems(match);
  for (let index: u32 = 0; index < match.plain; index++) {
    const subscription = changetype<Subscription>(<usize>load<u32>(items + ((<usize>index) << 2)));
    if (subscription.slot == slot && !(subscription.flags & SUB_SHADOW)) {
      return subscription;
    }
  }
  return null;
}

const statusText: usize = memory.data<u8>([
  78, 65, 84, 83, 47, 49, 46, 48, 32, 53, 48, 51, 13, 10, 78, 97, 116, 115, 45, 83, 117, 98, 106,
  101, 99, 116, 58, 32,
]);
const STATUS_LENGTH: usize = 28;
const END_TEXT_LENGTH: usize = 6;
const endText: usize = memory.data<u8>([13, 10, 13, 10, 13, 10]);

/**
 * Sends the no-responders status (ADR-4) if the client enabled it and subscribes to the reply
 * subject: HMSG <reply> <sid> <n> <n> CRLF NATS/1.0 503 CRLF Nats-Subject: <subject> CRLF CRLF CRLF
 */
export function sendNoResponders(
  slot: Slot,
  reply: usize,
  replyLength: usize,
  subject: usize,
  subjectLength: usize,
): void {
  const wanted = FLAG_NO_RESPONDERS | FLAG_HEADERS;
  if ((slot.flags & wanted) != wanted) {
    return;
  }
  const record = findListeners(slot.account, reply, replyLength);
  if (record == 0) {
    return;
  }
  const listener = listenerOf(slot, record);
  if (listener != null) {
    writeNoResponders(slot, listener, reply, replyLength, subject, subjectLength);
    // The client counts the status towards the limit of its UNSUB, and sends no further one.
    listener.delivered++;
    if (listener.max != 0 && listener.delivered >= <u64>listener.max) {
      clearCollector();
      noteSpent(listener);
      removeSpent(changetype<Match>(record));
    }
  }
  releaseMatch(record);
}

function writeNoResponders(
  slot: Slot,
  listener: Subscription,
  reply: usize,
  replyLength: usize,
  subject: usize,
  subjectLength: usize,
): void {
  const size = <u32>(STATUS_LENGTH + subjectLength + 4);
  const sidLength: usize = listener.sidLength;
  let pointer = displayPrefix;
  store<u32>(pointer, 0x47534d48);
  store<u8>(pointer, 32, 4);
  pointer += 5;
  memory.copy(pointer, reply, replyLength);
  pointer += replyLength;
  store<u8>(pointer++, 32);
  memory.copy(pointer, sidBytes(listener), sidLength);
  pointer += sidLength;
  store<u8>(pointer++, 32);
  pointer += writeDecimal(pointer, size);
  store<u8>(pointer++, 32);
  pointer += writeDecimal(pointer, size);
  store<u16>(pointer, 0x0a0d);
  pointer += 2;
  memory.copy(pointer, statusText, STATUS_LENGTH);
  pointer += STATUS_LENGTH;
  memory.copy(pointer, subject, subjectLength);
  pointer += subjectLength;
  memory.copy(pointer, endText, END_TEXT_LENGTH);
  pointer += END_TEXT_LENGTH;
  if (hasRoom(slot)) {
    writeControl(slot, displayPrefix, pointer - displayPrefix);
  }
}

/**
 * Resets `message` for one that is not delivered in place. The caller sets the parts and composes
 * the prefix and middle.
 */
export function beginInternal(account: Account, origin: Slot | null, nowMillis: f64): void {
  message.account = account;
  message.origin = origin;
  message.hasStripped = 0;
  message.isAsWritten = 0;
  message.stalledBy = 0;
  message.sizeTextLength = 0;
  message.headerTextLength = 0;
  message.skipsShadows = 0;
  message.nowMillis = nowMillis;
}
