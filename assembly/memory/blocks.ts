// Pools the large blocks of outboxes. A free block is warm while its pages are resident. Blocks
// that stay idle become cold: their pages can be returned to the operating system, and come back
// zeroed on reuse. Page faults are slow, so under load warm blocks are kept ready for clients that
// stop reading.

import { allocUnread, noteSetAside, noteTakenUp } from "./arena";
import { COLD_CAPACITY, coldBase } from "./layout";

/** At this size, a write costs little more than the kernel's copy of the data. */
export const LARGE_BLOCK: usize = 131072;
/** The minimum number of free blocks that stay warm: 8 MiB. */
const WARM_KEPT: u32 = 64;

/** The current number of free blocks that stay warm. */
let warmKept: u32 = WARM_KEPT;
let warmBlocks: u32 = 0;
let warmCount: u32 = 0;
/** The lowest `warmCount` since the last `idleBlocks` call. That many blocks were not needed. */
let warmLow: u32 = 0;
let coldCount: u32 = 0;

/** Returns a block, a warm one if possible, or 0 when out of memory. */
export function takeBlock(): usize {
  if (warmBlocks != 0) {
    const block: usize = warmBlocks;
    warmBlocks = load<u32>(block);
    warmCount--;
    if (warmCount < warmLow) {
      warmLow = warmCount;
    }
    noteTakenUp(LARGE_BLOCK);
    return block;
  }
  return takeColdBlock();
}

/**
 * Returns a block whose pages are not resident yet, even if warm blocks exist, or 0 when out of
 * memory.
 */
export function takeColdBlock(): usize {
  if (coldCount > 0) {
    coldCount--;
    noteTakenUp(LARGE_BLOCK);
    return load<u32>(coldBase + ((<usize>coldCount) << 2));
  }
  return allocUnread(LARGE_BLOCK);
}

/**
 * Sets how many blocks stay warm (at least WARM_KEPT). Returns how many more are needed to reach
 * `count`.
 */
export function keepWarm(count: u32): u32 {
  warmKept = max(count, WARM_KEPT);
  return count > warmCount ? count - warmCount : 0;
}

export function releaseBlock(block: usize): void {
  store<u32>(block, warmBlocks);
  warmBlocks = <u32>block;
  warmCount++;
  noteSetAside(LARGE_BLOCK);
}

/** Returns how many blocks were idle since the previous call, beyond those that must stay warm. */
export function idleBlocks(): u32 {
  const idle = warmLow > warmKept ? warmLow - warmKept : 0;
  warmLow = warmCount;
  return idle;
}

/**
 * Makes one warm block cold and returns its address, so that the caller can release its pages.
 * Returns 0 if there is none.
 */
export function coolBlock(): usize {
  if (warmBlocks == 0 || coldCount == COLD_CAPACITY) {
    return 0;
  }
  const block: usize = warmBlocks;
  warmBlocks = load<u32>(block);
  warmCount--;
  warmLow = min(warmLow, warmCount);
  store<u32>(coldBase + ((<usize>coldCount) << 2), <u32>block);
  coldCount++;
  return block;
}
