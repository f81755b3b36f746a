// Implements the fast path for the common message from a link: single spaces, no headers, a known
// account and a complete payload. It is parsed and delivered in place. Anything else takes the
// general path, which must give the same result.
//
//   RMSG [account] subject [reply] size        RMSG [account] subject | queues size
//   LMSG subject [reply] size                  LMSG subject | queues size    (leaf nodes and hubs)

import { LINK_NAMES_ACCOUNT, Slot } from "../connection/slot";
import { cursor, OUTCOME_NEXT } from "../protocol/op";
import { CR } from "../protocol/scan";
import { Account, accountNamed, countOnLink } from "../subject/account";
import { findMatch } from "../subject/match";
import { PermissionSet } from "../subject/permission-set";
import { isAcknowledgement } from "../subject/prefix-match";
import { Match } from "../subject/subject-table";
import {
  countIn,
  fillMessage,
  isWhole,
  NOT_TAKEN,
  SPACE,
  sizeAt,
  whitespaceAt,
} from "./fast-publish";
import { GATEWAY_REPLY, hasGateways } from "./gateway-wrap";
import { KIND_GATEWAY, KIND_LEAF, KIND_ROUTE } from "./hops";
import { inspectsLink, isInspectedOnLink } from "./inspection";
import { mayAcceptFast } from "./link-answers";
import { deliverMatch } from "./links";
import { message } from "./message";

const ROUTED: u32 = 0x47534d52; // RMSG
const LEAF: u32 = 0x47534d4c; // LMSG
const DOLLAR: u8 = 36;
const PLUS: u8 = 43;
const BAR: u8 = 124;

/**
 * Whether a non-empty argument ends at `stop` with a space. The bytes after `end` are stale input.
 */
function isWordStop(stop: usize, start: usize, end: usize): bool {
  return stop < end && stop > start && load<u8>(stop) == SPACE;
}

/** The range of the queue group names in the line. Both are 0 if there are none. */
let queues: usize = 0;
let queuesStop: usize = 0;

/**
 * Parses the arguments between subject and size. Returns where the size starts, or 0 if they need
 * the general path.
 */
function targetsStop(start: usize, end: usize): usize {
  queues = 0;
  queuesStop = 0;
  message.replyLength = 0;
  if (load<u8>(<usize>(sizeAt(start) >> 32)) == CR) {
    return start;
  }
  const first = load<u8>(start);
  if (first == PLUS || first == DOLLAR || load<u32>(start) == GATEWAY_REPLY) {
    return 0;
  }
  const stop = whitespaceAt(start, end);
  if (!isWordStop(stop, start, end)) {
    return 0;
  }
  if (first != BAR || stop - start > 1) {
    message.reply = start;
    message.replyLength = stop - start;
    return stop + 1;
  }
  queues = stop + 1;
  queuesStop = whitespaceAt(queues, end);
  return isWordStop(queuesStop, queues, end) ? queuesStop + 1 : 0;
}

/**
 * Parses and delivers one message. Returns NOT_TAKEN, having done nothing, if it needs the general
 * path.
 */
export function fastLinkMessage(slot: Slot, start: usize, end: usize): i32 {
  const isRouted = slot.kind == KIND_ROUTE;
  if (
    load<u32>(start) != (isRouted ? ROUTED : LEAF) ||
    load<u8>(start, 4) != SPACE ||
    slot.kind == KIND_GATEWAY ||
    (!isRouted && slot.account.mapped != 0) ||
    (slot.kind == KIND_LEAF && slot.account.gatewayReplies != 0) ||
    hasGateways()
  ) {
    return NOT_TAKEN;
  }
  let account: Account | null = slot.account;
  let subject = start + 5;
  if (slot.linkFlags & LINK_NAMES_ACCOUNT) {
    const stop = whitespaceAt(subject, end);
    account = isWordStop(stop, subject, end) ? accountNamed(subject, stop - subject) : null;
    subject = stop + 1;
  }
  const subjectStop = whitespaceAt(subject, end);
  if (account == null || !isWordStop(subjectStop, subject, end)) {
    return NOT_TAKEN;
  }
  const number = targetsStop(subjectStop + 1, end);
  if (number == 0) {
    return NOT_TAKEN;
  }
  const read = sizeAt(number);
  const stop = <usize>(read >> 32);
  const size = <u32>read;
  const subjectLength = subjectStop - subject;
  if (
    stop - start > <usize>slot.maxControlLine ||
    !isWhole(slot, number, stop, size, end) ||
    !mayAcceptFast(slot, subject, subjectLength) ||
    (inspectsLink(slot.permissions) &&
      isInspectedOnLink(
        changetype<PermissionSet>(slot.permissions),
        account,
        subject,
        subjectLength,
        message.reply,
        message.replyLength,
        stop,
        0,
      ))
  ) {
    return NOT_TAKEN;
  }
  cursor.position = stop + 4 + <usize>size;
  countIn(slot, account, size);
  countOnLink(account, slot.kind, false, size);
  const isOnce = isAcknowledgement(subject, subjectLength);
  const match = findMatch(account, subject, subjectLength, isOnce);
  if (match != 0) {
    const middle = queues == 0 ? subjectStop : queuesStop;
    fillMessage(slot, account, subject, subjectLength, middle, stop + 2);
    message.payloadLength = size;
    deliverMatch(slot, changetype<Match>(match), queues, queuesStop - queues, null);
  }
  return OUTCOME_NEXT;
}
