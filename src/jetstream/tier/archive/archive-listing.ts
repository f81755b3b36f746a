// Lists an owner's manifest files and the objects of its archive for a sweep. The keeper continues
// meanwhile, because the delete markers of a versioned bucket can slow a listing down to minutes.

import type { Archive } from "../../store/store-tier.ts";
import { objectsPrefix } from "../tiered-storage.ts";
import type { BucketRequests } from "./bucket-requests.ts";
import { epochOfFile, ownerPrefix } from "./manifest.ts";

export interface ArchiveListing {
  /**
   * The names of pages and roots. Beyond the limit, the newest of each kind and epoch is included.
   */
  readonly files: readonly string[];
  readonly objects: readonly string[];
}

/** Rejects with BucketError. */
export async function listArchive(
  requests: BucketRequests,
  archive: Archive,
  maxFiles: number,
): Promise<ArchiveListing> {
  const [files, objects]: [string[], string[]] = [[], []];
  await requests.eachName(ownerPrefix(archive), (name) => {
    const last = files.at(-1) ?? "";
    const isSameRun = last[0] === name[0] && epochOfFile(last) === epochOfFile(name);
    if (files.length >= maxFiles && isSameRun) {
      files.pop();
    }
    if (epochOfFile(name) !== null) {
      files.push(name);
    }
  });
  await requests.eachName(objectsPrefix(archive), (name) => objects.push(name));
  return { files, objects };
}
