// Implements the bucket array of a chained hash table, which doubles when records outnumber
// buckets. Chains are split incrementally as records are added, so no insertion rehashes the whole
// table. Each record stores its own link and hash.

import { alloc, free } from "./arena";

@unmanaged
export class Buckets {
  /** Address of the heads, 4 bytes each. */
  heads: usize;
  /** The mask for the size that the table has once all chains are split. */
  mask: u32;
  count: u32;
  /**
   * The number of chains so far. Records of a later chain are still in the chain that it will be
   * split from.
   */
  chains: u32;
}

const FIRST_CAPACITY: u32 = 1024;
/** Chains split per insertion. This rate finishes one doubling before the next is due. */
const SPLIT_BATCH_SIZE: u32 = 2;

/** Initializes a table at `pointer`, which is 16 bytes of static memory. */
export function makeBuckets(pointer: usize): Buckets {
  const buckets = changetype<Buckets>(pointer);
  openBuckets(buckets, FIRST_CAPACITY);
  return buckets;
}

/** Initializes a table with a power of two of chains. Returns false when out of memory. */
export function openBuckets(buckets: Buckets, capacity: u32): bool {
  const heads = alloc(4 * <usize>capacity);
  if (heads == 0) {
    return false;
  }
  memory.fill(heads, 0, 4 * <usize>capacity);
  buckets.heads = heads;
  buckets.mask = capacity - 1;
  buckets.count = 0;
  buckets.chains = capacity;
  return true;
}

/** Frees an empty table. A zeroed one, which was never opened, is left alone. */
export function closeBuckets(buckets: Buckets): void {
  if (buckets.heads != 0) {
    free(buckets.heads, 4 * (<usize>buckets.mask + 1));
  }
}

/** Address of the head of the chain that this hash belongs to. */
export function headOf(buckets: Buckets, hash: u32): usize {
  const mask = buckets.mask;
  const chain = hash & mask;
  return buckets.heads + ((<usize>(chain < buckets.chains ? chain : chain & (mask >> 1))) << 2);
}

/** Whether `grow` must be called before a record is added. */
export function wantsGrowth(buckets: Buckets): bool {
  const mask = buckets.mask;
  return buckets.chains <= mask || (buckets.count > mask && mask < 0x3ffffff);
}

/**
 * Doubles the array if no chains are left to split. Returns false when out of memory; the table
 * still works, but more slowly.
 */
export function hasChainToSplit(buckets: Buckets): bool {
  const former = buckets.chains;
  if (former <= buckets.mask) {
    return true;
  }
  const heads = alloc(8 * <usize>former);
  if (heads == 0) {
    return false;
  }
  memory.copy(heads, buckets.heads, 4 * <usize>former);
  free(buckets.heads, 4 * <usize>former);
  buckets.heads = heads;
  buckets.mask = (former << 1) - 1;
  return true;
}

/**
 * Splits a few chains. `linkOffset` and `hashOffset` locate the link and the hash within a record.
 */
export function grow(buckets: Buckets, linkOffset: usize, hashOffset: usize): void {
  for (let left = SPLIT_BATCH_SIZE; left > 0 && hasChainToSplit(buckets); left--) {
    const chain = buckets.chains;
    const half = (buckets.mask >> 1) + 1;
    const lower = buckets.heads + ((<usize>(chain - half)) << 2);
    const upper = buckets.heads + ((<usize>chain) << 2);
    let record: usize = load<u32>(lower);
    store<u32>(lower, 0);
    store<u32>(upper, 0);
    while (record != 0) {
      const next: usize = load<u32>(record + linkOffset);
      const head = load<u32>(record + hashOffset) & half ? upper : lower;
      store<u32>(record + linkOffset, load<u32>(head));
      store<u32>(head, <u32>record);
      record = next;
    }
    buckets.chains++;
  }
}

/** Takes a record out of its chain. */
export function unlink(buckets: Buckets, hash: u32, record: usize, linkOffset: usize): void {
  let pointer = headOf(buckets, hash);
  while (load<u32>(pointer) != <u32>record) {
    pointer = <usize>load<u32>(pointer) + linkOffset;
  }
  store<u32>(pointer, load<u32>(record + linkOffset));
  buckets.count--;
}

/** Puts a record at the head of its chain. */
export function link(buckets: Buckets, hash: u32, record: usize, linkOffset: usize): void {
  const head = headOf(buckets, hash);
  store<u32>(record + linkOffset, load<u32>(head));
  store<u32>(head, <u32>record);
  buckets.count++;
}
