// Builds the rows that hand messages to internal subscribers. A row names the receiver and locates the parts of the message.

import { ROW_BYTES, ROW_CAPACITY, rowsBase } from "../memory/layout";
import { CR } from "../protocol/scan";
import { Subscription } from "../subject/subscription";
import { message } from "./message";

/** A handoff row, fourteen words. */
@unmanaged
export class Row {
  receiver: u32;
  subscription: u32;
  origin: u32;
  account: u32;
  subject: u32;
  subjectLength: u32;
  reply: u32;
  replyLength: u32;
  header: u32;
  headerLength: u32;
  body: u32;
  bodyLength: u32;
  /** The subject presented to receivers. Length 0 means the subject that was matched. */
  shown: u32;
  shownLength: u32;
}

if (offsetof<Row>() != ROW_BYTES) {
  ERROR("a row is 56 bytes");
}

let rows: u32 = 0;
let round: u64 = 1;

/** Returns a number that changes whenever the rows are cleared. It is never 0. */
export function rowRound(): u64 {
  return round;
}

export function rowCount(): u32 {
  return rows;
}

export function rowAt(index: u32): Row {
  return changetype<Row>(rowsBase + <usize>index * ROW_BYTES);
}

export function forgetRows(): void {
  rows = 0;
  round++;
}

/** Adds a row for the current message. Returns false if the table is full; its capacity is far above what one turn produces. */
export function addRow(subscription: Subscription): bool {
  if (rows == ROW_CAPACITY) {
    return false;
  }
  const row = rowAt(rows++);
  const origin = message.origin;
  row.receiver = subscription.sid;
  row.subscription = <u32>changetype<usize>(subscription);
  row.origin = origin == null ? 0 : origin.index;
  row.account = message.account.index;
  row.subject = <u32>message.subject;
  row.subjectLength = <u32>message.subjectLength;
  row.reply = <u32>message.reply;
  row.replyLength = <u32>message.replyLength;
  row.header = <u32>message.payload;
  row.headerLength = message.headerLength;
  row.body = <u32>(message.payload + message.headerLength);
  row.bodyLength = message.payloadLength - message.headerLength;
  row.shown = <u32>message.shown;
  row.shownLength = <u32>message.shownLength;
  return true;
}

/** ".$FI" as a little-endian word. It ends the reply subjects of fast batch publishes, which also carry batch information. */
const FAST_BATCH_END: u32 = 0x4946242e;

function isFastBatchReply(start: usize, length: usize): bool {
  return length > 4 && load<u32>(start + length - 4) == FAST_BATCH_END;
}

// "NATS/1.0\r\nNats-Msg-Id: " as overlapping words, and the terminator of a header block.
const ID_WORD_0: u64 = 0x302e312f5354414e;
const ID_WORD_8: u64 = 0x4d2d7374614e0a0d;
const ID_WORD_15: u64 = 0x203a64492d67734d;
const ID_START: u32 = 23;
const HEADER_END: u32 = 0x0a0d0a0d;
const HEADER_END_BYTES: u32 = 4;
const SPACE: u8 = 32;

/** Whether the header block holds a non-empty Nats-Msg-Id and nothing else, in the form that clients write. */
function hasOnlyMessageId(header: usize, length: u32): bool {
  if (
    length <= ID_START + HEADER_END_BYTES ||
    load<u64>(header) != ID_WORD_0 ||
    load<u64>(header, 8) != ID_WORD_8 ||
    load<u64>(header, 15) != ID_WORD_15 ||
    load<u8>(header, ID_START) == SPACE
  ) {
    return false;
  }
  const end = header + length - HEADER_END_BYTES;
  let at = header + ID_START;
  while (at < end && load<u8>(at) != CR) {
    at++;
  }
  return at == end && load<u32>(end) == HEADER_END;
}

function isAlike(row: Row, first: Row, longest: u32): bool {
  return (
    row.subscription == first.subscription &&
    row.headerLength + row.bodyLength <= longest &&
    (first.headerLength == 0
      ? row.headerLength == 0
      : hasOnlyMessageId(row.header, row.headerLength)) &&
    !isFastBatchReply(row.reply, row.replyLength)
  );
}

/** Returns how many rows, from this one on, a stream can store as one run. See HandoffRows. */
export function plainRows(index: u32, longest: u32, max: u32): u32 {
  const first = rowAt(index);
  const end = index + min(max, rows - index);
  let next = index;
  while (next < end && isAlike(rowAt(next), first, longest)) {
    next++;
  }
  return next - index;
}
