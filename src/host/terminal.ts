// Detects whether a descriptor is a terminal. It uses fstat, because importing node:tty loads much of Node's networking code.

import { fstatSync, statSync } from "node:fs";
import { devNull } from "node:os";

export function isTerminal(descriptor: number): boolean {
  try {
    const found = fstatSync(descriptor);
    return found.isCharacterDevice() && found.rdev !== statSync(devNull).rdev;
  } catch {
    // The descriptor is closed.
    return false;
  }
}
