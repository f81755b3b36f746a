// Publishes messages that the server generates or forwards to another account, and exports the
// subscription statistics.

import { Slot, slotAt } from "../connection/slot";
import { hasSeparator, REFUSED_FIELD, replaceSeparators } from "../protocol/fields";
import { cursor, op } from "../protocol/op";
import { Account } from "../subject/account";
import { insertCount, removeCount } from "../subject/interest";
import { hitCount, matchCount } from "../subject/match";
import { cachedSubjects } from "../subject/subject-table";
import { maxFanoutSeen, averageFanout as meanFanout } from "./deliver";
import { rowAt } from "./handoff";
import { KIND_HUB, KIND_ROUTE } from "./hops";
import { compose, message } from "./message";
import {
  beginInternal,
  publishMapped as passMapped,
  publishTraced as passTraced,
  route,
  sendNoResponders as writeStatus,
} from "./publish";
import { beginChangedFromHub, endSource } from "./source";

// Sends the no-responders status if needed, and records the first receiver that caused a stall.
function finish(receivers: u32): u32 {
  const origin = message.origin;
  if (receivers == 0 && origin != null && message.replyLength > 0) {
    writeStatus(origin, message.reply, message.replyLength, message.subject, message.subjectLength);
  }
  if (cursor.internalStall == 0) {
    cursor.internalStall = message.stalledBy;
  }
  return receivers;
}

/** Routes a message that a service import took from slot `via` (0: none). */
function routeImported(via: u32): u32 {
  if (via == 0 || slotAt(via).kind != KIND_HUB) {
    return route();
  }
  beginChangedFromHub(slotAt(via));
  const receivers = route();
  endSource();
  return receivers;
}

/**
 * Publishes a message from the server. All parts are staged, with CRLF after the payload. Returns
 * the number of receivers.
 */
export function publishInternal(
  account: Account,
  origin: u32,
  subject: usize,
  subjectLength: u32,
  reply: usize,
  replyLength: u32,
  payload: usize,
  headerLength: u32,
  payloadLength: u32,
  skipsShadows: u32,
  via: u32,
): u32 {
  // A route does not count as the publisher: a message republished here may have subscribers on the
  // server it came from.
  const isOwn = origin == 0 || slotAt(origin).kind == KIND_ROUTE;
  beginInternal(account, isOwn ? null : slotAt(origin), cursor.nowMillis);
  message.skipsShadows = skipsShadows;
  message.subject = subject;
  message.subjectLength = subjectLength;
  message.reply = reply;
  message.replyLength = replyLength;
  message.payload = payload;
  message.headerLength = headerLength;
  message.payloadLength = payloadLength;
  compose();
  return finish(routeImported(via));
}

/**
 * Like `publishInternal`, with the parts staged consecutively: the subject to match, the reply, the
 * subject to present (length 0: the same), the header block and the body. Two more bytes must be
 * free after them for CRLF.
 */
export function deliverParts(
  account: Account,
  parts: usize,
  subjectLength: u32,
  displayLength: u32,
  replyLength: u32,
  headerLength: u32,
  bodyLength: u32,
  isOnce: u32,
): u32 {
  const reply = parts + subjectLength;
  return routeWithDisplaySubject(
    account,
    parts,
    subjectLength,
    reply + replyLength,
    displayLength,
    reply,
    replyLength,
    headerLength,
    headerLength + bodyLength,
    isOnce,
  );
}

/** Like `deliverParts`, for a subject and a reply that no parser has checked. */
export function deliverInternal(
  account: Account,
  parts: usize,
  subjectLength: u32,
  displayLength: u32,
  replyLength: u32,
  headerLength: u32,
  bodyLength: u32,
  isOnce: u32,
): i32 {
  if (hasSeparator(parts, subjectLength + replyLength)) {
    return REFUSED_FIELD;
  }
  return deliverParts(
    account,
    parts,
    subjectLength,
    displayLength,
    replyLength,
    headerLength,
    bodyLength,
    isOnce,
  );
}

/**
 * Routes a message whose payload directly follows the subject to present. It writes CRLF after the
 * payload.
 */
export function routeWithDisplaySubject(
  account: Account,
  subject: usize,
  subjectLength: u32,
  displaySubject: usize,
  displayLength: u32,
  reply: usize,
  replyLength: u32,
  headerLength: u32,
  payloadLength: u32,
  isOnce: u32,
): u32 {
  beginInternal(account, null, cursor.nowMillis);
  replaceSeparators(displaySubject, displayLength);
  const payload = displaySubject + displayLength;
  message.subject = subject;
  message.subjectLength = subjectLength;
  message.displaySubject = displaySubject;
  message.displayLength = displayLength;
  message.reply = reply;
  message.replyLength = replyLength;
  message.payload = payload;
  message.headerLength = headerLength;
  message.payloadLength = payloadLength;
  store<u16>(payload + payloadLength, 0x0a0d);
  message.isOnce = isOnce;
  compose();
  const receivers = finish(route());
  message.displayLength = 0;
  message.isOnce = 0;
  return receivers;
}

/**
 * Publishes a row's message again under another subject and reply, without copying the payload. The
 * row's presented subject is kept.
 */
export function forward(
  row: u32,
  account: Account,
  origin: u32,
  subject: usize,
  subjectLength: u32,
  reply: usize,
  replyLength: u32,
  via: u32,
): u32 {
  const from = rowAt(row);
  beginInternal(account, origin == 0 ? null : slotAt(origin), cursor.nowMillis);
  message.skipsShadows = 1;
  message.subject = subject;
  message.subjectLength = subjectLength;
  message.reply = reply;
  message.replyLength = replyLength;
  message.payload = from.header;
  message.headerLength = from.headerLength;
  message.payloadLength = from.headerLength + from.bodyLength;
  message.displaySubject = from.displaySubject;
  message.displayLength = from.displayLength;
  compose();
  const receivers = finish(routeImported(via));
  message.displayLength = 0;
  return receivers;
}

function takePending(slot: Slot, subject: usize, subjectLength: u32): void {
  beginInternal(slot.account, slot, cursor.nowMillis);
  message.subject = subject;
  message.subjectLength = subjectLength;
  message.reply = op.reply;
  message.replyLength = op.replyLength;
  message.payload = op.body;
  message.headerLength = op.headerLength;
  message.payloadLength = op.bodyLength;
}

/** Publishes the pending `opKind.mapped` message under its new subject, which is staged. */
export function publishMapped(index: u32, subject: usize, subjectLength: u32): i32 {
  const slot = slotAt(index);
  takePending(slot, subject, subjectLength);
  return passMapped(slot);
}

/**
 * Publishes the pending `opKind.traced` message under the staged subject. Unless `payload` is 0, it
 * replaces the header block and the body.
 */
export function publishTraced(
  index: u32,
  subject: usize,
  subjectLength: u32,
  delivers: u32,
  payload: usize,
  headerLength: u32,
  bodyLength: u32,
): i32 {
  const slot = slotAt(index);
  takePending(slot, subject, subjectLength);
  if (payload != 0) {
    message.payload = payload;
    message.headerLength = headerLength;
    message.payloadLength = headerLength + bodyLength;
  }
  return passTraced(slot, delivers != 0);
}

export function sendNoResponders(
  index: u32,
  reply: usize,
  replyLength: u32,
  subject: usize,
  subjectLength: u32,
): void {
  writeStatus(slotAt(index), reply, replyLength, subject, subjectLength);
}

/** Returns the first receiver that stalled an internal publish since the previous call, or 0. */
export function takeStall(): u32 {
  const index = cursor.internalStall;
  cursor.internalStall = 0;
  return index;
}

export function insertedCount(): f64 {
  return <f64>insertCount();
}

export function removedCount(): f64 {
  return <f64>removeCount();
}

export function matchedCount(): f64 {
  return <f64>matchCount();
}

export function cacheHits(): f64 {
  return <f64>hitCount();
}

export function cachedSubjectCount(): u32 {
  return cachedSubjects();
}

export function largestFanout(): u32 {
  return maxFanoutSeen();
}

export function averageFanout(): f64 {
  return meanFanout();
}
