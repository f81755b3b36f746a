// Provides the staging area, which keeps the server's own messages until the rows that point to
// them have been processed. When the region is full, space is allocated from the arena and freed
// together with the rest. A large replication frame or stored message is always staged in the
// arena, so that outboxes can keep it instead of copying it.

import { addReference, beginLoan, endLoan } from "../connection/loan";
import { appendLoan, MIN_BORROWED_BYTES } from "../connection/outbox";
import { Slot } from "../connection/slot";
import { alloc, free } from "../memory/arena";
import { SLACK_BYTES, STAGING_BYTES, stagingBase } from "../memory/layout";

/** The header of an allocation from the arena. The data follows at `SPILL_HEADER_BYTES`. */
@unmanaged
class Spill {
  next: u32;
  bytes: u32;
  /** The loan of this allocation, or 0 if outboxes may not borrow it. */
  loan: u32;
  /**
   * If it has a loan, the address of the tail that follows the data, or 0 once an outbox has taken
   * the tail.
   */
  tail: u32;
}

const SPILL_HEADER_BYTES: usize = 16;
/**
 * Space after a lent payload for the borrower's next control line, which would otherwise need a
 * separate socket write.
 */
const TAIL_BYTES: usize = 1024;

let used: usize = 0;
let firstSpill: u32 = 0;

/** Reserves `length` bytes plus slack. Returns 0 when out of memory. */
export function stage(length: usize): usize {
  const needed = (length + SLACK_BYTES + 15) & ~15;
  if (needed <= STAGING_BYTES - used) {
    const pointer = stagingBase + used;
    used += needed;
    return pointer;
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

/**
 * Like `stage`, for data that ends in a payload and is not modified once it is delivered.
 * `appendStaged` lends a large one.
 */
export function stageLendable(length: usize): usize {
  const pointer: usize = length < MIN_BORROWED_BYTES ? 0 : spill(length + TAIL_BYTES);
  if (pointer == 0) {
    return stage(length);
  }
  const header = changetype<Spill>(<usize>firstSpill);
  header.loan = <u32>beginLoan(firstSpill, header.bytes);
  header.tail = <u32>(pointer + length);
  return pointer;
}

/**
 * Appends a large range of the latest `stageLendable` without copying it. For any other range it
 * does nothing and returns false.
 */
export function appendStaged(slot: Slot, start: usize, length: usize): bool {
  const piece: usize = firstSpill;
  if (length < MIN_BORROWED_BYTES || piece == 0 || start < piece) {
    return false;
  }
  const header = changetype<Spill>(piece);
  if (
    start - piece >= header.bytes ||
    !appendLoan(slot, start, length, addReference(header.loan))
  ) {
    return false;
  }
  if (slot.writeEnd == header.tail) {
    slot.writeEnd += <u32>TAIL_BYTES;
    header.tail = 0;
  }
  return true;
}

/**
 * Frees `pointer`, which `stage` returned, and everything that was staged after it, except for
 * overflow allocations.
 */
export function unstageFrom(pointer: usize): void {
  if (pointer - stagingBase < STAGING_BYTES) {
    used = pointer - stagingBase;
  }
}

/** Frees everything that was staged. A payload on loan is freed with its last reference. */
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
