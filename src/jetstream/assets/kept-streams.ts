// Carries unreplicated memory streams and their consumers from one engine to the next, when
// JetStream restarts inside a running server. The messages are not copied: the next engine opens
// the same store.

import type { Gradual } from "../../base/gradual.ts";
import { snapshotOf } from "../consumer/state/consumer-state.ts";
import type { ReceiverState } from "../stream/receiver-state.ts";
import type { Stream } from "../stream/stream.ts";
import type { AccountAssets } from "./account-assets.ts";
import type { AccountStream } from "./account-stream.ts";

export interface KeptStream {
  readonly local: AccountStream;
  readonly stream: Stream;
  readonly receivers: readonly ReceiverState[];
}

/** Must be called directly before the account is closed. */
export function* keepMemoryStreams(account: AccountAssets): Iterable<KeptStream> {
  for (const local of account.streams()) {
    const { stream } = local;
    if (stream?.config.storage === "memory" && !stream.isReplicated && stream.failure === null) {
      stream.suspendRetention();
      yield { local, stream, receivers: local.consumerSet.running.detachReceivers() };
    }
  }
}

/** The stream accepts no messages before `start()`. */
export function* reopenKeptStream(account: AccountAssets, kept: KeptStream): Gradual<void> {
  const local = yield* account.host.reopen(kept.stream);
  const { stream, consumerSet } = local;
  const origins = kept.stream.origins.state();
  local.keptReplica = kept.local.keptReplica;
  consumerSet.storage.memoryStreamFiles = kept.local.consumerSet.storage.memoryStreamFiles;
  if (origins !== null) {
    stream?.origins.applied(origins);
  }
  stream?.suspendRetention();
  consumerSet.running.setSuspended(true);
  for (const consumer of kept.local.consumerSet.running.logged) {
    consumerSet.adopt(consumer, snapshotOf(consumer.ledger, consumer.clock, consumer.resume));
    yield;
  }
  consumerSet.running.attachReceivers(kept.receivers);
  consumerSet.running.setSuspended(false);
  stream?.resumeRetention();
}
