// Opens the stream of a local replica: a new or stored one without a Raft group, or one that a
// group will drive.

import { equalBytes } from "../../../base/bytes.ts";
import { atOnce, type Gradual, runWithin } from "../../../base/gradual.ts";
import { traceUnlessFatal } from "../../../base/input-guard.ts";
import { TimeSlice } from "../../../base/scheduler.ts";
import { failureOf, ServerError } from "../../../base/server-error.ts";
import type { ReplicaId } from "../../../replication/replica-id.ts";
import { ReplacedFile } from "../../../storage/file/replaced-file.ts";
import type { AccountAssets } from "../../assets/account-assets.ts";
import { recoverStream } from "../../assets/account-recovery.ts";
import type { AccountStream } from "../../assets/account-stream.ts";
import { hostReplica, prepareReplica } from "../../assets/local-replica.ts";
import type { MetaStream } from "../../meta-group/meta-entry.ts";
import { type Definitions, definitionsOf } from "../../replica/kept-definitions.ts";
import { readEntry } from "../../replica/log/entry-reader.ts";
import { readProgress, type SavedProgress } from "../../replica/replica-progress.ts";
import { memoryStreamFiles, replicaFiles, type StreamLocation } from "../../store/stores.ts";
import { isVolatileReplica } from "../../stream/config/caching-config.ts";
import type { StreamConfig } from "../../stream/config/stream-config.ts";
import {
  encodeStreamDescription,
  type StreamDescription,
} from "../../stream/config/stream-config-json.ts";
import { tierConfigOf } from "../../stream/config/tier-config.ts";
import { descriptionOf } from "../cluster-streams.ts";
import { takeOverFromBucket } from "./bucket-takeover.ts";
import type { Replica, ReplicaRegistry, Replicated } from "./replica-registry.ts";

/** Contains the progress file of each replica that has a Raft group. */
export const replicasDirectory = "replicas";

export function createStandalone(
  registry: ReplicaRegistry,
  id: ReplicaId,
  account: AccountAssets,
  stream: MetaStream,
): void {
  const wanted = descriptionOf(stream);
  if (wanted === null) {
    return;
  }
  const replica = registry.add(id, account, stream.name, { kind: "opening" });
  const create = (): void => createEmpty(registry, replica, stream, wanted);
  // Any replica but the first would have got the stream's files from its predecessor, unless they
  // are lost.
  if (tierConfigOf(wanted.config) === null || stream.initialMembers.includes(id)) {
    create();
  } else {
    takeOverFromBucket(registry, replica, wanted, create).catch((error: unknown) =>
      registry.fail(replica, `halted by an internal error: ${traceUnlessFatal(error)}`),
    );
  }
}

function createEmpty(
  registry: ReplicaRegistry,
  replica: Replica,
  stream: MetaStream,
  wanted: StreamDescription,
): void {
  const { markers } = registry.deps;
  const { id, account } = replica;
  if (!stream.isInMemory) {
    markers.begin(replica.location, { id, isShared: false });
  }
  account.host.create(wanted, (local) => {
    if (local === null) {
      // The next periodic pass tries again.
      markers.forget(replica.location);
      registry.remove(replica);
      replica.onSettled?.();
    } else {
      if (stream.isInMemory) {
        local.consumerSet.keepConfigurationsIn(memoryFilesOf(id));
      }
      account.advisories.created(stream.name, wanted.createdNanos);
      registry.settle(replica, { kind: "standalone", local, description: stream.description });
    }
  });
}

export function reopenStandalone(registry: ReplicaRegistry, replica: Replica): void {
  const { account, location } = replica;
  const { accountDeps } = registry.deps;
  const found = accountDeps.stores
    .find(account.name)
    .find((one) => one.location.stream === location.stream);
  const serve = (local: AccountStream | null): void => {
    local?.start();
    registry.settle(replica, local && { kind: "standalone", local, description: null });
    registry.endHold(replica.id);
  };
  if (found === undefined || !account.isEnabled) {
    serve(null);
  } else {
    openInSlices(registry, replica, recoverStream(account, found, accountDeps), serve);
  }
}

/**
 * Returns null if the replica cannot be opened yet. A large one is then listed as `opening`, and
 * recovered over several turns.
 */
export function openReplicated(
  registry: ReplicaRegistry,
  id: ReplicaId,
  account: AccountAssets,
  stream: MetaStream,
  isAtOnce = false,
): Replicated | null {
  const { scheduler } = registry.deps.accountDeps.timers;
  const opening = recoverReplicated(registry, id, account, stream);
  if (isAtOnce) {
    return atOnce(opening);
  }
  // Most replicas are open after a slice of their own.
  const first = runWithin(opening, new TimeSlice(scheduler, "recovery"));
  if (first.done === true) {
    return first.value;
  }
  const replica = registry.add(id, account, stream.name, { kind: "opening" });
  openInSlices(registry, replica, opening, (opened) => registry.settle(replica, opened));
  return null;
}

function openInSlices<Opened>(
  registry: ReplicaRegistry,
  replica: Replica,
  opening: Gradual<Opened>,
  onOpened: (opened: Opened) => void,
): void {
  const jobs = registry.deps.accountDeps.timers.scheduler.recovery;
  const { id } = replica;
  const advance = (time: Pick<TimeSlice, "isSpent">): boolean => {
    if (registry.openings.get(id) !== finish) {
      return false;
    }
    const part = runWithin(opening, time);
    if (part.done !== true) {
      return true;
    }
    registry.openings.delete(id);
    if (registry.all.get(id) === replica) {
      onOpened(part.value);
    } else {
      // It has halted, and an erasure may be waiting.
      replica.onSettled?.();
    }
    return false;
  };
  const finish = (): unknown => advance({ isSpent: false });
  registry.openings.set(id, finish);
  jobs.add("stream recovery", () => advance(jobs));
}

/**
 * The replica gets the configuration that it saved with its log position, because the meta state
 * may be older after a restart.
 */
function* recoverReplicated(
  registry: ReplicaRegistry,
  id: ReplicaId,
  account: AccountAssets,
  stream: MetaStream,
): Gradual<Replicated | null> {
  const { storage, accountDeps, markers } = registry.deps;
  const description = descriptionOf(stream);
  if (description === null) {
    return null;
  }
  const location = { account: stream.account, stream: stream.name };
  let opened: Replicated | null = null;
  function* open(assigned: StreamDescription): Gradual<void> {
    const { config, saved, definitions, isVolatile } = startOf(
      registry,
      id,
      stream,
      assigned.config,
    );
    // Earlier releases saved no configuration. Only a current meta state has the last update that
    // their log has dropped.
    if (saved?.configuration === null && !registry.deps.service().meta.currency.isProven) {
      return;
    }
    const { createdNanos } = assigned;
    const files = markers.claim(id, stream) ?? filesOf(id);
    let described = encodeStreamDescription({ config, createdNanos });
    const describe = (): void =>
      accountDeps.stores.describeStream(files, described, () => undefined);
    const isNew = !markers.isDescribed(files, described);
    const start = { isNew, isVolatile, startsEmpty: definitions !== null };
    const prepared = yield* prepareReplica(account, config, files, start);
    if (!account.isEnabled) {
      void Promise.all([prepared.store.close(), prepared.recovered.gone?.close()]);
      return;
    }
    const local = hostReplica(account, accountDeps, {
      description: { config, createdNanos },
      files,
      prepared,
      copyBytes: storage.copyBytes,
      openFile: (content) => progressFile(registry, id, content),
      saved,
      definitions,
      isVolatile,
      // `doctor` and a standalone server read the configuration from the stream's directory.
      onConfigured: () => {
        const before = described;
        described = encodeStreamDescription({ config: local.local.access.config, createdNanos });
        if (!equalBytes(before, described)) {
          describe();
        }
      },
      onLead: () => {
        registry.changed.add(id);
        registry.deps.onLead();
      },
      onTurnEnded: () => registry.active.push(id),
      onHalted: (reason) => registry.logError(location, reason),
    });
    if (saved !== null) {
      yield* local.replicated.recoverEntries(saved);
    }
    registry.pulls.restore(id, local.local.leaderConsumers?.failover.copy);
    local.replicated.onStarted = (): void => registry.endHold(id);
    opened = { kind: "replicated", followed: null, ...local };
    if (isNew) {
      describe();
    }
  }
  try {
    yield* open(description);
  } catch (error) {
    reportOpenFailure(registry, id, account, location, error);
  }
  return opened;
}

interface ReplicaStart {
  readonly config: StreamConfig;
  readonly saved: SavedProgress | null;
  readonly definitions: Definitions | null;
  readonly isVolatile: boolean;
}

/**
 * Becoming volatile discards the stored messages, so the latest configuration decides that, even if
 * only the log has it.
 */
function startOf(
  registry: ReplicaRegistry,
  id: ReplicaId,
  stream: MetaStream,
  assigned: StreamConfig,
): ReplicaStart {
  const { service, accountDeps } = registry.deps;
  const configOf = (bytes?: Uint8Array | null): StreamConfig => {
    const entry = bytes ? readEntry(bytes) : null;
    return entry?.kind === "configure" ? entry.config : assigned;
  };
  const saved = savedProgress(registry, id);
  const isDiscarded = (saved?.recency ?? 0) > 0;
  if (stream.isInMemory || isDiscarded) {
    const definitions = definitionsOf(saved, service().replicator.entriesOf(stream.group));
    const config = configOf(definitions.configuration);
    const isVolatile = isVolatileReplica(config, accountDeps.settings.stream.cachesWrites);
    if (isVolatile || isDiscarded) {
      return { config, saved: null, definitions, isVolatile };
    }
  }
  return { config: configOf(saved?.configuration), saved, definitions: null, isVolatile: false };
}

/**
 * Closes a replica that has halted with an incomplete copy. It is opened again with nothing but its
 * definitions.
 */
export async function discardCopy(
  registry: ReplicaRegistry,
  replica: Replica,
  { local, replicated }: Replicated,
  group: string,
): Promise<void> {
  const log = registry.deps.service().replicator.entriesOf(group);
  const definitions = definitionsOf(savedProgress(registry, replica.id), log);
  replica.state = { kind: "opening" };
  await replica.account.host.close(local, "leadership");
  if (!registry.isStopped) {
    await replicated.discard(definitions);
    registry.settle(replica, { kind: "halted", group });
  }
}

export function savedProgress(registry: ReplicaRegistry, id: ReplicaId): SavedProgress | null {
  const bytes = progressFile(registry, id, () => new Uint8Array(0)).read();
  return bytes && readProgress(bytes);
}

/**
 * The caller retries after a disk failure. Any other exception would repeat, so it halts the
 * replica.
 */
function reportOpenFailure(
  registry: ReplicaRegistry,
  id: ReplicaId,
  account: AccountAssets,
  location: StreamLocation,
  error: unknown,
): void {
  if (error instanceof ServerError) {
    registry.logError(location, `its replica cannot be opened: ${error.message}`);
  } else {
    const reason = `halted by an internal error: ${traceUnlessFatal(error)}`;
    registry.fail(registry.add(id, account, location.stream, { kind: "opening" }), reason);
  }
}

/** Records a replica's log position, its configuration and its consumers. */
export function progressFile(
  registry: ReplicaRegistry,
  id: ReplicaId,
  content: () => Uint8Array,
): ReplacedFile {
  const { storage, directory, sealer } = registry.deps;
  return new ReplacedFile(storage, `${directory}/${replicasDirectory}`, id, content, sealer);
}

/** Returns the reason for a failure. */
export function removeProgressFile({ deps }: ReplicaRegistry, id: ReplicaId): string | undefined {
  const { disk } = deps.storage;
  const path = `${deps.directory}/${replicasDirectory}/${id}`;
  return failureOf(() => {
    if (disk.exists(path)) {
      disk.remove(path);
    }
  })?.message;
}

/** Where an unreplicated memory stream keeps the configurations of its consumers. */
export function memoryFilesOf(replica: ReplicaId): StreamLocation {
  return { account: memoryStreamFiles, stream: replica };
}

/** Where a replica's files go if its stream's own directory is taken. */
export function filesOf(replica: ReplicaId): StreamLocation {
  return { account: replicaFiles, stream: replica };
}
