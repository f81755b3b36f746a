// Fills an empty store from a manifest in the bucket. It downloads only manifests and indexes: the
// restored stream is a new owner of the archive, and shares the objects with the stream that
// uploaded them.

import { SequenceSet } from "../../../base/sequence-set.ts";
import { SealError, type Sealer } from "../../../storage/crypto/sealing.ts";
import type { MessageStore } from "../../store/message-store.ts";
import type { Archive, RemoteObject } from "../../store/store-tier.ts";
import { openIndex } from "../format/object-format.ts";
import { objectKey, type TieredStorage } from "../tiered-storage.ts";
import { registerOwners } from "./archive-owners.ts";
import { BucketError, type BucketRequests, inParallel } from "./bucket-requests.ts";
import {
  type ManifestLocation,
  type ManifestPage,
  type ManifestSummary,
  ManifestWriter,
  readPage,
  summaryOf,
  withRoot,
} from "./manifest.ts";

export interface RestoreProgress {
  /** 0 until the manifest has been read. */
  objects: number;
  restoredObjects: number;
  /**
   * The keys of the missing or damaged objects that were left out, up to `maxListedSkips`, and
   * their number.
   */
  readonly skippedKeys: string[];
  skippedObjects: number;
  consumers: number;
  /** Why the bucket did not let the restored stream claim its objects, or null. */
  writeRefusal: string | null;
}

export function noProgress(): RestoreProgress {
  const counts = { objects: 0, restoredObjects: 0, skippedObjects: 0, consumers: 0 };
  return { ...counts, skippedKeys: [], writeRefusal: null };
}

export interface ArchiveRestoreDeps {
  readonly tieredStorage: TieredStorage;
  readonly requests: BucketRequests;
  readonly source: ManifestLocation & Pick<Archive, "wrappedKey">;
  /** The restored stream's configuration, in its on-disk format. */
  readonly description: Uint8Array;
  /** The ID of the restored stream. */
  readonly owner: string;
  readonly store: MessageStore;
  /** Whether to leave out an object whose index is missing or damaged, instead of failing. */
  readonly skipsDamaged: boolean;
  readonly progress: RestoreProgress;
  /** Returns the reason why the store must not be used any more, or null. */
  readonly refusal: () => string | null;
}

interface Manifest {
  readonly wrappedKey: Uint8Array;
  readonly sealer: Sealer;
  readonly summary: ManifestSummary;
  readonly pages: readonly ManifestPage[];
}

/**
 * How often a restore starts again because the source has replaced one of its objects meanwhile.
 */
const maxClaims = 5;
const maxListedSkips = 100;
/** The store is synced after this many objects, which bounds the indexes that wait in memory. */
const objectsPerSync = 32;

/**
 * Resolves to the summary of what was restored. Rejects with BucketError or SealError, and the
 * caller must then delete the new owner's manifest.
 */
export async function restoreArchive(deps: ArchiveRestoreDeps): Promise<ManifestSummary> {
  const { store, progress } = deps;
  const { archive, manifest } = await claimObjects(deps);
  const { pages, sealer, summary } = manifest;
  progress.objects = pages.reduce((sum, { objects }) => sum + objects.length, 0);
  check(deps);
  store.tier?.apply({ change: "epoch", archive });
  for (const page of pages) {
    const removed = new SequenceSet();
    for (let at = 0; at < page.removed.length; at += 2) {
      removed.addRange(page.removed[at] ?? 0, page.removed[at + 1] ?? 0);
    }
    const download = async (
      object: RemoteObject,
    ): Promise<readonly [RemoteObject, Uint8Array | null]> => {
      const isNeeded = removed.nextAbsent(object.firstSequence) <= object.lastSequence;
      return [object, isNeeded ? await readIndex(deps, sealer, object) : null];
    };
    for await (const [object, index] of inParallel(page.objects, download)) {
      check(deps);
      if (index !== null) {
        store.tier?.adopt(object, index, removed);
      }
      if (++progress.restoredObjects % objectsPerSync === 0) {
        await synced(store);
      }
    }
  }
  check(deps);
  store.skipTo(summary.lastSequence + 1);
  await synced(store);
  check(deps);
  return summary;
}

function check({ refusal }: ArchiveRestoreDeps): void {
  const reason = refusal();
  if (reason !== null) {
    throw new BucketError("cancelled", reason);
  }
}

/** Also resolves if the store fails. */
function synced(store: MessageStore): Promise<void> {
  return new Promise((resolve) => {
    store.onFailed = (): void => resolve();
    if (store.failure === null) {
      store.whenSynced(resolve);
    } else {
      resolve();
    }
  });
}

/**
 * Lists the source's objects in the new owner's manifest, and then reads the source again. No sweep
 * deletes an object that is in both: the source looks at the other manifests only after its own has
 * dropped an object.
 */
async function claimObjects(
  deps: ArchiveRestoreDeps,
): Promise<{ readonly archive: Archive; readonly manifest: Manifest }> {
  const { source, owner, progress, tieredStorage } = deps;
  tieredStorage.inquiries.exclusiveOwners.add(owner);
  let claimed = await readManifest(deps);
  for (let epoch = 1; epoch <= maxClaims; epoch++) {
    const archive = { directory: source.directory, owner, epoch, wrappedKey: claimed.wrappedKey };
    progress.writeRefusal = await writeClaim(deps, archive, claimed);
    if (progress.writeRefusal !== null) {
      return { archive, manifest: claimed };
    }
    const current = await readManifest(deps);
    // Each of the two is a state that the stream had. A mixture of them would not be.
    const [before, after] = [namesIn(claimed), namesIn(current)];
    if (after.isSubsetOf(before) || before.isSubsetOf(after)) {
      return { archive, manifest: after.isSubsetOf(before) ? current : claimed };
    }
    claimed = current;
  }
  throw new BucketError("unreachable", "the stream keeps rewriting its objects: try again later");
}

function namesIn({ pages }: Manifest): ReadonlySet<string> {
  return new Set(pages.flatMap(({ objects }) => objects.map(({ name }) => name)));
}

/**
 * Returns the reason if the bucket does not let this server write. The stream then claims its
 * objects as soon as it may.
 */
async function writeClaim(
  { requests, source, description }: ArchiveRestoreDeps,
  archive: Archive,
  { sealer, summary, pages }: Manifest,
): Promise<string | null> {
  const writer = new ManifestWriter(requests, archive, sealer);
  try {
    const keys = await Array.fromAsync(inParallel(pages, (page) => writer.writePage(page)));
    await writer.writeRoot({ ...summary, description }, keys);
    await registerOwners(requests, archive, [source.owner]);
    return null;
  } catch (failure) {
    if (failure instanceof BucketError && failure.code === "rejected") {
      return failure.message;
    }
    throw failure;
  }
}

function readManifest({ tieredStorage, requests, source }: ArchiveRestoreDeps): Promise<Manifest> {
  return withRoot(requests, source, async (root) => {
    if (root === null) {
      throw new BucketError("cancelled", "the stream was deleted from the bucket");
    }
    // An archive's data key never changes, but an archive without one may get one.
    const { wrappedKey } = source.wrappedKey.length > 0 ? source : root;
    const sealer = tieredStorage.sealerOf({ ...source, wrappedKey }, "none");
    const summary = summaryOf(root, sealer);
    const pages = await Array.fromAsync(
      inParallel(root.pageKeys, (key) => readPage(requests, key, sealer)),
    );
    return { wrappedKey, sealer, summary, pages };
  });
}

/** Returns null for an object that is skipped. */
async function readIndex(
  { tieredStorage, requests, source, skipsDamaged, progress }: ArchiveRestoreDeps,
  sealer: Sealer,
  object: RemoteObject,
): Promise<Uint8Array | null> {
  const { name, size, indexSize, firstSequence, lastSequence } = object;
  const key = objectKey(source, name);
  const index = await requests
    .getRange(key, size - indexSize, indexSize)
    .then((tail) => openIndex(tieredStorage.formatDeps, sealer, object, tail))
    .catch((failure: unknown) => {
      if (failure instanceof BucketError && failure.code === "missing") {
        return "missing";
      }
      if (failure instanceof SealError) {
        return "damaged";
      }
      throw failure;
    });
  if (typeof index !== "string") {
    return index;
  }
  if (!skipsDamaged) {
    const what = `the sequences ${firstSequence} to ${lastSequence}`;
    throw new BucketError("damaged", `${key}, with ${what}, is ${index}`);
  }
  if (++progress.skippedObjects <= maxListedSkips) {
    progress.skippedKeys.push(key);
  }
  return null;
}
