// Parses consecutive handoff rows that are plain acknowledgements for one consumer into ranges of
// stream sequences.

import { Row, rowAt, rowCount } from "../delivery/handoff";
import { DOT } from "../subject/trie";
import { addSequence, clearRanges, MAX_SEQUENCES } from "./ranges";

/** "+ACK" as a little-endian word. */
const ACK: u32 = 0x4b43412b;
/** Any number of this many digits is exact as a double. */
const MAX_DIGITS: usize = 15;

/**
 * Returns the stream sequence, or 0 unless the first three numeric tokens are short decimal numbers
 * that end in a dot.
 */
function sequenceOf(row: Row, prefixLength: u32): u64 {
  const end: usize = row.subject + row.subjectLength;
  let pointer: usize = row.subject + prefixLength;
  let sequence: u64 = 0;
  for (let token = 0; token < 3; token++) {
    const start = pointer;
    let value: u64 = 0;
    let digit: u32 = <u32>load<u8>(pointer) - 48;
    while (digit <= 9 && pointer < end) {
      value = value * 10 + digit;
      digit = <u32>load<u8>(++pointer) - 48;
    }
    if (
      pointer >= end ||
      load<u8>(pointer) != DOT ||
      pointer == start ||
      pointer - start > MAX_DIGITS
    ) {
      return 0;
    }
    pointer++;
    if (token == 1) {
      sequence = value;
    }
  }
  return sequence;
}

function isPlainAck(row: Row): bool {
  return (
    row.replyLength == 0 &&
    (row.bodyLength == 0 || (row.bodyLength == 4 && load<u32>(row.body) == ACK))
  );
}

/**
 * Returns the number of rows that were parsed, and leaves their sequences in ranges.ts. See
 * `HandoffRows.readAcks`.
 */
export function readAcks(index: u32, prefixLength: u32, below: f64): u32 {
  const subscription = rowAt(index).subscription;
  const end = min(rowCount(), index + MAX_SEQUENCES);
  const limit = <u64>below;
  let next = index;
  clearRanges();
  while (next < end) {
    const row = rowAt(next);
    const sequence =
      row.subscription == subscription && isPlainAck(row) ? sequenceOf(row, prefixLength) : 0;
    if (sequence == 0 || sequence >= limit) {
      break;
    }
    addSequence(sequence);
    next++;
  }
  return next - index;
}
