// Reads the files of /proc and /sys, which only Linux has.

import { readFileSync } from "node:fs";
import { system } from "./system.ts";

/** Returns "" on other systems, and if the file is hidden or cannot be opened. */
export function kernelText(path: string): string {
  try {
    return system.isLinux ? readFileSync(path, "latin1") : "";
  } catch {
    return "";
  }
}
