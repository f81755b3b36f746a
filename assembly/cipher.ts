// Exports the cipher module: ChaCha20 and Poly1305 as in RFC 8439. The caller copies its data
// through a window. No branch or address depends on a key or on the data.

/** A multiple of the 256 bytes that ChaCha20 produces at once. */
const WINDOW_BYTES: u32 = 0x8000;
const LIMB: u64 = 0x3ffffff;

/**
 * The 16 words of the ChaCha20 state, which the caller writes: constants, key, block counter and
 * nonce.
 */
const state: usize = memory.data(64, 16);
/** Vector n contains word n of four consecutive blocks. */
const blocks: usize = memory.data(256, 16);
const window: usize = memory.data(WINDOW_BYTES, 16);

/** The accumulator in limbs of 26 bits, and the two halves of the one-time key. */
@unmanaged
class Poly {
  h0: u64;
  h1: u64;
  h2: u64;
  h3: u64;
  h4: u64;
  rLow: u64;
  rHigh: u64;
  sLow: u64;
  sHigh: u64;
}

const poly: Poly = changetype<Poly>(memory.data(offsetof<Poly>(), 16));

export function stateStart(): usize {
  return state;
}

export function windowStart(): usize {
  return window;
}

export function windowBytes(): u32 {
  return WINDOW_BYTES;
}

function rotated(words: v128, bits: i32): v128 {
  return v128.or(i32x4.shl(words, bits), i32x4.shr_u(words, 32 - bits));
}

function quarterRound(first: usize, second: usize, third: usize, fourth: usize): void {
  let b = v128.load(blocks + 16 * second);
  let a = i32x4.add(v128.load(blocks + 16 * first), b);
  let d = v128.xor(v128.load(blocks + 16 * fourth), a);
  // Rotations by 16 and 8 bits move whole bytes.
  d = i8x16.shuffle(d, d, 2, 3, 0, 1, 6, 7, 4, 5, 10, 11, 8, 9, 14, 15, 12, 13);
  let c = i32x4.add(v128.load(blocks + 16 * third), d);
  b = inline.always(rotated(v128.xor(b, c), 12));
  a = i32x4.add(a, b);
  d = v128.xor(d, a);
  d = i8x16.shuffle(d, d, 3, 0, 1, 2, 7, 4, 5, 6, 11, 8, 9, 10, 15, 12, 13, 14);
  c = i32x4.add(c, d);
  v128.store(blocks + 16 * first, a);
  v128.store(blocks + 16 * second, inline.always(rotated(v128.xor(b, c), 7)));
  v128.store(blocks + 16 * third, c);
  v128.store(blocks + 16 * fourth, d);
}

/** Word 12 is the block counter. */
function initialWords(word: usize): v128 {
  const words = i32x4.splat(load<i32>(state + 4 * word));
  return word === 12 ? i32x4.add(words, i32x4(0, 1, 2, 3)) : words;
}

function scalarQuarterRound(first: usize, second: usize, third: usize, fourth: usize): void {
  let b = load<u32>(blocks + 4 * second);
  let a = load<u32>(blocks + 4 * first) + b;
  let d = rotl<u32>(load<u32>(blocks + 4 * fourth) ^ a, 16);
  let c = load<u32>(blocks + 4 * third) + d;
  b = rotl<u32>(b ^ c, 12);
  a += b;
  d = rotl<u32>(d ^ a, 8);
  c += d;
  store<u32>(blocks + 4 * first, a);
  store<u32>(blocks + 4 * second, rotl<u32>(b ^ c, 7));
  store<u32>(blocks + 4 * third, c);
  store<u32>(blocks + 4 * fourth, d);
}

/** Produces one block at a time, for CPUs without SIMD. */
function applyScalarKeyStream(length: u32): void {
  for (let at = window; at < window + ((length + 255) & ~255); at += 64) {
    memory.copy(blocks, state, 64);
    for (let round = 0; round < 10; round++) {
      inline.always(scalarQuarterRound(0, 4, 8, 12));
      inline.always(scalarQuarterRound(1, 5, 9, 13));
      inline.always(scalarQuarterRound(2, 6, 10, 14));
      inline.always(scalarQuarterRound(3, 7, 11, 15));
      inline.always(scalarQuarterRound(0, 5, 10, 15));
      inline.always(scalarQuarterRound(1, 6, 11, 12));
      inline.always(scalarQuarterRound(2, 7, 8, 13));
      inline.always(scalarQuarterRound(3, 4, 9, 14));
    }
    for (let offset: usize = 0; offset < 64; offset += 4) {
      const word = load<u32>(blocks + offset) + load<u32>(state + offset);
      store<u32>(at + offset, load<u32>(at + offset) ^ word);
    }
    store<u32>(state, load<u32>(state, 48) + 1, 48);
  }
}

/**
 * Combines the window with the key stream, up to the next multiple of 256 bytes, and advances the
 * block counter.
 */
export function applyKeyStream(length: u32): void {
  if (ASC_FEATURE_SIMD) {
    applyVectorKeyStream(length);
  } else {
    applyScalarKeyStream(length);
  }
}

function applyVectorKeyStream(length: u32): void {
  for (let at = window; at < window + length; at += 256) {
    for (let word: usize = 0; word < 16; word++) {
      v128.store(blocks + 16 * word, inline.always(initialWords(word)));
    }
    for (let round = 0; round < 10; round++) {
      inline.always(quarterRound(0, 4, 8, 12));
      inline.always(quarterRound(1, 5, 9, 13));
      inline.always(quarterRound(2, 6, 10, 14));
      inline.always(quarterRound(3, 7, 11, 15));
      inline.always(quarterRound(0, 5, 10, 15));
      inline.always(quarterRound(1, 6, 11, 12));
      inline.always(quarterRound(2, 7, 8, 13));
      inline.always(quarterRound(3, 4, 9, 14));
    }
    for (let word: usize = 0; word < 16; word++) {
      const words = i32x4.add(v128.load(blocks + 16 * word), inline.always(initialWords(word)));
      const to = at + 4 * word;
      store<i32>(to, load<i32>(to) ^ i32x4.extract_lane(words, 0));
      store<i32>(to, load<i32>(to, 64) ^ i32x4.extract_lane(words, 1), 64);
      store<i32>(to, load<i32>(to, 128) ^ i32x4.extract_lane(words, 2), 128);
      store<i32>(to, load<i32>(to, 192) ^ i32x4.extract_lane(words, 3), 192);
    }
    store<u32>(state, load<u32>(state, 48) + 4, 48);
  }
}

/** The one-time key is in the first 32 bytes of the window. */
export function beginTag(): void {
  memory.fill(changetype<usize>(poly), 0, offsetof<Poly>());
  poly.rLow = load<u64>(window) & 0x0ffffffc0fffffff;
  poly.rHigh = load<u64>(window, 8) & 0x0ffffffc0ffffffc;
  poly.sLow = load<u64>(window, 16);
  poly.sHigh = load<u64>(window, 24);
}

/** Adds bytes of the window to the tag, after padding them with zeros to a multiple of 16. */
export function addToTag(length: u32): void {
  memory.fill(window + length, 0, (0 - length) & 15);
  const r0 = poly.rLow & LIMB;
  const r1 = (poly.rLow >> 26) & LIMB;
  const r2 = ((poly.rLow >> 52) | (poly.rHigh << 12)) & LIMB;
  const r3 = (poly.rHigh >> 14) & LIMB;
  const r4 = poly.rHigh >> 40;
  // 2^130 is 5 modulo the prime.
  const s1 = 5 * r1;
  const s2 = 5 * r2;
  const s3 = 5 * r3;
  const s4 = 5 * r4;
  for (let at = window; at < window + length; at += 16) {
    const low = load<u64>(at);
    const high = load<u64>(at, 8);
    const h0 = poly.h0 + (low & LIMB);
    const h1 = poly.h1 + ((low >> 26) & LIMB);
    const h2 = poly.h2 + (((low >> 52) | (high << 12)) & LIMB);
    const h3 = poly.h3 + ((high >> 14) & LIMB);
    const h4 = poly.h4 + ((high >> 40) | (1 << 24));
    const d0 = h0 * r0 + h1 * s4 + h2 * s3 + h3 * s2 + h4 * s1;
    const d1 = h0 * r1 + h1 * r0 + h2 * s4 + h3 * s3 + h4 * s2 + (d0 >> 26);
    const d2 = h0 * r2 + h1 * r1 + h2 * r0 + h3 * s4 + h4 * s3 + (d1 >> 26);
    const d3 = h0 * r3 + h1 * r2 + h2 * r1 + h3 * r0 + h4 * s4 + (d2 >> 26);
    const d4 = h0 * r4 + h1 * r3 + h2 * r2 + h3 * r1 + h4 * r0 + (d3 >> 26);
    const wrapped = (d0 & LIMB) + 5 * (d4 >> 26);
    poly.h0 = wrapped & LIMB;
    poly.h1 = (d1 & LIMB) + (wrapped >> 26);
    poly.h2 = d2 & LIMB;
    poly.h3 = d3 & LIMB;
    poly.h4 = d4 & LIMB;
  }
}

/** Writes the tag to the first 16 bytes of the window. */
export function finishTag(): void {
  // The accumulator is below twice the prime, 2^130 - 5. It has reached the prime if adding 5
  // carries into bit 130.
  let carry = (poly.h0 + 5) >> 26;
  carry = (poly.h1 + carry) >> 26;
  carry = (poly.h2 + carry) >> 26;
  carry = (poly.h3 + carry) >> 26;
  carry = (poly.h4 + carry) >> 26;
  // The sum of the reduced accumulator and the key's second half, modulo 2^128, in words of 32
  // bits.
  let sum = poly.h0 + 5 * carry + (poly.h1 << 26) + <u64>(<u32>poly.sLow);
  store<u32>(window, <u32>sum);
  sum = (sum >> 32) + (poly.h2 << 20) + (poly.sLow >> 32);
  store<u32>(window, <u32>sum, 4);
  sum = (sum >> 32) + (poly.h3 << 14) + <u64>(<u32>poly.sHigh);
  store<u32>(window, <u32>sum, 8);
  sum = (sum >> 32) + (poly.h4 << 8) + (poly.sHigh >> 32);
  store<u32>(window, <u32>sum, 12);
}
