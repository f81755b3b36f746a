// Detects whether a header block may request a message trace. It only searches for the names
// Nats-Trace-Dest and traceparent; TypeScript parses the block. On a server with MQTT, a block that
// names Nmqtt-Retain takes the same path.

import { containsByte64, maskOfByte, maskOfLetters } from "../memory/vector";
import { Account } from "../subject/account";

// Little-endian words of the two names.
const NATS_TRA: u64 = 0x6172542d7374614e;
const ACE_DEST: u64 = 0x747365442d656361;
/** The number of bytes before and after the D in Nats-Trace-Dest. */
const BEFORE_D: usize = 11;
const BEHIND_D: usize = 3;
const TRACEPAR: u64 = 0x7261706563617274;
const RENT: u32 = 0x746e6572;
const PARENT_LENGTH: usize = 11;
/** The length of "NATS/1.0" and CRLF. */
const VERSION_LENGTH: usize = 10;
const LOWER_8: u64 = 0x2020202020202020;
const LOWER_4: u32 = 0x20202020;

const NMQTT_RE: u64 = 0x65522d7474716d4e;
const TAIN: u32 = 0x6e696174;
const RETAIN_LENGTH: usize = 12;

let reportsRetained: bool = false;

export function setReportsRetained(isOn: u32): void {
  reportsRetained = isOn != 0;
}

// Searches for Nmqtt-Retain, using its q as the filter.
function containsRetain(start: usize, end: usize): bool {
  for (let pointer = start; pointer + RETAIN_LENGTH <= end; pointer += 16) {
    let mask = inline.always(maskOfByte(pointer + 2, 113));
    while (mask != 0) {
      const at = pointer + <usize>ctz(mask);
      if (at + RETAIN_LENGTH <= end && load<u64>(at) == NMQTT_RE && load<u32>(at, 8) == TAIN) {
        return true;
      }
      mask &= mask - 1;
    }
  }
  return false;
}

function isDest(at: usize): bool {
  return load<u64>(at) == NATS_TRA && load<u64>(at, 7) == ACE_DEST;
}

function isParent(at: usize): bool {
  return (load<u64>(at) | LOWER_8) == TRACEPAR && (load<u32>(at, 7) | LOWER_4) == RENT;
}

// Scans 16 bytes for a D, the rarest letter of the name, and compares the surrounding bytes only
// where one is found.
function containsDest16(pointer: usize, last: usize): bool {
  let mask = inline.always(maskOfByte(pointer, 68));
  while (mask != 0) {
    const at = pointer + <usize>ctz(mask);
    if (at < last && isDest(at - BEFORE_D)) {
      return true;
    }
    mask &= mask - 1;
  }
  return false;
}

// Scans a long block 64 bytes at a time. It reads up to 64 bytes past the block.
function containsDestFar(start: usize, last: usize): bool {
  for (let pointer = start; pointer < last; pointer += 64) {
    if (
      inline.always(containsByte64(pointer, 68)) &&
      (containsDest16(pointer, last) ||
        containsDest16(pointer + 16, last) ||
        containsDest16(pointer + 32, last) ||
        containsDest16(pointer + 48, last))
    ) {
      return true;
    }
  }
  return false;
}

function containsDest(start: usize, end: usize): bool {
  const last = end - BEHIND_D;
  let pointer = start + BEFORE_D;
  if (pointer + 64 < last) {
    return containsDestFar(pointer, last);
  }
  for (; pointer < last; pointer += 16) {
    if (containsDest16(pointer, last)) {
      return true;
    }
  }
  return false;
}

// Searches for traceparent in any case, using its t and p as the filter.
function containsParent(start: usize, end: usize): bool {
  for (let pointer = start; pointer + PARENT_LENGTH <= end; pointer += 16) {
    let mask = inline.always(maskOfLetters(pointer, 116, 112, 5));
    while (mask != 0) {
      const at = pointer + <usize>ctz(mask);
      if (at + PARENT_LENGTH <= end && isParent(at)) {
        return true;
      }
      mask &= mask - 1;
    }
  }
  return false;
}

/** Whether the block contains a trace header name. The version line is skipped. */
export function wantsTrace(account: Account, block: usize, length: usize): bool {
  const start = block + VERSION_LENGTH;
  const end = block + length;
  return (
    containsDest(start, end) ||
    (account.tracesParents != 0 && containsParent(start, end)) ||
    (reportsRetained && containsRetain(start, end))
  );
}
