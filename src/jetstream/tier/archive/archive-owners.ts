// Finds the owners of an archive without relying on a listing, which may be incomplete. An owner
// that has a manifest also has a marker under a fixed key, and an archive with several owners has a
// file with their IDs. A listing can only add to these.

import { utf8Bytes } from "../../../base/text.ts";
import { BucketError, type BucketRequests } from "./bucket-requests.ts";
import { currentRootKey, type ManifestLocation, manifestsPrefix, ownerPrefix } from "./manifest.ts";

export interface FoundOwner {
  readonly owner: string;
  readonly hasMarker: boolean;
}

const maxOwnersFileBytes: number = 1024 * 1024;
/**
 * The file is read again after each write, because another owner may have replaced it at the same
 * time.
 */
const maxRegistrations = 3;
const ownerId = /^[0-9a-f]+$/;

export function markerKey(at: ManifestLocation): string {
  return `${ownerPrefix(at)}present`;
}

export function ownersKey({ directory }: Pick<ManifestLocation, "directory">): string {
  return `${directory}owners`;
}

/** The owner must have a root. Rejects with BucketError. */
export async function ensureMarker(requests: BucketRequests, at: ManifestLocation): Promise<void> {
  if (!(await requests.exists(markerKey(at)))) {
    await requests.put(markerKey(at), utf8Bytes(`${at.owner}\n`));
  }
}

/**
 * Returns the IDs that a listing or the file names. Not all of them need have a manifest. Rejects
 * with BucketError.
 */
export async function namedOwners(
  requests: BucketRequests,
  at: Pick<ManifestLocation, "directory">,
): Promise<ReadonlySet<string>> {
  const listed = await requests.directories(manifestsPrefix(at.directory));
  return new Set([...listed, ...(await readOwners(requests, at))]);
}

/** Describes an owner that has a marker, but no root in a listing. */
export function unlistedRootProblem(at: ManifestLocation): string {
  return `no root of the copy ${at.owner} is listed; if its manifest is lost, delete ${markerKey(at)}`;
}

/**
 * Returns the other owners that have a manifest. `known` are further IDs to look up. Rejects with
 * BucketError.
 */
export async function otherOwners(
  requests: BucketRequests,
  at: ManifestLocation,
  known: Iterable<string>,
): Promise<readonly FoundOwner[]> {
  const candidates = new Set([...(await namedOwners(requests, at)), ...known]);
  candidates.delete(at.owner);
  const found: FoundOwner[] = [];
  for (const owner of candidates) {
    const hasMarker = await requests.exists(markerKey({ ...at, owner }));
    // An earlier release wrote no marker. Some object stores keep listing a prefix after its last
    // key was deleted.
    if (hasMarker || (await currentRootKey(requests, { ...at, owner })) !== null) {
      found.push({ owner, hasMarker });
    }
  }
  return found;
}

/**
 * Makes the owners of a shared archive known to each other. The caller's own root must exist.
 * `known` are the owners whose objects it uses. Rejects with BucketError.
 */
export async function registerOwners(
  requests: BucketRequests,
  at: ManifestLocation,
  known: Iterable<string>,
): Promise<void> {
  await ensureMarker(requests, at);
  const others = await otherOwners(requests, at, known);
  for (const { owner } of others.filter(({ hasMarker }) => !hasMarker)) {
    await ensureMarker(requests, { ...at, owner });
  }
  const wanted = [at.owner, ...others.map(({ owner }) => owner)];
  for (let writes = 0; others.length > 0 && writes < maxRegistrations; writes++) {
    const registered = await readOwners(requests, at);
    if (wanted.every((owner) => registered.includes(owner))) {
      return;
    }
    const all = [...new Set([...registered, ...wanted])];
    // A bucket that refuses to replace a file also refuses the deletions that the file guards
    // against.
    await requests.put(ownersKey(at), utf8Bytes(`${all.join("\n")}\n`)).catch((failure) => {
      if (
        !(failure instanceof BucketError && failure.code === "rejected" && registered.length > 0)
      ) {
        throw failure;
      }
    });
  }
}

async function readOwners(
  requests: BucketRequests,
  at: Pick<ManifestLocation, "directory">,
): Promise<readonly string[]> {
  try {
    const text = new TextDecoder().decode(await requests.get(ownersKey(at), maxOwnersFileBytes));
    return text.split("\n").filter((line) => ownerId.test(line));
  } catch (failure) {
    if (failure instanceof BucketError && failure.code === "missing") {
      return [];
    }
    throw failure;
  }
}
