// Writes a message to a link: the control line with account, reply and queue groups, and then the
// payload.
//
//   route, gateway   RMSG [account] subject [reply | + reply queues | '|' queues] size
//   from a leaf      LMSG cluster [account] subject [...] header size   (to routes that support it)
//   leaf, hub        LMSG subject [...] size
//   with headers     HMSG [account] subject [...] header size

import { append, hasRoom, noteAppended } from "../connection/outbox";
import { FLAG_HEADERS, LINK_NAMES_ACCOUNT, LINK_TAKES_ORIGIN, Slot } from "../connection/slot";
import { copyBytes, writeDecimal } from "../memory/copy";
import { QueueName, queueBytes } from "../subject/queue-name";
import { WRAP_BYTES, wrapFor } from "./gateway-wrap";
import { held, holdName, writeHoldName } from "./holds";
import { KIND_GATEWAY, KIND_ROUTE } from "./hops";
import { message } from "./message";
import { appendStaged } from "./staging";

const SPACE: u8 = 32;
// Parts of a line as little-endian words, and the first letters of the verbs.
const MSG_TAIL: u32 = 0x2047534d; // "MSG "
const PLUS_SPACE: u16 = 0x202b;
const BAR_SPACE: u16 = 0x207c;
const ROUTED: u8 = 82;
const LEAF: u8 = 76;
const WITH_HEADERS: u8 = 72;

const verb: usize = memory.data(5);
const number: usize = memory.data(12);
const marks: usize = memory.data<u8>([SPACE, 64, 43, SPACE, 124, SPACE, 13, 10]);
const space: usize = marks;
const at: usize = marks + 1;
const plus: usize = marks + 2;
const bar: usize = marks + 4;
const lineEnd: usize = marks + 6;

/** Bytes written so far of the current frame. */
let written: usize = 0;
let isWhole: bool = true;

/**
 * Writes the whole frame in one step, for at most one queue group. Returns false, having done
 * nothing, unless the message is already in link format and fits in the outbox's open block.
 */
export function writtenWhole(slot: Slot, origin: QueueName | null, queue: QueueName | null): bool {
  if (message.isAsWritten == 0 || slot.kind == KIND_GATEWAY || wantsOrigin(slot, origin)) {
    return false;
  }
  const name = slot.linkFlags & LINK_NAMES_ACCOUNT ? message.account.name : null;
  const nameLength: usize = name == null ? 0 : name.length + 1;
  const queueLength: usize = queue == null ? 0 : queue.length + 3;
  const rest: usize = message.payload + message.payloadLength + 2 - message.subject;
  const length: usize = 5 + nameLength + queueLength + rest;
  const target: usize = slot.writePointer;
  if (target + length > <usize>slot.writeEnd || !hasRoom(slot)) {
    return false;
  }
  store<u8>(target, slot.kind == KIND_ROUTE ? ROUTED : LEAF);
  store<u32>(target, MSG_TAIL, 1);
  if (name != null) {
    copyBytes(target + 5, queueBytes(name), name.length);
    store<u8>(target + 4 + nameLength, SPACE);
  }
  const subject = target + 5 + nameLength;
  if (queue == null) {
    copyBytes(subject, message.subject, rest);
  } else {
    writeWithQueue(subject, queue, rest);
  }
  slot.writePointer = <u32>(target + length);
  noteAppended(slot, length);
  return true;
}

/**
 * Writes `subject [+ reply | '|'] queue size ...`. In the source, the size and payload directly
 * follow the subject and reply.
 */
function writeWithQueue(target: usize, queue: QueueName, rest: usize): void {
  const hasReply = message.replyLength > 0;
  const toReply = message.subjectLength + 1;
  const toSize = toReply + (hasReply ? message.replyLength + 1 : 0);
  copyBytes(target, message.subject, toReply);
  store<u16>(target + toReply, hasReply ? PLUS_SPACE : BAR_SPACE);
  if (hasReply) {
    copyBytes(target + toReply + 2, message.reply, message.replyLength + 1);
  }
  const pointer = target + toSize + 2;
  copyBytes(pointer, queueBytes(queue), queue.length);
  store<u8>(pointer + queue.length, SPACE);
  copyBytes(pointer + queue.length + 1, message.subject + toSize, rest - toSize);
}

/** Starts a frame. Returns false if the link has too many pending bytes. */
export function beginFrame(slot: Slot, origin: QueueName | null): bool {
  if (!hasRoom(slot)) {
    return false;
  }
  written = 0;
  isWhole = true;
  const isRouted = slot.kind == KIND_ROUTE || slot.kind == KIND_GATEWAY;
  const advertisesOrigin = wantsOrigin(slot, origin);
  const hasHeaders = message.headerLength > 0 && (slot.flags & FLAG_HEADERS) != 0;
  store<u8>(verb, advertisesOrigin ? LEAF : hasHeaders ? WITH_HEADERS : isRouted ? ROUTED : LEAF);
  store<u32>(verb + 1, MSG_TAIL);
  put(slot, verb, 5);
  if (advertisesOrigin && origin != null) {
    putWord(slot, queueBytes(origin), origin.length);
  }
  const name = message.account.name;
  if (slot.linkFlags & LINK_NAMES_ACCOUNT && name != null) {
    putWord(slot, queueBytes(name), name.length);
  }
  putWord(slot, message.subject, message.subjectLength);
  return true;
}

function wantsOrigin(slot: Slot, origin: QueueName | null): bool {
  return origin != null && slot.kind == KIND_ROUTE && (slot.linkFlags & LINK_TAKES_ORIGIN) != 0;
}

function put(slot: Slot, start: usize, length: usize): void {
  if (length > 0) {
    isWhole = isWhole && append(slot, start, length);
    written += length;
  }
}

function putPayload(slot: Slot, start: usize, length: usize): void {
  if (isWhole && appendStaged(slot, start, length)) {
    written += length;
  } else {
    put(slot, start, length);
  }
}

function putWord(slot: Slot, start: usize, length: usize): void {
  put(slot, start, length);
  put(slot, space, 1);
}

/** Writes the reply subject, and the marker that announces queue groups if there are any. */
export function putReply(slot: Slot, hasQueues: bool): void {
  if (message.replyLength == 0) {
    if (hasQueues) {
      put(slot, bar, 2);
    }
    return;
  }
  if (hasQueues) {
    put(slot, plus, 2);
  }
  const wrap = wrapFor(slot);
  if (wrap != 0) {
    put(slot, wrap, WRAP_BYTES);
  }
  put(slot, message.reply, message.replyLength);
  if (message.displayLength > 0) {
    // The subject to present to clients is appended to the reply, after an `@`.
    put(slot, at, 1);
    put(slot, message.displaySubject, message.displayLength);
  }
  put(slot, space, 1);
}

export function putQueue(slot: Slot, queue: QueueName): void {
  putWord(slot, queueBytes(queue), queue.length);
}

/** Writes the keys of a held or released message, as if they were queue groups. */
export function putHoldNames(slot: Slot): void {
  for (let index: u32 = 0; index < held.count; index++) {
    const length = writeHoldName(index, slot);
    if (length > 0) {
      putWord(slot, holdName, length);
    }
  }
}

/** Writes the sizes and the payload. Returns false when out of memory. */
export function endFrame(slot: Slot, origin: QueueName | null): bool {
  const takesHeaders = (slot.flags & FLAG_HEADERS) != 0;
  const cut = takesHeaders ? 0 : message.headerLength;
  if (wantsOrigin(slot, origin) || (takesHeaders && message.headerLength > 0)) {
    putWord(slot, number, writeDecimal(number, message.headerLength - cut));
  }
  const size = message.payloadLength - cut;
  put(slot, number, writeDecimal(number, size));
  put(slot, lineEnd, 2);
  putPayload(slot, message.payload + cut, <usize>size + 2);
  noteAppended(slot, isWhole ? written : 0);
  return isWhole;
}
