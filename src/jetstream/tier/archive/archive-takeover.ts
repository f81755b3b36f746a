// Reads the manifest that an earlier uploader of the same owner has left, and checks that it
// describes an earlier state of this store. If it does not, a store directory was copied or rolled
// back.

import type { Sealer } from "../../../storage/crypto/sealing.ts";
import type { MessageStore } from "../../store/message-store.ts";
import type { Archive, RemoteObject } from "../../store/store-tier.ts";
import { positionOf } from "../local/remote-messages.ts";
import { markerKey } from "./archive-owners.ts";
import { isNewer } from "./archive-sweeper.ts";
import { type ArchivedState, stateOfManifest } from "./archived-state.ts";
import { BucketError, type BucketRequests, inParallel } from "./bucket-requests.ts";
import {
  type ManifestRoot,
  type RetiredObject,
  readPage,
  readRetired,
  readRootAt,
  summaryOf,
  withRoot,
} from "./manifest.ts";

export interface TakeoverDeps {
  readonly requests: BucketRequests;
  readonly archive: Archive;
  readonly sealer: Sealer;
  readonly store: MessageStore;
  /** The store's last sequence when the epoch began. */
  readonly lastSequence: number;
}

export interface FormerManifest {
  readonly kind: "found";
  readonly key: string;
  readonly state: ArchivedState;
  readonly retired: readonly RetiredObject[];
  readonly runMillis: number;
}

/**
 * "unlisted": the owner has a marker, but no listing shows its root. "ahead": the manifest has
 * changes that the store lacks.
 */
export type Takeover =
  FormerManifest | { readonly kind: "none" | "unlisted" | "damaged" | "ahead" };

const maxListings = 3;

/** Rejects with BucketError. */
export async function readFormerManifest(deps: TakeoverDeps): Promise<Takeover> {
  const { requests, archive } = deps;
  for (let listings = 0; listings < maxListings; listings++) {
    const found = await orDamaged(withRoot(requests, archive, (root) => root && read(deps, root)));
    if (found !== null || !(await requests.exists(markerKey(archive)))) {
      return found ?? { kind: "none" };
    }
  }
  return { kind: "unlisted" };
}

/** Like `readFormerManifest`, for a root that only a later listing has shown. */
export function readMissedManifest(deps: TakeoverDeps, key: string): Promise<Takeover> {
  return orDamaged(readRootAt(deps.requests, deps.archive, key).then((root) => read(deps, root)));
}

/** The next root replaces one that is damaged or has lost a page. */
function orDamaged<T>(result: Promise<T>): Promise<T | Takeover> {
  return result.catch((failure: unknown) => {
    if (failure instanceof BucketError && ["damaged", "missing"].includes(failure.code)) {
      return { kind: "damaged" };
    }
    throw failure;
  });
}

async function read(deps: TakeoverDeps, root: ManifestRoot): Promise<Takeover> {
  const { requests, archive, sealer, lastSequence } = deps;
  const summary = root.epoch < archive.epoch ? summaryOf(root, sealer) : null;
  if (summary === null || summary.lastSequence > lastSequence) {
    return { kind: "ahead" };
  }
  const pages = await Array.fromAsync(
    inParallel(root.pageKeys, (key) => readPage(requests, key, sealer)),
  );
  const state = stateOfManifest(summary, pages);
  if (state.objects.some((object) => isUnknown(deps, object))) {
    return { kind: "ahead" };
  }
  const retired = await Array.fromAsync(
    inParallel(root.retiredKeys, (key) => readRetired(requests, key, sealer)),
  );
  return {
    kind: "found",
    key: root.key,
    state,
    retired: retired.flat(),
    runMillis: root.runMillis,
  };
}

/**
 * Whether the object was uploaded after the store's state, and may contain the only copy of its
 * messages.
 */
function isUnknown({ archive, store }: TakeoverDeps, object: RemoteObject): boolean {
  const { name, firstSequence, lastSequence } = object;
  const { objects = [], uploadedSequence = 0 } = store.tier ?? {};
  const own = objects[positionOf(objects, firstSequence)];
  const overlaps = own !== undefined && own.firstSequence <= lastSequence;
  return (
    (overlaps && isNewer(name, own.name, archive.owner)) ||
    store.nextPresent(uploadedSequence + 1) <= Math.min(lastSequence, store.state.lastSequence)
  );
}
