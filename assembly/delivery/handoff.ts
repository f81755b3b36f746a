// Builds the rows that hand messages to internal subscribers. A row names the receiver and locates
// the parts of the message.

import { equalBytes } from "../memory/copy";
import { ROW_BYTES, ROW_CAPACITY, rowsBase } from "../memory/layout";
import { CR, hasWildcardToken, lineStop } from "../protocol/scan";
import { Subscription } from "../subject/subscription";
import { message } from "./message";

/** A handoff row, sixteen words. */
@unmanaged
export class Row {
  receiver: u32;
  subscription: u32;
  /**
   * The publishing slot. The highest bit is set if the message comes from a leaf node of another
   * server.
   */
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
  displaySubject: u32;
  displayLength: u32;
  /**
   * The message id within the header block. `plainRows` sets these for the rows that it counts, and
   * the highest bit of the offset if the row has the subject of the previous one.
   */
  idOffset: u32;
  idLength: u32;
}

if (offsetof<Row>() != ROW_BYTES) {
  ERROR("a row is 64 bytes");
}

let rows: u32 = 0;
let round: u64 = 1;
let farLeafBit: u32 = 0;

/**
 * Sets whether the following rows are for a message from a leaf node of another server, with 0 or
 * 1.
 */
export function setRowsOfFarLeaf(isOfFarLeaf: u32): void {
  farLeafBit = isOfFarLeaf << 31;
}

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

/**
 * Adds a row for the current message. Returns false if the table is full; its capacity is far above
 * what one turn produces.
 */
export function addRow(subscription: Subscription): bool {
  if (rows == ROW_CAPACITY) {
    return false;
  }
  const row = rowAt(rows++);
  const origin = message.origin;
  row.receiver = subscription.sid;
  row.subscription = <u32>changetype<usize>(subscription);
  row.origin = origin == null ? 0 : origin.index | farLeafBit;
  row.account = message.account.index;
  row.subject = <u32>message.subject;
  row.subjectLength = <u32>message.subjectLength;
  row.reply = <u32>message.reply;
  row.replyLength = <u32>message.replyLength;
  row.header = <u32>message.payload;
  row.headerLength = message.headerLength;
  row.body = <u32>(message.payload + message.headerLength);
  row.bodyLength = message.payloadLength - message.headerLength;
  row.displaySubject = <u32>message.displaySubject;
  row.displayLength = <u32>message.displayLength;
  return true;
}

/**
 * ".$FI" as a little-endian word. It ends the reply subjects of fast batch publishes, which also
 * carry batch information.
 */
const FAST_BATCH_END: u32 = 0x4946242e;

function isFastBatchReply(start: usize, length: usize): bool {
  return length > 4 && load<u32>(start + length - 4) == FAST_BATCH_END;
}

// Text as little-endian words: "NATS/1.0", "Nats-Msg-Id: " in two overlapping parts, and the
// beginnings of the names that streams interpret, "Nats", "KV-O", "Nmqt" and "Midg".
const VERSION: u64 = 0x302e312f5354414e;
const ID_WORD_0: u64 = 0x67734d2d7374614e;
const ID_WORD_5: u64 = 0x203a64492d67734d;
const NATS_PREFIX: u32 = 0x7374614e;
const KV_PREFIX: u32 = 0x4f2d564b;
const MQTT_PREFIX: u32 = 0x74716d4e;
const MIDGE_PREFIX: u32 = 0x6764694d;
const CRLF: u16 = 0x0a0d;
const VERSION_LINE_BYTES: u32 = 10;
const ID_NAME_BYTES: u32 = 13;
const SPACE: u8 = 32;

/**
 * Whether a stream interprets none of the row's headers except one Nats-Msg-Id, in the form that
 * clients write. Records the position of that id in the row.
 */
function readPlainHeaders(row: Row): bool {
  row.idOffset = 0;
  row.idLength = 0;
  if (row.headerLength == 0) {
    return true;
  }
  const header = <usize>row.header;
  if (
    row.headerLength < VERSION_LINE_BYTES ||
    load<u64>(header) != VERSION ||
    load<u16>(header, 8) != CRLF
  ) {
    return false;
  }
  const end = header + row.headerLength;
  for (let line = header + VERSION_LINE_BYTES; line < end;) {
    const stop = lineStop(line, end);
    if (stop == end || load<u8>(stop - 1) != CR) {
      return false;
    }
    const prefix = load<u32>(line);
    if (
      prefix == NATS_PREFIX ||
      prefix == KV_PREFIX ||
      prefix == MQTT_PREFIX ||
      prefix == MIDGE_PREFIX
    ) {
      const id = line + ID_NAME_BYTES;
      const isId =
        id < stop - 1 &&
        load<u64>(line) == ID_WORD_0 &&
        load<u64>(line, 5) == ID_WORD_5 &&
        load<u8>(id) != SPACE;
      if (!isId || row.idLength > 0) {
        return false;
      }
      row.idOffset = <u32>(id - header);
      row.idLength = <u32>(stop - 1 - id);
    }
    line = stop + 1;
  }
  return true;
}

function isAlike(row: Row, first: Row, longest: u32): bool {
  return (
    row.subscription == first.subscription &&
    row.headerLength + row.bodyLength <= longest &&
    (row.headerLength == 0) == (first.headerLength == 0) &&
    readPlainHeaders(row) &&
    (row.idLength == 0) == (first.idLength == 0) &&
    !isFastBatchReply(row.reply, row.replyLength)
  );
}

/** Returns how many rows, from this one on, a stream can store as one run. See HandoffRows. */
export function plainRows(index: u32, longest: u32, max: u32): u32 {
  const first = rowAt(index);
  const end = index + min(max, rows - index);
  let next = index;
  for (; next < end && isAlike(rowAt(next), first, longest); next++) {
    const row = rowAt(next);
    if (next > index && hasSameSubject(row, rowAt(next - 1))) {
      row.idOffset |= 1 << 31;
    } else if (hasWildcardToken(row.subject, row.subject + row.subjectLength)) {
      break;
    }
  }
  return next - index;
}

function hasSameSubject(row: Row, other: Row): bool {
  return (
    row.subjectLength == other.subjectLength &&
    equalBytes(row.subject, other.subject, row.subjectLength)
  );
}

function isPlainGet(row: Row, first: Row, prefixLength: u32): bool {
  return (
    row.subscription == first.subscription &&
    row.receiver == first.receiver &&
    row.origin == first.origin &&
    row.replyLength > 0 &&
    row.headerLength + row.bodyLength == 0 &&
    row.subjectLength > prefixLength &&
    !hasWildcardToken(row.subject + prefixLength, row.subject + row.subjectLength)
  );
}

/** Returns how many rows, from this one on, a stream can serve as one run. See HandoffRows. */
export function plainGets(index: u32, prefixLength: u32, max: u32): u32 {
  const end = index + min(max, rows - index);
  let next = index;
  while (next < end && isPlainGet(rowAt(next), rowAt(index), prefixLength)) {
    next++;
  }
  return next - index;
}
