// Prepares the copy of a deleted stream to stay in the bucket for `deletion_delay`. The objects
// that may contain erased messages are deleted at once, and a marker tells all servers that the
// stream is deleted. The marker names an epoch, so it lapses if the original of a copied store
// directory continues the stream.

import { SequenceSet } from "../../../base/sequence-set.ts";
import { utf8Bytes } from "../../../base/text.ts";
import { positionOf } from "../local/remote-messages.ts";
import type { CatalogEntry } from "../local/tier-catalog.ts";
import { objectsPrefix, type TieredStorage } from "../tiered-storage.ts";
import { markerKey, unlistedRootProblem } from "./archive-owners.ts";
import { ArchiveSweeper, firstSequenceOf, isNewer, type Refused } from "./archive-sweeper.ts";
import { BucketError, type BucketRequests, inParallel } from "./bucket-requests.ts";
import {
  currentRootKey,
  deletedKey,
  epochOfRoot,
  isMarkedDeleted,
  type ManifestLocation,
  readPage,
  readRetired,
  withRoot,
} from "./manifest.ts";
import { overlaps, type Span } from "./object-ledger.ts";

/** What a deleted stream's store knew about its erasures. */
export interface Erasures {
  /** See `StoreTier.lastErasedSequence`. */
  readonly lastSequence: number;
  readonly pending: SequenceSet;
  /** The store's objects that have messages and begin at or before `lastSequence`, in order. */
  readonly objects: readonly Span[];
}

/** Returns null if the stream has never erased a message. */
export function erasuresOf(catalog: CatalogEntry): Erasures | null {
  const { removed, pendingErasures: pending } = catalog;
  const lastSequence = catalog.lastErasedSequence ?? catalog.uploadedSequence;
  const hasMessages = (object: Span): boolean =>
    removed.nextAbsent(Math.max(object.firstSequence, catalog.firstSequence)) <=
    object.lastSequence;
  const objects = catalog.objects.filter(
    (object) => object.firstSequence <= lastSequence && hasMessages(object),
  );
  return lastSequence === 0 ? null : { lastSequence, pending, objects };
}

/**
 * Marks the epoch of the current root, and returns it. `ownEpoch` is also marked if it is later,
 * because its first root may still arrive. Returns null if the owner has no manifest. Rejects with
 * BucketError.
 */
export async function markDeleted(
  requests: BucketRequests,
  at: ManifestLocation,
  ownEpoch: number,
): Promise<number | null> {
  const rootKey = await currentRootKey(requests, at);
  if (rootKey === null) {
    if (await requests.exists(markerKey(at))) {
      throw new BucketError("unreachable", unlistedRootProblem(at));
    }
    return null;
  }
  const rootEpoch = epochOfRoot(at, rootKey);
  for (const epoch of ownEpoch > rootEpoch ? [rootEpoch, ownEpoch] : [rootEpoch]) {
    // Every replica writes the marker, and the bucket may refuse to replace a file.
    if (!(await requests.exists(deletedKey(at, epoch)))) {
      await requests.put(deletedKey(at, epoch), utf8Bytes(`${at.owner}\n`));
    }
  }
  return rootEpoch;
}

/** Whether a server has continued the stream since it was marked. Rejects with BucketError. */
export async function isContinued(
  requests: BucketRequests,
  at: ManifestLocation,
): Promise<boolean> {
  // Another replica may be deleting the manifest. It deletes the marker after the roots.
  return !(await isMarkedDeleted(requests, at)) && (await currentRootKey(requests, at)) !== null;
}

/**
 * Deletes the objects that the stream's uploader would have deleted without a delay. Rejects with
 * BucketError or SealError.
 */
export async function finishErasures(
  storage: TieredStorage,
  requests: BucketRequests,
  at: ManifestLocation,
  { lastSequence, pending, objects }: Erasures,
): Promise<Refused | null> {
  const { listed, retired } = await readObjects(storage, requests, at);
  // A replica that was behind lacks the objects that have replaced its own.
  const isDropped = ({ name, firstSequence, lastSequence: last }: Span): boolean => {
    const own = objects[positionOf(objects, firstSequence)];
    const hasOwn = own !== undefined && own.firstSequence <= last;
    return !(hasOwn && (own.name === name || isNewer(name, own.name, at.owner)));
  };
  const condemned = [
    ...objects.filter((object) => overlaps(pending, object)),
    ...listed.filter((object) => object.firstSequence <= lastSequence && isDropped(object)),
  ];
  const ranges = new SequenceSet();
  for (const object of condemned) {
    ranges.addRange(object.firstSequence, object.lastSequence);
  }
  const earlier = retired.filter((object) => overlaps(ranges, object));
  const names = [...condemned, ...earlier].map(({ name }) => name);
  const known = new Set([...objects, ...listed, ...retired].map(({ name }) => name));
  await requests.eachName(objectsPrefix(at), (name) => {
    if (!known.has(name) && firstSequenceOf(name) <= lastSequence) {
      names.push(name);
    }
  });
  return new ArchiveSweeper(requests, at).deleteUnshared(names, new Set(names));
}

function readObjects(
  storage: TieredStorage,
  requests: BucketRequests,
  at: ManifestLocation,
): Promise<{ readonly listed: readonly Span[]; readonly retired: readonly Span[] }> {
  return withRoot(requests, at, async (root) => {
    if (root === null) {
      throw new BucketError("unreachable", unlistedRootProblem(at));
    }
    const sealer = storage.sealerOf({ ...at, wrappedKey: root.wrappedKey }, "none");
    const pages = await Array.fromAsync(
      inParallel(root.pageKeys, (key) => readPage(requests, key, sealer)),
    );
    const retired = await Array.fromAsync(
      inParallel(root.retiredKeys, (key) => readRetired(requests, key, sealer)),
    );
    return { listed: pages.flatMap(({ objects }) => objects), retired: retired.flat() };
  });
}
