// Keeps a consumer on one origin stream, which may be in another account or domain. After a gap, a
// silence or a failure, it requests the consumer again after the last message taken. Each
// consumer's messages go to an `OriginFeed`.

import { assert } from "../../../base/assert.ts";
import { backoffMillis } from "../../../base/backoff.ts";
import { newToken } from "../../../base/ids.ts";
import { bigNanosPerMicro } from "../../../base/time-units.ts";
import { Timer } from "../../../base/timer.ts";
import type { PassingMessage } from "../../../broker/message.ts";
import { type ApiError, apiErrors } from "../../api-error.ts";
import type { StreamSourceConfig } from "../config/stream-config.ts";
import type { StreamCore } from "../stream-core.ts";
import { FlowStall } from "./flow-stall.ts";
import { OriginContact } from "./origin-contact.ts";
import { type FeedDeps, type FeedEnd, OriginFeed } from "./origin-feed.ts";
import { OriginLag } from "./origin-lag.ts";
import type { OriginSink } from "./origin-sink.ts";
import { type OriginKind, PositionCheck } from "./position-check.ts";
import {
  createRequest,
  deleteRequest,
  expectation,
  isDurable,
  isRequestable,
  type OriginConsumer,
  type OriginRequest,
  type OriginResponse,
  type OriginStream,
  originStream,
  parseResponse,
  placeholderName,
  resetRequest,
} from "./source-request.ts";
import { StoreRefusals } from "./store-refusals.ts";

const maxTimeoutMillis = 30_000;
/**
 * A request is repeated after its timeout, but its response is accepted for this long, because it
 * may be queued on a thin line.
 */
const maxResponseMillis = 600_000;
const maxOpenRequests = 16;
/**
 * Stream info shows an error after this long without a response, or without being able to store a
 * message.
 */
const stalledMillis = 10_000;
/**
 * The first request timeout, which doubles with each failure. It is short because requests go
 * unanswered while the origin elects a leader.
 */
const firstTimeoutMillis = 2_000;
/** The timeout for resetting an existing consumer, which is quicker than creating one. */
const resetTimeoutMillis = 5_000;
/**
 * The consumer is recreated if nothing arrives for this long. It sends a heartbeat every second.
 */
const silenceMillis = 4_000;
/**
 * Like `silenceMillis`, but for a consumer that the user created, whose heartbeat interval may
 * differ.
 */
const namedSilenceMillis = 10_000;
/** A consumer may be silent for at least this many of its heartbeat intervals. */
const silentHeartbeats = 3;
/**
 * Like `silenceMillis`, but after a durable consumer has announced a large message, which a new
 * request would make it send again. Such a consumer resumes by itself after a break.
 */
const announcedSilenceMillis = 120_000;
const checkMillis = 1_000;
const firstWaitMillis = 10;
/**
 * A new interest stream takes no message for this long, because it would drop them all until a
 * client has added its consumers. nats-server waits up to 200 ms, or 800 ms with replicas.
 */
const newInterestWaitMillis = 250;
const newReplicatedInterestWaitMillis = 800;
/** The time allowed for subscription interest to propagate after a link reconnects. */
const linkWaitMillis = 100;
/** The minimum interval between two requests. */
const retryMillis = 1_000;
const maxRetryMillis = 60_000;
const jitterMillis = 100;
const inboxLength = 14;
const refusedByOlder: ReadonlySet<number> = new Set([
  apiErrors.requiredApiLevel.errCode,
  apiErrors.invalidJson("").errCode,
]);

const otherStream = apiErrors.consumerStreamIdentityMismatch("").errCode;

/**
 * - stopped: the reader sends and receives nothing.
 * - connecting: it waits to request a consumer, or for the response.
 * - replacing: it deletes a durable consumer from before an edit.
 * - reading: the consumer delivers.
 * - silent: it requests another consumer, but returns to this one if anything still arrives.
 * - saving: a new position is made durable before the next request.
 */
type ReaderState = "stopped" | "connecting" | "replacing" | "reading" | "silent" | "saving";

const nextStates: Readonly<Record<ReaderState, readonly ReaderState[]>> = {
  stopped: ["stopped", "connecting"],
  connecting: ["stopped", "connecting", "replacing", "reading"],
  replacing: ["stopped", "connecting"],
  reading: ["stopped", "connecting", "silent", "saving"],
  silent: ["stopped", "connecting", "reading"],
  saving: ["stopped", "connecting"],
};

/** The status of a mirror or source, as reported in stream info. */
export interface SourceStatus
  extends Pick<StreamSourceConfig, "name" | "external" | "filterSubject" | "subjectTransforms"> {
  readonly lag: number;
  /** For how long messages have been missing without the lag becoming smaller. */
  readonly notGainingMillis?: number;
  /**
   * The origin sequence of the last stored message. 0 if there is none, and for a mirror, whose own
   * last sequence shows it.
   */
  readonly sequence: number;
  /** The amount by which a mirror's sequences exceed its origin's. */
  readonly offset?: number;
  /** The number of a mirror's messages that a restore of its origin has undone. */
  readonly undoneMessages?: number;
  /** The time since copying last resumed without evidence, if it ever has. */
  readonly sinceRepeatMillis?: number;
  /** The time since the origin was last heard from, or null if it never was. */
  readonly activeNanos: bigint | null;
  /** The heartbeat interval of the origin's consumer, if there is one. */
  readonly heartbeatMillis?: number;
  readonly error: ApiError | null;
}

export class SourceReader {
  readonly #core: StreamCore;
  readonly #sink: OriginSink;
  readonly #check: PositionCheck;
  readonly #contact: OriginContact;
  readonly #lag: OriginLag = new OriginLag();
  readonly #stall: FlowStall = new FlowStall();
  readonly #refusals: StoreRefusals = new StoreRefusals();
  readonly #feedDeps: FeedDeps;
  readonly #createdAt: number;
  /** The unanswered requests, oldest first. */
  readonly #requests: Disposable[] = [];
  /** The timeout of the last request, or the wait before the next or before opening the feed. */
  readonly #retry = new Timer();
  readonly #health = new Timer();
  /** The origin has not confirmed the deletion of these consumers, so it is requested again. */
  readonly #undeleted: Set<string> = new Set();
  #state: ReaderState = "stopped";
  /** The feed of the last consumer. It is open only in the states "reading" and "silent". */
  #feed: OriginFeed | null = null;
  /** Whether a durable consumer may still have the start and the position from before an edit. */
  #isStale = false;
  #mayBeQueue = true;
  /** No feed is opened before this monotonic time. */
  #opensAt = Number.NEGATIVE_INFINITY;
  #asksForPacing = true;
  #requestedAt = Number.NEGATIVE_INFINITY;
  /** The number of consecutive failures to get a consumer, and the last one's error. */
  #fails = 0;
  #error: ApiError | null = null;

  constructor(core: StreamCore, sink: OriginSink) {
    this.#core = core;
    this.#sink = sink;
    this.#check = new PositionCheck(core, sink);
    this.#contact = new OriginContact(core);
    this.#createdAt = core.clock.monotonicMillis();
    this.#feedDeps = {
      core,
      sink,
      check: this.#check,
      contact: this.#contact,
      lag: this.#lag,
      stall: this.#stall,
      refusals: this.#refusals,
      onRevived: (): void => this.#read(),
      onEnd: (reason): void => this.#onFeedEnd(reason),
    };
  }

  #enter(state: ReaderState): void {
    assert(
      nextStates[this.#state].includes(state),
      `a source's reader cannot go from ${this.#state} to ${state}`,
    );
    this.#state = state;
    if (this.#feed !== null) {
      this.#feed.isSilent = state === "silent";
      if (state !== "reading" && state !== "silent") {
        this.#feed.close();
      }
    }
  }

  /** Enters a state in which no earlier request or timer applies. */
  #cancelFor(state: ReaderState): void {
    this.#enter(state);
    this.#dropRequests(this.#requests.length);
    this.#retry.stop();
  }

  start(isStale = false): void {
    this.#isStale = isStale;
    const { config, store, clock, isReplicated, listenerCount } = this.#core;
    const isUnused = store.state.lastSequence < Math.max(1, config.firstSequence);
    if (config.retention === "interest" && isUnused && listenerCount === 0) {
      const waitMillis = isReplicated ? newReplicatedInterestWaitMillis : newInterestWaitMillis;
      this.#opensAt = clock.monotonicMillis() + waitMillis;
    }
    if (isRequestable(this.#sink.source)) {
      this.#enter("connecting");
      this.#retryIn(firstWaitMillis);
    } else {
      this.#report(
        this.#setupError("its external API prefix is invalid or reserved by the server"),
      );
    }
  }

  stop(): void {
    this.#cancelFor("stopped");
    this.#health.stop();
  }

  /**
   * Stops permanently and requests the deletion of the origin's consumer, without waiting for the
   * response.
   */
  abandon(): void {
    this.stop();
    // A consumer created before a restart may still exist under the requested name.
    this.deleteConsumer(this.#feed?.consumer ?? this.#sink.consumerName);
  }

  /** Requests the consumer again, because its deliver subject has changed. */
  redirect(): void {
    if (this.#state !== "stopped" && this.#state !== "saving") {
      this.#cancelFor("connecting");
      this.#fails = 0;
      this.#retryIn(firstWaitMillis);
    }
  }

  /** Whether the origin's last response described a durable consumer. */
  get isDurable(): boolean {
    return this.#feed?.isDurable ?? false;
  }

  /**
   * Whether a message that none of this stream's consumers matches must stay in the origin. A work
   * queue's job must. An interest origin drops such messages itself, so they wait only until this
   * stream has a consumer, which they would otherwise block.
   */
  get needsConsumer(): boolean {
    return this.isDurable && (this.#mayBeQueue || this.#core.listenerCount === 0);
  }

  deleteConsumer(consumer: string): void {
    const { source, consumerName } = this.#sink;
    if (source.consumer !== null || !isRequestable(source)) {
      return;
    }
    // Another source may come to use any other name.
    if (consumer === placeholderName(consumerName)) {
      this.#undeleted.add(consumer);
    }
    const { subject, body } = deleteRequest(source, consumer);
    this.#core.accountClient.request(subject, body, maxTimeoutMillis, (reply) => {
      if (reply?.bodyLength) {
        this.#undeleted.delete(consumer);
      }
    });
  }

  status(): SourceStatus {
    const {
      source,
      offset = 0,
      undoneMessages = 0,
      record: { repeatedMillis },
    } = this.#sink;
    const now = this.#core.clock.monotonicMillis();
    // A migration takes the reported position, so it must include the messages that a restored
    // source has skipped.
    const position = this.#sink.startMicros ? (this.#feed?.position ?? 0) : this.#sink.position;
    const { lastSeenAt } = this.#contact;
    const activeMillis = lastSeenAt === null ? null : now - lastSeenAt;
    return {
      name: source.name,
      external: source.external,
      lag: this.#lag.messages,
      notGainingMillis: this.#lag.notGainingMillis(now),
      sequence: this.#sink.kind === "source" ? position : 0,
      offset,
      ...(undoneMessages > 0 && { undoneMessages }),
      ...(repeatedMillis > 0 && {
        sinceRepeatMillis: this.#core.clock.wallMillis() - repeatedMillis,
      }),
      activeNanos: activeMillis === null ? null : BigInt(Math.round(activeMillis * 1_000_000)),
      ...(this.#feed !== null && { heartbeatMillis: this.#feed.heartbeatMillis }),
      error: this.#error ?? this.#stallError(now),
      filterSubject: source.filterSubject,
      subjectTransforms: source.subjectTransforms,
    };
  }

  #stallError(now: number): ApiError | null {
    // The copy of a migration has an origin only while the command is running.
    if (
      !this.#core.isMigrationCopy &&
      this.#isSeeking &&
      now - (this.#contact.lastSeenAt ?? this.#createdAt) > stalledMillis &&
      this.#fails > 0
    ) {
      return this.#setupError("the origin stream does not respond");
    }
    const { error, sinceMillis } = this.#refusals;
    if (error !== null && this.#lag.messages > 0 && now - sinceMillis > stalledMillis) {
      return error;
    }
    return this.#stall.isStalled ? apiErrors.sourceFlowControlStalled : null;
  }

  get #isSeeking(): boolean {
    return this.#state === "connecting" || this.#state === "silent" || this.#state === "replacing";
  }

  // --- creating the consumer

  /**
   * A request would give a stale consumer the new filters with its old position. A work queue that
   * restarts then deletes the new subjects' jobs as acknowledged, so the replacement comes first.
   */
  #connect(): void {
    if (this.#isStale) {
      this.#replaceConsumer();
    } else {
      this.#requestConsumer(true);
    }
  }

  #requestConsumer(setsSourcing: boolean): void {
    const { source, consumerName } = this.#sink;
    this.#requestedAt = this.#core.clock.monotonicMillis();
    if (source.consumer !== null) {
      this.#send(resetRequest(source, source.consumer.name), resetTimeoutMillis, setsSourcing);
      return;
    }
    const timeoutMillis = backoffMillis(firstTimeoutMillis, maxTimeoutMillis, this.#fails);
    this.#send(this.#createRequest(consumerName, setsSourcing), timeoutMillis, setsSourcing);
  }

  #createRequest(consumerName: string, setsSourcing: boolean): OriginRequest {
    const { source, kind } = this.#sink;
    const core = this.#core;
    const random = newToken(core.random, inboxLength);
    const label = kind === "mirror" ? "mirror" : "src";
    const metadata: Record<string, string> = {
      [`_nats.${label}.acc`]: core.account,
      [`_nats.${label}.stream`]: core.name,
    };
    if (core.settings.domain !== "") {
      metadata[`_nats.${label}.domain`] = core.settings.domain;
    }
    const startNanos = BigInt(this.#sink.startMicros ?? 0) * bigNanosPerMicro;
    return createRequest({
      source: startNanos > 0n ? { ...source, optStartTimeNanos: startNanos } : source,
      name: setsSourcing ? consumerName : `${consumerName}_${random}`,
      deliverSubject: deliverSubject(source, kind, random),
      start: this.#check.start,
      metadata,
      extraMillis: this.#contact.extraMillis,
      setsSourcing,
    });
  }

  /**
   * Recreates a durable consumer, whose start cannot be updated. A placeholder keeps the messages
   * of an interest stream meanwhile. If the origin does not create that, the consumer is kept.
   */
  #replaceConsumer(): void {
    const { source, consumerName } = this.#sink;
    const timeoutMillis = resetTimeoutMillis + Math.ceil(this.#contact.extraMillis);
    const placeholder = placeholderName(consumerName);
    const send = (request: OriginRequest, next: (reply: PassingMessage) => void): void => {
      const onReply = (reply: PassingMessage | null): void => {
        if (reply === null || reply.bodyLength === 0) {
          this.#requestAtOnce();
        } else {
          next(reply);
        }
      };
      const { subject, body } = request;
      this.#requests.push(this.#core.accountClient.request(subject, body, timeoutMillis, onReply));
    };
    this.#cancelFor("replacing");
    // A response shows that deletions are permitted. Otherwise the placeholder would stay forever.
    // The name is unused, because an interrupted attempt may have left only the placeholder.
    send(deleteRequest(source, placeholderName(placeholder)), () =>
      send(this.#createRequest(placeholder, true), ({ body }) => {
        if (parseResponse(body)?.kind === "consumer") {
          send(deleteRequest(source, consumerName), () => {
            this.#isStale = false;
            this.#requestAtOnce();
          });
        } else {
          this.#requestAtOnce();
        }
      }),
    );
  }

  #send(request: OriginRequest, timeoutMillis: number, setsSourcing: boolean): void {
    const { subject, body } = request;
    const { identity, position } = this.#check.expected;
    const { accountClient } = this.#core;
    const requestedAt = this.#requestedAt;
    const requests = this.#requests;
    const open = new DisposableStack();
    if (requests.push(open) > maxOpenRequests) {
      this.#dropRequests(1);
    }
    this.#awaitResponse(timeoutMillis, timeoutMillis);
    const onReply = (reply: PassingMessage | null): void => {
      this.#dropRequests(requests.indexOf(open) + 1);
      if (reply !== null && reply.bodyLength > 0) {
        this.#onResponse(reply, requestedAt, setsSourcing);
      } else if (requests.length === 0 && this.#isSeeking) {
        this.#failed(null);
      }
    };
    const headers = expectation(
      identity,
      position,
      this.#asksForPacing ? accountClient.serverId : null,
    );
    const sent = accountClient.request(subject, body, maxResponseMillis, onReply, headers);
    if (!open.disposed) {
      open.use(sent);
    }
  }

  #awaitResponse(waitMillis: number, timeoutMillis: number): void {
    this.#retry.start(this.#core.timers, waitMillis, () => {
      if (this.#contact.isOverdue(this.#requestedAt, timeoutMillis - jitterMillis)) {
        this.#failed(null);
      } else {
        this.#awaitResponse(checkMillis, timeoutMillis);
      }
    });
  }

  #onResponse(reply: PassingMessage, requestedAt: number, setsSourcing: boolean): void {
    const response = parseResponse(reply.body);
    const stream = originStream(reply.headers);
    this.#enter("connecting");
    if (response === null) {
      this.#failed(this.#setupError("invalid consumer create response"));
    } else if (this.#isOther(response, stream)) {
      this.#onFeedEnd("changed");
    } else if (response.kind === "consumer") {
      this.#contact.responded(reply, requestedAt);
      if (this.#isStale && isDurable(response.consumer)) {
        // The origin is reachable now, so another failure means that it permits no replacement.
        this.#isStale = false;
        this.#replaceConsumer();
      } else {
        this.#open(response.consumer, stream);
      }
    } else if (setsSourcing && refusedByOlder.has(response.error.errCode)) {
      this.#cancelFor("connecting");
      this.#requestConsumer(false);
    } else {
      // The origin may have rejected the longer inactive threshold.
      this.#contact.extraMillis = 0;
      this.#failed(response.error);
    }
  }

  /**
   * Whether the origin was recreated or rolled back, so that the known position may not apply
   * to it.
   */
  #isOther(response: OriginResponse, stream: OriginStream): boolean {
    const { identity, position } = this.#check.expected;
    if (response.kind === "refusal") {
      const isKnown = identity !== "" || position > 0;
      return isKnown && response.error.errCode === otherStream;
    }
    return identity !== "" && stream.identity !== "" && identity !== stream.identity;
  }

  #onFeedEnd(reason: FeedEnd): void {
    const check = this.#check;
    if (reason === "gap") {
      this.#reconnect();
    } else if (reason === "unpaced") {
      this.#asksForPacing = false;
      this.#cancelFor("connecting");
      this.#retryIn(firstWaitMillis);
    } else if (reason === "done") {
      this.#cancelFor("saving");
      check.resume(() => this.#requestAtOnce());
    } else {
      if (reason === "changed") {
        check.originChanged();
      } else if (reason === "uncopied") {
        check.cancel();
        this.#sink.reread?.();
      } else {
        check.seek(reason);
      }
      this.#requestAtOnce();
    }
  }

  #requestAtOnce(): void {
    if (this.#state !== "stopped") {
      this.#cancelFor("connecting");
      this.#retry.start(this.#core.timers, 1, () => this.#requestConsumer(true));
    }
  }

  #open(consumer: OriginConsumer, stream: OriginStream): void {
    const sink = this.#sink;
    const named = sink.source.consumer;
    if (named !== null && !isDurable(consumer)) {
      this.#failed(
        sink.kind === "mirror"
          ? apiErrors.mirrorConsumerRequiresAckFc
          : apiErrors.sourceConsumerRequiresAckFc,
      );
      return;
    }
    const feed = new OriginFeed(consumer, this.#asksForPacing, this.#feedDeps);
    this.#feed = feed;
    this.#mayBeQueue = stream.mayBeQueue;
    this.#isStale = false;
    this.#lag.messages = consumer.pending;
    this.#read();
    for (const name of this.#undeleted) {
      this.deleteConsumer(name);
    }
    sink.consumerReady(consumer);
    sink.setRestoreGaps?.(stream.restoreGaps);
    sink.setLinearizable?.(stream.isLinearizable);
    const check = this.#check;
    const step = check.opened(consumer, stream);
    const position = check.hasPosition ? sink.opened(consumer, stream.identity) : 0;
    assert(
      !(check.hasPosition && position < sink.position),
      "a reader would copy messages before its stored position again",
    );
    this.#health.repeat(this.#core.timers, checkMillis, () => this.#checkHealth());
    const subject = named === null ? consumer.deliverSubject : named.deliverSubject;
    const open = (): void => feed.open(subject, check.search === null ? position : 0, step);
    // Only the subscription waits. The consumer exists, so an interest origin keeps its messages.
    const waitMillis = Math.ceil(this.#opensAt - this.#core.clock.monotonicMillis());
    if (waitMillis > 0) {
      this.#retry.start(this.#core.timers, waitMillis, open);
    } else {
      open();
    }
  }

  #read(): void {
    this.#enter("reading");
    this.#error = null;
    this.#fails = 0;
    this.#retry.stop();
    // A later request gives a durable consumer another deliver subject, which only its response
    // reveals.
    if (!this.isDurable || this.#sink.source.consumer !== null) {
      this.#dropRequests(this.#requests.length);
    }
  }

  #failed(error: ApiError | null): void {
    this.#report(error);
    this.#fails++;
    this.#seek();
  }

  #report(error: ApiError | null): void {
    this.#error = error;
    if (error !== null) {
      const { kind, source } = this.#sink;
      this.#core.log.warn(
        `JetStream: stream ${this.#core.name} of account ${this.#core.account} has no consumer on its ${kind} ${source.name}: ${error.description}`,
      );
    }
  }

  #setupError(reason: string): ApiError {
    return this.#sink.kind === "mirror"
      ? apiErrors.mirrorConsumerSetupFailed(reason)
      : apiErrors.sourceConsumerSetupFailed(reason);
  }

  // --- retries

  /**
   * Called when a link to another server is established. Retries almost immediately, regardless of
   * the backoff.
   */
  linked(): void {
    if (this.#state === "replacing") {
      this.#cancelFor("connecting");
    }
    if (this.#isSeeking) {
      this.#fails = 0;
      this.#retryIn(linkWaitMillis);
    }
  }

  #checkHealth(): void {
    const contact = this.#contact;
    this.#lag.check(this.#core.clock.monotonicMillis());
    if (this.#lag.isFlowing) {
      contact.relax();
    }
    const usualMillis = this.#sink.source.consumer === null ? silenceMillis : namedSilenceMillis;
    const maxMillis = Math.max(
      this.isDurable && this.#feed?.isAnnounced ? announcedSilenceMillis : usualMillis,
      silentHeartbeats * (this.#feed?.heartbeatMillis ?? 0),
    );
    if (this.#state === "reading" && contact.isOverdue(contact.lastSeenAt ?? 0, maxMillis)) {
      // The messages may be queued beyond this server's link. They then arrive before the response,
      // which ends the search.
      if (this.isDurable) {
        this.#reconnect();
      } else {
        this.#enter("silent");
        this.#seek();
      }
    }
  }

  /** Drops the current consumer and requests a new one. */
  #reconnect(): void {
    this.#asksForPacing = true;
    this.#cancelFor("connecting");
    this.#seek();
  }

  /** Requests a new consumer, with exponential backoff after failures. */
  #seek(): void {
    const sinceRequest = this.#core.clock.monotonicMillis() - this.#requestedAt;
    const soon = Math.max(0, retryMillis - sinceRequest);
    const fails = Math.max(this.#fails, this.#refusals.count);
    const later = fails === 0 ? 0 : backoffMillis(retryMillis, maxRetryMillis, fails - 1);
    this.#retryIn(Math.max(soon, later));
  }

  #retryIn(millis: number): void {
    assert(this.#isSeeking, "a source's reader would request a consumer that it does not need");
    const wait = Math.ceil(millis) + this.#core.random.below(jitterMillis);
    this.#retry.start(this.#core.timers, wait, () => this.#connect());
  }

  #dropRequests(count: number): void {
    for (const request of this.#requests.splice(0, count)) {
      request[Symbol.dispose]();
    }
  }
}

function deliverSubject(source: StreamSourceConfig, kind: OriginKind, random: string): string {
  const letter = kind === "mirror" ? "M" : "S";
  const prefix = source.external?.deliver || "$JS";
  return `${prefix}.${letter}.${random}`.replaceAll("..", ".");
}
