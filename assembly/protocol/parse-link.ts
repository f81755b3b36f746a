// Parses the protocol between servers. Messages are delivered in place, interest is applied by
// parse-interest.ts, and any other line is left to TypeScript.
//
//   route, gateway            RMSG [account] subject [reply | + reply queues | '|' queues] size
//   route, from a leaf node   LMSG cluster [account] subject [...] header size
//   leaf node, hub            LMSG subject [...] size
//   all links                 HMSG [account] subject [...] header size

import { wantsFlush } from "../connection/outbox";
import { FLAG_CONNECTED, LINK_NAMES_ACCOUNT, Slot } from "../connection/slot";
import { fastLinkMessage } from "../delivery/fast-link";
import { NOT_TAKEN } from "../delivery/fast-publish";
import { rowCount } from "../delivery/handoff";
import { KIND_GATEWAY, KIND_HUB, KIND_LEAF, KIND_ROUTE } from "../delivery/hops";
import { inspectsLink, isInspectedOnLink, mayBeMarked } from "../delivery/inspection";
import { mayAccept } from "../delivery/link-answers";
import { deliverFromLink } from "../delivery/links";
import { message } from "../delivery/message";
import { beginInternal } from "../delivery/publish";
import { claimsRequester } from "../delivery/renamed-accounts";
import { ROW_INGEST_LIMIT } from "../memory/layout";
import { Account, accountNamed } from "../subject/account";
import { contains } from "../subject/permission";
import { PatternSet, PermissionSet } from "../subject/permission-set";
import { isEnveloped, isMqttRecord, mayBeEnveloped } from "./envelope";
import {
  cursor,
  ERROR_ARGUMENTS,
  ERROR_CONTROL_LINE,
  ERROR_HEADERS,
  ERROR_PAYLOAD,
  ERROR_UNKNOWN_OPERATION,
  OP_EARLY,
  OP_LINK_LINE,
  OP_MAPPED,
  OP_PUBLISH_DENIED,
  OP_TRACED,
  OUTCOME_DONE,
  OUTCOME_FLUSH,
  OUTCOME_NEXT,
  OUTCOME_OP,
  OUTCOME_ROWS,
  OUTCOME_UNFINISHED,
  op,
  setError,
  setOp,
} from "./op";
import { parseInterest } from "./parse-interest";
import { CR, isWhitespace, lineStop, readNumber, skipWhitespace } from "./scan";
import { wantsTrace } from "./trace-headers";

const ROUTED: u8 = 114;
const LEAF: u8 = 108;
const WITH_HEADERS: u8 = 104;
// "msg" as a little-endian word, and the bits that convert three letters to lower case.
const MSG: u32 = 0x67736d;
const LOWER: u32 = 0x202020;
const PLUS: u8 = 43;
const BAR: u8 = 124;
const CRLF: u16 = 0x0a0d;

/** The arguments of one message, each as start and stop. */
@unmanaged
class Arguments {
  cluster: usize;
  clusterStop: usize;
  account: usize;
  accountStop: usize;
  subject: usize;
  subjectStop: usize;
  reply: usize;
  replyStop: usize;
  queues: usize;
  queuesStop: usize;
  header: i64;
  size: i64;
}

const found: Arguments = changetype<Arguments>(memory.data(offsetof<Arguments>(), 8));

/** Returns the lower-case first letter of RMSG, LMSG or HMSG, or 0 for any other line. */
function messageVerb(start: usize, stop: usize): u8 {
  if (stop - start < 5 || !isWhitespace(load<u8>(start, 4))) {
    return 0;
  }
  const letter = load<u8>(start) | 32;
  const isMessage = ((load<u32>(start, 1) & 0xffffff) | LOWER) == MSG;
  return isMessage && (letter == ROUTED || letter == LEAF || letter == WITH_HEADERS) ? letter : 0;
}

function wordStop(start: usize, end: usize): usize {
  let pointer = start;
  while (pointer < end && !isWhitespace(load<u8>(pointer))) {
    pointer++;
  }
  return pointer;
}

/**
 * Returns the start of the last argument before `stop`. Trailing whitespace must already be
 * trimmed.
 */
function lastWord(start: usize, stop: usize): usize {
  let pointer = stop;
  while (pointer > start && !isWhitespace(load<u8>(pointer - 1))) {
    pointer--;
  }
  return pointer;
}

function withoutWhitespace(start: usize, stop: usize): usize {
  let pointer = stop;
  while (pointer > start && isWhitespace(load<u8>(pointer - 1))) {
    pointer--;
  }
  return pointer;
}

/**
 * Parses the reply and queue groups between the subject and the sizes. Returns false if they are
 * malformed.
 */
function readTargets(start: usize, stop: usize): bool {
  found.reply = start;
  found.replyStop = start;
  found.queues = stop;
  found.queuesStop = stop;
  if (start >= stop) {
    return true;
  }
  const first = wordStop(start, stop);
  const mark = first - start == 1 ? load<u8>(start) : 0;
  if (mark == BAR) {
    found.queues = skipWhitespace(first, stop);
    return true;
  }
  if (mark == PLUS) {
    found.reply = skipWhitespace(first, stop);
    found.replyStop = wordStop(found.reply, stop);
    found.queues = skipWhitespace(found.replyStop, stop);
    return found.reply < stop;
  }
  found.replyStop = first;
  return first == stop;
}

/**
 * Parses a message's arguments into `found`. Returns false if one is missing or a size is not a
 * number.
 */
function readArguments(slot: Slot, verb: u8, start: usize, end: usize): bool {
  let stop = withoutWhitespace(start, end);
  const size = lastWord(start, stop);
  found.size = readNumber(size, stop);
  found.header = 0;
  stop = withoutWhitespace(start, size);
  const advertisesCluster = verb == LEAF && slot.kind == KIND_ROUTE;
  if (verb == WITH_HEADERS || advertisesCluster) {
    const header = lastWord(start, stop);
    found.header = readNumber(header, stop);
    stop = withoutWhitespace(start, header);
  }
  let pointer = skipWhitespace(start, stop);
  found.cluster = pointer;
  found.clusterStop = advertisesCluster ? wordStop(pointer, stop) : pointer;
  pointer = skipWhitespace(found.clusterStop, stop);
  found.account = pointer;
  found.accountStop = slot.linkFlags & LINK_NAMES_ACCOUNT ? wordStop(pointer, stop) : pointer;
  pointer = skipWhitespace(found.accountStop, stop);
  found.subject = pointer;
  found.subjectStop = wordStop(pointer, stop);
  return (
    found.subjectStop > pointer &&
    found.size >= 0 &&
    found.header >= 0 &&
    readTargets(skipWhitespace(found.subjectStop, stop), stop)
  );
}

function accountOf(slot: Slot): Account | null {
  return slot.linkFlags & LINK_NAMES_ACCOUNT
    ? accountNamed(found.account, found.accountStop - found.account)
    : slot.account;
}

function deliverFound(slot: Slot, account: Account, payload: usize): void {
  beginInternal(account, slot, cursor.nowMillis);
  message.subject = found.subject;
  message.subjectLength = found.subjectStop - found.subject;
  message.reply = found.reply;
  message.replyLength = found.replyStop - found.reply;
  message.payload = payload;
  message.headerLength = <u32>found.header;
  message.payloadLength = <u32>found.size;
  deliverFromLink(
    slot,
    found.queues,
    found.queuesStop - found.queues,
    found.cluster,
    found.clusterStop - found.cluster,
  );
}

function isSpokenBy(slot: Slot, verb: u8): bool {
  const isRouted = slot.kind == KIND_ROUTE || slot.kind == KIND_GATEWAY;
  return verb == WITH_HEADERS || (verb == ROUTED ? isRouted : slot.kind != KIND_GATEWAY);
}

/**
 * Whether a subject mapping applies. Mappings apply to messages from leaf nodes and hubs as they do
 * to those from clients.
 */
function isMapped(slot: Slot): bool {
  const account = slot.account;
  if (account.mapped == 0 || (slot.kind != KIND_LEAF && slot.kind != KIND_HUB)) {
    return false;
  }
  const mapped = changetype<PatternSet>(<usize>account.mapped);
  return contains(mapped, found.subject, found.subjectStop - found.subject);
}

function yieldOp(kind: u32, payload: usize): i32 {
  setOp(kind);
  op.subject = <u32>found.subject;
  op.subjectLength = <u32>(found.subjectStop - found.subject);
  op.reply = <u32>found.reply;
  op.replyLength = <u32>(found.replyStop - found.reply);
  op.queue = <u32>found.queues;
  op.queueLength = <u32>(found.queuesStop - found.queues);
  op.sid = <u32>found.cluster;
  op.sidLength = <u32>(found.accountStop - found.cluster);
  op.header = <u32>payload;
  op.headerLength = <u32>found.header;
  op.body = <u32>payload;
  op.bodyLength = <u32>found.size;
  return OUTCOME_OP;
}

function isTracedOrInspected(slot: Slot, account: Account, payload: usize): bool {
  return (
    (found.header > 0 &&
      (wantsTrace(account, payload, <usize>found.header) ||
        mayBeMarked(slot, account, payload, <usize>found.header))) ||
    (inspectsLink(slot.permissions) &&
      isInspectedOnLink(
        changetype<PermissionSet>(slot.permissions),
        account,
        found.subject,
        found.subjectStop - found.subject,
        found.reply,
        found.replyStop - found.reply,
        payload,
        <usize>found.header,
      ))
  );
}

function parseMessage(slot: Slot, verb: u8, start: usize, lineEnd: usize, stop: usize): i32 {
  const end = cursor.end;
  if (!isSpokenBy(slot, verb)) {
    return setError(ERROR_UNKNOWN_OPERATION, start, stop);
  }
  if (!readArguments(slot, verb, start + 4, stop)) {
    return setError(ERROR_ARGUMENTS, start, stop);
  }
  if (found.header > found.size) {
    return setError(ERROR_HEADERS, start, stop);
  }
  const isOverLimit =
    found.size > <i64>slot.maxPayload &&
    !isMqttRecord(slot, found.subject, found.subjectStop, found.size);
  if (isOverLimit && !mayBeEnveloped(slot, found.header, found.size)) {
    return setError(ERROR_PAYLOAD, start, stop);
  }
  const payload = lineEnd + 1;
  const payloadEnd = payload + <usize>found.size;
  if (payloadEnd < end && load<u8>(payloadEnd) != CR) {
    return setError(ERROR_UNKNOWN_OPERATION, payloadEnd, end);
  }
  if (payloadEnd + 2 > end) {
    cursor.need = payloadEnd + 2 - start;
    return OUTCOME_UNFINISHED;
  }
  if (load<u16>(payloadEnd) != CRLF) {
    return setError(ERROR_UNKNOWN_OPERATION, payloadEnd, end);
  }
  if (isOverLimit && !isEnveloped(payload, <usize>found.header, <usize>found.size)) {
    return setError(ERROR_PAYLOAD, start, stop);
  }
  cursor.position = payloadEnd + 2;
  if (!mayAccept(slot, found.subject, found.subjectStop - found.subject)) {
    setOp(OP_PUBLISH_DENIED);
    op.subject = <u32>found.subject;
    op.subjectLength = <u32>(found.subjectStop - found.subject);
    return OUTCOME_OP;
  }
  const account = accountOf(slot);
  if (account == null) {
    // An account that is unknown here has no subscribers, so the message is dropped.
    return OUTCOME_NEXT;
  }
  if (isTracedOrInspected(slot, account, payload)) {
    return yieldOp(OP_TRACED, payload);
  }
  const isRequest = found.header > 0 && found.replyStop > found.reply;
  if (isMapped(slot) || (isRequest && claimsRequester(slot, payload, <usize>found.header))) {
    return yieldOp(OP_MAPPED, payload);
  }
  deliverFound(slot, account, payload);
  return OUTCOME_NEXT;
}

function yieldLine(start: usize, stop: usize): i32 {
  setOp(OP_LINK_LINE);
  op.body = <u32>start;
  op.bodyLength = <u32>(stop - start);
  return OUTCOME_OP;
}

function parseLine(slot: Slot, start: usize, end: usize): i32 {
  const lineEnd = lineStop(start, end);
  const stop = lineEnd > start && load<u8>(lineEnd - 1) == CR ? lineEnd - 1 : lineEnd;
  if (stop - start > <usize>slot.maxControlLine) {
    return setError(ERROR_CONTROL_LINE, start, end);
  }
  if (lineEnd >= end) {
    return OUTCOME_UNFINISHED;
  }
  const verb = messageVerb(start, stop);
  if (verb == 0) {
    cursor.position = lineEnd + 1;
    const taken = slot.flags & FLAG_CONNECTED ? parseInterest(slot, start, stop) : OUTCOME_DONE;
    return taken == OUTCOME_DONE ? yieldLine(start, stop) : taken;
  }
  if (!(slot.flags & FLAG_CONNECTED)) {
    setOp(OP_EARLY);
    return OUTCOME_OP;
  }
  return parseMessage(slot, verb, start, lineEnd, stop);
}

/** Like `parseOps`, for a link. */
export function parseLinkOps(slot: Slot): i32 {
  const isConnected = (slot.flags & FLAG_CONNECTED) != 0;
  while (cursor.position < cursor.end) {
    let outcome = isConnected ? fastLinkMessage(slot, cursor.position, cursor.end) : NOT_TAKEN;
    if (outcome == NOT_TAKEN) {
      outcome = parseLine(slot, cursor.position, cursor.end);
    }
    if (outcome != OUTCOME_NEXT) {
      return outcome;
    }
    if (wantsFlush()) {
      return OUTCOME_FLUSH;
    }
    if (rowCount() >= ROW_INGEST_LIMIT) {
      return OUTCOME_ROWS;
    }
  }
  return OUTCOME_NEXT;
}
