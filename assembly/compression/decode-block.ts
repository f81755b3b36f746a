// Decodes one S2 block. The input is untrusted: an invalid block, or one too large for the output,
// is reported as an error. Reads and writes may run a few bytes past the end, into the buffers'
// slack.

import { copyBytes } from "../memory/copy";
import { copy16 } from "../memory/vector";

const FAULT: i32 = -1;
/** Matches are copied this many bytes at a time. */
const STRIDE: u32 = 16;

/** Element types: 0 is a literal; 1 to 3 copy earlier output, with an offset of 1, 2 or 4 bytes. */
const LITERAL: u32 = 0;
const NEAR: u32 = 1;
const FAR: u32 = 2;

/**
 * Copies from `offset` bytes before the target. The ranges may overlap, which repeats the bytes.
 */
function copyMatch(target: usize, offset: u32, length: u32): void {
  if (offset >= STRIDE && length <= 2 * STRIDE) {
    inline.always(copy16(target, target - offset));
    inline.always(copy16(target + STRIDE, target + STRIDE - offset));
    return;
  }
  const end = target + length;
  let pointer = target;
  let distance = offset;
  if (distance < STRIDE) {
    while (distance < STRIDE) {
      distance += offset;
    }
    const narrow = min(end, target + distance - offset);
    for (; pointer < narrow; pointer++) {
      store<u8>(pointer, load<u8>(pointer - offset));
    }
  }
  for (; pointer < end; pointer += STRIDE) {
    inline.always(copy16(pointer, pointer - distance));
  }
}

/** Returns the size of a varint in bytes, or 0 if it is longer than four. */
function varintBytes(pointer: usize): u32 {
  const ends = ~load<u32>(pointer) & 0x80808080;
  return ends == 0 ? 0 : (ctz<u32>(ends) >> 3) + 1;
}

function varint(pointer: usize, bytes: u32): u32 {
  let value: u32 = 0;
  for (let index = bytes; index > 0; index--) {
    value = (value << 7) | (<u32>load<u8>(pointer + index - 1) & 127);
  }
  return value;
}

/**
 * Returns the size of a literal's header: the tag, plus the length bytes if the length does not fit
 * in the tag.
 */
function literalHead(tag: u32): u32 {
  return max(tag >> 2, 59) - 58;
}

/** Returns the literal's length minus one. */
function literalRest(pointer: usize, tag: u32): u32 {
  const value = tag >> 2;
  return value < 60 ? value : load<u32>(pointer, 1) & (<u32>0xffffffff >> ((63 - value) << 3));
}

/** Returns the offset of a near copy. 0 means that it repeats the previous offset. */
function nearOffset(pointer: usize, tag: u32): u32 {
  return ((tag & 0xe0) << 3) | <u32>load<u8>(pointer, 1);
}

function copyOffset(pointer: usize, tag: u32, last: u32): u32 {
  if ((tag & 3) == NEAR) {
    const near = nearOffset(pointer, tag);
    return near == 0 ? last : near;
  }
  return (tag & 3) == FAR ? <u32>load<u16>(pointer, 1) : load<u32>(pointer, 1);
}

/** Returns the encoded size of a copy element. */
function copyHead(pointer: usize, tag: u32): u32 {
  if ((tag & 3) != NEAR) {
    return (tag & 3) == FAR ? 3 : 5;
  }
  return nearOffset(pointer, tag) == 0 ? max((tag >> 2) & 7, 4) - 2 : 2;
}

function copyLength(pointer: usize, tag: u32): u32 {
  if ((tag & 3) != NEAR) {
    return (tag >> 2) + 1;
  }
  const code = (tag >> 2) & 7;
  if (code < 5 || nearOffset(pointer, tag) != 0) {
    return code + 4;
  }
  const more = load<u32>(pointer, 2);
  if (code == 7) {
    return (more & 0xffffff) + 65_540;
  }
  return code == 6 ? (more & 0xffff) + 260 : (more & 0xff) + 8;
}

/**
 * Returns the decoded length, or -1 if the block is invalid or decodes to more than `max` bytes.
 */
export function decodeBlock(start: usize, length: u32, target: usize, max: u32): i32 {
  const end = start + length;
  const head = varintBytes(start);
  const total = varint(start, head);
  if (head == 0 || head > length || total > max) {
    return FAULT;
  }
  const full = target + total;
  let pointer = start + head;
  let out = target;
  let offset: u32 = 0;
  while (pointer < end) {
    const tag: u32 = load<u8>(pointer);
    if ((tag & 3) == LITERAL) {
      const rest = inline.always(literalRest(pointer, tag));
      pointer += inline.always(literalHead(tag));
      if (pointer > end || rest >= <u32>(end - pointer) || rest >= <u32>(full - out)) {
        return FAULT;
      }
      if (rest < STRIDE) {
        inline.always(copy16(out, pointer));
      } else {
        copyBytes(out, pointer, rest + 1);
      }
      pointer += rest + 1;
      out += rest + 1;
      continue;
    }
    // The CPU cannot predict whether a copy is near or far, so both forms are computed.
    const isNear = (tag & 3) == NEAR;
    const usual = select<u32>(
      inline.always(nearOffset(pointer, tag)),
      load<u16>(pointer, 1),
      isNear,
    );
    let count = select<u32>((tag >> 2) & 7, tag >> 2, isNear) + select<u32>(4, 1, isNear);
    if (usual != 0 && (tag & 3) <= FAR) {
      offset = usual;
      pointer += 1 + (tag & 3);
    } else {
      offset = copyOffset(pointer, tag, offset);
      count = copyLength(pointer, tag);
      pointer += copyHead(pointer, tag);
    }
    // `offset - 1` wraps around for an offset of 0, so the same comparison rejects that too.
    if (pointer > end || offset - 1 >= <u32>(out - target) || count > <u32>(full - out)) {
      return FAULT;
    }
    inline.always(copyMatch(out, offset, count));
    out += count;
  }
  return out == full ? <i32>total : FAULT;
}

/**
 * Writes a row of three words for each element: the size of its header, its length, and its offset
 * or 0 for a literal. The list ends before a header that is incomplete or invalid. The data of the
 * last literal may extend beyond the input. Returns the number of rows.
 */
export function listElements(start: usize, length: u32, lastOffset: u32, rows: usize): u32 {
  let at: u32 = 0;
  let count: u32 = 0;
  let offset = lastOffset;
  while (at < length) {
    const pointer = start + at;
    const tag: u32 = load<u8>(pointer);
    const isLiteral = (tag & 3) == LITERAL;
    const head = isLiteral ? literalHead(tag) : copyHead(pointer, tag);
    const bytes = isLiteral ? literalRest(pointer, tag) + 1 : copyLength(pointer, tag);
    if (!isLiteral) {
      offset = copyOffset(pointer, tag, offset);
    }
    if (head > length - at || bytes == 0 || (!isLiteral && offset == 0)) {
      break;
    }
    const row = rows + count * 12;
    store<u32>(row, head);
    store<u32>(row, bytes, 4);
    store<u32>(row, isLiteral ? 0 : offset, 8);
    count++;
    at += head + (isLiteral ? min(bytes, length) : 0);
  }
  return count;
}
