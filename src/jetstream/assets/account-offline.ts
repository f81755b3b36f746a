// Provides placeholders for offline streams and consumers, which are damaged or need features that
// this server lacks. They keep their names, are listed by the API and can be deleted. Their files
// are not touched.

import type { ApiConsumer } from "../api/api-context.ts";
import { noSubscription } from "../client/account-client.ts";
import type { ConsumerDescription } from "../consumer/config/consumer-config-json.ts";
import { Scans } from "../stream/scans.ts";
import type { StreamAccess } from "../stream/stream-access.ts";

const noPosition = { consumerSequence: 0, streamSequence: 0, lastActiveNanos: null };

/** `stream.store` must be empty. */
export function offlineStream(
  stream: Pick<StreamAccess, "account" | "accountClient" | "config" | "createdNanos" | "store">,
): StreamAccess {
  return {
    ...stream,
    name: stream.config.name,
    visibleSequence: 0,
    scans: Scans.immediate(),
    storedFor: () => 0,
    earliestFor: (_listener, from) => from,
    guarded: (work) => work,
    listen: () => noSubscription,
    setAwake: () => undefined,
    acknowledged: () => undefined,
    reconcile: () => undefined,
    retire: () => undefined,
    removeMessage: () => false,
    purge: (_request, onDone) => onDone(null, 0),
  };
}

export function offlineConsumer(consumer: ConsumerDescription, offlineReason: string): ApiConsumer {
  return {
    ...consumer,
    offlineReason,
    status: () => ({
      delivered: noPosition,
      ackFloor: noPosition,
      ackPending: 0,
      redelivered: 0,
      waiting: 0,
      pending: 0,
      isPushBound: false,
      pauseRemainingNanos: 0n,
      priorityGroups: [],
    }),
    // Never called, because backups leave out offline consumers.
    backup: () => ({
      deliveredConsumer: 0,
      deliveredStream: 0,
      floorConsumer: 0,
      floorStream: 0,
      pending: [],
      redelivered: new Map(),
    }),
    unpin: () => false,
    reset: (_sequence, onDone) => onDone(offlineReason, 0),
  };
}
