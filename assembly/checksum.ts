// Exports the checksum module, which computes the XXH64 of bytes in its own memory. Other bytes are
// first copied into its input window; longer input takes several windows, all full except the last.
// A run of records is sealed or verified in one call. It also computes HighwayHash, for reading the
// files of nats-server.

import { addStripes, beginSum, finishSum, Sum } from "./record/checksum";
import {
  addToHighway,
  beginHighway,
  checkBlockRecords,
  finishHighway,
  HIGHWAY_BYTES,
  setHighwayKey,
} from "./record/highway-hash";
import { checkRun, sealRun } from "./record/run";

/** A multiple of 32. */
const WINDOW_BYTES: u32 = 0x100000;

const sum: Sum = changetype<Sum>(memory.data(offsetof<Sum>()));
const highway: usize = memory.data(HIGHWAY_BYTES, 16);
const windowBase: usize = (__heap_base + 63) & ~63;

export function windowStart(): usize {
  return windowBase;
}

export function windowBytes(): u32 {
  return WINDOW_BYTES;
}

/** Start of the memory that the caller may use freely. It is aligned to the system's page size. */
export function roomStart(): usize {
  return (windowBase + WINDOW_BYTES + 4095) & ~4095;
}

/** Returns the checksum of a range anywhere in the module's memory. */
export function checksum(start: usize, length: u32): u64 {
  beginSum(sum);
  return finishSum(sum, start, length);
}

/** Starts a checksum that spans several windows. */
export function begin(): void {
  beginSum(sum);
}

/** Adds the whole window to the current checksum. */
export function addWindow(): void {
  addStripes(sum, windowBase, WINDOW_BYTES);
}

/** Adds the first `length` bytes of the window and returns the finished checksum. */
export function finish(length: u32): u64 {
  return finishSum(sum, windowBase, length);
}

/** Writes the checksum of every record in the range. */
export function sealRecords(start: usize, length: u32, salt: u64): void {
  sealRun(sum, start, length, salt);
}

/**
 * Returns the number of leading bytes in the range that are complete records with valid checksums.
 */
export function checkRecords(start: usize, length: u32, salt: u64): u32 {
  return checkRun(sum, start, length, salt);
}

/** Starts a HighwayHash whose key is the first 32 bytes of the window. */
export function highwayBegin(): void {
  setHighwayKey(highway, windowBase);
  beginHighway(highway);
}

export function highwayAdd(length: u32): void {
  addToHighway(highway, windowBase, length);
}

export function highwayFinish(): u64 {
  return finishHighway(highway);
}

/**
 * Like `checkRecords`, for records of a nats-server message block in the window, with the key of
 * the last `highwayBegin`.
 */
export function highwayCheckRecords(length: u32): u32 {
  return checkBlockRecords(highway, windowBase, length);
}
