// Syncs every file below a directory, on systems that cannot sync a whole volume.

import { closeSync, fsyncSync, openSync, readdirSync, statSync } from "node:fs";
import { failureOf, isDirectorySyncDone } from "../disk/disk-failure.ts";

/** Bounds a cycle of symbolic links. No file of a store is nested this deeply. */
const maxTreeDepth = 12;
/** A file may be removed in the background, or be a foreign one that the server cannot write. */
const skippedCodes: ReadonlySet<string> = new Set(["ENOENT", "EACCES", "EPERM"]);

/** Throws DiskError. */
export function syncTree(path: string, syncsDirectories: boolean, depth = 0): void {
  try {
    const found = statSync(path);
    const isDirectory = found.isDirectory();
    if (found.isFile() || (isDirectory && syncsDirectories)) {
      syncEntry(path, isDirectory);
    }
    for (const name of isDirectory && depth < maxTreeDepth ? readdirSync(path) : []) {
      syncTree(`${path}/${name}`, syncsDirectories, depth + 1);
    }
  } catch (cause) {
    const failure = failureOf("sync", path, cause);
    if (depth === 0 || !skippedCodes.has(failure.code)) {
      throw failure;
    }
  }
}

function syncEntry(path: string, isDirectory: boolean): void {
  // Windows syncs only a file that is open for writing.
  const descriptor = openSync(path, isDirectory ? "r" : "r+");
  try {
    fsyncSync(descriptor);
  } catch (cause) {
    if (!(isDirectory && isDirectorySyncDone(cause))) {
      throw cause;
    }
  } finally {
    closeSync(descriptor);
  }
}
