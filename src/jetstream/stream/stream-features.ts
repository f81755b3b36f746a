// Defines the interfaces between a stream and its optional features: batches, counters, schedules, mirrors and sources. The
// stream uses the features only through these interfaces, and the features use the stream as a StreamCore.

import type { Clock } from "../../ports/clock.ts";
import type { Log } from "../../ports/log.ts";
import type { Random } from "../../ports/random.ts";
import type { Timers } from "../../ports/timers.ts";
import type { ApiError } from "../api-error.ts";
import type { Committer, OnCommitted } from "./committer.ts";
import type { StreamConfig } from "./config/stream-config.ts";
import type { MessageDraft } from "./publish/message-draft.ts";
import type { OriginStatus } from "./source/source-status.ts";
import type { OnStreamDone, PurgeRequest, StreamAccess } from "./stream-access.ts";
import type { StreamEvents, StreamSettings } from "./stream-deps.ts";
import type { StreamEntry } from "./stream-entry.ts";
import type { StreamView } from "./stream-view.ts";

/** The stream operations that are available to a feature. */
export interface StreamCore extends StreamAccess {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly log: Log;
  readonly settings: StreamSettings;
  readonly events: StreamEvents;
  readonly committer: Committer;
  readonly isReplicated: boolean;
  /** The stream including its entries in flight. */
  readonly view: StreamView;
  /** The reason why the store has failed, or null if it is healthy. */
  readonly failure: string | null;
  /**
   * Runs the admission rules in order, stopping at the first rejection, and records their decisions in the draft. The draft must
   * have its untransformed subject set and its headers parsed. Nothing is stored. For a duplicate, `duplicateOf` is greater than
   * 0.
   */
  admit(draft: MessageDraft, view: StreamView): Admission;
  /** Stores an admitted message and sets the draft's sequence. Sends no acknowledgement. */
  commit(draft: MessageDraft): void;
  /** Like `commit`, for messages that are stored atomically. */
  commitBatch(drafts: readonly MessageDraft[]): void;
  /**
   * Admits and stores a message, skipping the rules that apply only to clients. The draft may have its sequence and time preset.
   */
  storeFromOrigin(draft: MessageDraft): ApiError | null;
  /** All sequences below `next` count as deleted. */
  skipTo(next: number): void;
  /** Proposes an entry with feature state that the next leader will need. */
  propose(entry: StreamEntry, onCommitted: OnCommitted): void;
  /** Purges on the server's own behalf, even if the configuration denies purges. */
  purgeNow(request: PurgeRequest): void;
  /** Queues a reply after all earlier acknowledgements. It is sent once everything stored so far is durable. */
  reply(draft: MessageDraft, body: Uint8Array): void;
  replyError(draft: MessageDraft, error: ApiError): void;
  /** Also serves direct gets under another stream name, such as a mirror's origin, until the result is disposed. */
  serveDirect(stream: string): Disposable;
  /** Calls back asynchronously once everything stored so far is durable, or with an error if it never will be. */
  whenDurable(onDone: OnStreamDone): void;
}

/** The result of `admit`. Each stream reuses one object, so it is only valid until the next call. */
export interface Admission {
  readonly error: ApiError | null;
  /** The sequence of the earlier message with the same ID, or 0 if the message is not a duplicate. */
  readonly duplicateOf: number;
  /** The stream has interest retention and no consumer matches. `commit` assigns a sequence but stores nothing. */
  readonly isUnwanted: boolean;
}

export interface StreamFeatures {
  readonly batches: BatchFeature | null;
  readonly counter: CounterFeature | null;
  readonly schedules: ScheduleFeature | null;
  /** The features that start and stop with the stream: mirror and sources, and also schedules and batches, which hold timers. */
  readonly lifecycles: readonly FeatureLifecycle[];
  /** Tracks the progress of the mirror or the sources. */
  readonly origins?: OriginFeature;
}

export const noFeatures: StreamFeatures = {
  batches: null,
  counter: null,
  schedules: null,
  lifecycles: [],
};

export interface OriginFeature {
  /** Returns null if the stream is not a mirror. */
  mirrorStatus(): OriginStatus | null;
  sourceStatus(): readonly OriginStatus[];
  /** On a follower, returns the name of the origin whose direct gets this replica may also serve, or "" if there is none. */
  answersFor(): string;
  /** Called when a link to another server has been established. */
  linked(): void;
  /** Applies the state from an `origins` entry, proposed by this server or by the leader. */
  applied(state: readonly unknown[]): void;
  /** Observes each applied entry of a replicated stream, because it may contain sourced messages. */
  followed(entry: StreamEntry): void;
  /** Returns the state for an `origins` entry, based on the applied entries. Null if there is nothing to record. */
  state(): readonly unknown[] | null;
}

export interface FeatureLifecycle {
  /** Called after recovery, when the stream starts accepting messages. */
  start(): void;
  stop(): void;
  /** Called before the final `stop` of a deleted stream, to remove what the feature created elsewhere. */
  abandon?(): void;
  /** Called after the stream has applied a new configuration. */
  configured(former: StreamConfig, current: StreamConfig): void;
  /** Called after the message store is closed, to close the feature's own files. */
  close?(): Promise<void>;
}

export interface BatchFeature {
  /**
   * Called before the admission rules for a publish that has Nats-Batch-Id or a reply subject ending in `.$FI`. Returns true if
   * the feature handles and replies to it, or false if it is an ordinary message.
   */
  take(draft: MessageDraft): boolean;
  /** Observes each applied entry on a follower, because it may contain messages of a batch. */
  followed(entry: StreamEntry): void;
}

export interface CounterFeature {
  /** Validates the Nats-Incr header. This is the first of the header rules. */
  check(draft: MessageDraft): ApiError | null;
  /** Sets the body and `counterValue` to the new total. Runs after the header rules and before the final size checks. */
  apply(draft: MessageDraft, view: StreamView): ApiError | null;
}

export interface ScheduleFeature {
  /**
   * Validates the schedule headers, after the expected sequences. Sets the draft's `tags`, `rollup` and `purgesSchedule` as
   * needed.
   */
  check(draft: MessageDraft, view: StreamView): ApiError | null;
  /** Called after a message is stored. It may define, end or renew a schedule. */
  stored(draft: MessageDraft): void;
  /** Called during recovery for every message tagged as a schedule. */
  recovered(sequence: number): void;
  removed(sequence: number, subject: string): void;
  /** Called after a bulk removal. */
  purged(): void;
}
