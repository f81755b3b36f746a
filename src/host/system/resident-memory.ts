// Reads the resident size of this process, for monitoring and for the periodic memory checks. The
// runtime opens /proc/self/stat for each reading, which costs several times as much as reading
// /proc/self/statm from a descriptor that stays open.

import { openSync, readSync } from "node:fs";
import { system } from "./system.ts";

const space = 0x20;
const zero = 0x30;

/** The first two fields are the virtual and the resident size in pages. */
const line: Uint8Array = new Uint8Array(48);
let descriptor: number | null = null;
let pageBytes = 0;

/** Throws if the first reading finds no free file descriptor. */
export function readResidentBytes(): number {
  if (!system.isLinux) {
    return process.memoryUsage.rss();
  }
  descriptor ??= openSync("/proc/self/statm", "r");
  const end = readSync(descriptor, line, 0, line.length, 0);
  let pages = 0;
  for (let at = line.indexOf(space) + 1; at < end && line[at] !== space; at++) {
    pages = pages * 10 + (line[at] ?? zero) - zero;
  }
  if (pageBytes === 0 && pages > 0) {
    // The page size is a power of two that depends on the kernel's build.
    pageBytes = 2 ** Math.round(Math.log2(process.memoryUsage.rss() / pages));
  }
  return pages * pageBytes;
}
