// Writes decimal digits into byte buffers on the per-message path. There are no bounds checks: the
// caller counts the digits first.

const zero = 0x30;
const maxInt32 = 0x7fffffff;

/** The ASCII digits of 0 to 999, packed into three bytes with the first digit in the highest. */
const threeDigits: Uint32Array = Uint32Array.from({ length: 1000 }, (_, value) => {
  const tens = Math.trunc(value / 10);
  const hundreds = Math.trunc(value / 100);
  return (
    ((zero + hundreds) << 16) | ((zero + tens - hundreds * 10) << 8) | (zero + value - tens * 10)
  );
});

/** `value` must be less than 1000. */
export function writeThreeDigits(bytes: Uint8Array, start: number, value: number): void {
  const digits = threeDigits[value] ?? 0;
  bytes[start] = digits >>> 16;
  bytes[start + 1] = digits >>> 8;
  bytes[start + 2] = digits;
}

/** Writes exactly `count` digits at `start`, padded with leading zeros. */
export function writeDigits(bytes: Uint8Array, start: number, count: number, value: number): void {
  let at = start + count - 1;
  let left = value;
  for (; left > maxInt32; at--) {
    const rest = left % 10;
    bytes[at] = zero + rest;
    left = (left - rest) / 10;
  }
  // The remaining digits use 32-bit integer arithmetic, because each floating-point remainder costs
  // a function call.
  for (let whole = left | 0; at >= start; at--) {
    const tens = (whole / 10) | 0;
    bytes[at] = zero + whole - tens * 10;
    whole = tens;
  }
}

export function digitsOf(value: number): number {
  let digits = 1;
  for (let bound = 10; bound <= value; bound *= 10) {
    digits++;
  }
  return digits;
}
