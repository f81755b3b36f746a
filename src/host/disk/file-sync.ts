// Syncs a descriptor on the calling thread, with the call that reaches the disk on this system.

import { fdatasyncSync, fsyncSync } from "node:fs";
import { systemFcntl, tryFullSync } from "../system/macos.ts";
import { system } from "../system/system.ts";

/** False if the system needs a full sync, and the process may not call the C library. */
export function syncsReachDisk(): boolean {
  return system.fullSyncCommand === null || systemFcntl() !== null;
}

/** Throws the system error. */
export function syncBlocking(name: "fsync" | "fdatasync", descriptor: number): void {
  const command = system.fullSyncCommand;
  if (command !== null && tryFullSync(descriptor, command)) {
    return;
  }
  if (name === "fsync") {
    fsyncSync(descriptor);
  } else {
    fdatasyncSync(descriptor);
  }
}
