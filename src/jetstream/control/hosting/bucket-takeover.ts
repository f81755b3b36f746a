// Continues an unreplicated tiered stream from the bucket when its files were lost with a server.
// Until that succeeds, or the bucket proves to have nothing, the stream is unavailable: an empty
// stream would use the sequences of its history again.

import { messageOrRethrow } from "../../../base/server-error.ts";
import type { ChangeResult, StreamRestore } from "../../api/api-context.ts";
import { restoreFromBucket } from "../../api/bucket-restore.ts";
import type { StreamDescription } from "../../stream/config/stream-config-json.ts";
import type { ArchiveCatalog, StreamCopy } from "../../tier/archive/archive-catalog.ts";
import { noProgress } from "../../tier/archive/archive-restore.ts";
import { isSuccessorOf } from "../../tier/tiered-storage.ts";
import type { Replica, ReplicaRegistry } from "./replica-registry.ts";

/** The pause after a failed attempt. A deletion of the stream ends it early. */
const takeoverRetryMillis = 10_000;
const deletionCheckMillis = 250;

/**
 * Settles a replica that is being opened, or calls `createEmpty` if the bucket has no copy of its
 * stream.
 */
export async function takeOverFromBucket(
  registry: ReplicaRegistry,
  replica: Replica,
  wanted: StreamDescription,
  createEmpty: () => void,
): Promise<void> {
  const { accountDeps, storage } = registry.deps;
  const { account, location } = replica;
  const archives = accountDeps.archives();
  const source =
    archives &&
    (await archives.inTurn(() => lostCopy(archives, replica, wanted)).catch(messageOrRethrow));
  if (archives?.isDisposed) {
    return;
  }
  if (replica.onSettled !== null || !account.isEnabled) {
    registry.settle(replica, null);
    return;
  }
  if (archives === null || source === null) {
    createEmpty();
    return;
  }
  const failure =
    typeof source === "string"
      ? source
      : await archives.inTurn(() => restore(registry, replica, wanted, archives, source));
  if (archives.isDisposed) {
    return;
  }
  const local = failure === null ? account.stream(location.stream) : null;
  if (local !== null && typeof source !== "string") {
    storage.log.warn(
      `JetStream stream '${location.account} > ${location.stream}' lost its only replica, and continues from the bucket after sequence ${local.access.store.state.lastSequence}; messages that were not uploaded are lost. Copy ${source.owner} keeps its objects until it is released with the tier command`,
    );
    registry.settle(replica, { kind: "standalone", local, description: null });
    return;
  }
  registry.logError(
    location,
    `it lost its only replica, and is unavailable until it can continue from the bucket: ${failure}; to choose a copy or to skip damage, delete the stream and use the tier command`,
  );
  await settleLater(registry, replica, archives);
}

/** The next periodic pass after that tries again. */
async function settleLater(
  registry: ReplicaRegistry,
  replica: Replica,
  archives: ArchiveCatalog,
): Promise<void> {
  const { timers } = registry.deps.storage;
  for (let left = takeoverRetryMillis; !archives.isDisposed; left -= deletionCheckMillis) {
    if (left <= 0 || replica.onSettled !== null) {
      registry.settle(replica, null);
      return;
    }
    await new Promise<void>((resolve) => timers.after(deletionCheckMillis, resolve));
  }
}

/**
 * Returns null if the stream has no copy, and the reason if it is not certain which one it is.
 * Rejects with BucketError.
 */
async function lostCopy(
  archives: ArchiveCatalog,
  { location }: Replica,
  { createdNanos }: StreamDescription,
): Promise<StreamCopy | string | null> {
  const isOwn = (copy: StreamCopy): boolean =>
    copy.createdNanos === createdNanos && !copy.isSuperseded;
  const first = await archives.copiesOf(location, isOwn);
  // A listing may be incomplete.
  const copies = first.some(isOwn) ? first : await archives.copiesOf(location, isOwn);
  // The stream still exists, so its own copy is marked as deleted only if that happened on a copy
  // of its server's store directory.
  const live = copies.filter((copy) => !copy.isDeleted);
  const own = (live.some(isOwn) ? live : copies).filter(isOwn);
  if (own.length > 1) {
    return `the bucket has several copies: ${own.map(({ owner }) => owner).join(", ")}`;
  }
  // An unreadable copy next to the stream's own may be the one that has continued it.
  const [found = null] = own;
  const unreadable = live.find(
    (one) => one.createdNanos === null && (found === null || isSuccessorOf(one.owner, found.owner)),
  );
  return unreadable === undefined ? found : `copy ${unreadable.owner} cannot be read`;
}

/** Resolves to the reason for a failure, or to null. */
async function restore(
  { deps: { markers, storage } }: ReplicaRegistry,
  { id, account, location }: Replica,
  description: StreamDescription,
  archives: ArchiveCatalog,
  source: StreamCopy,
): Promise<string | null> {
  const ended = Promise.withResolvers<boolean>();
  const begun = await new Promise<ChangeResult<StreamRestore>>((resolve) =>
    account.restoreStream(description.config, resolve, { tierReplicas: 1, onEnd: ended.resolve }),
  );
  if (begun.kind !== "done") {
    return begun.kind === "refused" ? begun.error.description : "the restore was cancelled";
  }
  markers.begin(location, { id, isShared: false });
  const failure = await restoreFromBucket({
    archives,
    log: storage.log,
    account: account.name,
    source,
    owner: archives.tieredStorage.succeedingOwner(source.owner),
    description,
    restore: begun.value,
    progress: noProgress(),
    skipsDamaged: false,
    skipsConsumers: false,
  });
  if (!(await ended.promise)) {
    markers.forget(location);
  }
  return failure;
}
