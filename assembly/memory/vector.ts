// Compares and copies 16 bytes at once. The runtime offers SIMD on x86-64 only with AVX, so each
// function also has a scalar form, which the compiler selects for the *.scalar.wasm modules. In a
// mask, bit n stands for the byte at offset n.

const ONES: u64 = 0x0101010101010101;
const LOW_BITS: u64 = 0x7f7f7f7f7f7f7f7f;
/** Multiplying by this moves the lowest bit of each byte into the top byte. */
const GATHER: u64 = 0x0102040810204080;
/** The bit that distinguishes a lower-case letter from its capital. */
const CASE_BIT: u8 = 32;

/** The mask of the eight bytes of `word` that are at most `limit`, which must be below 128. */
function wordMask(word: u64, limit: u8): i32 {
  const above = ((word & LOW_BITS) + (LOW_BITS - ONES * limit)) | word;
  return <i32>((((~above >> 7) & ONES) * GATHER) >> 56);
}

/** The mask of the bytes that equal `byte` once the bits of `setBits` are set in them. */
function scalarMask(at: usize, byte: u8, setBits: u8): i32 {
  const low = (load<u64>(at) | (ONES * setBits)) ^ (ONES * byte);
  const high = (load<u64>(at, 8) | (ONES * setBits)) ^ (ONES * byte);
  return wordMask(low, 0) | (wordMask(high, 0) << 8);
}

export function maskOfByte(at: usize, byte: u8): i32 {
  if (ASC_FEATURE_SIMD) {
    return i8x16.bitmask(i8x16.eq(v128.load(at), i8x16.splat(byte)));
  }
  return scalarMask(at, byte, 0);
}

/** The mask of the spaces and control characters. */
export function maskOfWhitespace(at: usize): i32 {
  if (ASC_FEATURE_SIMD) {
    return i8x16.bitmask(i8x16.le_u(v128.load(at), i8x16.splat(32)));
  }
  return wordMask(load<u64>(at), 32) | (wordMask(load<u64>(at, 8), 32) << 8);
}

/**
 * The mask of the offsets that contain the letter `first`, with `second` `distance` bytes later.
 * Both match in either case.
 */
export function maskOfLetters(at: usize, first: u8, second: u8, distance: usize): i32 {
  if (ASC_FEATURE_SIMD) {
    const lower = i8x16.splat(CASE_BIT);
    return i8x16.bitmask(
      v128.and(
        i8x16.eq(v128.or(v128.load(at), lower), i8x16.splat(first)),
        i8x16.eq(v128.or(v128.load(at + distance), lower), i8x16.splat(second)),
      ),
    );
  }
  return scalarMask(at, first, CASE_BIT) & scalarMask(at + distance, second, CASE_BIT);
}

export function containsByte64(at: usize, byte: u8): bool {
  if (ASC_FEATURE_SIMD) {
    const wanted = i8x16.splat(byte);
    const first = v128.or(i8x16.eq(v128.load(at), wanted), i8x16.eq(v128.load(at, 16), wanted));
    const last = v128.or(i8x16.eq(v128.load(at, 32), wanted), i8x16.eq(v128.load(at, 48), wanted));
    return i8x16.bitmask(v128.or(first, last)) != 0;
  }
  const first = maskOfByte(at, byte) | maskOfByte(at + 16, byte);
  return (first | maskOfByte(at + 32, byte) | maskOfByte(at + 48, byte)) != 0;
}

export function copy16(target: usize, source: usize): void {
  if (ASC_FEATURE_SIMD) {
    v128.store(target, v128.load(source));
  } else {
    const high = load<u64>(source, 8);
    store<u64>(target, load<u64>(source));
    store<u64>(target, high, 8);
  }
}
