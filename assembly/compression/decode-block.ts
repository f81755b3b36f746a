// Decodes one block of S2. Any bytes may come: what is no block, or would be longer than there is room, is told as such.
// Reading and writing may go a few bytes beyond, where there is slack.

import { copyBytes } from "../memory/copy";

const FAULT: i32 = -1;
/** Matches are copied in strides of this. */
const STRIDE: u32 = 16;

/** Of an element: 0 literal bytes, 1 to 3 a copy of what came out before, with an offset of so many bytes (1, 2, 4). */
const LITERAL: u32 = 0;
const NEAR: u32 = 1;
const FAR: u32 = 2;

/** Copies what stands `offset` bytes before; the two may overlap, which repeats it. */
function copyMatch(target: usize, offset: u32, length: u32): void {
  const end = target + length;
  let place = target;
  let distance = offset;
  if (distance < STRIDE) {
    while (distance < STRIDE) {
      distance += offset;
    }
    const narrow = min(end, target + distance - offset);
    for (; place < narrow; place++) {
      store<u8>(place, load<u8>(place - offset));
    }
  }
  for (; place < end; place += STRIDE) {
    v128.store(place, v128.load(place - distance));
  }
}

/** How many bytes a number of seven bits a byte takes; 0 when it is none of at most four. */
function varintBytes(place: usize): u32 {
  const ends = ~load<u32>(place) & 0x80808080;
  return ends == 0 ? 0 : (ctz<u32>(ends) >> 3) + 1;
}

function varint(place: usize, bytes: u32): u32 {
  let value: u32 = 0;
  for (let index = bytes; index > 0; index--) {
    value = (value << 7) | (<u32>load<u8>(place + index - 1) & 127);
  }
  return value;
}

/** Bytes of the tag, and of the length behind it if that does not fit. */
function literalHead(tag: u32): u32 {
  return max(tag >> 2, 59) - 58;
}

/** One less than the length. */
function literalRest(place: usize, tag: u32): u32 {
  const value = tag >> 2;
  return value < 60 ? value : load<u32>(place, 1) & (<u32>0xffffffff >> ((63 - value) << 3));
}

/** A near copy without an offset comes from where the last one did. */
function nearOffset(place: usize, tag: u32): u32 {
  return ((tag & 0xe0) << 3) | <u32>load<u8>(place, 1);
}

function copyOffset(place: usize, tag: u32, last: u32): u32 {
  if ((tag & 3) == NEAR) {
    const near = nearOffset(place, tag);
    return near == 0 ? last : near;
  }
  return (tag & 3) == FAR ? <u32>load<u16>(place, 1) : load<u32>(place, 1);
}

/** All bytes of the element. */
function copyHead(place: usize, tag: u32): u32 {
  if ((tag & 3) != NEAR) {
    return (tag & 3) == FAR ? 3 : 5;
  }
  return nearOffset(place, tag) == 0 ? max((tag >> 2) & 7, 4) - 2 : 2;
}

function copyLength(place: usize, tag: u32): u32 {
  if ((tag & 3) != NEAR) {
    return (tag >> 2) + 1;
  }
  const code = (tag >> 2) & 7;
  if (code < 5 || nearOffset(place, tag) != 0) {
    return code + 4;
  }
  const more = load<u32>(place, 2);
  if (code == 7) {
    return (more & 0xffffff) + 65_540;
  }
  return code == 6 ? (more & 0xffff) + 260 : (more & 0xff) + 8;
}

/** Gives how many bytes came out, or -1. */
export function decodeBlock(start: usize, length: u32, target: usize, max: u32): i32 {
  const end = start + length;
  const head = varintBytes(start);
  const total = varint(start, head);
  if (head == 0 || head > length || total > max) {
    return FAULT;
  }
  const full = target + total;
  let place = start + head;
  let out = target;
  let offset: u32 = 0;
  while (place < end) {
    const tag: u32 = load<u8>(place);
    if ((tag & 3) == LITERAL) {
      const rest = literalRest(place, tag);
      place += literalHead(tag);
      if (place > end || rest >= <u32>(end - place) || rest >= <u32>(full - out)) {
        return FAULT;
      }
      copyBytes(out, place, rest + 1);
      place += rest + 1;
      out += rest + 1;
      continue;
    }
    offset = copyOffset(place, tag, offset);
    const count = copyLength(place, tag);
    place += copyHead(place, tag);
    // An offset of 0 is beyond every one when it is one less.
    if (place > end || offset - 1 >= <u32>(out - target) || count > <u32>(full - out)) {
      return FAULT;
    }
    copyMatch(out, offset, count);
    out += count;
  }
  return out == full ? <i32>total : FAULT;
}
