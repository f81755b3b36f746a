// Computes the 64-bit HighwayHash, the checksum in the files of nats-server, and verifies the
// records of its message blocks.

const PACKET_BYTES: u32 = 32;
const RECORD_HEAD_BYTES: u32 = 22;
const RECORD_HASH_BYTES: u32 = 8;
const HEADERS_FLAG: u32 = 0x80000000;

/**
 * The offsets in a hash's state of its four vectors, its key, and the input that does not fill a
 * packet yet. Each has four 64-bit lanes.
 */
const V0: usize = 0;
const V1: usize = 32;
const MUL0: usize = 64;
const MUL1: usize = 96;
const KEY: usize = 128;
const PACKET: usize = 160;
/** The offset of the number of bytes in the partial packet. */
const FILLED: usize = 192;
export const HIGHWAY_BYTES: i32 = 196;

/** The address of a hash's state. */
type Highway = usize;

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

export function setHighwayKey(hash: Highway, key: usize): void {
  memory.copy(hash + KEY, key, PACKET_BYTES);
}

function beginLane(lane: usize, mul0: u64, mul1: u64): void {
  const key = load<u64>(lane, KEY);
  store<u64>(lane, mul0, MUL0);
  store<u64>(lane, mul1, MUL1);
  store<u64>(lane, mul0 ^ key, V0);
  store<u64>(lane, mul1 ^ rotl<u64>(key, 32), V1);
}

export function beginHighway(hash: Highway): void {
  beginLane(hash, 0xdbe6d5d5fe4cce2f, 0x3bd39e10cb0ef593);
  beginLane(hash + 8, 0xa4093822299f31d0, 0xc0acf169b5f18a8c);
  beginLane(hash + 16, 0x13198a2e03707344, 0xbe5466cf34e90c6c);
  beginLane(hash + 24, 0x243f6a8885a308d3, 0x452821e638d01377);
  store<u32>(hash, 0, FILLED);
}

/** Mixes in `count` packets. The two halves of the state do not depend on each other. */
function addPackets(hash: Highway, start: usize, count: u32): void {
  if (ASC_FEATURE_SIMD) {
    addHalves(hash, start, count);
    addHalves(hash + 16, start + 16, count);
  } else {
    for (let at = start; at < start + count * PACKET_BYTES; at += PACKET_BYTES) {
      addScalarHalf(hash, at);
      addScalarHalf(hash + 16, at + 16);
    }
  }
}

/**
 * The byte order of `zipper`, for the low and the high lane. The lowest hexadecimal digit names the
 * source of the lowest byte.
 */
const ZIPPER_LOW: u32 = 0x0f1e52c3;
const ZIPPER_HIGH: u32 = 0x7869da4b;

function zippedLane(lanes: usize, order: u32): u64 {
  let lane: u64 = 0;
  for (let shift = 28; shift >= 0; shift -= 4) {
    lane = (lane << 8) | load<u8>(lanes + ((order >> shift) & 15));
  }
  return lane;
}

function addZipped(target: usize, source: usize): void {
  store<u64>(target, load<u64>(target) + zippedLane(source, ZIPPER_LOW));
  store<u64>(target, load<u64>(target, 8) + zippedLane(source, ZIPPER_HIGH), 8);
}

/** One step of `addHalves`, for CPUs without SIMD. */
function addScalarHalf(state: usize, input: usize): void {
  for (let offset: usize = 0; offset < 16; offset += 8) {
    const lane = state + offset;
    const v1 = load<u64>(lane, V1) + load<u64>(lane, MUL0) + load<u64>(input + offset);
    const v0 = load<u64>(lane, V0) + load<u64>(lane, MUL1);
    store<u64>(lane, load<u64>(lane, MUL0) ^ (<u64>(<u32>v1) * (load<u64>(lane, V0) >> 32)), MUL0);
    store<u64>(lane, load<u64>(lane, MUL1) ^ (<u64>(<u32>v0) * (v1 >> 32)), MUL1);
    store<u64>(lane, v0, V0);
    store<u64>(lane, v1, V1);
  }
  addZipped(state + V0, state + V1);
  addZipped(state + V1, state + V0);
}

function addHalves(state: usize, start: usize, count: u32): void {
  let v0 = v128.load(state, V0);
  let v1 = v128.load(state, V1);
  let mul0 = v128.load(state, MUL0);
  let mul1 = v128.load(state, MUL1);
  const end = start + count * PACKET_BYTES;
  for (let at = start; at < end; at += PACKET_BYTES) {
    v1 = i64x2.add(v1, i64x2.add(mul0, v128.load(at)));
    mul0 = v128.xor(mul0, product(v1, v0));
    v0 = i64x2.add(v0, mul1);
    mul1 = v128.xor(mul1, product(v0, v1));
    v0 = i64x2.add(v0, zipper(v1));
    v1 = i64x2.add(v1, zipper(v0));
  }
  v128.store(state, v0, V0);
  v128.store(state, v1, V1);
  v128.store(state, mul0, MUL0);
  v128.store(state, mul1, MUL1);
}

export function addToHighway(hash: Highway, start: usize, length: u32): void {
  const packet = hash + PACKET;
  const filled = load<u32>(hash, FILLED);
  const taken = filled === 0 ? 0 : min(length, PACKET_BYTES - filled);
  memory.copy(packet + filled, start, taken);
  if (filled + taken === PACKET_BYTES) {
    addPackets(hash, packet, 1);
  } else if (filled > 0) {
    store<u32>(hash, filled + taken, FILLED);
    return;
  }
  const rest = length - taken;
  addPackets(hash, start + taken, rest / PACKET_BYTES);
  const left = rest % PACKET_BYTES;
  store<u32>(hash, left, FILLED);
  memory.copy(packet, start + length - left, left);
}

function addRemainder(hash: Highway, length: u32): void {
  const packet = hash + PACKET;
  for (let lane = hash; lane < hash + PACKET_BYTES; lane += 8) {
    store<u64>(lane, load<u64>(lane, V0) + (((<u64>length) << 32) | length), V0);
    store<u32>(lane, rotl<u32>(load<u32>(lane, V1), length), V1);
    store<u32>(lane, rotl<u32>(load<u32>(lane, V1 + 4), length), V1 + 4);
  }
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
  const filled = load<u32>(hash, FILLED);
  if (filled > 0) {
    addRemainder(hash, filled);
  }
  for (let round = 0; round < 4; round++) {
    for (let offset: usize = 0; offset < PACKET_BYTES; offset += 8) {
      store<u64>(hash + offset, rotl<u64>(load<u64>(hash + (offset ^ 16), V0), 32), PACKET);
    }
    addPackets(hash, hash + PACKET, 1);
  }
  return load<u64>(hash, V0) + load<u64>(hash, V1) + load<u64>(hash, MUL0) + load<u64>(hash, MUL1);
}

/**
 * Returns the number of leading bytes that are complete records with valid checksums.
 * message-block.ts has the layout.
 */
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
