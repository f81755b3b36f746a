// Collects sequences as ranges for TypeScript, which reads them as pairs of doubles: the first
// sequence and the length.

/** `maxBatchMessages` in src/base/delivery-batch.ts. Callers add at most this many sequences. */
export const MAX_SEQUENCES: u32 = 1024;
const RANGE_BYTES: usize = 16;

const table: usize = memory.data(1024 * 16, 8);
let count: u32 = 0;
/** The sequence that would extend the last range. */
let following: u64 = 0;

export function rangesAddress(): usize {
  return table;
}

export function rangeCount(): u32 {
  return count;
}

export function clearRanges(): void {
  count = 0;
  following = 0;
}

/** `sequence` is at least 1. */
export function addSequence(sequence: u64): void {
  const end = table + <usize>count * RANGE_BYTES;
  if (sequence == following) {
    store<f64>(end - 8, load<f64>(end - 8) + 1);
  } else {
    store<f64>(end, <f64>(<i64>sequence));
    store<f64>(end, 1, 8);
    count++;
  }
  following = sequence + 1;
}
