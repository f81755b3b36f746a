// Describes the message being delivered: the addresses of its parts, and the pieces of the control
// line that all receivers share.
//
//   frame:   | MSG subject␣ | sid | ␣[reply␣][header␣]size CRLF | payload CRLF |
//              prefix               middle

import { Slot } from "../connection/slot";
import { copyBytes, writeDecimal } from "../memory/copy";
import { COMPOSE_BYTES, composeBase } from "../memory/layout";
import { Account } from "../subject/account";

@unmanaged
export class Message {
  /** Counts the deliveries, so that the receivers of one message can share work. */
  number: u64;
  /** The slot that the message came from, or null. */
  origin: Slot | null;
  account: Account;
  subject: usize;
  subjectLength: usize;
  reply: usize;
  replyLength: usize;
  /** The header block and body as one range, followed by CRLF. */
  payload: usize;
  payloadLength: u32;
  headerLength: u32;
  prefix: usize;
  prefixLength: usize;
  middle: usize;
  /** The length of the middle, excluding the payload. */
  middleLength: usize;
  /** The payload directly follows the middle in memory. */
  isContiguous: u32;
  /**
   * The bytes from the subject to the end of the payload are already in link format: single spaces,
   * no headers, no queue groups and no separate presented subject.
   */
  isAsWritten: u32;
  hasStripped: u32;
  strippedPrefixLength: usize;
  strippedMiddleLength: usize;
  nowMillis: f64;
  /** The sizes as the client wrote them. With length 0 they are formatted from the numbers. */
  sizeText: usize;
  sizeTextLength: usize;
  headerText: usize;
  headerTextLength: usize;
  /** The message came through a service import, so stream imports must not forward it. */
  skipsShadows: u32;
  /** The first receiver that exceeded the stall limit, or 0. */
  stalledBy: u32;
  /** The subject presented to receivers. Length 0 means the subject that is matched. */
  displaySubject: usize;
  displayLength: usize;
  /** The subject is used only once, so its match is not worth caching. */
  isOnce: u32;
  /**
   * `wrapped` is the address of the reply's gateway prefix, or 0. `wrapsReply` adds this server's
   * prefix on gateways.
   */
  wrapped: usize;
  wrapsReply: u32;
}

/** The one message that is being delivered. */
export const message: Message = changetype<Message>(memory.data(offsetof<Message>()));

const composedPrefix: usize = composeBase;
const composedMiddle: usize = composeBase + COMPOSE_BYTES;
const strippedPrefix: usize = composeBase + 2 * COMPOSE_BYTES;
const strippedMiddle: usize = composeBase + 2 * COMPOSE_BYTES + COMPOSE_BYTES / 2;
/** Scratch space for the frame prefix of a transformed subject. */
export const displayPrefix: usize = composeBase + 3 * COMPOSE_BYTES;

// "MSG " and "HMSG" as little-endian words.
export const MSG_WORD: u32 = 0x2047534d;
const HMSG_WORD: u32 = 0x47534d48;

/** Writes the verb and the space after it. Returns their length. */
export function writeVerb(target: usize, isHeader: bool): usize {
  if (isHeader) {
    store<u32>(target, HMSG_WORD);
    store<u8>(target + 4, 32);
    return 5;
  }
  store<u32>(target, MSG_WORD);
  return 4;
}

function writePrefix(target: usize, isHeader: bool): usize {
  const hasDisplaySubject = message.displayLength > 0;
  const subject = hasDisplaySubject ? message.displaySubject : message.subject;
  const length = hasDisplaySubject ? message.displayLength : message.subjectLength;
  const verb = writeVerb(target, isHeader);
  copyBytes(target + verb, subject, length);
  store<u8>(target + verb + length, 32);
  return verb + length + 1;
}

/** Writes a size: its original text if there is one, otherwise the formatted value. */
function writeSize(target: usize, text: usize, length: usize, value: u32): usize {
  if (length == 0) {
    return writeDecimal(target, value);
  }
  copyBytes(target, text, length);
  return length;
}

function writeMiddle(target: usize, headerLength: u32, size: u32, isWhole: bool): usize {
  let pointer = target;
  store<u8>(pointer++, 32);
  if (message.replyLength > 0) {
    copyBytes(pointer, message.reply, message.replyLength);
    pointer += message.replyLength;
    store<u8>(pointer++, 32);
  }
  if (headerLength > 0) {
    pointer += writeSize(pointer, message.headerText, message.headerTextLength, headerLength);
    store<u8>(pointer++, 32);
  }
  pointer += writeSize(pointer, message.sizeText, isWhole ? message.sizeTextLength : 0, size);
  store<u16>(pointer, 0x0a0d);
  return pointer + 2 - target;
}

/** Builds the prefix and middle from the message's parts. */
export function compose(): void {
  message.prefix = composedPrefix;
  message.prefixLength = writePrefix(composedPrefix, message.headerLength > 0);
  message.middle = composedMiddle;
  message.middleLength = writeMiddle(
    composedMiddle,
    message.headerLength,
    message.payloadLength,
    true,
  );
  message.isContiguous = 0;
}

/** Builds the prefix and middle for receivers without header support, which get only the body. */
export function composeStripped(): void {
  message.hasStripped = 1;
  message.strippedPrefixLength = writePrefix(strippedPrefix, false);
  message.strippedMiddleLength = writeMiddle(
    strippedMiddle,
    0,
    message.payloadLength - message.headerLength,
    false,
  );
}

export function strippedPrefixStart(): usize {
  return strippedPrefix;
}

export function strippedMiddleStart(): usize {
  return strippedMiddle;
}
