// Selects the traits of the operating system that runs this process.

import { linux } from "./linux.ts";
import { macos } from "./macos.ts";
import { portable } from "./portable.ts";
import type { SystemTraits } from "./system-traits.ts";
import { windows } from "./windows.ts";

function currentSystem(): SystemTraits {
  switch (process.platform) {
    case "linux":
      // Tests set this variable to run the code of macOS. Linux rejects its F_FULLFSYNC, as some
      // file systems of macOS do, so syncs fall back to fsync.
      return process.env["MIDGE_PORTABLE"] === "1"
        ? { ...macos, hasAddressLength: linux.hasAddressLength, dontWaitFlag: linux.dontWaitFlag }
        : linux;
    case "darwin":
      return macos;
    case "win32":
      return windows;
    default:
      return portable;
  }
}

export const system: SystemTraits = currentSystem();
