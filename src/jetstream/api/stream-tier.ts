// Handles the requests about an account's streams in the bucket of tiered storage: listing them,
// uploading a backlog, restoring a stream, and releasing a copy whose servers no longer exist. A
// request reaches only the keys below its own account's prefix.

import { messageOrRethrow } from "../../base/server-error.ts";
import { bigNanosPerMicro, microsPerMilli } from "../../base/time-units.ts";
import { omitEmpty } from "../../formats/go-json.ts";
import { goTime } from "../../formats/go-time.ts";
import { flag, integer, listOf, plainText, shape } from "../../formats/json-kinds.ts";
import { protectedKey } from "../../formats/stream-protection.ts";
import { apiErrors } from "../api-error.ts";
import { decodeStreamDescription } from "../stream/config/stream-config-json.ts";
import type { ArchiveCatalog, RestoreJob, StreamCopy } from "../tier/archive/archive-catalog.ts";
import { noProgress } from "../tier/archive/archive-restore.ts";
import { maxSweepMillis } from "../tier/archive/archive-sweeper.ts";
import type { ApiCall } from "./api-call.ts";
import type { StreamRestore } from "./api-context.ts";
import { checkBucket } from "./bucket-checks.ts";
import { restoreFromBucket } from "./bucket-restore.ts";
import { changeOf } from "./streams.ts";

/** A request for a restore gets the progress as its reply if the restore takes longer than this. */
const restoreReplyMillis = 1000;
/** A running stream writes its manifest at least twice in this time. */
const silenceMillis = 2 * maxSweepMillis;

const listKind = shape("server.JSApiStreamTierListRequest", { after: plainText });
const releaseKind = shape("server.JSApiStreamTierReleaseRequest", { copy: plainText, force: flag });
const restoreKind = shape("server.JSApiStreamTierRestoreRequest", {
  copy: plainText,
  /** The name of the stream in the bucket, if the restored stream gets another one. */
  from: plainText,
  subjects: listOf(plainText),
  no_consumers: flag,
  num_replicas: integer,
  no_placement: flag,
  skip_damaged: flag,
  /** Asks for the progress of the restore with this ID, instead of starting one. */
  restore: plainText,
});

type RestoreRequest = typeof restoreKind.zero;

/** `STREAM.TIER.LIST` */
export function listTieredStreams(call: ApiCall): void {
  withArchives(call, call.decodeOptional(listKind), async (archives, { after }) => {
    const { copies, next } = await archives.list(call.account.name, after);
    call.answer({
      url: archives.tieredStorage.url,
      streams: copies.filter(({ isDeleted }) => !isDeleted).map(copyJson),
      deleted_streams: omitEmpty(copies.filter(({ isDeleted }) => isDeleted).map(copyJson)),
      next: next ?? undefined,
    });
  });
}

/** `STREAM.TIER.UPLOAD.<stream>`. The stream's leader executes the request. */
export function uploadTieredStream(call: ApiCall): void {
  const access = call.stream(call.token(3))?.access;
  if (access?.tiering) {
    const { lastSequence } = access.store.state;
    void access.tiering
      .flush()
      .then((problem) =>
        problem === null
          ? call.answer({ last_seq: lastSequence })
          : call.refuse(apiErrors.streamGeneral(`cannot upload to the bucket: ${problem}`)),
      );
  } else if (access !== undefined) {
    call.refuse(apiErrors.streamGeneral("the stream is not tiered"));
  }
}

/** `STREAM.TIER.RESTORE.<stream>` */
export function restoreTieredStream(call: ApiCall): void {
  const location = { account: call.account.name, stream: call.token(3) };
  withArchives(call, call.decodeOptional(restoreKind), async (archives, wanted) => {
    if (wanted.restore === "") {
      const copy = await chosenCopy(call, archives, wanted.from || location.stream, wanted.copy);
      if (copy !== null) {
        beginRestore(call, archives, copy, wanted);
      }
      return;
    }
    const job = archives.restoreOf(location, wanted.restore);
    if (job === null) {
      const reason =
        "the server has restarted, or the meta leader has changed; unless the stream exists, restore it again";
      call.refuse(apiErrors.streamRestore(reason));
    } else {
      report(call, wanted.restore, job);
    }
  });
}

/**
 * `STREAM.TIER.RELEASE.<stream>`. If the account has a stream of this name, its leader executes the
 * request.
 */
export function releaseTieredStream(call: ApiCall): void {
  withArchives(call, call.decode(releaseKind), async (archives, { copy: id, force }) => {
    const copy =
      call.check(id !== "", apiErrors.badRequest) &&
      (await chosenCopy(call, archives, call.token(3), id));
    if (!copy) {
      return;
    }
    const reason = releaseRefusal(call, copy, force) ?? archives.deletions.release(copy);
    if (reason === null) {
      const stream = `${call.account.name} > ${call.token(3)}`;
      const text = `copy ${JSON.stringify(id)} of stream '${stream}' was released from the bucket`;
      call.logRemoval({ kind: "stream deletion", stream, text });
    }
    call.conclude(reason === null ? null : apiErrors.streamGeneral(reason));
  });
}

function withArchives<Request>(
  call: ApiCall,
  request: Request | null,
  serve: (archives: ArchiveCatalog, request: Request) => Promise<void>,
): void {
  const { archives, serverName } = call.context;
  if (!archives) {
    const reason = `tiered storage is not configured: server ${serverName} has no tiered_storage block`;
    call.refuse(apiErrors.streamGeneral(reason));
  } else if (request !== null) {
    serve(archives, request).catch((failure: unknown) =>
      call.refuse(apiErrors.streamGeneral(messageOrRethrow(failure))),
    );
  }
}

function timeJson(micros: number): string {
  return goTime(BigInt(micros) * bigNanosPerMicro);
}

function copyJson(copy: StreamCopy): object {
  const { stream, owner, summary, createdNanos, isSuperseded, isDeleted } = copy;
  const identity = { name: stream, copy: owner, deleted: isDeleted || undefined };
  if (typeof summary === "string") {
    return { ...identity, error: summary };
  }
  return {
    ...identity,
    superseded: isSuperseded || undefined,
    created: createdNanos === null ? undefined : goTime(createdNanos),
    updated: timeJson(summary.writtenMillis * microsPerMilli),
    messages: summary.messages,
    remote_bytes: summary.remoteBytes,
    first_seq: summary.firstSequence,
    last_seq: summary.lastSequence,
    last_ts: summary.lastTimeMicros === 0 ? undefined : timeJson(summary.lastTimeMicros),
  };
}

/**
 * Replies with an error and returns null unless exactly one copy has this ID. An empty ID matches
 * every copy that is neither superseded nor deleted.
 */
async function chosenCopy(
  call: ApiCall,
  archives: ArchiveCatalog,
  stream: string,
  id: string,
): Promise<StreamCopy | null> {
  const hasId = ({ owner }: StreamCopy): boolean => owner === id;
  const copies = await archives.copiesOf({ account: call.account.name, stream }, hasId);
  const isCurrent = (one: StreamCopy): boolean => !one.isSuperseded && !one.isDeleted;
  const [copy, ...others] = copies.filter(id === "" ? isCurrent : hasId);
  const deleted = copies.filter(({ isDeleted }) => isDeleted).map(({ owner }) => owner);
  if (copy === undefined && id === "" && deleted.length > 0) {
    const description = `the stream was deleted; to restore it, choose its copy: ${deleted.join(", ")}`;
    call.refuse({ ...apiErrors.streamNotFound, description });
  } else if (copy === undefined) {
    const what = copies.length === 0 ? "stream of this name" : "copy of the stream with this ID";
    call.refuse({ ...apiErrors.streamNotFound, description: `the bucket has no ${what}` });
  } else if (others.length > 0) {
    const ids = copies
      .filter(isCurrent)
      .map(({ owner }) => owner)
      .join(", ");
    call.refuse(
      apiErrors.streamGeneral(`the bucket has several copies of the stream, choose one of ${ids}`),
    );
  }
  return others.length > 0 ? null : (copy ?? null);
}

function releaseRefusal(
  { context, account }: ApiCall,
  copy: StreamCopy,
  force: boolean,
): string | null {
  const { stream, owner, summary } = copy;
  const local = account.stream(stream);
  if (
    local === null
      ? context.catalog.configs(account.name).some(({ name }) => name === stream)
      : local.offlineReason !== ""
  ) {
    return "a stream of this name is not available, and may be using this copy";
  }
  if (local?.access.store.tier?.archive?.owner === owner) {
    return "this copy belongs to the running stream; delete the stream instead";
  }
  if (force || copy.isMarked) {
    return null;
  }
  // Asking for other uploaders takes a write, so it never ends in a full bucket.
  if (copy.isDeleted) {
    return "the bucket does not show the stream's deletion yet, so the copy may be in use on other servers; try again, or use --force";
  }
  if (typeof summary === "string") {
    return `the copy may be in use, and its manifest cannot be read: ${summary}`;
  }
  return context.clock.wallMillis() - summary.writtenMillis < silenceMillis
    ? `the copy may be in use on other servers: its manifest was written at ${timeJson(summary.writtenMillis * microsPerMilli)}`
    : null;
}

function beginRestore(
  call: ApiCall,
  archives: ArchiveCatalog,
  source: StreamCopy,
  wanted: RestoreRequest,
): void {
  const { context, account } = call;
  const { summary } = source;
  const description =
    typeof summary === "string" ? null : decodeStreamDescription(summary.description);
  if (!description?.ok) {
    const isUnreadable = typeof summary === "string";
    call.refuse(
      apiErrors.streamRestore(
        isUnreadable ? summary : "this release cannot read the stream's configuration",
      ),
    );
    return;
  }
  const stored = description.value.config;
  const { [protectedKey]: _value, ...unprotected } = stored.metadata ?? {};
  const isClustered = Boolean(context.cluster);
  const config = {
    ...stored,
    name: call.token(3),
    // A copy under another name must be easy to delete again.
    metadata: call.token(3) === stored.name ? stored.metadata : unprotected,
    subjects: wanted.subjects.length > 0 ? wanted.subjects : stored.subjects,
    replicas: wanted.num_replicas || (isClustered ? stored.replicas : 1),
    placement: isClustered && !wanted.no_placement ? stored.placement : null,
  };
  if (config.name !== stored.name && [config.name, stored.name].every(isStoreName)) {
    const reason =
      "a key-value or object store cannot be renamed, because its messages' subjects contain its name; restore it on other servers, or under a name without KV_ or OBJ_";
    call.refuse(apiErrors.streamRestore(reason));
    return;
  }
  if (!checkBucket(call, config)) {
    return;
  }
  const onReady = call.afterChange<StreamRestore>((restore) => {
    const owner = archives.tieredStorage.newId();
    const progress = noProgress();
    const ended = restoreFromBucket({
      archives,
      log: context.log,
      account: account.name,
      source,
      owner,
      description: { ...description.value, config },
      restore,
      progress,
      skipsDamaged: wanted.skip_damaged,
      skipsConsumers: wanted.no_consumers,
    });
    const job = { account: account.name, stream: config.name, progress, ended };
    archives.addRestore(owner, job);
    report(call, owner, job);
  });
  context.catalog.restore(changeOf(call, config, false), onReady);
}

function isStoreName(stream: string): boolean {
  return stream.startsWith("KV_") || stream.startsWith("OBJ_");
}

function report(call: ApiCall, id: string, { progress, ended }: RestoreJob): void {
  const answer = (isDone: boolean): void =>
    call.answer({
      restore: id,
      done: isDone,
      objects: progress.objects,
      restored_objects: progress.restoredObjects,
      skipped_objects: omitEmpty(progress.skippedObjects),
      skipped: omitEmpty(progress.skippedKeys),
      consumers: progress.consumers,
      write_error: progress.writeRefusal ?? undefined,
    });
  const timer = call.context.timers.after(restoreReplyMillis, () => answer(false));
  void ended.then((failure) => {
    timer[Symbol.dispose]();
    if (!call.isEnded) {
      if (failure === null) {
        answer(true);
      } else {
        call.refuse(apiErrors.streamRestore(failure));
      }
    }
  });
}
