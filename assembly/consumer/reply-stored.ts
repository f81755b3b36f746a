// Responds to a run of direct gets with stored messages. It completes each header block with the
// message's subject, sequence and timestamp, as src/jetstream/stream/message-metadata.ts does for
// the other kinds of response.

import { routeWithDisplaySubject } from "../delivery/internal";
import { copyBytes } from "../memory/copy";
import { writeEightDigits, writeNumber } from "../memory/digits";
import { replaceSeparators } from "../protocol/fields";
import { Account } from "../subject/account";

/** A queued response. TypeScript writes the fields, which are addresses and whole numbers. */
@unmanaged
class StoredReply {
  to: f64;
  toLength: f64;
  /** The lines with which the header block begins. */
  lines: f64;
  linesLength: f64;
  /** The staged message. There is free space for the header block before it, and for CRLF after. */
  subject: f64;
  subjectLength: f64;
  bodyOffset: f64;
  bodyLength: f64;
  sequence: f64;
  timeMicros: f64;
  restNanos: f64;
  /** Negative unless the message is part of a batch. */
  pending: f64;
  lastSequence: f64;
}

const REPLY_BYTES: i32 = 13 * 8;
if (offsetof<StoredReply>() != <usize>REPLY_BYTES) {
  ERROR("a stored reply is 13 numbers");
}

/** Space for `maxStoredReplies` responses. */
const replies: usize = memory.data(128 * REPLY_BYTES, 8);
/** Space for the added header lines except the subject, and for what a write touches after them. */
const METADATA_BYTES: usize = 208;

export function storedRepliesAddress(): usize {
  return replies;
}

/** "Nats-Subject: " */
const subjectKey: usize = memory.data<u8>([
  78, 97, 116, 115, 45, 83, 117, 98, 106, 101, 99, 116, 58, 32,
]);
/** CRLF "Nats-Sequence: " */
const sequenceKey: usize = memory.data<u8>([
  13, 10, 78, 97, 116, 115, 45, 83, 101, 113, 117, 101, 110, 99, 101, 58, 32,
]);
/** CRLF "Nats-Time-Stamp: " */
const timeKey: usize = memory.data<u8>([
  13, 10, 78, 97, 116, 115, 45, 84, 105, 109, 101, 45, 83, 116, 97, 109, 112, 58, 32,
]);
/** CRLF "Nats-Num-Pending: " */
const pendingKey: usize = memory.data<u8>([
  13, 10, 78, 97, 116, 115, 45, 78, 117, 109, 45, 80, 101, 110, 100, 105, 110, 103, 58, 32,
]);
/** CRLF "Nats-Last-Sequence: " */
const lastSequenceKey: usize = memory.data<u8>([
  13, 10, 78, 97, 116, 115, 45, 76, 97, 115, 116, 45, 83, 101, 113, 117, 101, 110, 99, 101, 58, 32,
]);

const HEADER_END: u32 = 0x0a0d0a0d;
const ZERO: u8 = 48;
const MICROS_PER_SECOND: u64 = 1_000_000;
const SECONDS_PER_DAY: u64 = 86_400;
const DAYS_PER_400_YEARS: u32 = 146_097;
/** The days from 1 March of the year 0 to 1 January 1970. */
const EPOCH_DAYS: u32 = 719_468;

function put(target: usize, source: usize, length: usize): usize {
  copyBytes(target, source, length);
  return target + length;
}

/** Writes two digits and the separator after them. */
function writePair(target: usize, value: u32, separator: u8): usize {
  store<u8>(target, ZERO + <u8>(value / 10));
  store<u8>(target, ZERO + <u8>(value % 10), 1);
  store<u8>(target, separator, 2);
  return target + 3;
}

/**
 * Writes "2026-07-01T" for a number of days since 1970. Years are counted from March, so that a
 * leap day is a year's last.
 */
function writeDate(target: usize, days: u32): usize {
  const cycle = (days + EPOCH_DAYS) / DAYS_PER_400_YEARS;
  const ofCycle = (days + EPOCH_DAYS) % DAYS_PER_400_YEARS;
  const years = (ofCycle - ofCycle / 1460 + ofCycle / 36_524 - ofCycle / 146_096) / 365;
  const ofYear = ofCycle - (365 * years + years / 4 - years / 100);
  const months = (5 * ofYear + 2) / 153;
  const isNextYear = months >= 10;
  const pointer = writeNumber(target, cycle * 400 + years + (isNextYear ? 1 : 0));
  store<u8>(pointer, 45);
  const day = writePair(pointer + 1, isNextYear ? months - 9 : months + 3, 45);
  return writePair(day, ofYear - (153 * months + 2) / 5 + 1, 84);
}

/** Writes an RFC 3339 time in UTC, without trailing zeros in the fraction. */
function writeTime(target: usize, micros: u64, restNanos: u32): usize {
  const seconds = micros / MICROS_PER_SECOND;
  const ofDay = <u32>(seconds % SECONDS_PER_DAY);
  const nanos = <u32>(micros % MICROS_PER_SECOND) * 1000 + restNanos;
  let pointer = writeDate(target, <u32>(seconds / SECONDS_PER_DAY));
  pointer = writePair(pointer, ofDay / 3600, 58);
  pointer = writePair(pointer, (ofDay / 60) % 60, 58);
  pointer = writePair(pointer, ofDay % 60, 46);
  if (nanos == 0) {
    pointer--;
  } else {
    store<u8>(pointer, ZERO + <u8>(nanos / 100_000_000));
    pointer = writeEightDigits(pointer + 1, nanos % 100_000_000);
    while (load<u8>(pointer - 1) == ZERO) {
      pointer--;
    }
  }
  store<u8>(pointer, 90);
  return pointer + 1;
}

/** Returns the total number of receivers. */
export function sendStoredReplies(account: Account, count: u32): u32 {
  let receivers: u32 = 0;
  for (let index: u32 = 0; index < count; index++) {
    receivers += send(account, changetype<StoredReply>(replies + index * REPLY_BYTES));
  }
  return receivers;
}

function send(account: Account, reply: StoredReply): u32 {
  const subject = <usize>reply.subject;
  const subjectLength = <usize>reply.subjectLength;
  const linesLength = <usize>reply.linesLength;
  const lines = subject - linesLength - subjectLength - METADATA_BYTES;
  replaceSeparators(subject, subjectLength);
  let pointer = put(lines, <usize>reply.lines, linesLength);
  pointer = put(put(pointer, subjectKey, 14), subject, subjectLength);
  pointer = writeNumber(put(pointer, sequenceKey, 17), <u64>reply.sequence);
  pointer = writeTime(put(pointer, timeKey, 19), <u64>reply.timeMicros, <u32>reply.restNanos);
  if (reply.pending >= 0) {
    pointer = writeNumber(put(pointer, pendingKey, 20), <u64>reply.pending);
    pointer = writeNumber(put(pointer, lastSequenceKey, 22), <u64>reply.lastSequence);
  }
  store<u32>(pointer, HEADER_END);
  const headerLength = <u32>(pointer + 4 - lines);
  const header = subject + <usize>reply.bodyOffset - headerLength;
  memory.copy(header, lines, headerLength);
  const payloadLength = headerLength + <u32>reply.bodyLength;
  return routeWithDisplaySubject(
    account,
    <usize>reply.to,
    <u32>reply.toLength,
    header,
    0,
    0,
    0,
    headerLength,
    payloadLength,
    1,
  );
}
