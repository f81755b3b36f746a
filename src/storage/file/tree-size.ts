// Adds up the lengths of the files in a directory of the store.

import type { Gradual } from "../../base/gradual.ts";
import { failureOf } from "../../base/server-error.ts";
import type { Disk } from "../../ports/disk.ts";

/** No file of a store is nested deeper than this. */
const maxStoreDepth = 10;

/** A path that is missing or unreadable counts as `unknownBytes`. */
export function* treeBytes(disk: Disk, root: string, unknownBytes = 0): Gradual<number> {
  const pending = [{ path: root, depth: 0 }];
  let bytes = 0;
  for (const { path, depth } of pending) {
    const failure = failureOf(() => {
      if (!disk.isDirectory(path)) {
        bytes += disk.size(path);
        return;
      }
      for (const name of depth < maxStoreDepth ? disk.list(path) : []) {
        pending.push({ path: `${path}/${name}`, depth: depth + 1 });
      }
    });
    bytes += failure === null ? 0 : unknownBytes;
    yield;
  }
  return bytes;
}
