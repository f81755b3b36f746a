// Finds out whether a store has space again after a failure that its volume's free space does not
// explain: a quota, a lack of inodes, or another volume that contains some of the streams.

import { failureOf } from "../../../base/server-error.ts";
import type { Disk } from "../../../ports/disk.ts";
import type { StoreVolumes } from "../../../storage/space/store-volumes.ts";

/** A restart creates several files. */
const probeFiles = 16;
const maxProbeBytes = 4 * 1024 * 1024;
const maxVolumeShare = 1 / 20;

/** `reason` is the text of the failure, which names its file. */
export function hasSpaceAfter(
  disk: Disk,
  storeDirectory: string,
  reason: string,
  volumes: StoreVolumes | undefined,
): boolean {
  const at = reason.indexOf(`${storeDirectory}/`);
  const failed = at < 0 ? storeDirectory : reason.slice(at, reason.lastIndexOf("/"));
  const bytes = Math.min(maxProbeBytes, (volumes?.main.space?.total ?? Infinity) * maxVolumeShare);
  const budget = volumes?.locate(failed);
  const isFull = budget !== volumes?.main && (budget?.space?.free ?? Infinity) < bytes;
  return !isFull && canWrite(disk, `${storeDirectory}/space-probe`, bytes);
}

function canWrite(disk: Disk, directory: string, bytes: number): boolean {
  const failure = failureOf(() => {
    disk.makeDirectory(directory);
    for (let count = 0; count < probeFiles; count++) {
      // This also reports an error of `close`, which is where NFS notices a quota.
      disk.writeText(`${directory}/${count}`, "x".repeat(bytes / probeFiles));
    }
  });
  failureOf(() => disk.removeDirectory(directory));
  return failure === null;
}
