// Implements the fast path for the common publish: upper-case PUB, single spaces, no mapping,
// permitted by the allow and deny lists, and a complete payload. It is parsed and routed in one
// pass. Anything else takes the general path, which must give the same result.

import { Slot } from "../connection/slot";
import { maskOfWhitespace } from "../memory/vector";
import { cursor, OUTCOME_NEXT, reportStall } from "../protocol/op";
import { CR } from "../protocol/scan";
import { Account } from "../subject/account";
import { findPublished } from "../subject/match";
import { listsAllow } from "../subject/permission";
import { deliver } from "./deliver";
import { hasGateways } from "./gateway-wrap";
import { isInspected, mayNeedInspection } from "./inspection";
import { MSG_WORD, message } from "./message";
import { isReservedReply, sendNoResponders } from "./publish";

/** The fast path does not apply, and nothing was done. */
export const NOT_TAKEN: i32 = -3;

export const SPACE: u8 = 32;
const DOLLAR: u8 = 36;
const UNDERSCORE: u8 = 95;
const INBOX: u32 = 0x424e495f; // _INB
// The prefixes of JetStream, key-value and object store subjects: $J, $K, $O.
const STREAMS: u16 = 0x4a24;
const KEYS: u16 = 0x4b24;
const OBJECTS: u16 = 0x4f24;
const ZERO: u8 = 48;
const CRLF: u16 = 0x0a0d;
/** Seven digits cover any size that fits in the input window. */
const MAX_DIGITS: usize = 7;
/** The length of "MSG ", which is written directly before the subject. */
const VERB: usize = 4;

/**
 * Returns the address of the first space or control byte. The result may be at or after `end`,
 * within the window's slack.
 */
export function whitespaceAt(start: usize, end: usize): usize {
  let pointer = start;
  while (pointer < end) {
    const mask = inline.always(maskOfWhitespace(pointer));
    if (mask != 0) {
      return pointer + <usize>ctz(mask);
    }
    pointer += 16;
  }
  return end;
}

/**
 * Parses a size. Returns it in the low 32 bits, and the address after its digits in the high 32
 * bits.
 */
export function sizeAt(start: usize): u64 {
  let stop = start;
  let size: u32 = 0;
  let digit = load<u8>(stop) - 48;
  while (digit <= 9) {
    size = size * 10 + digit;
    digit = load<u8>(++stop) - 48;
  }
  return ((<u64>stop) << 32) | size;
}

/**
 * Fills `message` in place: the bytes directly before the subject are overwritten with the verb,
 * and nothing is moved. `middle` is the space before the reply, or before the size if there is no
 * reply.
 */
export function fillMessage(
  slot: Slot,
  account: Account,
  subject: usize,
  subjectLength: usize,
  middle: usize,
  payload: usize,
): void {
  store<u32>(subject - VERB, MSG_WORD);
  message.origin = slot;
  message.account = account;
  message.subject = subject;
  message.subjectLength = subjectLength;
  message.payload = payload;
  message.headerLength = 0;
  message.hasStripped = 0;
  message.skipsShadows = 0;
  message.stalledBy = 0;
  message.nowMillis = cursor.nowMillis;
  message.prefix = subject - VERB;
  message.prefixLength = VERB + subjectLength + 1;
  message.middle = middle;
  message.middleLength = payload - middle;
  message.isContiguous = 1;
  message.isAsWritten = middle == subject + subjectLength ? 1 : 0;
}

/**
 * Whether the size (the digits from `number` to `stop`) is valid and within the limit, and the
 * whole payload has arrived.
 */
export function isWhole(slot: Slot, number: usize, stop: usize, size: u32, end: usize): bool {
  const payloadEnd = stop + 2 + <usize>size;
  return (
    stop != number &&
    stop - number <= MAX_DIGITS &&
    // A leading zero is excluded, because the digits are forwarded to links unchanged.
    (load<u8>(number) != ZERO || stop - number == 1) &&
    load<u16>(stop) == CRLF &&
    size <= slot.maxPayload &&
    payloadEnd + 2 <= end &&
    load<u16>(payloadEnd) == CRLF
  );
}

/** Whether the subject needs the checks for reserved subjects. */
function isReserved(subject: usize): bool {
  const first = load<u8>(subject);
  if (first == DOLLAR) {
    const both = load<u16>(subject);
    return both != STREAMS && both != KEYS && both != OBJECTS;
  }
  return first == UNDERSCORE && load<u32>(subject) != INBOX;
}

export function fastPublish(slot: Slot, start: usize, end: usize): i32 {
  const subject = start + 4;
  if (isReserved(subject)) {
    return NOT_TAKEN;
  }
  const subjectStop = whitespaceAt(subject, end);
  if (load<u8>(subjectStop) != SPACE || subjectStop == subject) {
    return NOT_TAKEN;
  }
  let number = subjectStop + 1;
  let reply: usize = 0;
  let replyLength: usize = 0;
  let read = sizeAt(number);
  if (load<u8>(<usize>(read >> 32)) != CR) {
    reply = number;
    const replyStop = whitespaceAt(reply, end);
    replyLength = replyStop - reply;
    if (load<u8>(replyStop) != SPACE || replyLength == 0 || isReservedReply(reply, replyLength)) {
      return NOT_TAKEN;
    }
    number = replyStop + 1;
    read = sizeAt(number);
  }
  // With gateways, a reply subject may need a routing prefix, and the message may be a response
  // that must be routed back.
  if (slot.account.gatewayReplies != 0 || (replyLength > 0 && hasGateways())) {
    return NOT_TAKEN;
  }
  const stop = <usize>(read >> 32);
  const size = <u32>read;
  if (stop - subject > <usize>slot.maxControlLine || !isWhole(slot, number, stop, size, end)) {
    return NOT_TAKEN;
  }
  const payload = stop + 2;
  const subjectLength = subjectStop - subject;
  const permissions = slot.permissions;
  const account = slot.account;
  if (
    permissions != null &&
    (!listsAllow(permissions, subject, subjectLength) ||
      (inline.always(mayNeedInspection(permissions, account, subject, replyLength)) &&
        isInspected(
          permissions,
          account,
          subject,
          subjectLength,
          reply,
          replyLength,
          payload,
          <usize>size,
        )))
  ) {
    return NOT_TAKEN;
  }
  cursor.position = payload + <usize>size + 2;
  countIn(slot, account, size);
  const match = findPublished(account, subject, subjectLength);
  if (match != 0) {
    fillMessage(slot, account, subject, subjectLength, subjectStop, payload);
    message.reply = reply;
    message.replyLength = replyLength;
    message.payloadLength = size;
    if (deliver(match) != 0) {
      return afterDelivery();
    }
  }
  if (replyLength > 0) {
    sendNoResponders(slot, reply, replyLength, subject, subjectLength);
  }
  return OUTCOME_NEXT;
}

export function countIn(slot: Slot, account: Account, size: u64): void {
  slot.inMessages++;
  slot.inBytes += size;
  account.inMessages++;
  account.inBytes += size;
}

function afterDelivery(): i32 {
  if (message.stalledBy == 0) {
    return OUTCOME_NEXT;
  }
  cursor.stalledBy = message.stalledBy;
  return reportStall();
}
