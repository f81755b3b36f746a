// Logs the requests and acknowledgements that this server forwards to other servers, and the responses that may be a stream's.
// TypeScript reads the log only after a stream has lost its leader. It has two halves, and a full half replaces the older one.

import { alloc } from "../memory/arena";
import { copyBytes, equalBytes } from "../memory/copy";
import { Account } from "../subject/account";
import { isAcknowledgement } from "../subject/prefix-match";
import { message } from "./message";

/** The size of one half. It must match `maxTrafficLogBytes` in src/base/holds.ts. */
const HALF_BYTES: u32 = 1024 * 1024;
/** `copyBytes` may write this far beyond its range. */
const SLACK_BYTES: u32 = 64;
/** Longer subjects are not logged. */
const MAX_SUBJECT_BYTES: usize = 1024;
/** The longest body of an acknowledgement that is logged: `+TERM`. */
const MAX_BODY_BYTES: u32 = 5;
/** The body of a direct get is cut off here. It matches `maxLoggedGetBytes` in src/base/holds.ts. */
const MAX_GET_BYTES: u32 = 256;

// Text as little-endian words.
const STREAMS: u32 = 0x2e534a24; // $JS.
const API: u64 = 0x2e4950412e534a24; // $JS.API.
const DIRECT: u64 = 0x472e544345524944; // DIRECT.G
const STORED: u64 = 0x6d6165727473227b; // {"stream
const REFUSED: u64 = 0x22726f727265227b; // {"error"
const UNDERSCORE: u8 = 95;
const SPACE: u8 = 32;
/** The length of `NATS/1.0`, after which a space begins a status. */
const VERSION_BYTES: u32 = 8;

/** The subject, the reply subject and the body follow, padded to a multiple of eight bytes. Read by src/wasm/wasm-holds.ts. */
@unmanaged
class Entry {
  millis: f64;
  account: u32;
  subjectLength: u16;
  replyLength: u16;
  bodyLength: u32;
  /** 0 for a request, 2 for a status, and 1 for any other response. */
  kind: u32;
}

let current: usize = 0;
let currentBytes: u32 = 0;
let older: usize = 0;
let olderBytes: u32 = 0;
let total: u64 = 0;
let latest: Entry | null = null;

/** The memory is allocated on first use. Without it, nothing is logged. */
export function setLogsTraffic(account: Account, isOn: u32): void {
  if (isOn != 0 && current == 0) {
    current = alloc(2 * (HALF_BYTES + SLACK_BYTES));
    older = current + HALF_BYTES + SLACK_BYTES;
  }
  account.logsTraffic = current == 0 ? 0 : isOn;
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

function add(replyLength: usize, bodyLength: u32, kind: u32): void {
  const subjectLength = message.subjectLength;
  if (subjectLength > MAX_SUBJECT_BYTES || replyLength > MAX_SUBJECT_BYTES) {
    return;
  }
  const bytes =
    (<u32>offsetof<Entry>() + <u32>subjectLength + <u32>replyLength + bodyLength + 7) & ~7;
  if (currentBytes + bytes > HALF_BYTES) {
    const full = current;
    current = older;
    older = full;
    olderBytes = currentBytes;
    currentBytes = 0;
  }
  const entry = changetype<Entry>(current + currentBytes);
  latest = entry;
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
  if (bodyLength > 0) {
    const body = message.payload + message.headerLength;
    copyBytes(subject + subjectLength + replyLength, body, bodyLength);
  }
}

/** The current message was sent to a route or gateway. A consumer's deliveries are not requests. */
export function logForwarded(): void {
  const replyLength = message.replyLength;
  const bodyLength = message.payloadLength - message.headerLength;
  if (isAcknowledgement(message.subject, message.subjectLength)) {
    if (bodyLength <= MAX_BODY_BYTES) {
      add(replyLength, bodyLength, 0);
    }
  } else if (replyLength > 0 && (replyLength < 4 || load<u32>(message.reply) != STREAMS)) {
    add(replyLength, isDirectGet() ? min(bodyLength, MAX_GET_BYTES) : 0, 0);
  }
}

function isDirectGet(): bool {
  const subject = message.subject;
  return (
    message.subjectLength >= 16 && load<u64>(subject) == API && load<u64>(subject, 8) == DIRECT
  );
}

/** A consumer's delivery to an inbox responds to a pull request. One entry is enough for consecutive ones. */
function logDelivery(): void {
  const subject = message.subject;
  if (load<u8>(subject) != UNDERSCORE || !isAcknowledgement(message.reply, message.replyLength)) {
    return;
  }
  const last = latest;
  const isRepeated =
    last != null &&
    last.kind != 0 &&
    last.account == message.account.index &&
    <usize>last.subjectLength == message.subjectLength &&
    equalBytes(changetype<usize>(last) + offsetof<Entry>(), subject, message.subjectLength);
  if (!isRepeated) {
    add(0, 0, 1);
  }
}

/** The current message came from a route or gateway. A stream responds with JSON, or to an inbox with headers or an empty body. */
export function logArrived(): void {
  if (message.replyLength > 0) {
    logDelivery();
    return;
  }
  const bodyLength = message.payloadLength - message.headerLength;
  const opening: u64 = bodyLength < 8 ? 0 : load<u64>(message.payload + message.headerLength);
  const isForInbox =
    (bodyLength == 0 || message.headerLength > 0) && load<u8>(message.subject) == UNDERSCORE;
  if (opening == STORED || opening == REFUSED || isForInbox) {
    const isStatus =
      message.headerLength > VERSION_BYTES && load<u8>(message.payload + VERSION_BYTES) == SPACE;
    add(0, 0, isStatus ? 2 : 1);
  }
}
