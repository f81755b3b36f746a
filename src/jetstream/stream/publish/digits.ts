// Decimal digits written as bytes, for what is written per message. It knows no limits: whoever calls counted the digits.

const zero = 0x30;
const maxInt32 = 0x7fffffff;

/** The digits of 0 to 999, the first one in the highest of three bytes. */
const threeDigits: Uint32Array = Uint32Array.from({ length: 1000 }, (_, value) => {
  const tens = Math.trunc(value / 10);
  const hundreds = Math.trunc(value / 100);
  return (
    ((zero + hundreds) << 16) | ((zero + tens - hundreds * 10) << 8) | (zero + value - tens * 10)
  );
});

/** Of a number below 1000. */
export function writeThreeDigits(bytes: Uint8Array, start: number, value: number): void {
  const digits = threeDigits[value] ?? 0;
  bytes[start] = digits >>> 16;
  bytes[start + 1] = digits >>> 8;
  bytes[start + 2] = digits;
}

/** Exactly `count` digits from `start` on; a shorter number gets zeros before it. */
export function writeDigits(bytes: Uint8Array, start: number, count: number, value: number): void {
  let at = start + count - 1;
  let left = value;
  for (; left > maxInt32; at--) {
    const rest = left % 10;
    bytes[at] = zero + rest;
    left = (left - rest) / 10;
  }
  // The rest in whole numbers of 32 bits: remainders of others are a call each.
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
