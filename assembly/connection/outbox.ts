// Implements the outbox, a connection's output buffer, as a chain of blocks. The first block is
// small, so that many nearly idle connections use little memory; if it fills up, its bytes move to
// a large block. A large message is added as a borrowed block that points to a shared buffer. An
// empty outbox owns no block.

import { KIND_CLIENT } from "../delivery/hops";
import { alloc, free } from "../memory/arena";
import { LARGE_BLOCK, releaseBlock, takeBlock } from "../memory/blocks";
import { copyBytes } from "../memory/copy";
import { SLACK_BYTES } from "../memory/layout";
import { borrow, endLoan } from "./loan";
import { FLAG_CONNECTED, FLAG_OVERFLOWED, FLAG_TOUCHED, Slot, slotAt } from "./slot";

/** A block's header. `start` and `end` are the addresses of its unsent bytes. */
@unmanaged
class Block {
  next: u32;
  bytes: u32;
  start: u32;
  end: u32;
}

/**
 * A block that points to borrowed bytes. It allocates no storage, but may append to spare space
 * after those bytes.
 */
@unmanaged
class BorrowedBlock extends Block {
  loan: u32;
}

/** Below this size, copying is cheaper than a separate socket write. */
export const MIN_BORROWED_BYTES: usize = LARGE_BLOCK;

/** Fits a few messages of several hundred bytes. */
const SMALL_BLOCK: usize = 2048;

let firstTouched: u32 = 0;
let lastTouched: u32 = 0;
export let touchedCount: u32 = 0;
let firstOverflowed: u32 = 0;
let unflushed: usize = 0;
let blockBytes: usize = 0;
let maxPending: u32 = 64 * 1024 * 1024;
let maxLinkPending: u32 = 64 * 1024 * 1024;
let takenLately: u32 = 0;

export function setMaxPending(bytes: u32, linkBytes: u32): void {
  maxPending = bytes;
  maxLinkPending = linkBytes;
}

/**
 * Whether the slot may keep more than `maxPending` bytes. Only an authenticated link may, up to its
 * own limit.
 */
function mayExceed(slot: Slot): bool {
  return (
    slot.kind != KIND_CLIENT && (slot.flags & FLAG_CONNECTED) != 0 && slot.pending <= maxLinkPending
  );
}

export function isOverMaxPending(slot: Slot): bool {
  return slot.pending > maxPending;
}

export function outboxBytes(): usize {
  return blockBytes;
}

// Output is flushed when the open blocks are nearly full; any later, and each would need a second,
// short write. With very many receivers it is flushed sooner, while the pending bytes are still in
// the CPU cache.
const FLUSH_BYTES: usize = 0x38000;
const FLUSH_BYTES_EACH: usize = 0x1c000;
const FLUSH_BYTES_ENOUGH: usize = 0x100000;
const FLUSH_BYTES_EACH_OF_MANY: usize = 0x4000;

/** Whether enough output is pending that it should be flushed before more input is parsed. */
export function wantsFlush(): bool {
  const touched = <usize>touchedCount;
  const bytes = min(
    touched * FLUSH_BYTES_EACH,
    max(FLUSH_BYTES_ENOUGH, touched * FLUSH_BYTES_EACH_OF_MANY),
  );
  return unflushed > max(FLUSH_BYTES, bytes);
}

function touch(slot: Slot): void {
  slot.flags |= FLAG_TOUCHED;
  slot.nextTouched = 0;
  if (lastTouched != 0) {
    slotAt(lastTouched).nextTouched = slot.index;
  } else {
    firstTouched = slot.index;
  }
  lastTouched = slot.index;
  touchedCount++;
}

/** Returns the next slot with new output, or 0 if there is none. */
export function takeTouched(): u32 {
  const index = firstTouched;
  if (index == 0) {
    unflushed = 0;
    return 0;
  }
  const slot = slotAt(index);
  firstTouched = slot.nextTouched;
  if (firstTouched == 0) {
    lastTouched = 0;
  }
  touchedCount--;
  slot.flags &= ~FLAG_TOUCHED;
  return index;
}

export function takeOverflowed(): u32 {
  const index = firstOverflowed;
  if (index != 0) {
    const slot = slotAt(index);
    firstOverflowed = slot.nextOverflowed;
    slot.nextOverflowed = 0;
    slot.flags &= ~FLAG_OVERFLOWED;
  }
  return index;
}

function noteOverflow(slot: Slot): void {
  if (!(slot.flags & FLAG_OVERFLOWED)) {
    slot.flags |= FLAG_OVERFLOWED;
    slot.nextOverflowed = firstOverflowed;
    firstOverflowed = slot.index;
  }
}

/**
 * Whether a message may be added. If the pending bytes exceed the limit, marks the slot as
 * overflowed.
 */
export function hasRoom(slot: Slot): bool {
  if (slot.pending > maxPending && !mayExceed(slot)) {
    noteOverflow(slot);
    return false;
  }
  return true;
}

function addBlock(slot: Slot, bytes: usize): bool {
  const record = bytes == LARGE_BLOCK ? takeBlock() : alloc(bytes);
  if (record == 0) {
    noteOverflow(slot);
    return false;
  }
  const block = changetype<Block>(record);
  block.next = 0;
  block.bytes = <u32>bytes;
  block.start = <u32>(record + offsetof<Block>());
  block.end = block.start;
  blockBytes += bytes;
  link(slot, record);
  slot.writePointer = block.start;
  slot.writeEnd = <u32>(record + bytes - SLACK_BYTES);
  return true;
}

/** Appends a block to the chain. The caller sets the write pointer. */
function link(slot: Slot, record: usize): void {
  if (slot.lastBlock != 0) {
    const last = changetype<Block>(<usize>slot.lastBlock);
    last.end = slot.writePointer;
    last.next = <u32>record;
  } else {
    slot.firstBlock = <u32>record;
  }
  slot.lastBlock = <u32>record;
}

/**
 * Appends a large range without copying it. Returns false, having done nothing, if it is too small
 * or cannot be borrowed.
 */
export function appendBorrowed(slot: Slot, source: usize, length: usize): bool {
  return length >= MIN_BORROWED_BYTES && appendLoan(slot, source, length, borrow(source, length));
}

/**
 * Appends a range of a loan, and takes over one of its references. Returns false if `loan` is 0 or
 * memory is exhausted.
 */
export function appendLoan(slot: Slot, source: usize, length: usize, loan: usize): bool {
  if (loan == 0) {
    return false;
  }
  const record = alloc(offsetof<BorrowedBlock>());
  if (record == 0) {
    endLoan(loan);
    return false;
  }
  const block = changetype<BorrowedBlock>(record);
  block.next = 0;
  block.bytes = 0;
  block.start = <u32>source;
  block.end = <u32>(source + length);
  block.loan = <u32>loan;
  link(slot, record);
  slot.writePointer = block.end;
  slot.writeEnd = block.end;
  return true;
}

// Replaces the outbox's only block, a small one, with a large block that contains the same unsent
// bytes.
function enlarge(slot: Slot): bool {
  const small = changetype<Block>(<usize>slot.firstBlock);
  const length = slot.writePointer - small.start;
  slot.firstBlock = 0;
  slot.lastBlock = 0;
  if (!addBlock(slot, LARGE_BLOCK)) {
    slot.firstBlock = <u32>changetype<usize>(small);
    slot.lastBlock = slot.firstBlock;
    return false;
  }
  memory.copy(slot.writePointer, small.start, length);
  slot.writePointer += length;
  freeBlock(small);
  return true;
}

function freeBlock(block: Block): void {
  if (block.bytes == 0) {
    endLoan(changetype<BorrowedBlock>(changetype<usize>(block)).loan);
    free(changetype<usize>(block), offsetof<BorrowedBlock>());
    return;
  }
  blockBytes -= block.bytes;
  if (block.bytes == <u32>LARGE_BLOCK) {
    releaseBlock(changetype<usize>(block));
  } else {
    free(changetype<usize>(block), block.bytes);
  }
}

function makeRoom(slot: Slot, length: usize): bool {
  if (slot.lastBlock == 0 || changetype<Block>(<usize>slot.lastBlock).bytes == 0) {
    return addBlock(
      slot,
      length <= SMALL_BLOCK - SLACK_BYTES - offsetof<Block>() ? SMALL_BLOCK : LARGE_BLOCK,
    );
  }
  const first = changetype<Block>(<usize>slot.firstBlock);
  const isLone = slot.firstBlock == slot.lastBlock;
  if (isLone && first.bytes == <u32>SMALL_BLOCK) {
    return enlarge(slot);
  }
  return addBlock(slot, LARGE_BLOCK);
}

/**
 * Appends bytes. Call `hasRoom` before each message. When out of memory, marks the slot as
 * overflowed and returns false.
 */
export function append(slot: Slot, source: usize, length: usize): bool {
  if (<usize>slot.writePointer + length <= <usize>slot.writeEnd) {
    copyBytes(slot.writePointer, source, length);
    slot.writePointer += <u32>length;
    return true;
  }
  return appendAcross(slot, source, length);
}

function appendAcross(slot: Slot, source: usize, length: usize): bool {
  let from = source;
  let rest = length;
  while (rest > 0) {
    if (slot.writePointer >= slot.writeEnd && !makeRoom(slot, rest)) {
      return false;
    }
    const room = <usize>(slot.writeEnd - slot.writePointer);
    if (room < rest && slot.firstBlock == slot.lastBlock && enlargesFor(slot)) {
      continue;
    }
    const part = min(room, rest);
    memory.copy(slot.writePointer, from, part);
    slot.writePointer += <u32>part;
    from += part;
    rest -= part;
  }
  return true;
}

function enlargesFor(slot: Slot): bool {
  return changetype<Block>(<usize>slot.firstBlock).bytes == <u32>SMALL_BLOCK && enlarge(slot);
}

/** Counts appended bytes as pending, and adds the slot to the list that is flushed in this turn. */
export function noteAppended(slot: Slot, length: usize): void {
  slot.pending += <u32>length;
  unflushed += length;
  if (slot.pending > maxPending && !mayExceed(slot)) {
    noteOverflow(slot);
  }
  if (!(slot.flags & FLAG_TOUCHED)) {
    touch(slot);
  }
}

export function outboxStart(slot: Slot): usize {
  return slot.firstBlock == 0 ? 0 : changetype<Block>(<usize>slot.firstBlock).start;
}

/** Returns the number of unsent bytes in the first block. */
export function outboxLength(slot: Slot): u32 {
  if (slot.firstBlock == 0) {
    return 0;
  }
  const block = changetype<Block>(<usize>slot.firstBlock);
  return (slot.firstBlock == slot.lastBlock ? slot.writePointer : block.end) - block.start;
}

/** Returns the bytes that sockets accepted since the previous call, modulo 2^32. */
export function takenBytes(): u32 {
  const taken = takenLately;
  takenLately = 0;
  return taken;
}

/** Records that the socket accepted `count` bytes of the first block. */
export function took(slot: Slot, count: u32): void {
  takenLately += count;
  const block = changetype<Block>(<usize>slot.firstBlock);
  const isLone = slot.firstBlock == slot.lastBlock;
  const end = isLone ? slot.writePointer : block.end;
  assert(count <= end - block.start);
  block.start += count;
  slot.pending -= count;
  if (block.start < end) {
    return;
  }
  slot.firstBlock = block.next;
  if (isLone) {
    slot.lastBlock = 0;
    slot.writePointer = 0;
    slot.writeEnd = 0;
  }
  freeBlock(block);
}

/** Gives the pending output to a slot that has none, without copying it. */
export function moveOutbox(from: Slot, to: Slot): void {
  to.firstBlock = from.firstBlock;
  to.lastBlock = from.lastBlock;
  to.writePointer = from.writePointer;
  to.writeEnd = from.writeEnd;
  to.pending = from.pending;
  from.firstBlock = 0;
  dropOutbox(from);
}

/** Frees the pending output and removes the slot from the touched and overflowed lists. */
export function dropOutbox(slot: Slot): void {
  while (slot.firstBlock != 0) {
    const block = changetype<Block>(<usize>slot.firstBlock);
    slot.firstBlock = block.next;
    freeBlock(block);
  }
  slot.lastBlock = 0;
  slot.writePointer = 0;
  slot.writeEnd = 0;
  slot.pending = 0;
  if (slot.flags & FLAG_TOUCHED) {
    dropTouched(slot);
  }
  if (slot.flags & FLAG_OVERFLOWED) {
    dropOverflowed(slot);
  }
}

function dropTouched(slot: Slot): void {
  let previous: u32 = 0;
  let index = firstTouched;
  while (index != slot.index) {
    previous = index;
    index = slotAt(index).nextTouched;
  }
  if (previous != 0) {
    slotAt(previous).nextTouched = slot.nextTouched;
  } else {
    firstTouched = slot.nextTouched;
  }
  if (lastTouched == slot.index) {
    lastTouched = previous;
  }
  slot.flags &= ~FLAG_TOUCHED;
  touchedCount--;
}

function dropOverflowed(slot: Slot): void {
  let previous: u32 = 0;
  let index = firstOverflowed;
  while (index != 0 && index != slot.index) {
    previous = index;
    index = slotAt(index).nextOverflowed;
  }
  if (index == 0) {
    return;
  }
  if (previous != 0) {
    slotAt(previous).nextOverflowed = slot.nextOverflowed;
  } else {
    firstOverflowed = slot.nextOverflowed;
  }
}
