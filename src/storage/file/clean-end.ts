// Whether the process before ended by itself. One that was killed leaves bytes that it wrote and never synced: what is found
// of them has to stay, so all of the volume is synced before anybody looks. That can take long, and is spared otherwise.

import { ServerError } from "../../base/server-error.ts";
import type { Disk } from "../../ports/disk.ts";

const name = ".clean";

/** `lockName` is all that a folder has before anything was kept there. Throws DiskError. */
export function beginAfter(
  assets: OpenAssets,
  disk: Disk,
  directory: string,
  lockName: string,
): void {
  const path = `${directory}/${name}`;
  if (disk.exists(path)) {
    disk.remove(path);
  } else if (disk.list(directory).some((entry) => entry !== lockName)) {
    disk.syncVolumeNow(directory);
    assets.mayBeUnsynced = true;
  }
}

/** Logs and journals that are open, and whether all of those before ended with everything durable. */
export class OpenAssets {
  #count = 0;
  #isClean = true;
  /** What is found may be in the system's memory alone: a sync of it may have failed, which the next one does not tell. */
  mayBeUnsynced = false;

  opened(): void {
    this.#count++;
  }

  closed(isClean: boolean): void {
    this.#count--;
    this.#isClean &&= isClean;
    this.mayBeUnsynced ||= !isClean;
  }

  get haveEndedCleanly(): boolean {
    return this.#count === 0 && this.#isClean;
  }
}

/** Nobody waits for this: without it the next start takes longer. */
export function endAfter(assets: OpenAssets, disk: Disk, directory: string): void {
  try {
    if (assets.haveEndedCleanly) {
      disk.writeText(`${directory}/${name}`, "");
    }
  } catch (failure) {
    if (!(failure instanceof ServerError)) {
      throw failure;
    }
  }
}
