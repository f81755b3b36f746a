// Opens files for direct, synchronous writes where the kernel can run those in the background, and
// allocates their buffers.

import { ptr } from "bun:ffi";
import { constants, readSync, statfsSync, statSync } from "node:fs";
import { system } from "../system/system.ts";
import { ext4Type, volumeTraits } from "./volume-space.ts";

const alignment = 4096;
/**
 * ext4 and XFS. Other file systems copy on write, or may accept O_DIRECT and then block the thread
 * that submits a write.
 */
const overwritingTypes: ReadonlySet<number> = new Set([ext4Type, 0x5846_5342]);

export const directFlags: number = constants.O_RDWR | constants.O_DIRECT | constants.O_DSYNC;

export function alignedBytes(length: number): Uint8Array {
  const buffer = new ArrayBuffer(length + alignment);
  return new Uint8Array(buffer, (alignment - (ptr(buffer) % alignment)) % alignment, length);
}

export function overwritesInPlace(path: string): boolean {
  try {
    const { type, bsize } = volumeTraits(statSync(path).dev, () => statfsSync(path));
    return system.isLinux && overwritingTypes.has(type) && bsize <= alignment;
  } catch {
    return false;
  }
}

/**
 * With `data=journal` or encryption, ext4 silently uses the page cache. Only real direct I/O
 * rejects a misaligned read.
 */
export function bypassesCache(descriptor: number): boolean {
  try {
    readSync(descriptor, new Uint8Array(1), 0, 1, 1);
    return false;
  } catch (cause) {
    return cause instanceof Error && "code" in cause && cause.code === "EINVAL";
  }
}
