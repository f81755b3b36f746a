// Lets outboxes share a large message without copying it. The message stays in the buffer where it
// was assembled or staged, each outbox borrows a reference, and releasing the last one frees the
// buffer.

import { alloc, free } from "../memory/arena";

/** A reference count on an arena allocation. `references` counts the owner and the borrowers. */
@unmanaged
class Loan {
  references: u32;
  piece: u32;
  pieceBytes: u32;
}

/**
 * Limit on the total bytes on loan, because their addresses stay in one size class. Above it,
 * messages are copied, which is slower.
 */
const MAX_SHARED_BYTES: usize = 0x10000000;

/** The buffer that may currently be borrowed. */
let offered: usize = 0;
let offeredBytes: usize = 0;
/** The loan of the offered buffer, or 0 until it is first borrowed. */
let openLoan: usize = 0;
let sharedBytes: usize = 0;

export function bytesOnLoan(): usize {
  return sharedBytes;
}

/** Makes a buffer available for borrowing until its owner calls `withdraw`. */
export function offer(piece: usize, bytes: usize): void {
  offered = piece;
  offeredBytes = bytes;
  openLoan = 0;
}

/**
 * Ends the offer. Returns the loan, which the owner must pass to `endLoan`, or 0 if the buffer was
 * never borrowed.
 */
export function withdraw(): usize {
  const loan = openLoan;
  offered = 0;
  offeredBytes = 0;
  openLoan = 0;
  return loan;
}

/**
 * Returns a loan to be released with `endLoan`, or 0 if the range is not on offer or the limit on
 * loans is reached.
 */
export function borrow(start: usize, length: usize): usize {
  if (start < offered || start + length > offered + offeredBytes) {
    return 0;
  }
  if (openLoan == 0) {
    openLoan = beginLoan(offered, offeredBytes);
  }
  return addReference(openLoan);
}

/**
 * Returns a loan of an arena allocation, whose owner has the only reference, or 0 if the limit on
 * loans is reached.
 */
export function beginLoan(piece: usize, bytes: usize): usize {
  const record: usize = sharedBytes + bytes > MAX_SHARED_BYTES ? 0 : alloc(offsetof<Loan>());
  if (record != 0) {
    const loan = changetype<Loan>(record);
    loan.references = 1;
    loan.piece = <u32>piece;
    loan.pieceBytes = <u32>bytes;
    sharedBytes += bytes;
  }
  return record;
}

/** Counts another reference unless `record` is 0, and returns `record`. */
export function addReference(record: usize): usize {
  if (record != 0) {
    changetype<Loan>(record).references++;
  }
  return record;
}

export function endLoan(record: usize): void {
  const loan = changetype<Loan>(record);
  loan.references--;
  if (loan.references == 0) {
    sharedBytes -= loan.pieceBytes;
    free(loan.piece, loan.pieceBytes);
    free(record, offsetof<Loan>());
  }
}
