// Defines the dependencies and settings that a stream is constructed with.

import { MemoryBudget } from "../../base/memory-budget.ts";
import type { RejectionCause } from "../../base/recent-rejections.ts";
import type { JobQueue } from "../../base/scheduler.ts";
import type { PassingMessage } from "../../broker/message.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Log } from "../../ports/log.ts";
import type { Random } from "../../ports/random.ts";
import type { Timers } from "../../ports/timers.ts";
import type { ApiError } from "../api-error.ts";
import type { AccountClient } from "../client/account-client.ts";
import type { RemoteBudget } from "../remote-usage.ts";
import type { Remover } from "../removal-log.ts";
import type { MessageStore } from "../store/message-store.ts";
import type { StateJournal } from "../store/state-journal.ts";
import type { StreamLocation } from "../store/stores.ts";
import type { ArchiveCatalog } from "../tier/archive/archive-catalog.ts";
import type { ConsumerReading } from "../tier/archive/consumer-files.ts";
import type { TieredStorage } from "../tier/tiered-storage.ts";
import type { CommitTarget, Committer, EntryLog } from "./committer.ts";
import type { StreamConfig } from "./config/stream-config.ts";
import type { OpenIds } from "./publish/removed-ids.ts";
import type { Assignments } from "./read/read-gate.ts";
import type { HashOf } from "./source/source-header.ts";
import type { StreamAccess } from "./stream-access.ts";

/** How a message frees space: it replaces others, or its original is removed. */
export type SpaceFreeing = "removal" | "deadLetter" | null;

/** The storage limits of the account and the server, as they apply to one stream. */
export interface StorageBudget {
  /**
   * Checks that `bytes` fit in addition to the `bytesInFlight`, which are negative if the stream is
   * shrinking. Returns null if they do. The limits may be exceeded by `overdraftBytes`. A message
   * that frees space may use the disk's reserve.
   */
  mayStore(
    bytes: number,
    bytesInFlight: number,
    overdraftBytes: number,
    frees: SpaceFreeing,
  ): ApiError | null;
  /** Returns the number of bytes that may be stored without calling `mayStore`. */
  room(): number;
  /** Reports a change in the stream's usage. The values may be negative. */
  changed(messages: number, bytes: number): void;
  /** If omitted, the stream's objects are not counted or limited. */
  readonly remote?: RemoteBudget;
}

export interface StreamEvents {
  /** A `configure` entry was applied, on the leader or on a follower. */
  onConfigured?(config: StreamConfig): void;
  /** Called once when the store fails. The stream then rejects all publishes. */
  onFailed(reason: string): void;
  /** Identifies the client that has published a rollup of all messages. */
  senderOf?(message: PassingMessage): Remover;
  /** Called on the leader when it accepts a client's rollup of all messages. */
  onRolledUp?(sender: Remover, messages: number): void;
  /** Called for a message that is not stored. The cause is null unless it is a limit. */
  onRejected?(cause: RejectionCause | null): void;
  /**
   * Called when a batch is abandoned. The reason is "timeout", "large", "incomplete" or
   * "unsupported".
   */
  onBatchAbandoned(batchId: string, reason: string): void;
  /**
   * Called when this server begins to upload for a tiered stream. If omitted, no consumers are
   * saved in the bucket.
   */
  onUploading?(): RestoreSupport;
}

/** The numbers of open batches across all streams of the server. */
export interface BatchTotals {
  atomic: number;
  fast: number;
}

/** The server settings that affect a stream. A configuration reload can replace them. */
export interface StreamSettings {
  /** The JetStream domain, or "" if there is none. */
  readonly domain: string;
  /** Whether replicated streams use write caching unless their metadata says otherwise. */
  readonly cachesWrites: boolean;
  readonly maxPayload: number;
  /** The default byte limit for the response to a direct get. */
  readonly maxPending: number;
  /**
   * Limits on publishes waiting to become durable (`max_buffered_msgs`, `max_buffered_size`).
   * Further publishes are rejected.
   */
  readonly maxBufferedMessages: number;
  readonly maxBufferedBytes: number;
  /** Limits the waiting publishes of all streams together. */
  readonly memory: MemoryBudget;
  readonly batches: {
    readonly maxInflightPerStream: number;
    readonly maxInflightTotal: number;
    readonly maxMessages: number;
    readonly timeoutMillis: number;
  };
  /** Fast batches have their own limits because they cost less than atomic ones. */
  readonly fastBatches: {
    readonly maxInflightPerStream: number;
    readonly maxInflightTotal: number;
  };
}

/** The settings of a server with the default configuration. */
export const defaultStreamSettings: StreamSettings = {
  domain: "",
  cachesWrites: false,
  maxPayload: 1024 * 1024,
  maxPending: 64 * 1024 * 1024,
  maxBufferedMessages: 1_000_000,
  maxBufferedBytes: 128 * 1024 * 1024,
  memory: new MemoryBudget(),
  batches: {
    maxInflightPerStream: 50,
    maxInflightTotal: 1000,
    maxMessages: 1000,
    timeoutMillis: 10_000,
  },
  fastBatches: { maxInflightPerStream: 1000, maxInflightTotal: 50_000 },
};

/** Returns the observer of a stream's entries, if it has one. */
export type RecorderOf = (
  stream: Pick<StreamAccess, "account" | "name" | "config" | "createdNanos" | "store">,
) => EntryLog | null;

/**
 * What the leader of a tiered stream needs to save its consumers, and to find the stream's other
 * copies.
 */
export interface RestoreSupport {
  consumers(): readonly ConsumerReading[];
  /** Returns null on a server without `tiered_storage`. */
  archives(): ArchiveCatalog | null;
}

export interface StreamDeps {
  readonly location: StreamLocation;
  /** Already validated, with defaults filled in. */
  readonly config: StreamConfig;
  readonly createdNanos: bigint;
  readonly store: MessageStore;
  readonly accountClient: AccountClient;
  readonly clock: Clock;
  readonly timers: Timers;
  /** Runs changes that take many turns. All streams of a server share it. */
  readonly longWork: JobQueue;
  readonly random: Random;
  /** See `Host.isAudited`. */
  readonly isAudited?: boolean;
  readonly log: Log;
  readonly budget: StorageBudget;
  readonly events: StreamEvents;
  readonly settings: StreamSettings;
  /** If omitted, entries are applied immediately by a LocalCommitter. */
  readonly makeCommitter?: (target: CommitTarget) => Committer;
  /** Receives every entry in order. Only used with the LocalCommitter. */
  readonly entries?: EntryLog | null;
  /** Opens the journal for the IDs of removed messages. If omitted, they are not persisted. */
  readonly openIds?: OpenIds;
  /** Opens the journal for the stream's positions in its mirror or sources. Called at most once. */
  readonly openOrigins: () => StateJournal;
  /**
   * Looks up another stream of the account, also on other servers. If omitted, no other stream is
   * known.
   */
  readonly configOf?: (stream: string) => StreamConfig | null;
  /** If omitted, the server is standalone. */
  readonly assignments?: () => Assignments | null;
  /** Null or omitted on a server without `tiered_storage`. */
  readonly tieredStorage?: TieredStorage | null;
  /**
   * Returns why no stream may begin to use the bucket now, or null. If omitted, there is never a
   * reason.
   */
  readonly tierObstacle?: () => string | null;
  readonly hashOf: HashOf;
  readonly batchTotals: BatchTotals;
}
