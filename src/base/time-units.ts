// Conversion factors between units of time. The `big` variants are for arithmetic on bigint
// nanoseconds.

export const millisPerSecond = 1000;
export const microsPerMilli = 1000;
export const microsPerSecond = 1_000_000;
export const nanosPerMicro = 1000;
export const nanosPerMilli = 1_000_000;
export const nanosPerSecond = 1_000_000_000;

export const bigNanosPerMicro = 1000n;
export const bigNanosPerMilli = 1_000_000n;
export const bigNanosPerSecond = 1_000_000_000n;

/** Rounds, because Go clients reject a whole response in which a duration has a fraction. */
export function nanosOfMillis(millis: number): number {
  return Math.round(millis * nanosPerMilli);
}

/** Rounds toward zero. A time since 1970 is exact as a number of microseconds. */
export function microsOfNanos(nanos: bigint): number {
  return Number(nanos / bigNanosPerMicro);
}
