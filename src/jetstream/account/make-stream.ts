// Makes the stream of an account from what the server shares, over a store that is open.

import type { MessageStore } from "../store/message-store.ts";
import type { StreamPlace } from "../store/stores.ts";
import type { CommitTarget, Committer } from "../stream/committer.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import { Stream } from "../stream/stream.ts";
import type { StreamBudget } from "../tenancy.ts";
import type { AccountAssets } from "./account-assets.ts";
import type { AccountDeps } from "./account-deps.ts";
import type { LedConsumers } from "./led-consumers.ts";

/** What a stream has of its own when other servers have replicas of it. */
export interface ReplicaParts {
  readonly makeCommitter: (target: CommitTarget) => Committer;
  readonly consumers: LedConsumers;
  /** Where its files are. */
  readonly files: StreamPlace;
}

export interface StreamToMake {
  readonly config: StreamConfig;
  readonly createdNanos: bigint;
  readonly store: MessageStore;
  readonly budget: StreamBudget;
  readonly replica: ReplicaParts | null;
  readonly onConfigured: (config: StreamConfig) => void;
}

export function makeStream(
  { name: account, accountClient, advisories }: AccountAssets,
  deps: AccountDeps,
  { config, createdNanos, store, budget, replica, onConfigured }: StreamToMake,
): Stream {
  const { clock, timers, longWork, random, log, settings } = deps;
  const place = { account, stream: config.name };
  return new Stream({
    ...{ place, config, createdNanos, store, accountClient, budget },
    ...{ clock, timers, longWork, random, log },
    events: {
      onConfigured,
      onFailed: (reason) => deps.onFailed({ account, stream: config.name, consumer: "", reason }),
      onBatchAbandoned: (batch, reason) => advisories.batchAbandoned(config.name, batch, reason),
    },
    settings: settings.stream,
    entries: deps.recorderOf({ ...place, name: config.name, config, createdNanos, store }),
    openIds: (isWanted) =>
      replica === null
        ? deps.stores.openIds(place, config.storage, isWanted)
        : deps.stores.openIds(replica.files, "file", isWanted),
    makeFeatures: (core) =>
      replica === null
        ? deps.features.make(core)
        : deps.features.make(core, () => deps.stores.openOrigins(replica.files, "file")),
    ...(replica === null ? {} : { makeCommitter: replica.makeCommitter }),
  });
}
