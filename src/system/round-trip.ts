// Rounds round-trip times for display: those below a millisecond are truncated to whole microseconds.

const micro = 1000;
const milli = 1_000_000;

export function roundedRttNanos(nanos: number): number {
  return nanos > micro && nanos < milli ? Math.floor(nanos / micro) * micro : nanos;
}
