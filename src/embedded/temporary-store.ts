// Provides a store directory for embedded servers that replicate but were given none, because Raft
// keeps its state on disk.

import type { Host } from "../ports/host.ts";

const nameBytes = 8;

/** Disposing deletes the directory, if a server has created it. */
export function temporaryStore({
  disk,
  process,
  random,
}: Host): Disposable & { readonly path: string } {
  const parent = process.environment("TMPDIR") || "/tmp";
  const path = disk.absolute(`${parent}/midge-${random.bytes(nameBytes).toHex()}`);
  return {
    path,
    [Symbol.dispose]: (): void => {
      if (disk.exists(path)) {
        disk.removeDirectory(path);
      }
    },
  };
}
