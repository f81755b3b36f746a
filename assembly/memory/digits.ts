// Writes 64-bit numbers in decimal, eight digits at a time. A write may touch up to seven bytes
// past the last digit.

const HUNDRED_MILLION: u64 = 100_000_000;
const ZEROS: u64 = 0x3030303030303030;

/**
 * Returns the eight digits of a value below 10^8, one per byte, with the most significant in the
 * lowest byte.
 */
function digitsOf(value: u64): u64 {
  // Each step divides all lanes at once, by multiplying with the reciprocal of 10,000, 100 and 10.
  const high = (value * 109_951_163) >> 40;
  const fours = high | ((value - high * 10_000) << 32);
  const hundreds = ((fours * 10_486) >> 20) & 0x0000007f0000007f;
  const twos = hundreds | ((fours - hundreds * 100) << 16);
  const tens = ((twos * 103) >> 10) & 0x000f000f000f000f;
  return tens | ((twos - tens * 10) << 8);
}

/** Writes a value below 10^8 as eight digits. Returns the address after them. */
export function writeEightDigits(target: usize, value: u64): usize {
  store<u64>(target, digitsOf(value) | ZEROS);
  return target + 8;
}

function writeShort(target: usize, value: u64): usize {
  const digits = digitsOf(value);
  // The bit in the last byte keeps one digit of the value 0.
  const skipped = ctz(digits | (1 << 56)) & 56;
  store<u64>(target, (digits | ZEROS) >> skipped);
  return target + 8 - <usize>(skipped >> 3);
}

/** Writes a number without leading zeros. Returns the address after it. */
export function writeNumber(target: usize, value: u64): usize {
  if (value < HUNDRED_MILLION) {
    return writeShort(target, value);
  }
  const high = value / HUNDRED_MILLION;
  const top = high / HUNDRED_MILLION;
  const pointer =
    top == 0
      ? writeShort(target, high)
      : writeEightDigits(writeShort(target, top), high - top * HUNDRED_MILLION);
  return writeEightDigits(pointer, value - high * HUNDRED_MILLION);
}
