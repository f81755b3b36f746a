// Logs the requests and acknowledgements that this server forwards to other servers, and the
// responses that may be a stream's. TypeScript reads the log only after a stream has lost its
// leader. It has two halves, and a full or old half replaces the older one. The payloads of
// requests that may be publishes are in a separate ring, so that large ones do not displace other
// entries.

import { alloc } from "../memory/arena";
import { copyBytes } from "../memory/copy";
import { Account } from "../subject/account";
import { isAcknowledgement } from "../subject/prefix-match";
import { Subscription } from "../subject/subscription";
import { entersHere } from "./holds";
import { KIND_GATEWAY, KIND_HUB, KIND_ROUTE } from "./hops";
import { message } from "./message";
import { REFUSED, tallyArrived } from "./tallies";

/** The size of one half. It must match `maxTrafficLogBytes` in src/base/holds.ts. */
const HALF_BYTES: u32 = 4 * 1024 * 1024;
/**
 * It must match `maxLoggedPayloadBytes` in src/base/holds.ts. A payload above half of it is not
 * logged.
 */
const PAYLOAD_RING_BYTES: u32 = 16 * 1024 * 1024;
const PAYLOAD_HALF_BYTES: u32 = PAYLOAD_RING_BYTES / 2;
/**
 * The longest time for which one half of the log or the ring is filled. It must match
 * `maxTrafficLogMillis` in src/base/holds.ts.
 */
const HALF_MILLIS: f64 = 120_000;
/** `copyBytes` may write this far beyond its range. */
const SLACK_BYTES: u32 = 64;
/** Longer subjects are not logged. */
const MAX_SUBJECT_BYTES: usize = 1024;
/** The longest body of an acknowledgement that is logged: `+TERM`. */
const MAX_BODY_BYTES: u32 = 5;
/**
 * The body of a direct get is cut off here. It matches `maxLoggedGetBytes` in src/base/holds.ts.
 */
const MAX_GET_BYTES: u32 = 256;
/**
 * The end of a PubAck, which has its sequence. It matches `loggedPubAckBytes` in src/base/holds.ts.
 */
const PUB_ACK_BYTES: u32 = 16;

// The flags in `Account.logsTraffic`.
const LOGS_MESH: u32 = 1;
/** Set by the account's first direct get on a leaf node link. */
const LOGS_LEAF_GETS: u32 = 2;

const KIND_BITS: u32 = 2;
/** The body of such an entry is a `Payload`. */
const KIND_WITH_PAYLOAD: u32 = 3;

// Text as little-endian words.
const STREAMS: u32 = 0x2e534a24; // $JS.
const GET_START: u64 = 0x5249442e4950412e; // .API.DIR
const GET_END: u64 = 0x2e5445472e544345; // ECT.GET.
const STORED: u64 = 0x6d6165727473227b; // {"stream
const UNDERSCORE: u32 = 95;
const DOT: u8 = 46;
const SPACE: u8 = 32;
/** The length of `NATS/1.0`, after which a space begins a status. */
const VERSION_BYTES: u32 = 8;

/**
 * The subject, the reply subject and the body follow, padded to a multiple of eight bytes. Read by
 * src/wasm/wasm-holds.ts.
 */
@unmanaged
class Entry {
  millis: f64;
  account: u32;
  subjectLength: u16;
  replyLength: u16;
  bodyLength: u32;
  /**
   * 0 or 3 for a request, 2 for a status, and 1 for any other response. Above `KIND_BITS`, the slot
   * of a leaf node link.
   */
  kind: u32;
}

@unmanaged
class Payload {
  /** The value of `payloadTotal` at its first byte. */
  position: f64;
  headerLength: u32;
  length: u32;
}

let payloads: usize = 0;
let payloadTotal: u64 = 0;
/** When `payloadTotal` entered its half of the ring. */
let payloadHalfMillis: f64 = 0;
let current: usize = 0;
let currentBytes: u32 = 0;
let older: usize = 0;
let olderBytes: u32 = 0;
let total: u64 = 0;

/**
 * One bit for each byte with which the reply subject of a logged JetStream request has begun.
 * Clients choose their inbox prefixes.
 */
const inboxInitials: usize = memory.data(32);

/** The memory is allocated on first use. Without it, nothing is logged. */
function enable(account: Account, flag: u32): bool {
  if (current == 0) {
    current = alloc(2 * (HALF_BYTES + SLACK_BYTES));
    older = current + HALF_BYTES + SLACK_BYTES;
  }
  account.logsTraffic |= current == 0 ? 0 : flag;
  return current != 0;
}

export function setLogsTraffic(account: Account, isOn: u32): void {
  if (isOn != 0) {
    enable(account, LOGS_MESH);
  } else {
    account.logsTraffic &= ~LOGS_MESH;
  }
}

export function trafficLogStart(isOlder: u32): usize {
  return isOlder != 0 ? older : current;
}

export function trafficLogBytes(isOlder: u32): u32 {
  return isOlder != 0 ? olderBytes : currentBytes;
}

/** The number of bytes ever logged. */
export function trafficLogPosition(): f64 {
  return <f64>total;
}

export function payloadRingStart(): usize {
  return payloads;
}

export function payloadRingPosition(): f64 {
  return <f64>payloadTotal;
}

/** The ring is allocated on first use. */
function takesPayload(): bool {
  if (isForStreams() || message.payloadLength > PAYLOAD_HALF_BYTES) {
    return false;
  }
  if (payloads == 0) {
    payloads = alloc(PAYLOAD_RING_BYTES);
  }
  return payloads != 0;
}

/** A payload never wraps around, and is padded to the stride of `copyBytes`. */
function addPayload(payload: Payload): void {
  const bytes = (message.payloadLength + 16) & ~15;
  const isFirst = payloadTotal == 0;
  const half = payloadTotal / PAYLOAD_HALF_BYTES;
  if (!isFirst && message.nowMillis - payloadHalfMillis > HALF_MILLIS) {
    payloadTotal = (half + 1) * PAYLOAD_HALF_BYTES;
  }
  let offset = <u32>payloadTotal & (PAYLOAD_RING_BYTES - 1);
  if (offset + bytes > PAYLOAD_RING_BYTES) {
    payloadTotal += PAYLOAD_RING_BYTES - offset;
    offset = 0;
  }
  payload.position = <f64>payloadTotal;
  payload.headerLength = message.headerLength;
  payload.length = message.payloadLength;
  copyBytes(payloads + offset, message.payload, message.payloadLength);
  payloadTotal += bytes;
  if (isFirst || payloadTotal / PAYLOAD_HALF_BYTES != half) {
    payloadHalfMillis = message.nowMillis;
  }
}

function add(replyLength: usize, bodyLength: u32, kind: u32, bodyOffset: u32 = 0): void {
  const subjectLength = message.subjectLength;
  if (subjectLength > MAX_SUBJECT_BYTES || replyLength > MAX_SUBJECT_BYTES) {
    return;
  }
  const bytes =
    (<u32>offsetof<Entry>() + <u32>subjectLength + <u32>replyLength + bodyLength + 7) & ~7;
  const isOld =
    currentBytes > 0 && message.nowMillis - changetype<Entry>(current).millis > HALF_MILLIS;
  if (isOld || currentBytes + bytes > HALF_BYTES) {
    const finished = current;
    current = older;
    older = finished;
    olderBytes = currentBytes;
    currentBytes = 0;
  }
  const entry = changetype<Entry>(current + currentBytes);
  currentBytes += bytes;
  total += bytes;
  entry.millis = message.nowMillis;
  entry.account = message.account.index;
  entry.subjectLength = <u16>subjectLength;
  entry.replyLength = <u16>replyLength;
  entry.bodyLength = bodyLength;
  entry.kind = kind;
  const subject = changetype<usize>(entry) + offsetof<Entry>();
  copyBytes(subject, message.subject, subjectLength);
  if (replyLength > 0) {
    copyBytes(subject + subjectLength, message.reply, replyLength);
  }
  if (kind == KIND_WITH_PAYLOAD) {
    addPayload(changetype<Payload>(subject + subjectLength + replyLength));
  } else if (bodyLength > 0) {
    const body = message.payload + message.headerLength + bodyOffset;
    copyBytes(subject + subjectLength + replyLength, body, bodyLength);
  }
}

/**
 * The current message, from this kind of source, was sent to the links of `count` subscriptions.
 * Returns whether it has entered the mesh here. A direct get is also logged where it crosses a leaf
 * node link, because its entry server notices no failure beyond that link.
 */
export function logSent(kind: u32, chosen: usize, count: u32): bool {
  const isGet = isDirectGet();
  let isSentToMesh = false;
  for (let index: u32 = 0; index < count; index++) {
    const slot = changetype<Subscription>(<usize>load<u32>(chosen + ((<usize>index) << 2))).slot;
    if (slot == null) {
      continue;
    }
    if (slot.kind == KIND_ROUTE || slot.kind == KIND_GATEWAY) {
      isSentToMesh = true;
    } else if (isGet && enable(message.account, LOGS_LEAF_GETS)) {
      logRequest(true, slot.index);
    }
  }
  if (!isSentToMesh || (message.account.logsTraffic & LOGS_MESH) == 0) {
    return false;
  }
  if (entersHere(kind) || (isGet && kind == KIND_HUB)) {
    logRequest(isGet, 0);
  }
  return entersHere(kind);
}

/** A consumer's deliveries are not requests. */
export function expectsResponse(): bool {
  const length = message.replyLength;
  return length > 0 && (length < 4 || load<u32>(message.reply) != STREAMS);
}

/** Logs only the subject of the current message. */
export function logSample(): void {
  add(0, 0, 0);
}

function logRequest(isGet: bool, link: u32): void {
  const replyLength = message.replyLength;
  const bodyLength = message.payloadLength - message.headerLength;
  if (replyLength > 0 && isForStreams()) {
    const initial = <u32>load<u8>(message.reply);
    const at = inboxInitials + <usize>(initial >> 3);
    store<u8>(at, <u32>load<u8>(at) | (1 << (initial & 7)));
  }
  if (isAcknowledgement(message.subject, message.subjectLength)) {
    if (bodyLength <= MAX_BODY_BYTES) {
      add(replyLength, bodyLength, link << KIND_BITS);
    }
  } else if (expectsResponse()) {
    if (takesPayload()) {
      add(replyLength, <u32>offsetof<Payload>(), KIND_WITH_PAYLOAD);
    } else {
      add(replyLength, isGet ? min(bodyLength, MAX_GET_BYTES) : 0, link << KIND_BITS);
    }
  }
}

export function isForStreams(): bool {
  return message.subjectLength >= 4 && load<u32>(message.subject) == STREAMS;
}

/** A domain may precede `API`. */
function isDirectGet(): bool {
  if (message.replyLength == 0 || !isForStreams()) {
    return false;
  }
  let dot: usize = 4;
  while (dot < message.subjectLength && load<u8>(message.subject + dot) != DOT) {
    dot++;
  }
  return hasGetAt(3) || hasGetAt(dot);
}

function hasGetAt(offset: usize): bool {
  const at = message.subject + offset;
  return (
    offset + 16 <= message.subjectLength &&
    load<u64>(at) == GET_START &&
    load<u64>(at, 8) == GET_END
  );
}

function mayBeInbox(): bool {
  const initial = <u32>load<u8>(message.subject);
  return (
    initial == UNDERSCORE ||
    (<u32>load<u8>(inboxInitials + <usize>(initial >> 3)) & (1 << (initial & 7))) != 0
  );
}

/**
 * The current message came from a link. A stream responds with JSON, or to an inbox with headers or
 * an empty body.
 */
export function logArrived(isFromMesh: bool): void {
  if (
    !isFromMesh &&
    ((message.account.logsTraffic & LOGS_LEAF_GETS) == 0 || message.replyLength > 0)
  ) {
    return;
  }
  tallyArrived();
  if (message.replyLength > 0) {
    return;
  }
  const bodyLength = message.payloadLength - message.headerLength;
  const opening: u64 = bodyLength < 8 ? 0 : load<u64>(message.payload + message.headerLength);
  const isForInbox = (bodyLength == 0 || message.headerLength > 0) && mayBeInbox();
  if (opening == STORED || opening == REFUSED || isForInbox) {
    const isStatus =
      message.headerLength > VERSION_BYTES && load<u8>(message.payload + VERSION_BYTES) == SPACE;
    const kept: u32 = opening == STORED && bodyLength >= PUB_ACK_BYTES ? PUB_ACK_BYTES : 0;
    add(0, kept, isStatus ? 2 : 1, bodyLength - kept);
  }
}
