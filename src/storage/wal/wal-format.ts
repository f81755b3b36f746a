// Defines how the Raft journal and the redo log store batches in files that are overwritten. A
// batch fills whole blocks, and every sector ends with a stamp, so recovery knows which sectors a
// power failure left unwritten, whatever they contained before.
//
//    sector: content (504 bytes), state (u32), generation (u32, scrambled with the state)
//    state:  bytes of content in the block (bits 0-11), the block ends its batch (bit 12), blocks
//            that were durable (bits 13-31)

import { sectorBytes } from "../log/torn.ts";

/** The unit of writing. No write touches a block of another one. */
export const walBlockBytes = 4096;
export const sectorContentBytes: number = sectorBytes - 8;
const sectorsPerBlock = walBlockBytes / sectorBytes;
export const blockContentBytes: number = sectorsPerBlock * sectorContentBytes;
const endsBatch = 1 << 12;
const durableShift = 13;
/** Odd factors, with which a damaged stamp yields a generation far beyond any that was used. */
const stateFactor = 0x85eb_ca6b;
const generationFactor = 0x0e8b_2f51;
const generationInverse = 0x9e37_79b1;

export interface WalPosition {
  /** Positive, and higher than in all earlier uses of the file. */
  readonly generation: number;
  /** The file is known to be durable up to this offset, at which a batch ends. */
  readonly durableEnd: number;
}

export interface WalExtent {
  /** The batches before this offset were synced. Later ones may be only in the page cache. */
  readonly durableEnd: number;
  /**
   * The end of the last batch that was written completely, like all before it. Anything unreadable
   * before it is damage.
   */
  readonly end: number;
  /** Parts of later batches were found. None of them was acknowledged. */
  readonly isTorn: boolean;
  /** Some sector has a stamp of this generation. */
  readonly isStamped: boolean;
  /** Some sector still has the contents of an earlier generation. */
  readonly isRecycled: boolean;
}

export function stampedLength(contentBytes: number): number {
  return Math.max(1, Math.ceil(contentBytes / blockContentBytes)) * walBlockBytes;
}

/**
 * Spreads the first `contentBytes` of the buffer over stamped sectors, in place. `isLast` is false
 * if the batch continues.
 */
export function stamp(
  bytes: Uint8Array,
  view: DataView,
  contentBytes: number,
  { generation, durableEnd }: WalPosition,
  isLast: boolean,
): void {
  const blocks = stampedLength(contentBytes) / walBlockBytes;
  const durable = (durableEnd / walBlockBytes) << durableShift;
  const lastState = (contentBytes - (blocks - 1) * blockContentBytes) | (isLast ? endsBatch : 0);
  bytes.fill(0, contentBytes, blocks * walBlockBytes);
  for (let sector = blocks * sectorsPerBlock - 1; sector >= 0; sector--) {
    const from = sector * sectorContentBytes;
    const to = sector * sectorBytes;
    if (from < contentBytes) {
      bytes.copyWithin(to, from, from + sectorContentBytes);
    }
    const state =
      durable | (sector < (blocks - 1) * sectorsPerBlock ? blockContentBytes : lastState);
    const scrambled = Math.imul(generation, generationFactor) ^ Math.imul(state, stateFactor);
    view.setInt32(to + sectorContentBytes, state, true);
    view.setInt32(to + sectorContentBytes + 4, scrambled, true);
  }
}

/** Finds where the batches of a file end. The first one begins at `start`. */
export function findExtent(bytes: Uint8Array, start: number, generation: number): WalExtent {
  const blocks = blocksOf(bytes, start, generation);
  const durableEnd = blocks.reduce(
    (max, { state }) => Math.max(max, ((state ?? 0) >>> durableShift) * walBlockBytes),
    start,
  );
  let end = durableEnd;
  for (const { at, state, hasUnwritten } of blocks.filter((block) => block.at >= durableEnd)) {
    if (hasUnwritten) {
      break;
    }
    // A block without a readable stamp is damaged, and may have ended a batch that was
    // acknowledged.
    if (state === null || (state & endsBatch) !== 0) {
      end = at + walBlockBytes;
    }
  }
  return {
    durableEnd,
    end,
    isTorn: blocks.some(({ at, state }) => at >= end && state !== null),
    isStamped: blocks.some(({ state }) => state !== null),
    isRecycled: blocks.some(({ hasOlder }) => hasOlder),
  };
}

/**
 * Removes the stamps and the padding from the blocks after `start`, in place, and returns the
 * concatenated batches.
 */
export function unstamp(bytes: Uint8Array, start: number, generation: number): Uint8Array {
  let end = start;
  for (const { at, state } of blocksOf(bytes, start, generation)) {
    let left = Math.min(blockContentBytes, (state ?? blockContentBytes) % endsBatch);
    for (let from = at; left > 0 && from < bytes.length; from += sectorBytes) {
      const length = Math.min(left, sectorContentBytes, bytes.length - from);
      bytes.copyWithin(end, from, from + length);
      end += length;
      left -= length;
    }
  }
  return bytes.subarray(start, end);
}

interface Block {
  readonly at: number;
  /** Null if no sector has a stamp of the file's generation. */
  state: number | null;
  /**
   * A sector is of an earlier generation, has a stamp of zeros, or is beyond the end of the file.
   */
  hasUnwritten: boolean;
  hasOlder: boolean;
}

function blocksOf(bytes: Uint8Array, start: number, generation: number): readonly Block[] {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const blocks: Block[] = [];
  for (let at = start; at < bytes.length; at += walBlockBytes) {
    const end = Math.min(at + walBlockBytes, bytes.length);
    const block: Block = {
      at,
      state: null,
      hasUnwritten: end < at + walBlockBytes,
      hasOlder: false,
    };
    for (let stampAt = at + sectorContentBytes; stampAt + 8 <= end; stampAt += sectorBytes) {
      const state = view.getUint32(stampAt, true);
      const product = view.getInt32(stampAt + 4, true) ^ Math.imul(state, stateFactor);
      const found = Math.imul(product, generationInverse) >>> 0;
      block.state = found === generation ? state : block.state;
      block.hasUnwritten ||= found < generation;
      block.hasOlder ||= found > 0 && found < generation;
    }
    blocks.push(block);
  }
  return blocks;
}
