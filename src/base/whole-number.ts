// Converts numbers to the runtime's int32 representation where possible. The JIT compiler treats a
// value read from an array of doubles, a quotient, or a sum with a large number as floating point
// even if it is integral, and code that receives both representations is compiled for both.

/** Returns the same value, as an int32 if it fits. */
export function wholeNumber(value: number): number {
  const small = value | 0;
  return small === value ? small : large(value);
}

/**
 * A separate function, so that the JIT compiler omits the floating-point path until it is first
 * taken.
 */
function large(value: number): number {
  return value;
}
