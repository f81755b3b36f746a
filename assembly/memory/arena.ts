// Implements the allocator, with one free list per size class. Callers pass the size to `free`, so
// allocations have no header. Addresses assigned to a class stay in it, but the pages of large idle
// pieces can be released; the classes keep the waste below a quarter. Blocks that are only written
// to sockets come from a separate range:
//
//   | pieces ...... >        < ...... blocks | blocks ...... >           |
//   arenaBase                      readableEnd                           memoryEnd

import { arenaBase, memoryEnd, readableEnd, SLACK_BYTES } from "./layout";

// Classes 1..8 are 16..128 bytes in steps of 16; then four classes for each doubling, up to 2 GiB.
const CLASS_COUNT: u32 = 128;
const freeLists: usize = memory.data(4 * CLASS_COUNT);

/** The start of a free piece. Every class has space for it. */
@unmanaged
class FreePiece {
  next: u32;
  /** The number of calls of `idlePieces` since the piece was freed, up to RELEASED. */
  age: u32;
  /** Set by `idlePieces`: the next piece of its result, and the size of this one. */
  nextIdle: u32;
  bytes: u32;
}

const RELEASED: u32 = 2;
/** Smaller pieces have too few whole pages to be worth a system call. */
const MIN_RELEASED_BYTES: usize = 32768;
/**
 * Limits the pages that one call of `idlePieces` offers, because releasing them blocks the event
 * loop.
 */
const MAX_RELEASED_BYTES: usize = 0x4000000;

let arenaNext: usize = arenaBase;
/** Blocks are allocated below this address only when the range above `readableEnd` is full. */
const blocksFloor: usize = readableEnd >> 1;
const lowEnd: usize = readableEnd - SLACK_BYTES;
let lowBlocks: usize = lowEnd;
let highBlocks: usize = readableEnd;
let bytesInUse: usize = 0;

function classOf(size: usize): u32 {
  if (size <= 128) {
    return <u32>((size + 15) >> 4);
  }
  const top: u32 = 31 - clz<u32>(<u32>(size - 1));
  const quarter: u32 = <u32>((size - 1) >> (top - 2)) & 3;
  return 9 + ((top - 7) << 2) + quarter;
}

function sizeOfClass(index: u32): usize {
  if (index <= 8) {
    return (<usize>index) << 4;
  }
  const top: u32 = 7 + ((index - 9) >> 2);
  const quarter: usize = <usize>((index - 9) & 3);
  return (1 << (<usize>top)) + ((quarter + 1) << (<usize>(top - 2)));
}

/** Returns the usable size of an allocation of `size` bytes. */
export function roomFor(size: usize): usize {
  return sizeOfClass(classOf(size));
}

/**
 * Allocates at least `size` bytes (size > 0), uninitialized and 16-byte aligned. Returns 0 when out
 * of memory.
 */
export function alloc(size: usize): usize {
  const index = classOf(size);
  assert(index > 0 && index < CLASS_COUNT);
  const list = freeLists + ((<usize>index) << 2);
  const first: usize = load<u32>(list);
  const room = sizeOfClass(index);
  if (first != 0) {
    store<u32>(list, load<u32>(first));
    bytesInUse += room;
    return first;
  }
  if (room > lowBlocks - arenaNext) {
    return 0;
  }
  const piece = arenaNext;
  arenaNext += room;
  bytesInUse += room;
  return piece;
}

/**
 * Allocates memory that is only written to sockets and is never freed. Returns 0 when out of
 * memory.
 */
export function allocUnread(size: usize): usize {
  const isFull = size > memoryEnd - highBlocks;
  if (lowBlocks - size < blocksFloor && !isFull) {
    highBlocks += size;
    bytesInUse += size;
    return highBlocks - size;
  }
  if (size > lowBlocks - arenaNext) {
    return 0;
  }
  lowBlocks -= size;
  bytesInUse += size;
  return lowBlocks;
}

/** Frees an allocation. `size` must be the size it was allocated with. */
export function free(piece: usize, size: usize): void {
  assert(piece >= arenaBase && piece < arenaNext);
  const index = classOf(size);
  const list = freeLists + ((<usize>index) << 2);
  const record = changetype<FreePiece>(piece);
  record.next = load<u32>(list);
  record.age = 0;
  store<u32>(list, <u32>piece);
  bytesInUse -= sizeOfClass(index);
}

/**
 * Returns the first of the large pieces that have been free since the previous call, or 0. Each is
 * returned once, and the list is valid until the next allocation. The caller may release their
 * pages, except for the `FreePiece` at their start.
 */
export function idlePieces(): usize {
  let first: u32 = 0;
  let total: usize = 0;
  for (let index = classOf(MIN_RELEASED_BYTES); index < CLASS_COUNT; index++) {
    let address = load<u32>(freeLists + ((<usize>index) << 2));
    while (address != 0) {
      const piece = changetype<FreePiece>(<usize>address);
      if (piece.age == 0) {
        piece.age = 1;
      } else if (piece.age != RELEASED && total < MAX_RELEASED_BYTES) {
        piece.age = RELEASED;
        piece.nextIdle = first;
        piece.bytes = <u32>sizeOfClass(index);
        first = address;
        total += piece.bytes;
      }
      address = piece.next;
    }
  }
  return first;
}

export function nextIdlePiece(piece: usize): usize {
  return changetype<FreePiece>(piece).nextIdle;
}

/** The range of an idle piece whose contents may be lost. */
export function idleStart(piece: usize): usize {
  return piece + offsetof<FreePiece>();
}

export function idleLength(piece: usize): usize {
  return changetype<FreePiece>(piece).bytes - offsetof<FreePiece>();
}

/** Counts bytes as free while their owner keeps them in a pool for reuse. */
export function noteSetAside(bytes: usize): void {
  bytesInUse -= bytes;
}

/** Counts pooled bytes as in use again. */
export function noteTakenUp(bytes: usize): void {
  bytesInUse += bytes;
}

/** Returns the arena's high-water mark in bytes. */
export function arenaBytes(): usize {
  return arenaNext - arenaBase + (lowEnd - lowBlocks) + (highBlocks - readableEnd);
}

/** Returns the bytes currently allocated, which is 0 once everything has been freed. */
export function arenaBytesInUse(): usize {
  return bytesInUse;
}
