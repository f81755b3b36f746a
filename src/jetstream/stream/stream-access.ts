// Defines the interface through which consumers and the JetStream API use a stream. It is
// implemented in stream.ts.

import type { PassingMessage } from "../../broker/message.ts";
import type { Timers } from "../../ports/timers.ts";
import type { ApiError } from "../api-error.ts";
import type { AccountClient } from "../client/account-client.ts";
import type { MessageStore, StoreState } from "../store/message-store.ts";
import type { SubjectFilter } from "../store/subject-filter.ts";
import type { TierStatus } from "../tier/upload/tier-status.ts";
import type { StreamConfig } from "./config/stream-config.ts";
import type { ReadGate } from "./read/read-gate.ts";
import type { WaitingGets } from "./read/waiting-gets.ts";
import type { PullCluster } from "./receiver-state.ts";
import type { LimitRemovals } from "./removal/limit-removals.ts";
import type { MessageAges } from "./removal/message-ages.ts";
import type { ProtectedMessages } from "./removal/protected-messages.ts";
import type { RetentionPauses } from "./removal/retention-pauses.ts";
import type { Scans } from "./scans.ts";
import type { StreamListener } from "./stream-listener.ts";
import type { StreamLoad } from "./stream-load.ts";
import type { Reservation } from "./work-queue/reserved-filters.ts";

export interface PurgeRequest {
  /** An empty filter means all subjects. */
  readonly filter: string;
  /** Purges the messages below this sequence. 0 if not set. */
  readonly sequence: number;
  /** The number of messages to keep. 0 if not set. */
  readonly keep: number;
  /** A long purge ends early when this returns true. */
  readonly shouldYield?: () => boolean;
}

export interface StreamAccess {
  readonly account: string;
  readonly name: string;
  readonly config: StreamConfig;
  readonly createdNanos: bigint;
  /** For reading only. All writes go through stream/apply.ts. */
  readonly store: MessageStore;
  /**
   * The store's state without the publishes that a storage failure has rejected. Absent if the
   * stream is offline.
   */
  readonly reportedState?: StoreState;
  /** Runs the searches and counts of `store.search`. */
  readonly scans: Scans;
  /** Absent if the stream is offline. */
  readonly load?: StreamLoad;
  /** Absent if the stream is offline. */
  readonly waitingGets?: WaitingGets;
  readonly accountClient: AccountClient;
  /** Timers whose actions are `guarded`. Absent if the stream is offline. */
  readonly timers?: Timers;
  /** Absent or null if the local store is always up to date. */
  readonly readGate?: ReadGate;
  /** Lets consumers delay the removal of expired messages. If absent, removal cannot be delayed. */
  readonly protectedMessages?: ProtectedMessages;
  /** Absent if the stream is offline. */
  readonly retentionPauses?: Pick<RetentionPauses, "begin" | "end">;
  /** Absent if the stream is offline. */
  readonly limitRemovals?: Pick<LimitRemovals, "limitOf">;
  /** Absent if the stream is offline. */
  readonly ages?: Pick<MessageAges, "agesFrom" | "storedAt" | "clock">;
  /** Absent if the stream is offline. */
  readonly origins?: {
    backedUp(withHistory?: boolean): object | undefined;
    readonly reservations: readonly Reservation[];
    storeReservations(latest: () => readonly Reservation[] | null, onDone: () => void): void;
  };
  /** Whether `midge migrate` is still filling the stream. Absent if it is offline. */
  readonly isMigrationCopy?: boolean;
  /**
   * The wall time at which this replica saw the copy of a migration open; 0 or absent if it has
   * not.
   */
  readonly migratedMillis?: number;
  /** Absent or null unless the stream is tiered. */
  readonly tiering?: { readonly status: TierStatus; flush(): Promise<string | null> } | null;
  /** Messages up to this sequence are durable and may be delivered. */
  readonly visibleSequence: number;
  /**
   * Returns the number of matching messages stored since the listener was added. Like store.count,
   * it includes messages that are not visible yet. Listeners with the same filter share one
   * counter, so idle consumers cost nothing.
   */
  storedFor(listener: StreamListener): number;
  /**
   * Returns, without a search, a lower bound for the listener's next matching sequence at or after
   * `from`. Infinity if there is none.
   */
  earliestFor(listener: StreamListener, from: number): number;
  /** Wraps a callback so that an exception in it halts the stream instead of ending the process. */
  guarded<Argument = void>(work: (argument: Argument) => unknown): (argument: Argument) => unknown;
  /** Registers a listener until the result is disposed. */
  listen(listener: StreamListener): Disposable;
  /**
   * Sets whether the listener's `onStored` is called. A consumer with no waiting client turns it
   * off and costs nothing.
   */
  setAwake(listener: StreamListener, isAwake: boolean): void;
  /**
   * Reports that a consumer has finished with a message, so interest or work-queue retention may
   * remove it.
   */
  acknowledged(listener: StreamListener, sequence: number): void;
  /**
   * Calls back when the acknowledged messages no longer wait for the disk before their removal,
   * which may be at once.
   */
  whenRemoved?(onRemoved: () => void): void;
  /**
   * Called when a consumer is deleted (not merely stopped), while it is still registered. An
   * interest stream removes the messages at or after `from` that no other consumer needs, and a
   * work queue the finished jobs that waited only for this copy.
   */
  retire(listener: StreamListener, from: number): void;
  /**
   * Removes the messages from `from` to `upTo` that no consumer needs under interest or work-queue
   * retention. Messages that do not match `filter` may be skipped.
   */
  reconcile(from: number, upTo?: number, filter?: SubjectFilter): void;
  /**
   * Returns false if the message does not exist. `onDone` is called asynchronously, once the
   * removal is durable.
   */
  removeMessage(sequence: number, erases: boolean, onDone: OnStreamDone): boolean;
  /**
   * `onDone` is called asynchronously, once all changes so far are durable. Absent if the stream is
   * offline.
   */
  whenDurable?(onDone: OnStreamDone): void;
  /**
   * `onDone` is called asynchronously, once the purge is durable. A large purge takes several
   * turns.
   */
  purge(request: PurgeRequest, onDone: OnPurged): void;
  /** See `Ingest.isStale`, which applies to pull requests too. */
  readonly ingest?: { readonly isStale: ((origin: PassingMessage["origin"]) => boolean) | null };
  /** Absent or null on a standalone server. */
  readonly pullCluster?: PullCluster | null;
}

/** `failure` is null on success. */
export type OnStreamDone = (failure: ApiError | null) => void;
/**
 * If the purge has yielded, the matching messages below `restBelow` remain to be removed. Otherwise
 * that is 0 or absent.
 */
export type OnPurged = (failure: ApiError | null, removed: number, restBelow?: number) => void;
