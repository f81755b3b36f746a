// Asks the operating system whether a path is a file, a directory or missing.

import { statSync } from "node:fs";
import { failureOf } from "./disk-failure.ts";

export type PathKind = "missing" | "file" | "directory";

/** A path that leads through a file is missing too. Throws DiskError. */
export function kindOnDisk(path: string): PathKind {
  try {
    const stats = statSync(path, { throwIfNoEntry: false });
    if (stats === undefined) {
      return "missing";
    }
    return stats.isDirectory() ? "directory" : "file";
  } catch (cause) {
    const failure = failureOf("stat", path, cause);
    if (failure.code === "ENOTDIR") {
      return "missing";
    }
    throw failure;
  }
}
