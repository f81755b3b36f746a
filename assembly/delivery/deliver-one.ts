// Delivers the current message to one subscription. It checks echo, deny rules and limits, and
// writes the frame to the connection's outbox.

import { append, appendBorrowed, hasRoom, noteAppended } from "../connection/outbox";
import { FLAG_AVOIDED, FLAG_ECHO, FLAG_HEADERS, FLAG_OPEN, Slot } from "../connection/slot";
import { copyBytes } from "../memory/copy";
import { COMPOSE_BYTES } from "../memory/layout";
import { isDuplicate, takesPacket, writePacket } from "../mqtt/write-publish";
import { noteSpent, primaryOf } from "../subject/interest";
import { contains, hides, rememberReply } from "../subject/permission";
import { PatternSet } from "../subject/permission-set";
import { displayLengthOf, Extension, writeDisplaySubject } from "../subject/shadow";
import {
  SUB_FILTERS_DENIED,
  SUB_HANDED,
  SUB_INTERNAL,
  SUB_LONG_SID,
  SUB_OWN_DENIALS,
  SUB_SERVICE_IMPORT,
  SUB_SHADOW,
  SUB_SPENT,
  Subscription,
  sidBytes,
} from "../subject/subscription";
import { addRow, rowAt, rowCount, rowRound } from "./handoff";
import {
  composeStripped,
  displayPrefix,
  message,
  strippedMiddleStart,
  strippedPrefixStart,
  writeVerb,
} from "./message";
import { isRecording, recordReceiver } from "./receivers";
import { appliesImports } from "./source";
import { appendStaged, stage } from "./staging";

/** `$JS.` as a little-endian word. No client may use a reply subject that begins with it. */
const STREAMS: u32 = 0x2e534a24;
const OWNER_SEPARATOR: u16 = 0x2d3d; // =-

/** A receiver with more pending bytes than this stalls its publishers. */
let stallBytes: u32 = 8 * 1024 * 1024;
let random: u32 = 1;
/** The current message has several receivers, which may share its payload. */
let isShared: bool = false;

export function setShared(hasSeveralReceivers: bool): void {
  isShared = hasSeveralReceivers;
}

export function setStallBytes(bytes: u32): void {
  stallBytes = bytes;
}

export function stallLimit(): u32 {
  return stallBytes;
}

export function setSeed(seed: u32): void {
  random = seed == 0 ? 1 : seed;
}

export function nextRandom(): u32 {
  let state = random;
  state ^= state << 13;
  state ^= state >> 17;
  state ^= state << 5;
  random = state;
  return state;
}

function countDelivery(subscription: Subscription, slot: Slot, payload: u32): void {
  const primary = primaryOf(subscription);
  primary.delivered++;
  if (primary.max != 0 && primary.delivered >= <u64>primary.max) {
    primary.flags |= SUB_SPENT;
    noteSpent(primary);
  }
  slot.outMessages++;
  slot.outBytes += payload;
  if (isRecording) {
    recordReceiver(slot);
  }
  const account = slot.account;
  account.outMessages++;
  account.outBytes += payload;
  if (message.replyLength > 0) {
    if (slot.isMetered != 0 && message.replyLength > 4 && load<u32>(message.reply) == STREAMS) {
      slot.consumerDeliveries++;
    }
    const permissions = slot.permissions;
    if (permissions != null && permissions.hasResponses != 0) {
      rememberReply(slot, permissions, message.reply, message.replyLength, message.nowMillis);
    }
  }
  if (slot.pending > stallBytes && slot.pending > slot.ceiling && message.stalledBy == 0) {
    message.stalledBy = slot.index;
  }
}

function writeFrame(
  subscription: Subscription,
  slot: Slot,
  prefix: usize,
  prefixLength: usize,
  middle: usize,
  middleLength: usize,
  payload: usize,
  payloadLength: usize,
): bool {
  const sidLength: usize = subscription.sidLength;
  const length = prefixLength + sidLength + middleLength + payloadLength + 2;
  if (!hasRoom(slot)) {
    return false;
  }
  const isWritten =
    append(slot, prefix, prefixLength) &&
    append(slot, sidBytes(subscription), sidLength) &&
    append(slot, middle, middleLength) &&
    ((isShared && appendBorrowed(slot, payload, payloadLength + 2)) ||
      appendStaged(slot, payload, payloadLength + 2) ||
      append(slot, payload, payloadLength + 2));
  noteAppended(slot, isWritten ? length : 0);
  return isWritten;
}

export function isDeniedToSlot(slot: Slot, subject: usize, length: usize): bool {
  const permissions = slot.permissions;
  return permissions != null && hides(permissions, subject, length);
}

/**
 * Whether the message comes from a consumer that the user created under a grant, and its stored
 * subject is no longer granted. The names of such consumers contain `=-`.
 */
function isBeyondGrant(slot: Slot): bool {
  const permissions = slot.permissions;
  if (permissions == null || message.displayLength == 0) {
    return false;
  }
  const readable = permissions.readable;
  if (readable == null || contains(readable, message.displaySubject, message.displayLength)) {
    return false;
  }
  for (let offset: usize = 0; offset + 2 <= message.replyLength; offset++) {
    if (load<u16>(message.reply + offset) == OWNER_SEPARATOR) {
      return true;
    }
  }
  return false;
}

function isDeniedAlone(subscription: Subscription, subject: usize, length: usize): bool {
  const own: usize = primaryOf(subscription).extension;
  const set = changetype<PatternSet>(<usize>changetype<Extension>(own).denied);
  return contains(set, subject, length);
}

function isDenied(subscription: Subscription, slot: Slot, subject: usize, length: usize): bool {
  return (
    ((subscription.flags & SUB_FILTERS_DENIED) != 0 && isDeniedToSlot(slot, subject, length)) ||
    ((subscription.flags & SUB_OWN_DENIALS) != 0 && isDeniedAlone(subscription, subject, length))
  );
}

/** Whether the subject that a shadow's template produces fits the buffer at `displayPrefix`. */
export function fitsDisplaySubject(extension: Extension): bool {
  const space = <u64>COMPOSE_BYTES - 64;
  return (
    <u64>extension.showBytes * (<u64>message.subjectLength + 1) <= space ||
    displayLengthOf(extension, message.subject, message.subjectLength) <= space
  );
}

// Delivers to a subscription with SUB_HANDED. `displaySubject` is a subject in scratch space that
// replaces the message's, or 0.
function handOver(
  subscription: Subscription,
  slot: Slot,
  displaySubject: usize,
  displayLength: usize,
): bool {
  const kept: usize = displaySubject == 0 ? 0 : stage(displayLength);
  if ((displaySubject != 0 && kept == 0) || !hasRoom(slot) || !addRow(primaryOf(subscription))) {
    return false;
  }
  const row = rowAt(rowCount() - 1);
  row.receiver = slot.receiver;
  slot.handedRound = rowRound();
  if (displaySubject != 0) {
    memory.copy(kept, displaySubject, displayLength);
    row.displaySubject = <u32>kept;
    row.displayLength = <u32>displayLength;
  }
  countDelivery(subscription, slot, message.payloadLength - message.headerLength);
  return true;
}

function deliverToMqtt(subscription: Subscription, slot: Slot): bool {
  if (!takesPacket(slot)) {
    return handOver(subscription, slot, 0, 0);
  }
  if (!hasRoom(slot) || !(isDuplicate(subscription, slot) || writePacket(slot))) {
    return false;
  }
  countDelivery(subscription, slot, message.payloadLength - message.headerLength);
  return true;
}

// Delivers to a shadow with a template, which needs its own frame prefix for the transformed
// subject.
function deliverWithDisplaySubject(
  subscription: Subscription,
  slot: Slot,
  extension: Extension,
): bool {
  if (!fitsDisplaySubject(extension)) {
    return false;
  }
  const isHeader = message.headerLength > 0 && (slot.flags & FLAG_HEADERS) != 0;
  const verb = writeVerb(displayPrefix, isHeader);
  const subject = displayPrefix + verb;
  const length = writeDisplaySubject(extension, message.subject, message.subjectLength, subject);
  if (isDenied(subscription, slot, subject, length)) {
    return false;
  }
  if (message.displayLength > 0) {
    // The import renames the deliver subject of a consumer, whose messages keep the subject that
    // they were stored under.
    return deliverAsPresented(subscription, slot);
  }
  if (subscription.flags & SUB_HANDED) {
    return handOver(subscription, slot, subject, length);
  }
  store<u8>(subject + length, 32);
  return deliverWith(subscription, slot, displayPrefix, verb + length + 1);
}

// Writes a frame with this prefix. The headers are omitted if the receiver does not support them.
function deliverWith(
  subscription: Subscription,
  slot: Slot,
  prefix: usize,
  prefixLength: usize,
): bool {
  let payload = message.payload;
  let payloadLength = message.payloadLength;
  let middle = message.middle;
  let middleLength = message.middleLength;
  if (message.headerLength > 0 && !(slot.flags & FLAG_HEADERS)) {
    if (!message.hasStripped) {
      composeStripped();
    }
    payload += message.headerLength;
    payloadLength -= message.headerLength;
    middle = strippedMiddleStart();
    middleLength = message.strippedMiddleLength;
  }
  if (
    !writeFrame(
      subscription,
      slot,
      prefix,
      prefixLength,
      middle,
      middleLength,
      payload,
      payloadLength,
    )
  ) {
    return false;
  }
  countDelivery(subscription, slot, payloadLength);
  return true;
}

function deliverSlowly(subscription: Subscription): bool {
  if (primaryOf(subscription).flags & SUB_SPENT) {
    return false;
  }
  const slot = subscription.slot;
  if (slot == null) {
    if ((subscription.flags & SUB_SERVICE_IMPORT && !appliesImports()) || !addRow(subscription)) {
      return false;
    }
    subscription.delivered++;
    return true;
  }
  if (!(slot.flags & FLAG_OPEN) || (slot == message.origin && !(slot.flags & FLAG_ECHO))) {
    return false;
  }
  if (subscription.flags & SUB_SHADOW) {
    if (message.skipsShadows != 0) {
      return false;
    }
    const extension = changetype<Extension>(<usize>subscription.extension);
    if (extension.show != 0) {
      return deliverWithDisplaySubject(subscription, slot, extension);
    }
  }
  if (isDenied(subscription, slot, message.subject, message.subjectLength)) {
    return false;
  }
  return deliverAsPresented(subscription, slot);
}

// Delivers the message with its own frame prefix.
function deliverAsPresented(subscription: Subscription, slot: Slot): bool {
  if (subscription.flags & SUB_FILTERS_DENIED && isBeyondGrant(slot)) {
    // It counts as received, so that the consumer continues, as it would on another server.
    return true;
  }
  if (subscription.flags & SUB_HANDED) {
    return deliverToMqtt(subscription, slot);
  }
  if (message.headerLength > 0 && !(slot.flags & FLAG_HEADERS)) {
    if (!message.hasStripped) {
      composeStripped();
    }
    return deliverWith(subscription, slot, strippedPrefixStart(), message.strippedPrefixLength);
  }
  return deliverWith(subscription, slot, message.prefix, message.prefixLength);
}

const SLOW_FLAGS: u16 =
  SUB_INTERNAL |
  SUB_FILTERS_DENIED |
  SUB_OWN_DENIALS |
  SUB_LONG_SID |
  SUB_SPENT |
  SUB_SHADOW |
  SUB_HANDED;

// Whether the message's reply subject must be recorded for the slot's allow_responses permission,
// or counted.
function remembersReplies(slot: Slot): bool {
  if (message.replyLength == 0) {
    return false;
  }
  const permissions = slot.permissions;
  return slot.isMetered != 0 || (permissions != null && permissions.hasResponses != 0);
}

// Delivers to one subscription. The common case, where the whole frame fits in the outbox's open
// block, is handled inline.
export function deliverTo(subscription: Subscription): bool {
  const slot = subscription.slot;
  if (slot == null || subscription.flags & SLOW_FLAGS || subscription.max != 0) {
    return deliverSlowly(subscription);
  }
  const sidLength: usize = subscription.sidLength;
  const prefixLength = message.prefixLength;
  const middleLength = message.middleLength;
  const tailLength = middleLength + message.payloadLength + 2;
  const length = prefixLength + sidLength + tailLength;
  const target: usize = slot.writePointer;
  if (
    target + length > <usize>slot.writeEnd ||
    slot == message.origin ||
    remembersReplies(slot) ||
    (message.headerLength > 0 && !(slot.flags & FLAG_HEADERS)) ||
    !hasRoom(slot)
  ) {
    return deliverSlowly(subscription);
  }
  copyBytes(target, message.prefix, prefixLength);
  store<u64>(
    target + prefixLength,
    load<u64>(changetype<usize>(subscription) + offsetof<Subscription>("sid")),
  );
  const middle = target + prefixLength + sidLength;
  if (message.isContiguous) {
    copyBytes(middle, message.middle, tailLength);
  } else {
    copyBytes(middle, message.middle, middleLength);
    copyBytes(middle + middleLength, message.payload, message.payloadLength + 2);
  }
  slot.writePointer = <u32>(target + length);
  noteAppended(slot, length);
  subscription.delivered++;
  const payload: u64 = message.payloadLength;
  slot.outMessages++;
  slot.outBytes += payload;
  if (isRecording) {
    recordReceiver(slot);
  }
  const account = slot.account;
  account.outMessages++;
  account.outBytes += payload;
  if (slot.pending > stallBytes && slot.pending > slot.ceiling && message.stalledBy == 0) {
    message.stalledBy = slot.index;
  }
  return true;
}

export function isAvoided(subscription: Subscription): bool {
  const slot = subscription.slot;
  return slot != null && (slot.flags & FLAG_AVOIDED) != 0;
}
