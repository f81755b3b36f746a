// Declares what the API handlers need from the engine: accounts, their streams and consumers, and
// the server's settings. The API itself has no access to the disk.
//
// No method here throws on bad client input. Every `onDone` is called once, at once or later, when
// the change is durable. A rejected request changes nothing.

import type { CopyBytes } from "../../base/bytes.ts";
import type { Gradual } from "../../base/gradual.ts";
import type { RecentRejections } from "../../base/recent-rejections.ts";
import type { JobQueue } from "../../base/scheduler.ts";
import type { ClientInfo } from "../../broker/imports/request-info.ts";
import type { PassingMessage } from "../../broker/message.ts";
import type { GradualList } from "../../formats/gradual-json.ts";
import type { Clock } from "../../ports/clock.ts";
import type { S2Codec } from "../../ports/compression.ts";
import type { Log } from "../../ports/log.ts";
import type { Timers } from "../../ports/timers.ts";
import type { PeerId } from "../../replication/replica-id.ts";
import type { ApiError } from "../api-error.ts";
import type { RestoredConsumer, RestoreTarget } from "../backup/restored-messages.ts";
import type { AccountClient } from "../client/account-client.ts";
import type { Advisories } from "../client/advisories.ts";
import type { ConsumerConfig } from "../consumer/config/consumer-config.ts";
import type { ConsumerDescription } from "../consumer/config/consumer-config-json.ts";
import type { DeleteReason } from "../consumer/consumer.ts";
import type { ConsumerStatus } from "../consumer/consumer-status.ts";
import type { LimitUse } from "../consumer/limit-use.ts";
import type { MissedMessages } from "../consumer/missed-messages.ts";
import type { OldestUnfinished } from "../consumer/oldest-message.ts";
import type { BusyKey } from "../consumer/order/order-status.ts";
import type { ConsumerBackup } from "../consumer/state/consumer-backup.ts";
import type { EngineSettings } from "../engine-settings.ts";
import type { RemovalLog } from "../removal-log.ts";
import type { AccountUsageLimits } from "../resources.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import type { SourceStatus } from "../stream/source/source-reader.ts";
import type { StreamAccess } from "../stream/stream-access.ts";
import type { ArchiveCatalog } from "../tier/archive/archive-catalog.ts";
import type { ApiWatch } from "./api-watch.ts";
import type { ClusterAdmin } from "./cluster-admin.ts";
import type { ClusterStatus } from "./cluster-status.ts";

/** The server's identity and current settings. A reload may change some of them. */
export interface ApiContext {
  readonly serverName: string;
  readonly serverId: string;
  /** The version reported as `_nats.ver` in the metadata of streams and consumers. */
  readonly version: string;
  readonly apiLevel: number;
  readonly settings: Pick<
    EngineSettings,
    "domain" | "defaultDomains" | "isStrict" | "requestQueueLimit" | "infoQueueLimit" | "options"
  >;
  readonly clock: Clock;
  readonly timers: Timers;
  /** The time budget per turn that all requests share. */
  readonly work: JobQueue;
  readonly log: Log;
  readonly removals: RemovalLog;
  readonly catalog: StreamCatalog;
  /** The configuration of a stream on this or another server, or null if it is not known. */
  configOf(account: string, stream: string): StreamConfig | null;
  /** Null or omitted on a server without `tiered_storage`. */
  readonly tieredStorage?: { readonly url: string } | null;
  /** The streams in the bucket. Null or omitted on a server without `tiered_storage`. */
  readonly archives?: ArchiveCatalog | null;
  /** For monitoring; null on a standalone server. */
  readonly cluster?: { readonly status: ClusterStatus } | null;
  /** The totals of all accounts on this server. */
  readonly counts: ApiCounts;
  /** The name of the system account, or "" if there is none. */
  readonly systemAccount: string;
  readonly systemClient: AccountClient;
  readonly systemAdvisories: Advisories;
  readonly watch: ApiWatch;
  /** Encodes and decodes backups. */
  readonly s2: S2Codec;
  /** The fastest byte copy that the runtime offers. */
  readonly copyBytes?: CopyBytes;
  /** Returns a short hash of the name, in letters and digits. */
  hashOf(name: string): string;
  /**
   * A new unique id of 22 letters and digits, for advisories and the names of ephemeral consumers.
   */
  newId(): string;
  /**
   * Also finds an account whose JetStream is disabled. Returns null if there is no such account.
   */
  account(name: string): ApiAccount | null;
  /**
   * Fetches an account that is not loaded. It may exist once the promise resolves, which never
   * rejects. Returns null if there is no resolver to ask.
   */
  readonly fetchAccount?: ((name: string) => Promise<unknown> | null) | undefined;
  /**
   * Calls back when the named server has processed everything that was sent to it before. May never
   * call back.
   */
  readonly flushLinksTo?: ((serverName: string, onFlushed: () => void) => void) | undefined;
  /** The client that sent the message, for the audit advisory; null if it cannot be determined. */
  requester(message: Pick<PassingMessage, "origin">, account: string): ClientInfo | null;
}

export interface ApiAccount {
  readonly name: string;
  readonly accountClient: AccountClient;
  readonly isSystem: boolean;
  /** Whether JetStream is on for this account. */
  readonly isEnabled: boolean;
  /**
   * Set while the streams of an account that was enabled after the start are being recovered. Its
   * requests wait for that.
   */
  readonly recovery?: Promise<void> | null;
  readonly counts: ApiCounts;
  /** The publishes and requests that a limit rejected on this server, by stream. */
  readonly rejections: RecentRejections;
  readonly advisories: Advisories;
  usage(): AccountUsage;
  /**
   * The account's bytes on all servers of the cluster, available without iterating over the
   * streams.
   */
  bytesUsed(): AccountBytes;
  stream(name: string): ApiStream | null;
  /** Looks up, in an index, the streams whose subjects may overlap this valid pattern. */
  streamsOn?(pattern: string): readonly ApiStream[];
  /** In any order. */
  streams(): Iterable<ApiStream>;
  /**
   * `config` is as requested, with zeros and "" for omitted fields. Validates it, fills in the
   * defaults, and checks the account and server limits and that the subjects are free. Repeating an
   * identical configuration returns the existing stream; a different one under the same name is
   * rejected with error 10058.
   */
  createStream(config: StreamConfig, isPedantic: boolean, onDone: OnStream): void;
  /** Like createStream. Changes to immutable fields are rejected. */
  updateStream(config: StreamConfig, isPedantic: boolean, onDone: OnStream): void;
  deleteStream(name: string, onDone: OnApiDone, check?: DeletionCheck): void;
  /** Prepares a stream to be filled from a backup, with the same checks as createStream. */
  restoreStream(config: StreamConfig, onReady: OnChange<StreamRestore>): void;
}

export interface ConsumerChanges {
  /**
   * `name` equals `durable` if that is given. With neither, the consumer gets a random name of
   * eight letters and digits, which is not recorded in its configuration.
   */
  create(
    config: ConsumerConfig,
    action: ConsumerAction,
    isPedantic: boolean,
    onDone: OnConsumer,
    attempt?: CreationAttempt,
  ): void;
  /** Applies the configuration without validating it. */
  reconfigure(name: string, config: ConsumerConfig, onDone: OnApiDone): void;
  remove(name: string, reason: DeleteReason, onDone: OnApiDone): void;
  /**
   * Deletes the consumer of this name, and restores it with the given state. A crash in between
   * leaves it deleted.
   */
  replace(consumer: RestoredConsumer, onDone: OnApiDone): void;
  /** Includes direct consumers. */
  readonly all: Iterable<ApiConsumer>;
}

/** "" means create or update. */
export type ConsumerAction = "" | "create" | "update";

/** Is called after the stream's earlier changes. An error prevents the deletion. */
export type DeletionCheck = (config: StreamConfig) => ApiError | null;

/** `failure` is null on success. */
export type OnApiDone = (failure: ApiError | null) => void;
export type OnStream = (failure: ApiError | null, stream: ApiStream | null) => void;
export type OnConsumer = (failure: ApiError | null, consumer: ApiConsumer | null) => void;

export interface ApiStream {
  readonly access: StreamAccess;
  /** Why the stream is offline (it is damaged, or needs a higher API level); "" if it is online. */
  readonly offlineReason: string;
  /** Returns null if the stream is not a mirror. */
  mirrorStatus(): SourceStatus | null;
  sourceStatus(): readonly SourceStatus[];
  /**
   * Calls `onDone` once everything stored so far is durable or has failed; at once if that is
   * already the case.
   */
  whenDurable(onDone: () => void): void;
  /** Also finds direct consumers, which clients do not see. */
  consumer(name: string): ApiConsumer | null;
  /** All consumers except direct ones, in any order. */
  consumers(): Iterable<ApiConsumer>;
  /** Excludes direct consumers. */
  readonly consumerCount: number;
  readonly consumerSet: ConsumerChanges;
  /** Whether this consumer is damaged, and keeps the stream offline until it is deleted. */
  isOfflineFor(consumer: string): boolean;
  /** Deletes a consumer at a client's request. */
  deleteConsumer(name: string, onDone: OnApiDone): void;
}

export interface ApiConsumer extends ConsumerDescription {
  /** "" if the consumer is online. */
  readonly offlineReason: string;
  /** True for the read-only view of a consumer whose leader is another server. */
  readonly isFollower?: boolean;
  /**
   * The status has only an upper bound for the pending messages while they are being counted.
   * A follower counts them for each call, or reports 0 if `countsOnFollower` is false.
   */
  status(countsOnFollower?: boolean): ConsumerStatus;
  /**
   * Calls back, possibly at once, when the pending messages are counted or the consumer has
   * stopped. Absent unless it runs here.
   */
  whenCounted?(onCounted: (isStopped: boolean) => void): void;
  /**
   * Like `whenCounted`, for a caller that works in steps. Takes a step of the count, and returns
   * whether more remain.
   */
  advanceCount?(): boolean;
  /**
   * The messages that the stream's limits removed before the consumer had finished them. Absent
   * unless the consumer runs here, and null if it has missed none since it started here.
   */
  readonly missed?: Pick<MissedMessages, "total" | "lastHour"> | null;
  /**
   * The stream limit of which the oldest unfinished message has used at least this share, if there
   * is one. Absent unless the consumer runs here.
   */
  limitUse?(minShare: number): Gradual<LimitUse | null>;
  /**
   * Null while the message is being searched for or read from disk, for which this call never
   * waits. Absent unless the consumer runs here.
   */
  oldestUnfinished?(): OldestUnfinished | null;
  /**
   * Describes the message that is too large for the pull requests, or "" if there is none. Absent
   * unless the consumer runs here.
   */
  readonly sizeProblem?: string;
  /**
   * The consumer's state for a backup, up to this stream sequence. With `maxListed`, its lists are
   * truncated to that length.
   */
  backup(lastSequence: number, maxListed?: number): ConsumerBackup;
  /**
   * Restarts flow control for a mirror or source, which may have named its server. Absent unless
   * the consumer runs here.
   */
  paceFor?(reader: string | null): void;
  /**
   * The first blocked ordering key whose message has at least this sequence. Absent unless the
   * consumer runs here.
   */
  blockedKeyFrom?(sequence: number): BusyKey | null;
  /**
   * Unpins the group's pinned client; the consumer publishes the advisory. Returns false if there
   * is no such group.
   */
  unpin(group: string): boolean;
  /**
   * Restarts delivery from this stream sequence, or after the ack floor if it is 0. Once that is
   * durable, `onDone` receives the sequence that delivery starts from; on failure it receives the
   * reason.
   */
  reset(sequence: bigint, onDone: (failure: string | null, startsFrom: number) => void): void;
}

export interface AccountBytes {
  /** The size of the objects of tiered streams. Only `bytesUsed` reports it. */
  readonly remote?: number;
  readonly memory: number;
  readonly storage: number;
  readonly limits: AccountUsageLimits;
}

export interface AccountUsage extends AccountBytes {
  readonly reservedMemory: number;
  readonly reservedStorage: number;
  readonly streams: number;
  readonly consumers: number;
  /** In a cluster, the usage by tier name. */
  readonly byTier?: ReadonlyMap<string, Omit<AccountUsage, "limits">>;
}

/** A stream that stays invisible until its restore has finished. */
export interface StreamRestore extends RestoreTarget {
  /** The size of the messages according to the request, which the disk must have room for. */
  expectedBytes: number;
  /**
   * Called when the stream would survive a crash, before it starts. If it returns a reason, the
   * restore fails.
   */
  onPersisted: () => string | null;
  /** Called when the files of a failed restore have been removed. */
  onRemoved: () => void;
  /**
   * Starts the stream and calls `onDone` once all of it is durable. A failure leaves nothing
   * behind.
   */
  finish(onDone: OnStream): void;
  /** Cancels the restore and removes everything stored so far. */
  abandon(): void;
}

/** Where the meta leader has placed a restore. */
export interface RestorePlacement {
  /** The server that receives the backup. */
  readonly peer: PeerId;
  readonly metaLeader: PeerId;
  readonly cluster: string;
  /** The validated configuration, as JSON. */
  readonly config: string;
}

/** A client's request, as the servers pass it to each other. */
export interface RelayedRequest {
  readonly subject: string;
  /** The number of subject tokens up to and including "API". */
  readonly skipped: number;
  readonly text: string;
  /** The header block; "" is none. */
  readonly headers: string;
  readonly client: ClientInfo | null;
  /** Set once the meta leader has passed a restore on. */
  readonly placed?: RestorePlacement;
}

/** Lets another server than the meta leader execute a restore. */
export interface RestoreRelay {
  readonly request: RelayedRequest;
  /** Called instead of `onReady`, with the other server's reply. */
  readonly onReply: (json: string) => void;
}

export interface StreamChange {
  readonly account: ApiAccount;
  /** As requested: zeros and "" where the request says nothing. */
  readonly config: StreamConfig;
  readonly isPedantic: boolean;
  /** Cluster names, the nearest to the client first. */
  readonly near: readonly string[];
}

export type ChangeResult<T> =
  | { readonly kind: "done"; readonly value: T }
  | { readonly kind: "refused"; readonly error: ApiError }
  /** Nothing was changed, and this server is no longer the one to make the change. */
  | { readonly kind: "retry" }
  /** The stream's leader has executed the change, and sends no reply. */
  | { readonly kind: "none" };

export type OnChange<T> = (result: ChangeResult<T>) => void;

export interface StreamPage {
  readonly streams: GradualList<string> | GradualList<ApiStream>;
  /** Streams whose info is not available. */
  readonly missing: readonly string[];
  /** The reason, by stream name, for those missing streams that are known to be offline. */
  readonly offline: Readonly<Record<string, string>>;
}

export interface StreamAlternate {
  readonly name: string;
  readonly cluster: string;
}

/**
 * An account's streams as a set. A standalone server and a cluster each implement it, so request
 * handlers do not need to know which one they run on. Each callback is called once, possibly before
 * the method returns. A refused change has no effect.
 */
export interface StreamCatalog {
  /** Null on a standalone server. */
  readonly admin: ClusterAdmin | null;
  /** The result is the stream's info as JSON text. Creating an identical stream again succeeds. */
  create(change: StreamChange, onDone: OnChange<string>): void;
  update(change: StreamChange, onDone: OnChange<string>): void;
  delete(account: string, stream: string, onDone: OnChange<null>, check?: DeletionCheck): void;
  restore(change: StreamChange, onReady: OnChange<StreamRestore>, relay?: RestoreRelay): void;
  /** The copy of the stream on this server. */
  find(account: ApiAccount, stream: string): ApiStream | null;
  configs(account: string): readonly StreamConfig[];
  /** The sorted names of the streams whose subjects overlap `subject`; "" selects all. */
  names(account: ApiAccount, subject: string): Gradual<readonly string[]>;
  /** The infos of the first `limit` of these streams. */
  list(
    account: ApiAccount,
    names: readonly string[],
    limit: number,
    onPage: (page: StreamPage) => void,
  ): void;
  /**
   * Asks the stream's leader once for its info as JSON text, without counting an API request. It
   * may never call back. Absent on a standalone server.
   */
  describeRemote?(account: string, stream: string, onInfo: (info: string) => void): void;
  usage(account: ApiAccount): AccountUsage;
  /**
   * An update with new consumer limits has passed its check but is not applied yet, so consumers
   * must not change.
   */
  awaitsConsumerLimits(stream: ApiStream): boolean;
  /**
   * A consumer was created (`change` is 1) or deleted (-1) by request. The hidden consumers of
   * mirrors and sources do not count.
   */
  consumersChanged(stream: ApiStream, change: number, consumer: ApiConsumer): void;
  /** The stream and its mirrors, each with its cluster. */
  alternates(account: string, stream: string): readonly StreamAlternate[];
}

export function resultOf<T>(error: ApiError | null, value: T): ChangeResult<T> {
  return error === null ? { kind: "done", value } : { kind: "refused", error };
}

/** Counts API requests, for the monitoring endpoints and the account information reply. */
export class ApiCounts {
  /** Requests that got a reply, including errors. */
  total = 0;
  /** Requests that got an error reply. */
  errors = 0;
  /** Requests that were accepted and have no reply yet. */
  inflight = 0;
}

/** What makes a second execution of a consumer's creation harmless. */
export interface CreationAttempt {
  /** For a consumer whose client gave no name. */
  readonly defaultName?: string | undefined;
}
