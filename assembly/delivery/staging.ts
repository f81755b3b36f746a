// Provides the staging area, which holds the server's own messages until the rows that point to them have been processed. When
// the region is full, space is allocated from the arena and freed together with the rest.

import { alloc, free } from "../memory/arena";
import { SLACK_BYTES, STAGING_BYTES, stagingBase } from "../memory/layout";

let used: usize = 0;
let firstSpill: u32 = 0;

/** Reserves `length` bytes plus slack. Returns 0 when out of memory. */
export function stage(length: usize): usize {
  const needed = (length + SLACK_BYTES + 15) & ~15;
  if (needed <= STAGING_BYTES - used) {
    const place = stagingBase + used;
    used += needed;
    return place;
  }
  // An overflow allocation: next u32, bytes u32, and the data from offset 16.
  const bytes = needed + 16;
  const piece = alloc(bytes);
  if (piece == 0) {
    return 0;
  }
  store<u32>(piece, firstSpill);
  store<u32>(piece, <u32>bytes, 4);
  firstSpill = <u32>piece;
  return piece + 16;
}

/** Frees `place`, which `stage` returned, and everything that was staged after it, except for overflow allocations. */
export function unstageFrom(place: usize): void {
  if (place - stagingBase < STAGING_BYTES) {
    used = place - stagingBase;
  }
}

/** Frees everything that was staged. */
export function clearStaging(): void {
  used = 0;
  while (firstSpill != 0) {
    const piece: usize = firstSpill;
    firstSpill = load<u32>(piece);
    free(piece, load<u32>(piece, 4));
  }
}
