// Encodes one S2 block, favouring speed over ratio. A hash table records where each four-byte
// sequence was last seen, and the search takes longer steps while it finds no match.

import { copyBytes } from "../memory/copy";

const TABLE_BITS: u32 = 14;
/**
 * The table's first word is the position where the previous block ended. Entries below that
 * position are stale.
 */
export const TABLE_BYTES: usize = 4 + (4 << 14);

const REACH: u32 = 65_535;
/** Matches are not searched for in the last bytes of the input, so that whole words can be read. */
const MARGIN: u32 = 8;
/** A block that shrinks by less than 1/32 of its size is not worth decoding. */
const GAIN_SHIFT: u32 = 5;
/** Upper bound on the size of an element, not counting literal data. */
const ELEMENT_BYTES: u32 = 10;
/** The search step grows by one byte after every 2^SKIP_SHIFT misses. */
const SKIP_SHIFT: u32 = 5;

function entryOf(table: usize, word: u32): usize {
  return table + 4 + ((<usize>((word * 0x9e3779b1) >> (32 - TABLE_BITS))) << 2);
}

function writeVarint(target: usize, value: u32): usize {
  let pointer = target;
  let rest = value;
  while (rest >= 128) {
    store<u8>(pointer++, <u8>(rest | 128));
    rest >>= 7;
  }
  store<u8>(pointer, <u8>rest);
  return pointer + 1;
}

function writeLiteral(target: usize, start: usize, length: u32): usize {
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
  if (length < 12 && offset < 2048) {
    store<u8>(pointer, <u8>(((offset >> 8) << 5) | ((length - 4) << 2) | 1));
    store<u8>(pointer, <u8>offset, 1);
    return pointer + 2;
  }
  const first: u32 = length <= 64 ? length : 60;
  store<u8>(pointer, <u8>(((first - 1) << 2) | 2));
  store<u16>(pointer, <u16>offset, 1);
  return length == first ? pointer + 3 : writeRepeat(pointer + 3, length - first);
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

/** Returns the base of this block's positions in the table. Entries below the base are stale. */
function beginTable(table: usize, length: u32): u32 {
  let base = load<u32>(table);
  if (base > 0x7fffffff || base == 0) {
    memory.fill(table, 0, TABLE_BYTES);
    base = 1;
  }
  store<u32>(table, base + length);
  return base;
}

/**
 * Returns the encoded length, or 0 if compression saves too little. The output is undefined in that
 * case.
 */
export function encodeBlock(table: usize, start: usize, length: u32, target: usize): u32 {
  const end = start + length;
  const full = target + length - (length >> GAIN_SHIFT);
  const base = beginTable(table, length);
  let out = writeVarint(target, length);
  /** Start of the input that has not been encoded yet. */
  let rest = start;
  let pointer = start;
  let offset: u32 = 0;
  let missed: u32 = 0;
  while (pointer + MARGIN <= end) {
    const word = load<u32>(pointer);
    const entry = entryOf(table, word);
    const known = load<u32>(entry);
    const here = base + <u32>(pointer - start);
    store<u32>(entry, here);
    const from = start + (known - base);
    if (known < base || here - known > REACH || load<u32>(from) != word) {
      pointer += 1 + (missed >> SKIP_SHIFT);
      missed++;
      continue;
    }
    const distance = here - known;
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
    if (literal > 0) {
      out = writeLiteral(out, rest, literal);
    }
    const count = matchLength(pointer - distance, pointer, end);
    out = distance == offset ? writeRepeat(out, count) : writeCopy(out, distance, count);
    offset = distance;
    pointer += count;
    rest = pointer;
    missed = 0;
    if (pointer + MARGIN <= end) {
      store<u32>(entryOf(table, load<u32>(pointer - 2)), base + <u32>(pointer - 2 - start));
    }
  }
  const literal = <u32>(end - rest);
  if (out + literal + ELEMENT_BYTES > full) {
    return 0;
  }
  return <u32>((literal > 0 ? writeLiteral(out, rest, literal) : out) - target);
}
