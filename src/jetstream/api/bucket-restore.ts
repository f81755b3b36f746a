// Turns a copy in the bucket into a running stream with its durable consumers. The `tier` command
// uses it, and so does a server that takes over an unreplicated stream whose files are lost.

import { plural } from "../../base/plural.ts";
import { messageOrRethrow } from "../../base/server-error.ts";
import type { Log } from "../../ports/log.ts";
import { restoredConsumer } from "../backup/saved-consumer.ts";
import {
  encodeStreamDescription,
  type StreamDescription,
} from "../stream/config/stream-config-json.ts";
import type { ArchiveCatalog, StreamCopy } from "../tier/archive/archive-catalog.ts";
import { type RestoreProgress, restoreArchive } from "../tier/archive/archive-restore.ts";
import type { BucketRequests } from "../tier/archive/bucket-requests.ts";
import { readConsumers } from "../tier/archive/consumer-files.ts";
import type { StreamRestore } from "./api-context.ts";

export interface BucketRestore {
  readonly archives: ArchiveCatalog;
  readonly log: Log;
  readonly account: string;
  readonly source: StreamCopy;
  /** The ID of the restored stream. */
  readonly owner: string;
  /** The restored stream's configuration, which may have another name than the source's. */
  readonly description: StreamDescription;
  readonly restore: StreamRestore;
  readonly progress: RestoreProgress;
  readonly skipsDamaged: boolean;
  readonly skipsConsumers: boolean;
}

/** Resolves to the reason for a failure, after which nothing is left of the restore, or to null. */
export async function restoreFromBucket(plan: BucketRestore): Promise<string | null> {
  const { archives, log, account, source, owner, description, restore, progress } = plan;
  const { tieredStorage, deletions } = archives;
  const stream = description.config.name;
  const where = `'${account} > ${stream}'`;
  log.notice(`Starting restore for stream ${where} from ${tieredStorage.url}/${source.directory}`);
  restore.createdNanos = description.createdNanos;
  restore.onPersisted = (): string | null => deletions.cancel(owner);
  restore.onRemoved = (): void => deletions.confirm(owner);
  const failure =
    deletions.prepare({ directory: source.directory, owner }, { account, stream }) ??
    (await archives.run((requests) => fill(plan, requests)).then(() => null, messageOrRethrow)) ??
    (await new Promise<string | null>((resolve) => {
      restore.finish((error) => resolve(error?.description ?? null));
    }));
  if (failure !== null) {
    log.warn(`Restore failed for stream ${where}: ${failure}`);
    restore.abandon();
    return failure;
  }
  const { consumers, skippedObjects, writeRefusal } = progress;
  const skipped =
    skippedObjects === 0 ? "" : `, without ${skippedObjects} missing or damaged objects`;
  log.notice(
    `Completed restore for stream ${where} with ${plural(consumers, "consumer")}${skipped}`,
  );
  if (writeRefusal !== null) {
    log.warn(
      `JetStream stream ${where} was restored without write access to the bucket, so its source may delete objects that it needs: ${writeRefusal}`,
    );
  }
  return null;
}

async function fill(plan: BucketRestore, requests: BucketRequests): Promise<void> {
  const { archives, source, description, restore, progress } = plan;
  const { tieredStorage } = archives;
  // Positions are saved after the root that they fit, so they are read before it.
  const saved = plan.skipsConsumers
    ? []
    : await readConsumers(requests, source, tieredStorage.sealerOf(source, "none"));
  const { origins, lastSequence } = await restoreArchive({
    ...plan,
    tieredStorage,
    requests,
    store: restore.store,
    description: encodeStreamDescription(description),
    refusal: () => restore.refusal()?.description ?? null,
  });
  restore.origins = origins;
  for (const one of saved) {
    restore.addConsumer(restoredConsumer(one, lastSequence));
  }
  progress.consumers = saved.length;
}
