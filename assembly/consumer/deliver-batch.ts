// Delivers consecutive records of a store block for a consumer (see src/base/delivery-batch.ts). It
// writes each message's acknowledgement subject and then routes the message as `deliverInternal`
// does, so every kind of receiver gets the same bytes.

import { rowCount } from "../delivery/handoff";
import { routeWithDisplaySubject } from "../delivery/internal";
import { stage, unstageFrom } from "../delivery/staging";
import { writeNumber } from "../memory/digits";
import { hasSeparator, REFUSED_FIELD } from "../protocol/fields";
import { cursor } from "../protocol/op";
import { Account } from "../subject/account";
import { DOT } from "../subject/trie";
import { matchesFilter } from "./filter";
import { addSequence, clearRanges } from "./ranges";
import { readMessage, stored } from "./stored-record";

/** A destination of the batch. TypeScript writes the first three words and reads the last. */
@unmanaged
class Target {
  subject: usize;
  subjectLength: u32;
  allowance: u32;
  used: u32;
}

/** Space for `maxBatchTargets` targets. */
const targets: usize = memory.data(16 * 16, 8);

export function targetsAddress(): usize {
  return targets;
}

/**
 * A batch ends when it has reached this many receivers in total, so that a wide fan-out cannot
 * block the event loop.
 */
const MAX_BATCH_FRAMES: u32 = 4096;
/** Five numbers of at most 20 digits, and their dots. */
const NUMBERS_BYTES: usize = 5 * 21;
/** "1.": the delivery count of a first delivery. */
const FIRST_DELIVERY: u16 = 0x2e31;

/**
 * Stages the constant part of an acknowledgement subject, with space for the rest. Returns 0 when
 * out of memory.
 */
function stageReply(prefix: usize, length: usize): usize {
  const reply = stage(length + NUMBERS_BYTES);
  if (reply != 0) {
    memory.copy(reply, prefix, length);
    store<u16>(reply + length, FIRST_DELIVERY);
  }
  return reply;
}

/** Checks the acknowledgement prefix and the targets' subjects, which are staged contiguously. */
function hasInvalidField(prefix: usize, prefixLength: u32, count: u32): bool {
  const first = changetype<Target>(targets);
  const last = changetype<Target>(targets + <usize>(count - 1) * offsetof<Target>());
  return (
    hasSeparator(prefix, prefixLength) ||
    hasSeparator(first.subject, last.subject + last.subjectLength - first.subject)
  );
}

function writeToken(target: usize, value: u64): usize {
  const end = writeNumber(target, value);
  store<u8>(end, DOT);
  return end + 1;
}

/**
 * Returns the number of messages sent, and leaves their sequences in ranges.ts. The records, the
 * acknowledgement prefix, the filter and the targets' subjects are the last thing that was staged,
 * in this order, with at least two free bytes after the records.
 */
export function deliverBatch(
  account: Account,
  layout: u32,
  records: usize,
  recordsLength: u32,
  prefix: usize,
  prefixLength: u32,
  filterLength: u32,
  firstSequence: f64,
  sequenceCount: u32,
  consumerSequence: f64,
  pending: f64,
  maxMessages: u32,
  targetCount: u32,
  extraBytes: u32,
): i32 {
  clearRanges();
  if (hasInvalidField(prefix, prefixLength, targetCount)) {
    return REFUSED_FIELD;
  }
  const rowsBefore = rowCount();
  const end = records + recordsLength;
  const filter = prefix + prefixLength;
  const firstConsumerSequence = <u64>consumerSequence;
  const firstPending = <i64>pending - 1;
  let sequence = <u64>firstSequence;
  const sequenceEnd = sequence + sequenceCount;
  let record = records;
  let reply = stageReply(prefix, prefixLength);
  let sent: u32 = 0;
  let turn: u32 = 0;
  let frames: u32 = 0;
  while (sent < maxMessages && sequence < sequenceEnd && reply != 0) {
    record = readMessage(layout, record, end, sequence);
    if (record == 0) {
      break;
    }
    const subject = stored.subject;
    const payload = subject + stored.subjectLength;
    if (filterLength > 0 && !matchesFilter(filter, filter + filterLength, subject, payload)) {
      sequence++;
      continue;
    }
    let pointer = writeToken(reply + prefixLength + 2, sequence);
    pointer = writeToken(pointer, firstConsumerSequence + sent);
    pointer = writeToken(pointer, stored.nanos);
    const replyLength = <u32>(writeNumber(pointer, <u64>max<i64>(0, firstPending - sent)) - reply);
    const target = changetype<Target>(targets + <usize>turn * offsetof<Target>());
    const size = stored.subjectLength + replyLength + stored.payloadLength + extraBytes;
    if (size >= target.allowance - target.used) {
      break;
    }
    const rows = rowCount();
    const receivers = routeWithDisplaySubject(
      account,
      target.subject,
      target.subjectLength,
      subject,
      stored.subjectLength,
      reply,
      replyLength,
      stored.headerLength,
      stored.payloadLength,
      0,
    );
    if (receivers == 0) {
      break;
    }
    target.used += size;
    addSequence(sequence++);
    sent++;
    turn = turn + 1 == targetCount ? 0 : turn + 1;
    frames += receivers;
    if (cursor.internalStall != 0 || frames >= MAX_BATCH_FRAMES) {
      break;
    }
    if (rowCount() != rows) {
      // A row points to this reply subject until it has been routed.
      reply = stageReply(prefix, prefixLength);
    }
  }
  if (rowCount() == rowsBefore) {
    unstageFrom(records);
  }
  return sent;
}
