// Brings a range of a file into the operating system's cache by reading it on another thread.

import { fileCall } from "./disk-threads.ts";

const discardBytes = 256 * 1024;
/** Concurrent reads share this buffer, because its contents are never used. */
let discard: Uint8Array | null = null;

export async function prefetch(path: string, position: number, length: number): Promise<void> {
  discard ??= new Uint8Array(discardBytes);
  const descriptor = await fileCall("open", path, "r");
  try {
    for (let done = 0; done < length;) {
      const wanted = Math.min(discardBytes, length - done);
      const count = await fileCall("read", descriptor, discard, 0, wanted, position + done);
      done = count < wanted ? length : done + count;
    }
  } finally {
    await fileCall("close", descriptor);
  }
}
