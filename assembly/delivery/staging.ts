// Provides the staging area, which holds the server's own messages until the rows that point to them have been processed. When
// the region is full, space is allocated from the arena and freed together with the rest. A large replication frame is always
// staged in the arena, so that a link's outbox can keep it instead of copying it.

import { addHolder, beginLoan, endLoan } from "../connection/loan";
import { MIN_BORROWED_BYTES } from "../connection/outbox";
import { alloc, free } from "../memory/arena";
import { SLACK_BYTES, STAGING_BYTES, stagingBase } from "../memory/layout";

/** The header of an allocation from the arena. The data follows at `SPILL_HEADER_BYTES`. */
@unmanaged
class Spill {
  next: u32;
  bytes: u32;
  /** The loan of this allocation, or 0 if outboxes may not borrow it. */
  loan: u32;
}

const SPILL_HEADER_BYTES: usize = 16;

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
  return spill(length);
}

function spill(length: usize): usize {
  const bytes = SPILL_HEADER_BYTES + length + SLACK_BYTES;
  const piece = alloc(bytes);
  if (piece == 0) {
    return 0;
  }
  const header = changetype<Spill>(piece);
  header.next = firstSpill;
  header.bytes = <u32>bytes;
  header.loan = 0;
  firstSpill = <u32>piece;
  return piece + SPILL_HEADER_BYTES;
}

/** Like `stage`, for a payload that is not modified once it has been written. If it is large, `borrowStaged` lends it. */
export function stageLendable(length: usize): usize {
  const place: usize = length < MIN_BORROWED_BYTES ? 0 : spill(length);
  if (place == 0) {
    return stage(length);
  }
  const header = changetype<Spill>(<usize>firstSpill);
  header.loan = <u32>beginLoan(firstSpill, header.bytes);
  return place;
}

/** Returns a loan to be released with `endLoan`, or 0 unless `start` is the result of the latest `stageLendable`. */
export function borrowStaged(start: usize): usize {
  const isLatest = firstSpill != 0 && start == <usize>firstSpill + SPILL_HEADER_BYTES;
  return isLatest ? addHolder(changetype<Spill>(<usize>firstSpill).loan) : 0;
}

/** Frees `place`, which `stage` returned, and everything that was staged after it, except for overflow allocations. */
export function unstageFrom(place: usize): void {
  if (place - stagingBase < STAGING_BYTES) {
    used = place - stagingBase;
  }
}

/** Frees everything that was staged. A payload on loan is freed by its last holder. */
export function clearStaging(): void {
  used = 0;
  while (firstSpill != 0) {
    const piece: usize = firstSpill;
    const header = changetype<Spill>(piece);
    firstSpill = header.next;
    if (header.loan != 0) {
      endLoan(header.loan);
    } else {
      free(piece, header.bytes);
    }
  }
}
