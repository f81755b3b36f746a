// Encodes one S2 block, favouring speed over ratio. A hash table records where each sequence of six
// bytes was last seen, and the search takes longer steps while it finds no match.

import { copyBytes } from "../memory/copy";
import { copy16 } from "../memory/vector";

/** A short block uses a smaller table, which is quicker to clear. */
const MIN_TABLE_BITS: u32 = 8;
const MAX_TABLE_BITS: u32 = 14;
/** An entry is the low 16 bits of a position, so a match is less than 64 KiB away. */
export const TABLE_BYTES: usize = 2 << 14;

/** Matches are not searched for in the last bytes of the input, so that whole words can be read. */
const MARGIN: u32 = 8;
/** A block that shrinks by less than 1/32 of its size is not worth decoding. */
const GAIN_SHIFT: u32 = 5;
/** Upper bound on the size of an element, not counting literal data. */
const ELEMENT_BYTES: u32 = 10;
/** The search step grows by one byte for every 2^SKIP_SHIFT bytes without a match. */
const SKIP_SHIFT: u32 = 6;
/** An odd factor, shifted so that the product does not depend on the last two bytes of a word. */
const HASH_FACTOR: u64 = 0xcf1bbcdcbf9b0000;

/**
 * Records `position` for the first six bytes of `word`. Returns the distance to the position that
 * was recorded before, where the bytes may differ. It is 0 if there is none.
 */
function exchange(table: usize, shift: u64, word: u64, position: u32): u32 {
  const entry = table + ((<usize>((word * HASH_FACTOR) >> shift)) << 1);
  const distance = (position - <u32>load<u16>(entry)) & 0xffff;
  store<u16>(entry, <u16>position);
  return distance;
}

export function writeVarint(target: usize, value: u32): usize {
  let pointer = target;
  let rest = value;
  while (rest >= 128) {
    store<u8>(pointer++, <u8>(rest | 128));
    rest >>= 7;
  }
  store<u8>(pointer, <u8>rest);
  return pointer + 1;
}

export function writeLiteral(target: usize, start: usize, length: u32): usize {
  let pointer = target;
  const before = length - 1;
  if (before < 60) {
    store<u8>(pointer, <u8>(before << 2));
    pointer += 1;
  } else {
    const bytes: u32 = before < 0x100 ? 1 : before < 0x10000 ? 2 : 3;
    store<u8>(pointer, <u8>((59 + bytes) << 2));
    store<u32>(pointer, before, 1);
    pointer += 1 + bytes;
  }
  copyBytes(pointer, start, length);
  return pointer + length;
}

/** Like `writeLiteral`, but the length may be 0. The usual short literal needs no branch. */
function writeGap(target: usize, start: usize, length: u32): usize {
  if (length > 16) {
    return writeLiteral(target, start, length);
  }
  store<u8>(target, <u8>((length - 1) << 2));
  inline.always(copy16(target + 1, start));
  return target + length + <u32>(length != 0);
}

/** Writes a copy of at least four bytes that repeats the previous offset. */
function writeRepeat(pointer: usize, length: u32): usize {
  if (length <= 8) {
    store<u16>(pointer, <u16>(((length - 4) << 2) | 1));
    return pointer + 2;
  }
  if (length < 264) {
    store<u16>(pointer, (5 << 2) | 1);
    store<u8>(pointer, <u8>(length - 8), 2);
    return pointer + 3;
  }
  if (length < 65_796) {
    store<u16>(pointer, (6 << 2) | 1);
    store<u16>(pointer, <u16>(length - 260), 2);
    return pointer + 4;
  }
  store<u16>(pointer, (7 << 2) | 1);
  store<u32>(pointer, length - 65_540, 2);
  return pointer + 5;
}

/** Writes a copy of at least four bytes from `offset` bytes back. */
function writeCopy(pointer: usize, offset: u32, length: u32): usize {
  if (length > 64) {
    store<u32>(pointer, (offset << 8) | (59 << 2) | 2);
    return writeRepeat(pointer + 3, length - 60);
  }
  // The CPU cannot predict which form is needed, so both are computed.
  const isNear = <u32>(length < 12) & <u32>(offset < 2048);
  const near = ((offset & 255) << 8) | ((offset >> 8) << 5) | ((length - 4) << 2) | 1;
  const far = (offset << 8) | ((length - 1) << 2) | 2;
  store<u32>(pointer, select<u32>(near, far, isNear));
  return pointer + 3 - isNear;
}

/** Returns the length of the common prefix at `from` and `to`. `from` is the earlier position. */
function matchLength(from: usize, to: usize, end: usize): u32 {
  let pointer = to;
  let other = from;
  while (pointer + 8 <= end) {
    const difference = load<u64>(pointer) ^ load<u64>(other);
    if (difference != 0) {
      return <u32>(pointer - to) + (<u32>ctz<u64>(difference) >> 3);
    }
    pointer += 8;
    other += 8;
  }
  while (pointer < end && load<u8>(pointer) == load<u8>(other)) {
    pointer++;
    other++;
  }
  return <u32>(pointer - to);
}

/**
 * Returns the encoded length, or 0 if compression saves too little. The output is undefined in that
 * case.
 */
export function encodeBlock(table: usize, start: usize, length: u32, target: usize): u32 {
  const full = target + length - (length >> GAIN_SHIFT);
  const end = encodeElements(table, start, length, writeVarint(target, length), full);
  return end == 0 ? 0 : <u32>(end - target);
}

/** Returns the end of the written elements, or 0 if they might reach `full`. */
export function encodeElements(
  table: usize,
  start: usize,
  length: u32,
  target: usize,
  full: usize,
): usize {
  const end = start + length;
  const bits = min(max(32 - clz<u32>(length), MIN_TABLE_BITS), MAX_TABLE_BITS);
  const shift = <u64>(64 - bits);
  memory.fill(table, 0, (<usize>2) << bits);
  let out = target;
  /** Start of the input that has not been encoded yet. */
  let rest = start;
  let pointer = start;
  while (pointer + MARGIN <= end) {
    const word = load<u64>(pointer);
    const distance = inline.always(exchange(table, shift, word, <u32>(pointer - start)));
    if (load<u32>(pointer - distance) != <u32>word || distance == 0) {
      pointer += 1 + ((pointer - rest) >> SKIP_SHIFT);
      continue;
    }
    const after = pointer + inline.always(matchLength(pointer - distance, pointer, end));
    while (
      pointer > rest &&
      pointer - distance > start &&
      load<u8>(pointer - 1) == load<u8>(pointer - distance - 1)
    ) {
      pointer--;
    }
    const literal = <u32>(pointer - rest);
    if (out + literal + ELEMENT_BYTES + ELEMENT_BYTES > full) {
      return 0;
    }
    out = inline.always(writeGap(out, rest, literal));
    out = inline.always(writeCopy(out, distance, <u32>(after - pointer)));
    pointer = after;
    rest = after;
    if (after + MARGIN <= end) {
      inline.always(exchange(table, shift, load<u64>(after - 2), <u32>(after - 2 - start)));
    }
  }
  const literal = <u32>(end - rest);
  if (out + literal + ELEMENT_BYTES > full) {
    return 0;
  }
  return literal > 0 ? writeLiteral(out, rest, literal) : out;
}
