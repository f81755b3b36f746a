// Opens the tier state of a file store before its log is recovered, and finishes the deletion of
// segments that a crash interrupted.

import type { Sealer, SealerSource } from "../../../storage/crypto/sealing.ts";
import type { LogDeps } from "../../../storage/log/log-deps.ts";
import { segmentNumber } from "../../../storage/segment/segment.ts";
import type { SegmentList } from "../../../storage/segment/segment-list.ts";
import type { MessageIndex } from "../../store/index/message-index.ts";
import type { SequenceView } from "../../store/store-integrity.ts";
import type { TieredStorage } from "../tiered-storage.ts";
import { withCurrentKey } from "./archive-key.ts";
import { RemoteMessages } from "./remote-messages.ts";
import {
  type CatalogEntry,
  hasTier,
  LostCatalogError,
  TierCatalog,
  tierDirectory,
} from "./tier-catalog.ts";

export interface TierContext {
  readonly deps: LogDeps;
  /** The directory of the segments. */
  readonly directory: string;
  /** Identifies the stream in log lines. */
  readonly name: string;
  readonly tieredStorage: TieredStorage | null;
  /**
   * Creates the sealer of the catalog and the index files, which does not depend on the stream's
   * compression.
   */
  readonly smallFileSealer: () => Sealer | null;
  /**
   * The server's keys. A server without `tiered_storage` needs them too, because it may be rotating
   * its key.
   */
  readonly sealers?: SealerSource | null;
}

export interface OpenedTier {
  readonly catalog: TierCatalog;
  readonly remote: RemoteMessages;
  /** The state that the catalog contained. Null for a new tier. */
  readonly saved: CatalogEntry | null;
}

/** Throws DiskError or SealError. */
export function newTier(context: TierContext): OpenedTier {
  const { deps, directory, name, tieredStorage: storage } = context;
  const sealer = context.smallFileSealer();
  return {
    catalog: new TierCatalog(deps, directory, sealer),
    remote: new RemoteMessages({
      deps,
      directory: tierDirectory(directory),
      name,
      sealer,
      storage,
    }),
    saved: null,
  };
}

/** Returns null if the store has no tier. Throws DiskError or SealError. */
export function openTier(context: TierContext): OpenedTier | null {
  const { deps, directory, name } = context;
  const tier = hasTier(deps, directory) ? newTier(context) : null;
  const found = tier?.catalog.read() ?? null;
  if (tier === null || found === null) {
    return null;
  }
  // The operator may remove `prev_key` as soon as the stream is open, so a key that is wrapped
  // again is saved at once.
  const archive = found.archive && withCurrentKey(context.sealers ?? null, found.archive).archive;
  const saved = { ...found, archive };
  const { catalog, remote } = tier;
  remote.archive = saved.archive;
  remote.uploadedSequence = saved.uploadedSequence;
  remote.firstLocalSequence = saved.firstLocalSequence;
  remote.objects = [...saved.objects];
  const obsolete = deps.disk
    .list(directory)
    .filter((file) => (segmentNumber(file) ?? saved.firstSegment) < saved.firstSegment);
  if (catalog.needsRepair && !deps.assets.mayBeUnsynced) {
    deps.log.warn(`JetStream: ${name}: a copy of the tier catalog is restored from the other one`);
  }
  // After a failed sync, the catalog may be readable without being on the disk.
  const isUncertain = catalog.needsRepair || deps.assets.mayBeUnsynced;
  if (isUncertain || obsolete.length > 0 || archive !== found.archive) {
    catalog.replaceNow(saved);
  }
  for (const file of obsolete) {
    deps.files.remove(`${directory}/${file}`);
  }
  return { catalog, remote, saved };
}

/**
 * Empties the store of a replica whose catalog is lost, so that it is rebuilt from the Raft log or
 * from a peer. The files are kept, in case no peer has the messages that were not uploaded. Throws
 * DiskError.
 */
export function setMessagesAside({ deps, directory, name }: TierContext, reason: string): void {
  const { disk, files, log } = deps;
  let aside = `${directory}.damaged`;
  for (let count = 2; disk.exists(aside); count++) {
    aside = `${directory}.damaged-${count}`;
  }
  for (const parent of [directory, tierDirectory(directory)].filter((one) => disk.exists(one))) {
    for (const file of disk.list(parent)) {
      files.close(`${parent}/${file}`);
    }
  }
  disk.rename(directory, aside);
  disk.syncDirectoryNow(directory.slice(0, directory.lastIndexOf("/")));
  log.error(
    `JetStream: ${name}: ${reason}; the replica is rebuilt from its peers. Its files were moved to ${aside}, which can be deleted once it has caught up`,
  );
}

/** The result of recovering the log. */
export interface RecoveredLog {
  readonly index: MessageIndex;
  readonly lost: { readonly all: SequenceView };
  readonly list: SegmentList;
}

/**
 * Deletes the index files that the catalog does not list. Throws LostCatalogError if one of them
 * describes messages that nothing else does: both copies of the catalog have then lost their end,
 * and the store must not disown those objects.
 */
export function removeStrayIndexes(
  { disk }: LogDeps,
  { remote }: OpenedTier,
  { index, lost, list }: RecoveredLog,
): void {
  const { indexes } = remote;
  const strays = indexes.strayFiles(remote.objects);
  const firstStored = list.segments[0]?.firstSequence ?? Number.MAX_SAFE_INTEGER;
  const hasMessages = (first: number, last: number): boolean =>
    first <= last && index.countBetween(first, last) + lost.all.countBetween(first, last) > 0;
  for (const { path, firstSequence, lastSequence } of strays) {
    const from = Math.max(firstSequence, remote.uploadedSequence + 1);
    const isReplacement = remote
      .between(firstSequence, lastSequence)
      .some(
        (old) =>
          hasMessages(old.firstSequence, old.lastSequence) && !disk.exists(indexes.pathOf(old)),
      );
    if (isReplacement || hasMessages(from, Math.min(lastSequence, firstStored - 1))) {
      throw new LostCatalogError(
        "DAMAGED",
        `the tier catalog is outdated: it does not list ${path}`,
      );
    }
  }
  void indexes.remove(strays.map(({ path }) => path));
}
