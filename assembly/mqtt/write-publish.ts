// Writes the current message to an MQTT client's outbox as a PUBLISH packet, if it is a common one
// with QoS 0. The bytes are those that src/mqtt would write after receiving a row.

import { append, noteAppended } from "../connection/outbox";
import { Slot } from "../connection/slot";
import { rowRound } from "../delivery/handoff";
import { message } from "../delivery/message";
import { equalBytes } from "../memory/copy";
import { Subscription } from "../subject/subscription";
import {
  DOLLAR,
  DOT,
  ESCAPED_SPACE,
  isTopicByte,
  MAX_TOPIC_BYTES,
  PLAIN_HEADER,
  PLAIN_HEADER_BYTES,
  PUBLISH,
  SLASH,
  SPACE,
} from "./plain-publish";

/**
 * The remaining length of a larger message might not fit in the four bytes that MQTT has for it.
 */
const MAX_BODY_BYTES: u32 = 0x0fff0000;
// "/2A" and "/3E" as little-endian words.
const ESCAPED_STAR: u32 = 0x41322f;
const ESCAPED_GREATER: u32 = 0x45332f;

/**
 * The packet up to its payload. The fixed header and the topic's length are written directly before
 * the topic.
 */
@unmanaged
class Head {
  /** The number of the message that the other fields describe. */
  number: u64;
  /** 0 if the message is not common. */
  topicLength: usize;
  /** The protocol version for which `start` and `length` were set, or 0. */
  version: u32;
  start: usize;
  length: usize;
}

const head: Head = changetype<Head>(memory.data(offsetof<Head>()));
/** Room for a topic of MAX_TOPIC_BYTES, with 8 bytes before it and slack after it. */
const topic: usize = memory.data(576) + 8;

/**
 * Returns the byte that the escape at `at` stands for, or 0 if there is no escape of three bytes.
 */
function unescaped(at: usize): u8 {
  const word = load<u32>(at) & 0xffffff;
  if (word == ESCAPED_SPACE) {
    return SPACE;
  }
  if (word == ESCAPED_STAR) {
    return 42;
  }
  return word == ESCAPED_GREATER ? 62 : 0;
}

/** Writes the topic of a subject. Returns its length, or 0 if TypeScript must decide. */
function writeTopic(subject: usize, end: usize): usize {
  let pointer = topic;
  for (let at = subject; at < end; at++) {
    let byte = load<u8>(at);
    if (byte == DOT) {
      byte = SLASH;
    } else if (byte == SLASH) {
      if (at + 1 < end && load<u8>(at, 1) == SLASH) {
        byte = DOT;
        at++;
      } else if (at + 2 < end && unescaped(at) != 0) {
        byte = unescaped(at);
        at += 2;
      } else {
        continue;
      }
    } else if (!isTopicByte(byte)) {
      return 0;
    }
    store<u8>(pointer++, byte);
  }
  return pointer - topic;
}

function isCommon(): bool {
  const headerLength = <usize>message.headerLength;
  return (
    message.replyLength == 0 &&
    message.displayLength == 0 &&
    message.subjectLength <= MAX_TOPIC_BYTES &&
    message.payloadLength <= MAX_BODY_BYTES &&
    load<u8>(message.subject) != DOLLAR &&
    (headerLength == 0 ||
      (headerLength == PLAIN_HEADER_BYTES &&
        equalBytes(message.payload, PLAIN_HEADER, PLAIN_HEADER_BYTES)))
  );
}

/**
 * Whether `writePacket` may deliver the current message to this slot. It may not overtake a row
 * that waits for the slot.
 */
export function takesPacket(slot: Slot): bool {
  // TypeScript applies No Local to the client's own messages.
  if (slot.mqttVersion == 0 || slot.handedRound == rowRound() || slot == message.origin) {
    return false;
  }
  if (head.number != message.number) {
    head.number = message.number;
    head.version = 0;
    head.topicLength = isCommon()
      ? writeTopic(message.subject, message.subject + message.subjectLength)
      : 0;
  }
  return head.topicLength != 0;
}

function encodeHead(version: u32, bodyLength: usize): void {
  const topicLength = head.topicLength;
  // Version 5 has the length of the properties after the topic.
  const end = topic + topicLength + (version == 5 ? 1 : 0);
  store<u8>(topic + topicLength, 0);
  store<u16>(topic - 2, bswap<u16>(<u16>topicLength));
  let remaining = <u32>(end - (topic - 2) + bodyLength);
  const start = topic - 3 - <usize>((38 - clz<u32>(remaining)) / 7);
  store<u8>(start, PUBLISH);
  for (let pointer = start + 1; pointer < topic - 2; pointer++) {
    store<u8>(pointer, remaining > 0x7f ? remaining | 0x80 : remaining);
    remaining >>= 7;
  }
  head.version = version;
  head.start = start;
  head.length = end - start;
}

/**
 * Whether the client already has the message through another filter. Each shared subscription
 * delivers a copy of its own.
 */
export function isDuplicate(subscription: Subscription, slot: Slot): bool {
  if (subscription.queue != null) {
    return false;
  }
  const last = slot.lastPacket;
  slot.lastPacket = message.number;
  return last == message.number;
}

/** Call `takesPacket` and `hasRoom` first. Returns false when out of memory. */
export function writePacket(slot: Slot): bool {
  const bodyLength = <usize>(message.payloadLength - message.headerLength);
  if (head.version != slot.mqttVersion) {
    encodeHead(slot.mqttVersion, bodyLength);
  }
  const isWritten =
    append(slot, head.start, head.length) &&
    append(slot, message.payload + message.headerLength, bodyLength);
  noteAppended(slot, isWritten ? head.length + bodyLength : 0);
  return isWritten;
}
