// Brings a range of a file into the operating system's cache by reading it in the thread pool.

import { open } from "node:fs/promises";

const discardBytes = 256 * 1024;
/** Concurrent reads share this buffer, because its contents are never used. */
let discard: Uint8Array | null = null;

export async function prefetch(path: string, position: number, length: number): Promise<void> {
  discard ??= new Uint8Array(discardBytes);
  await using file = await open(path, "r");
  for (let done = 0; done < length; ) {
    const wanted = Math.min(discardBytes, length - done);
    const { bytesRead } = await file.read(discard, 0, wanted, position + done);
    done = bytesRead === 0 ? length : done + bytesRead;
  }
}
