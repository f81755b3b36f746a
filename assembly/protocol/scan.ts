// Finds the ends of tokens and lines, 16 bytes at a time, and parses small numbers.

import { maskOfByte, maskOfWhitespace } from "../memory/vector";

const SPACE: u8 = 32;
const TAB: u8 = 9;
const STAR: u8 = 42;
const DOT: u8 = 46;
const GREATER: u8 = 62;
export const CR: u8 = 13;
export const LF: u8 = 10;

export function isWhitespace(byte: u8): bool {
  return byte == SPACE || byte == TAB;
}

/** Returns the first space, tab, CR or LF at or after `start`, or `end`. */
export function tokenStop(start: usize, end: usize): usize {
  let pointer = start;
  while (pointer < end) {
    let mask = inline.always(maskOfWhitespace(pointer));
    while (mask != 0) {
      const found = pointer + <usize>ctz(mask);
      if (found >= end) {
        return end;
      }
      const byte = load<u8>(found);
      if (byte == SPACE || byte == LF || byte == CR || byte == TAB) {
        return found;
      }
      mask &= mask - 1;
    }
    pointer += 16;
  }
  return end;
}

/** Returns the first LF at or after `start`, or `end`. */
export function lineStop(start: usize, end: usize): usize {
  let pointer = start;
  while (pointer < end) {
    const mask = inline.always(maskOfByte(pointer, LF));
    if (mask != 0) {
      return min(pointer + <usize>ctz(mask), end);
    }
    pointer += 16;
  }
  return end;
}

/** Whether a token of the subject is "*" or ">". */
export function hasWildcardToken(start: usize, end: usize): bool {
  for (let pointer = start; pointer < end; pointer += 16) {
    let mask = maskOfByte(pointer, STAR) | maskOfByte(pointer, GREATER);
    for (; mask != 0; mask &= mask - 1) {
      const found = pointer + <usize>ctz(mask);
      if (
        found < end &&
        (found == start || load<u8>(found - 1) == DOT) &&
        (found + 1 == end || load<u8>(found + 1) == DOT)
      ) {
        return true;
      }
    }
  }
  return false;
}

export function skipWhitespace(start: usize, end: usize): usize {
  let pointer = start;
  while (pointer < end && isWhitespace(load<u8>(pointer))) {
    pointer++;
  }
  return pointer;
}

/** The end of the digits at `start`. */
export function digitsStop(start: usize, end: usize): usize {
  let pointer = start;
  while (pointer < end && load<u8>(pointer) - 48 <= 9) {
    pointer++;
  }
  return pointer;
}

/** Parses one to nine digits. Returns -1 for any other input. */
export function readNumber(start: usize, stop: usize): i64 {
  if (start == stop || stop - start > 9) {
    return -1;
  }
  let value: u64 = 0;
  for (let pointer = start; pointer < stop; pointer++) {
    const digit = load<u8>(pointer) - 48;
    if (digit > 9) {
      return -1;
    }
    value = value * 10 + digit;
  }
  return <i64>value;
}

/** Parses at most nine bytes that are already known to be digits. */
export function readShortNumber(start: usize, stop: usize): u32 {
  let value: u32 = 0;
  for (let pointer = start; pointer < stop; pointer++) {
    value = value * 10 + (load<u8>(pointer) - 48);
  }
  return value;
}
