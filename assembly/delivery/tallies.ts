// Counts what a consumer on another server still owes to the reply subject of forwarded pull
// requests, in the same way as the client does. After a failure of the leader, the entry server
// therefore knows which requests were open. A tally can also mute the failed leader's rejection of
// a publish that is repeated to its successor.

import { alloc, free } from "../memory/arena";
import { Buckets, grow, headOf, link, makeBuckets, unlink, wantsGrowth } from "../memory/buckets";
import { equalBytes, hashBytes } from "../memory/copy";
import { isAcknowledgement } from "../subject/prefix-match";
import { message } from "./message";

/** It matches `maxTalliedAckBytes` in src/base/holds.ts. */
const ACK_BYTES: usize = 80;
/** The length of `NATS/1.0`, after which a space begins a status. */
const VERSION_BYTES: u32 = 8;
const SPACE: u8 = 32;
const COLON: u8 = 58;
const ZERO: u32 = 48;
const FOUR: u8 = 52;
/** `{"error"` as a little-endian word. */
export const REFUSED: u64 = 0x22726f727265227b;

/**
 * `ACK_BYTES` and the reply subject follow. src/wasm/wasm-holds.ts reads and writes the first four
 * fields.
 */
@unmanaged
export class Tally {
  messages: f64;
  bytes: f64;
  deliveredMillis: f64;
  ackLength: u32;
  next: u32;
  hash: u32;
  account: u32;
  length: u32;
  mutes: u32;
}

const tallies: Buckets = makeBuckets(memory.data(offsetof<Buckets>()));
let count: u32 = 0;
export let mutingCount: u32 = 0;

function ackOf(tally: Tally): usize {
  return changetype<usize>(tally) + offsetof<Tally>();
}

/** Returns 0 when out of memory. */
export function openTally(account: u32, reply: usize, length: u32, mutes: u32): usize {
  const record = alloc(offsetof<Tally>() + ACK_BYTES + <usize>length);
  if (record == 0) {
    return 0;
  }
  memory.fill(record, 0, offsetof<Tally>());
  const tally = changetype<Tally>(record);
  tally.hash = hashBytes(reply, length, account);
  tally.account = account;
  tally.length = length;
  memory.copy(ackOf(tally) + ACK_BYTES, reply, length);
  link(tallies, tally.hash, record, offsetof<Tally>("next"));
  if (wantsGrowth(tallies)) {
    grow(tallies, offsetof<Tally>("next"), offsetof<Tally>("hash"));
  }
  count++;
  tally.mutes = mutes;
  mutingCount += mutes;
  return record;
}

export function closeTally(tally: Tally): void {
  count--;
  mutingCount -= tally.mutes;
  unlink(tallies, tally.hash, changetype<usize>(tally), offsetof<Tally>("next"));
  free(changetype<usize>(tally), offsetof<Tally>() + ACK_BYTES + <usize>tally.length);
}

/**
 * Counts the current message, which came from a link, if it is a delivery or a status that ends a
 * request.
 */
export function tallyArrived(): void {
  if (count == 0) {
    return;
  }
  const isDelivery = isAcknowledgement(message.reply, message.replyLength);
  if (!(isDelivery || isFinalStatus())) {
    return;
  }
  const account = message.account.index;
  const hash = hashBytes(message.subject, message.subjectLength, account);
  let record: usize = load<u32>(headOf(tallies, hash));
  while (record != 0) {
    const tally = changetype<Tally>(record);
    record = tally.next;
    if (!isOfMessage(tally, hash)) {
      continue;
    }
    if (isDelivery) {
      countDelivery(tally);
    } else {
      subtract(tally, headerNumber(0), headerNumber(1));
    }
  }
}

function isOfMessage(tally: Tally, hash: u32): bool {
  return (
    tally.hash == hash &&
    tally.account == message.account.index &&
    <usize>tally.length == message.subjectLength &&
    equalBytes(ackOf(tally) + ACK_BYTES, message.subject, message.subjectLength)
  );
}

/** Whether the current message, which came from a link, must be dropped. */
export function isMuted(): bool {
  const isError =
    message.payloadLength - message.headerLength >= 8 &&
    load<u64>(message.payload + message.headerLength) == REFUSED;
  if (!(isError || isFinalStatus())) {
    return false;
  }
  const hash = hashBytes(message.subject, message.subjectLength, message.account.index);
  for (let record: usize = load<u32>(headOf(tallies, hash)); record != 0;) {
    const tally = changetype<Tally>(record);
    if (tally.mutes != 0 && isOfMessage(tally, hash)) {
      return true;
    }
    record = tally.next;
  }
  return false;
}

function isFinalStatus(): bool {
  return (
    message.headerLength > VERSION_BYTES + 1 &&
    load<u8>(message.payload + VERSION_BYTES) == SPACE &&
    load<u8>(message.payload + VERSION_BYTES, 1) >= FOUR
  );
}

function countDelivery(tally: Tally): void {
  const shown = message.displayLength > 0 ? message.displayLength : message.subjectLength;
  subtract(tally, 1, <f64>(shown + message.replyLength + message.payloadLength));
  const length = min(message.replyLength, ACK_BYTES);
  memory.copy(ackOf(tally), message.reply + message.replyLength - length, length);
  tally.ackLength = <u32>length;
  tally.deliveredMillis = message.nowMillis;
}

function subtract(tally: Tally, messages: f64, bytes: f64): void {
  tally.messages = max(0, tally.messages - messages);
  tally.bytes = max(0, tally.bytes - bytes);
}

/**
 * A consumer's final status has either `Nats-Pending-Messages` and `Nats-Pending-Bytes`, in this
 * order, or no header. In the second case nothing is owed any more, and the result is Infinity.
 */
function headerNumber(index: u32): f64 {
  const end = message.payload + message.headerLength;
  let skipped: u32 = 0;
  for (let at = message.payload; at < end; at++) {
    if (load<u8>(at) == COLON && skipped++ == index) {
      let value: f64 = 0;
      let digit = at + 2;
      for (; digit < end && <u32>load<u8>(digit) - ZERO <= 9; digit++) {
        value = value * 10 + <f64>(<u32>load<u8>(digit) - ZERO);
      }
      return digit > at + 2 ? value : f64.POSITIVE_INFINITY;
    }
  }
  return f64.POSITIVE_INFINITY;
}
