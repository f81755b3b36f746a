// Writes and verifies the checksums of a run of consecutive records. A record starts with its total
// length (u32) and ends with its checksum (u64), which is the hash of all its preceding bytes XOR
// the salt of its log.

import { beginSum, finishSum, Sum } from "./checksum";

/** The minimum size of a record: its length and its checksum. */
const SHORTEST: u32 = 12;
const CHECKSUM_BYTES: u32 = 8;

function sumOf(sum: Sum, start: usize, length: u32, salt: u64): u64 {
  beginSum(sum);
  return finishSum(sum, start, length - CHECKSUM_BYTES) ^ salt;
}

/** Writes each record's checksum. The range must contain only complete records. */
export function sealRun(sum: Sum, start: usize, length: u32, salt: u64): void {
  const end = start + length;
  let record = start;
  while (record < end) {
    const recordLength = load<u32>(record);
    assert(recordLength >= SHORTEST && recordLength <= <u32>(end - record));
    store<u64>(record + recordLength - CHECKSUM_BYTES, sumOf(sum, record, recordLength, salt));
    record += recordLength;
  }
}

/**
 * Returns the number of leading bytes that are complete records with valid checksums. The input may
 * be corrupt.
 */
export function checkRun(sum: Sum, start: usize, length: u32, salt: u64): u32 {
  const end = start + length;
  let record = start;
  while (record + SHORTEST <= end) {
    const recordLength = load<u32>(record);
    if (recordLength < SHORTEST || recordLength > <u32>(end - record)) {
      break;
    }
    const written = load<u64>(record + recordLength - CHECKSUM_BYTES);
    if (written != sumOf(sum, record, recordLength, salt)) {
      break;
    }
    record += recordLength;
  }
  return <u32>(record - start);
}
