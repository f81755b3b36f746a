// Opens a replica of a replicated stream: it is listed among its account's streams and driven by a
// Raft group.

import { assert } from "../../base/assert.ts";
import type { Gradual } from "../../base/gradual.ts";
import { haltReason } from "../../base/input-guard.ts";
import { ReplicatedStream, type ReplicatedStreamDeps } from "../replica/replicated-stream.ts";
import type { StreamLocation } from "../store/stores.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import type { StreamDescription } from "../stream/config/stream-config-json.ts";
import type { AccountAssets } from "./account-assets.ts";
import type { AccountDeps } from "./account-deps.ts";
import type { AccountStream } from "./account-stream.ts";
import { LeaderConsumers } from "./leader-consumers.ts";
import type { PreparedStream } from "./stream-host.ts";

export interface ReplicaToHost
  extends Omit<ReplicatedStreamDeps, "makeStream" | "createdNanos" | "clock" | "consumers"> {
  readonly description: StreamDescription;
  /** The replica's directory, which need not be named after the stream. */
  readonly files: StreamLocation;
  readonly prepared: PreparedStream;
  /** Called when the replica becomes the leader. It accepts messages from the end of this turn. */
  readonly onLead: () => void;
  /** Called when consumers have changes in this turn. */
  readonly onTurnEnded: () => void;
}

export interface LocalReplica {
  readonly local: AccountStream;
  readonly replicated: ReplicatedStream;
}

/**
 * `isNew` means that the caller is about to write the stream's configuration to `files`. Throws if
 * the store cannot be opened.
 */
export function prepareReplica(
  assets: AccountAssets,
  config: StreamConfig,
  files: StreamLocation,
  { isNew, isVolatile, startsEmpty }: Record<"isNew" | "isVolatile" | "startsEmpty", boolean>,
): Gradual<PreparedStream> {
  // Unless the replica is volatile, its entries are on disk in the journal anyway. So a memory
  // stream uses files too, and the store is synced only before the journal drops the entries.
  return assets.host.prepare(config, {
    files,
    options: {
      storage: isVolatile ? "memory" : "file",
      cost: config.storage,
      compression: config.compression,
      isAsync: true,
      isReplayable: true,
      isNew,
      startsEmpty,
      firstSequence: Math.max(config.firstSequence, 1),
    },
  });
}

export function hostReplica(
  assets: AccountAssets,
  deps: AccountDeps,
  { description, files, prepared, onLead, onTurnEnded, ...replicaDeps }: ReplicaToHost,
): LocalReplica {
  const { createdNanos } = description;
  const made: { local: AccountStream | null } = { local: null };
  const consumers: LeaderConsumers = new LeaderConsumers({
    make: (log) => {
      assert(made.local !== null, "a replica cannot become leader without its stream");
      return made.local.consumersWith(log);
    },
    onTurnEnded,
    clock: deps.clock,
    group: () => replicated.group,
  });
  const replicated: ReplicatedStream = new ReplicatedStream({
    makeStream: (makeCommitter) => {
      made.local = assets.host.openPrepared(description, prepared, {
        makeCommitter,
        consumers,
        files,
      });
      assert(made.local.stream !== null, "the stream is unexpectedly offline");
      return made.local.stream;
    },
    createdNanos,
    clock: {
      get now(): number {
        return deps.clock.monotonicMillis();
      },
      get wallMillis(): number {
        return deps.clock.wallMillis();
      },
    },
    consumers: {
      lead: (replica, log, lease, onStarted) => {
        made.local?.forgetUpdate();
        if (made.local?.budget.space && replicated.group !== null) {
          made.local.budget.space = replicated.group.space;
        }
        consumers.lead(replica, log, lease, () => {
          onLead();
          onStarted();
        });
      },
      stopLeading: () => consumers.stopLeading(),
      maintain: () => consumers.maintain(),
      turnEnded: () => consumers.turnEnded(),
      receive: (message) => consumers.receive(message),
    },
    ...replicaDeps,
    onHalted: (reason) => {
      if (reason === haltReason) {
        made.local?.takeOffline(reason);
      }
      replicaDeps.onHalted(reason);
    },
  });
  consumers.replica = replicated.replica;
  assert(made.local !== null, "the stream was not created");
  return { local: made.local, replicated };
}
