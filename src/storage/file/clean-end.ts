// Records and detects a clean shutdown. A killed process leaves unsynced data, and everything that
// recovery finds must stay, so the whole volume is synced first. That can be slow, and is skipped
// after a clean shutdown.

import { failureOf } from "../../base/server-error.ts";
import type { Disk } from "../../ports/disk.ts";

const name = ".clean";

/**
 * Syncs the volume unless the last shutdown was clean. A directory that contains only `lockName` is
 * new. Throws DiskError.
 */
export function checkCleanShutdown(
  assets: OpenAssets,
  disk: Disk,
  directory: string,
  lockName: string,
): void {
  const path = `${directory}/${name}`;
  if (disk.exists(path)) {
    disk.remove(path);
    // If a power failure brought the marker back, the next startup would trust data that was never
    // synced.
    disk.syncDirectoryNow(directory);
  } else if (disk.list(directory).some((entry) => entry !== lockName)) {
    disk.syncVolumeNow(directory);
    assets.mayBeUnsynced = true;
    assets.awaitsRecovery = true;
  }
}

/** Counts the open logs and journals, and tracks whether all closed ones were fully durable. */
export class OpenAssets {
  #count = 0;
  #isClean = true;
  /**
   * True if data on disk may exist only in the page cache, because a sync may have failed and later
   * syncs would not report that.
   */
  mayBeUnsynced = false;
  /**
   * True after an unclean shutdown until recovery has rewritten that data. A shutdown before then
   * is not clean either.
   */
  awaitsRecovery = false;

  opened(): void {
    this.#count++;
  }

  closed(isClean: boolean): void {
    this.#count--;
    this.#isClean &&= isClean;
    this.mayBeUnsynced ||= !isClean;
  }

  get haveEndedCleanly(): boolean {
    return this.#count === 0 && this.#isClean && !this.awaitsRecovery;
  }
}

/**
 * Writes the clean-shutdown marker. It is not synced and errors are ignored, since losing it only
 * slows down the next startup.
 */
export function markCleanShutdown(assets: OpenAssets, disk: Disk, directory: string): void {
  if (assets.haveEndedCleanly) {
    failureOf(() => disk.writeText(`${directory}/${name}`, ""));
  }
}
