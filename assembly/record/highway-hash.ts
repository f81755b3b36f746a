// Computes the 64-bit HighwayHash, the checksum in the files of nats-server, and verifies the records of its message blocks.

const PACKET_BYTES: u32 = 32;
const RECORD_HEAD_BYTES: u32 = 22;
const RECORD_HASH_BYTES: u32 = 8;
const HEADERS_FLAG: u32 = 0x80000000;

/** Each of the four state vectors has four 64-bit lanes, held as two halves. */
@unmanaged
export class Highway {
  v0Low: v128;
  v0High: v128;
  v1Low: v128;
  v1High: v128;
  mul0Low: v128;
  mul0High: v128;
  mul1Low: v128;
  mul1High: v128;
  keyLow: v128;
  keyHigh: v128;
  /** Input that does not fill a packet yet. */
  packetLow: v128;
  packetHigh: v128;
  filled: u32;
}

function packetOf(hash: Highway): usize {
  return changetype<usize>(hash) + offsetof<Highway>("packetLow");
}

function swapHalves(lanes: v128): v128 {
  return i32x4.shuffle(lanes, lanes, 1, 0, 3, 2);
}

function zipper(lanes: v128): v128 {
  return i8x16.shuffle(lanes, lanes, 3, 12, 2, 5, 14, 1, 15, 0, 11, 4, 10, 13, 9, 6, 8, 7);
}

/** Multiplies the low half of each lane of `low` by the high half of the same lane of `high`. */
function product(low: v128, high: v128): v128 {
  return i64x2.extmul_low_i32x4_u(
    i32x4.shuffle(low, low, 0, 2, 0, 2),
    i32x4.shuffle(high, high, 1, 3, 1, 3),
  );
}

export function beginHighway(hash: Highway): void {
  hash.mul0Low = i64x2(0xdbe6d5d5fe4cce2f, 0xa4093822299f31d0);
  hash.mul0High = i64x2(0x13198a2e03707344, 0x243f6a8885a308d3);
  hash.mul1Low = i64x2(0x3bd39e10cb0ef593, 0xc0acf169b5f18a8c);
  hash.mul1High = i64x2(0xbe5466cf34e90c6c, 0x452821e638d01377);
  hash.v0Low = v128.xor(hash.mul0Low, hash.keyLow);
  hash.v0High = v128.xor(hash.mul0High, hash.keyHigh);
  hash.v1Low = v128.xor(hash.mul1Low, swapHalves(hash.keyLow));
  hash.v1High = v128.xor(hash.mul1High, swapHalves(hash.keyHigh));
  hash.filled = 0;
}

/** Mixes in `count` packets. The two halves of the state do not depend on each other. */
function addPackets(hash: Highway, start: usize, count: u32): void {
  const state = changetype<usize>(hash);
  addHalves(state, start, count);
  addHalves(state + 16, start + 16, count);
}

function addHalves(state: usize, start: usize, count: u32): void {
  let v0 = v128.load(state, 0);
  let v1 = v128.load(state, 32);
  let mul0 = v128.load(state, 64);
  let mul1 = v128.load(state, 96);
  const end = start + count * PACKET_BYTES;
  for (let at = start; at < end; at += PACKET_BYTES) {
    v1 = i64x2.add(v1, i64x2.add(mul0, v128.load(at)));
    mul0 = v128.xor(mul0, product(v1, v0));
    v0 = i64x2.add(v0, mul1);
    mul1 = v128.xor(mul1, product(v0, v1));
    v0 = i64x2.add(v0, zipper(v1));
    v1 = i64x2.add(v1, zipper(v0));
  }
  v128.store(state, v0, 0);
  v128.store(state, v1, 32);
  v128.store(state, mul0, 64);
  v128.store(state, mul1, 96);
}

export function addToHighway(hash: Highway, start: usize, length: u32): void {
  const packet = packetOf(hash);
  const taken = hash.filled === 0 ? 0 : min(length, PACKET_BYTES - hash.filled);
  memory.copy(packet + hash.filled, start, taken);
  hash.filled += taken;
  if (hash.filled === PACKET_BYTES) {
    addPackets(hash, packet, 1);
  } else if (hash.filled > 0) {
    return;
  }
  const rest = length - taken;
  addPackets(hash, start + taken, rest / PACKET_BYTES);
  hash.filled = rest % PACKET_BYTES;
  memory.copy(packet, start + length - hash.filled, hash.filled);
}

function rotate(words: v128, count: u32): v128 {
  return v128.or(i32x4.shl(words, count), i32x4.shr_u(words, 32 - count));
}

function addRemainder(hash: Highway): void {
  const length = hash.filled;
  const packet = packetOf(hash);
  hash.v0Low = i64x2.add(hash.v0Low, i32x4.splat(length));
  hash.v0High = i64x2.add(hash.v0High, i32x4.splat(length));
  hash.v1Low = rotate(hash.v1Low, length);
  hash.v1High = rotate(hash.v1High, length);
  const odd = length & 3;
  const even = length - odd;
  let tail: u32 = 0;
  if (length >= 16) {
    tail = load<u32>(packet + length - 4);
  } else if (odd !== 0) {
    const first: u32 = load<u8>(packet + even);
    const middle: u32 = load<u8>(packet + even + (odd >> 1));
    const last: u32 = load<u8>(packet + length - 1);
    tail = first | (middle << 8) | (last << 16);
  }
  memory.fill(packet + even, 0, PACKET_BYTES - even);
  store<u32>(packet + (length >= 16 ? 28 : 16), tail);
  addPackets(hash, packet, 1);
}

export function finishHighway(hash: Highway): u64 {
  if (hash.filled > 0) {
    addRemainder(hash);
  }
  for (let round = 0; round < 4; round++) {
    hash.packetLow = swapHalves(hash.v0High);
    hash.packetHigh = swapHalves(hash.v0Low);
    addPackets(hash, packetOf(hash), 1);
  }
  const sum = i64x2.add(i64x2.add(hash.v0Low, hash.v1Low), i64x2.add(hash.mul0Low, hash.mul1Low));
  return i64x2.extract_lane(sum, 0);
}

/** Returns the number of leading bytes that are complete records with valid checksums. message-block.ts has the layout. */
export function checkBlockRecords(hash: Highway, start: usize, length: u32): u32 {
  let done: u32 = 0;
  while (length - done >= RECORD_HEAD_BYTES + RECORD_HASH_BYTES) {
    const record = start + done;
    const size = load<u32>(record) & ~HEADERS_FLAG;
    const subjectLength: u32 = load<u16>(record, 20);
    const hasHeaders = (load<u32>(record) & HEADERS_FLAG) !== 0;
    const content = RECORD_HEAD_BYTES + subjectLength + (hasHeaders ? 4 : 0);
    if (size > length - done || size < content + RECORD_HASH_BYTES) {
      break;
    }
    beginHighway(hash);
    addToHighway(hash, record + 4, 16);
    addToHighway(hash, record + RECORD_HEAD_BYTES, subjectLength);
    addToHighway(hash, record + content, size - content - RECORD_HASH_BYTES);
    if (finishHighway(hash) !== load<u64>(record + size - RECORD_HASH_BYTES)) {
      break;
    }
    done += size;
  }
  return done;
}
