// Reads one origin stream, which may be in another account or domain. It creates a consumer on the
// origin, passes the delivered messages to its sink in order, and detects gaps from the consumer
// sequences. After a gap or a failure it recreates the consumer after the last message taken.

import { assert } from "../../../base/assert.ts";
import { backoffMillis } from "../../../base/backoff.ts";
import { newToken } from "../../../base/ids.ts";
import { bigNanosPerMicro } from "../../../base/time-units.ts";
import { Timer } from "../../../base/timer.ts";
import type { PassingMessage } from "../../../broker/message.ts";
import type { Subscriber } from "../../../broker/subscriber.ts";
import { headerBlock, headerValue } from "../../../protocol/headers.ts";
import { hasWildcard, isValidSubject } from "../../../subjects/subject.ts";
import { SubjectTransform } from "../../../subjects/transform.ts";
import { type ApiError, apiErrors } from "../../api-error.ts";
import { readsHeader } from "../config/read-config.ts";
import type { StreamSourceConfig } from "../config/stream-config.ts";
import type { StreamCore } from "../stream-core.ts";
import { FlowStall } from "./flow-stall.ts";
import type { SearchStep } from "./history-search.ts";
import { OriginContact } from "./origin-contact.ts";
import { OriginLag } from "./origin-lag.ts";
import { type CopyPosition, type OriginKind, PositionCheck } from "./position-check.ts";
import { SourceDelivery } from "./source-delivery.ts";
import { arrivalHeader, readerHeader } from "./source-header.ts";
import {
  createRequest,
  deleteRequest,
  expectation,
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
/**
 * The same after a durable consumer has announced a large message, which a new request would make
 * it send again. Such a consumer resumes by itself after a break.
 */
const announcedSilenceMillis = 120_000;
const checkMillis = 1_000;
const firstWaitMillis = 10;
/** The time allowed for subscription interest to propagate after a link reconnects. */
const linkWaitMillis = 100;
/** The minimum interval between two requests. */
const retryMillis = 1_000;
const maxRetryMillis = 60_000;
const jitterMillis = 100;
/** A durable consumer with the default `max_ack_pending` sends no more without acknowledgements. */
const maxUnconfirmedMessages = 1000;
const inboxLength = 14;
const flowControlPrefix = "$JS.FC.";
const noBytes: Uint8Array = new Uint8Array(0);
const controlStatus: readonly number[] = [..."NATS/1.0 100 "].map((letter) => letter.charCodeAt(0));
const refusedByOlder: ReadonlySet<number> = new Set([
  apiErrors.requiredApiLevel.errCode,
  apiErrors.invalidJson("").errCode,
]);

const otherStream = apiErrors.consumerStreamIdentityMismatch("").errCode;

/** Stores the messages of an origin. It is implemented by the mirror and by each source. */
export interface OriginSink extends CopyPosition {
  /** The name of the consumer to create on the origin. A suffix may be appended to it. */
  readonly consumerName: string;
  /** The names that nats-server and earlier releases use, which may include the current one. */
  readonly formerConsumerNames: readonly string[];
  /** The amount by which a mirror's sequences exceed its origin's. */
  readonly offset?: number;
  /** If positive, this time replaces the configured start. */
  readonly startMicros?: number;
  /**
   * Called when the origin's consumer is ready. Returns the origin sequence after which messages
   * are new.
   */
  opened(consumer: OriginConsumer, identity: string): number;
  /** Called whenever the origin has a consumer for this sink, even before the position is known. */
  consumerReady?(): void;
  /** Reports whether the origin has linearizable reads: before `opened`, and when that changes. */
  setLinearizable?(isLinearizable: boolean): void;
  /** `subject` is already transformed. If an error is returned, the message is requested again. */
  store(message: PassingMessage, delivery: SourceDelivery, subject: string): ApiError | null;
}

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
  /** The time since copying last resumed without evidence, if it ever has. */
  readonly sinceRepeatMillis?: number;
  /** The time since the origin was last heard from, or null if it never was. */
  readonly activeNanos: bigint | null;
  readonly error: ApiError | null;
}

export class SourceReader implements Subscriber {
  readonly #core: StreamCore;
  readonly #sink: OriginSink;
  readonly #transforms: readonly SubjectTransform[];
  readonly #delivery: SourceDelivery = new SourceDelivery();
  #consumer = "";
  #subscription: Disposable | null = null;
  /** The unanswered requests, oldest first. */
  readonly #requests: Disposable[] = [];
  /**
   * The timeout of the last request, or the wait before the next. Null while the reader relies on
   * its current consumer.
   */
  #retry: Disposable | null = null;
  readonly #health = new Timer();
  /** The origin sequence of the last message taken or compared. */
  #position = 0;
  /** The consumer sequence of the last delivered message. */
  #delivered = 0;
  #deliveredAtHeartbeat = -1;
  readonly #check: PositionCheck;
  /** During a search: the consumer sequence and the origin sequence that may be acknowledged. */
  #confirmed: readonly [number, number] = [0, 0];
  readonly #lag: OriginLag = new OriginLag();
  readonly #contact: OriginContact;
  /** Whether each request resets the same consumer, instead of creating another. */
  #isDurable = false;
  /** The flow control request with which a paced consumer begins, or "". */
  #firstFlowRequest = "";
  #asksForPacing = true;
  /** The last thing received was a heartbeat that announces a message. */
  #isAnnounced = false;
  /** Why the next message could not be stored, and since when. */
  #refusal: { readonly error: ApiError; readonly sinceMillis: number } | null = null;
  readonly #createdAt: number;
  #error: ApiError | null = null;
  readonly #stall: FlowStall = new FlowStall();
  /** The numbers of consecutive failures to create a consumer and to store a message. */
  #fails = 0;
  #refusals = 0;
  #requestedAt = Number.NEGATIVE_INFINITY;
  #isOpen = false;
  #hasDeletedFormer = false;
  /** Whether a durable consumer may still have the start and the position from before an edit. */
  #isStale = false;
  /** The origin has not confirmed the deletion of the placeholder, so it is requested again. */
  #hasPlaceholder = false;

  constructor(core: StreamCore, sink: OriginSink) {
    this.#core = core;
    this.#sink = sink;
    this.#check = new PositionCheck(core, sink);
    this.#contact = new OriginContact(core);
    this.#createdAt = core.clock.monotonicMillis();
    this.#transforms = transformsOf(sink.source);
  }

  start(isStale = false): void {
    this.#isStale = isStale;
    if (!isRequestable(this.#sink.source)) {
      // The reader is not open, so this failure is not retried.
      this.#failed(
        this.#setupError("its external API prefix is invalid or reserved by the server"),
      );
      return;
    }
    this.#isOpen = true;
    this.#retryIn(firstWaitMillis);
  }

  stop(): void {
    this.#isOpen = false;
    this.#cancel();
    this.#health.stop();
  }

  /**
   * Stops permanently and requests the deletion of the origin's consumer, without waiting for the
   * response.
   */
  abandon(): void {
    const { consumerName } = this.#sink;
    // A consumer created before a restart may still exist under the requested name.
    const consumer = this.#consumer || consumerName;
    this.stop();
    this.deleteConsumer(consumer);
  }

  /** Whether the origin's last response described a durable consumer. */
  get isDurable(): boolean {
    return this.#isDurable;
  }

  deleteConsumer(consumer: string): void {
    const { source } = this.#sink;
    if (source.consumer === null && isRequestable(source)) {
      const { subject, body } = deleteRequest(source, consumer);
      this.#core.accountClient.request(subject, body, maxTimeoutMillis, (reply) => {
        if (reply?.bodyLength && consumer === placeholderName(this.#sink.consumerName)) {
          this.#hasPlaceholder = false;
        }
      });
    }
  }

  status(): SourceStatus {
    const {
      source,
      offset = 0,
      record: { repeatedMillis },
    } = this.#sink;
    const now = this.#core.clock.monotonicMillis();
    // A migration takes the reported position, so it must include the messages that a restored
    // source has skipped.
    const position = this.#sink.startMicros ? this.#position : this.#sink.position;
    const { lastSeenAt } = this.#contact;
    const activeMillis = lastSeenAt === null ? null : now - lastSeenAt;
    return {
      name: source.name,
      external: source.external,
      lag: this.#lag.messages,
      notGainingMillis: this.#lag.notGainingMillis(now),
      sequence: this.#sink.kind === "source" ? position : 0,
      offset,
      ...(repeatedMillis > 0 && {
        sinceRepeatMillis: this.#core.clock.wallMillis() - repeatedMillis,
      }),
      activeNanos: activeMillis === null ? null : BigInt(Math.round(activeMillis * 1_000_000)),
      error: this.#error ?? this.#stallError(now),
      filterSubject: source.filterSubject,
      subjectTransforms: source.subjectTransforms,
    };
  }

  #stallError(now: number): ApiError | null {
    // The copy of a migration has an origin only while the command is running.
    if (
      !this.#core.isMigrationCopy &&
      this.#retry !== null &&
      now - (this.#contact.lastSeenAt ?? this.#createdAt) > stalledMillis &&
      this.#fails > 0
    ) {
      return this.#setupError("the origin stream does not respond");
    }
    if (
      this.#refusal !== null &&
      this.#lag.messages > 0 &&
      now - this.#refusal.sinceMillis > stalledMillis
    ) {
      return this.#refusal.error;
    }
    return this.#stall.isStalled ? apiErrors.sourceFlowControlStalled : null;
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
    this.#dropRequests(this.#requests.length);
    // A response shows that deletions are permitted. Otherwise the placeholder would stay forever.
    // The name is unused, because an interrupted attempt may have left only the placeholder.
    send(deleteRequest(source, placeholderName(placeholder)), () =>
      send(this.#createRequest(placeholder, true), ({ body }) => {
        if (parseResponse(body)?.kind === "consumer") {
          this.#hasPlaceholder = true;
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
      } else if (requests.length === 0 && this.#retry !== null) {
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
    this.#setRetry(waitMillis, () => {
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
    this.#unsubscribe();
    if (response === null) {
      this.#failed(this.#setupError("invalid consumer create response"));
    } else if (this.#isOther(response, stream)) {
      this.#follow("changed");
    } else if (response.kind === "consumer") {
      this.#contact.responded(reply, requestedAt);
      if (this.#isStale && response.consumer.ackPolicy === "flow_control") {
        // The origin is reachable now, so another failure means that it permits no replacement.
        this.#isStale = false;
        this.#cancel();
        this.#replaceConsumer();
      } else {
        this.#open(response.consumer, stream);
      }
    } else if (setsSourcing && refusedByOlder.has(response.error.errCode)) {
      this.#cancel();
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

  /** Takes the next step of the position check. Returns whether the consumer remains in use. */
  #follow(step: SearchStep): boolean {
    const check = this.#check;
    if (step === "read") {
      if (check.search?.isConfirmed) {
        this.#confirmed = [this.#delivered, this.#position];
      }
      return true;
    }
    if (step === "done" && check.hasPosition) {
      check.confirm();
      this.#position = this.#sink.position;
      return true;
    }
    this.#cancel();
    if (step === "done") {
      check.resume(() => this.#requestAtOnce());
      return false;
    }
    if (step === "changed") {
      check.originChanged();
    } else {
      check.seek(step);
    }
    this.#requestAtOnce();
    return false;
  }

  #requestAtOnce(): void {
    if (this.#isOpen) {
      this.#setRetry(1, () => this.#requestConsumer(true));
    }
  }

  #open(consumer: OriginConsumer, stream: OriginStream): void {
    const { source, kind } = this.#sink;
    const named = source.consumer;
    if (named !== null && consumer.ackPolicy !== "flow_control") {
      this.#failed(
        kind === "mirror"
          ? apiErrors.mirrorConsumerRequiresAckFc
          : apiErrors.sourceConsumerRequiresAckFc,
      );
      return;
    }
    this.#isDurable = consumer.ackPolicy === "flow_control";
    this.#isStale = false;
    this.#stopSeeking();
    this.#firstFlowRequest = "";
    this.#isAnnounced = false;
    this.#lag.messages = consumer.pending;
    this.#consumer = consumer.name;
    this.#delivered = 0;
    this.#deliveredAtHeartbeat = -1;
    this.#confirmed = [0, 0];
    this.#sink.consumerReady?.();
    this.#sink.setLinearizable?.(stream.isLinearizable);
    const check = this.#check;
    const step = check.opened(consumer, stream);
    const position = check.hasPosition ? this.#sink.opened(consumer, stream.identity) : 0;
    assert(
      !(check.hasPosition && position < this.#sink.position),
      "a reader would copy messages before its stored position again",
    );
    this.#position = check.search === null ? position : 0;
    if (!this.#follow(step)) {
      return;
    }
    this.#subscription = this.#core.accountClient.subscribe(
      named === null ? consumer.deliverSubject : named.deliverSubject,
      { deliver: this.#core.guarded((message) => this.deliver(message)) },
    );
    this.#health.repeat(this.#core.timers, checkMillis, () => this.#checkHealth());
    const { consumerName, formerConsumerNames } = this.#sink;
    if (this.#hasPlaceholder) {
      this.deleteConsumer(placeholderName(consumerName));
    }
    if (this.#isDurable && !this.#hasDeletedFormer) {
      // Such a consumer is durable. Left behind, it would keep an interest stream from ever
      // removing a message.
      this.#hasDeletedFormer = true;
      for (const name of formerConsumerNames.filter((one) => one !== consumerName)) {
        this.deleteConsumer(name);
      }
    }
  }

  #failed(error: ApiError | null): void {
    this.#error = error;
    this.#fails++;
    if (error !== null) {
      const { kind, source } = this.#sink;
      this.#core.log.warn(
        `JetStream: stream ${this.#core.name} of account ${this.#core.account} has no consumer on its ${kind} ${source.name}: ${error.description}`,
      );
    }
    this.#seek();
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
    if (this.#retry !== null) {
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
    const maxMillis = this.#isDurable && this.#isAnnounced ? announcedSilenceMillis : usualMillis;
    const isReading = this.#subscription !== null && this.#retry === null;
    if (isReading && contact.isOverdue(contact.lastSeenAt ?? 0, maxMillis)) {
      // The messages may be queued beyond this server's link. They then arrive before the response,
      // which ends the search.
      if (this.#isDurable) {
        this.#reconnect();
      } else {
        this.#seek();
      }
    }
  }

  /** Drops the current consumer and requests a new one. */
  #reconnect(): void {
    this.#asksForPacing = true;
    this.#cancel();
    this.#seek();
  }

  /** Requests a new consumer, with exponential backoff after failures. */
  #seek(): void {
    const sinceRequest = this.#core.clock.monotonicMillis() - this.#requestedAt;
    const soon = Math.max(0, retryMillis - sinceRequest);
    const fails = Math.max(this.#fails, this.#refusals);
    const later = fails === 0 ? 0 : backoffMillis(retryMillis, maxRetryMillis, fails - 1);
    this.#retryIn(Math.max(soon, later));
  }

  #retryIn(millis: number): void {
    if (this.#isOpen) {
      const wait = Math.ceil(millis) + this.#core.random.below(jitterMillis);
      this.#setRetry(wait, () => this.#connect());
    }
  }

  #setRetry(millis: number, action: () => void): void {
    this.#retry?.[Symbol.dispose]();
    this.#retry = this.#core.timers.after(millis, action);
  }

  #stopSeeking(): void {
    this.#error = null;
    this.#fails = 0;
    this.#retry?.[Symbol.dispose]();
    this.#retry = null;
    // A later request gives a durable consumer another deliver subject, which only its response
    // reveals.
    if (!this.#isDurable || this.#sink.source.consumer !== null) {
      this.#dropRequests(this.#requests.length);
    }
  }

  #dropRequests(count: number): void {
    for (const request of this.#requests.splice(0, count)) {
      request[Symbol.dispose]();
    }
  }

  #unsubscribe(): void {
    this.#subscription?.[Symbol.dispose]();
    this.#subscription = null;
  }

  #cancel(): void {
    this.#unsubscribe();
    this.#dropRequests(this.#requests.length);
    this.#retry?.[Symbol.dispose]();
    this.#retry = null;
  }

  // --- receiving messages

  deliver(message: PassingMessage): void {
    if (this.#subscription === null) {
      return;
    }
    this.#contact.noteReceived(message);
    this.#isAnnounced = false;
    if (this.#retry !== null) {
      this.#stopSeeking();
    }
    if (isControl(message)) {
      this.#control(message);
      return;
    }
    const delivery = this.#delivery;
    const isOurs =
      delivery.read(message.bytes, message.replyStart, message.replyLength) &&
      delivery.isOf(this.#consumer) &&
      delivery.deliveries <= 1;
    if (isOurs && (this.#check.search === null || this.#compare(message, delivery))) {
      this.#take(message, delivery);
    }
  }

  /** Shows a message to the search. Returns true if that confirms the position. */
  #compare({ displaySubject: subject }: PassingMessage, delivery: SourceDelivery): boolean {
    const { streamSequence: sequence, consumerSequence, timeMicros, pending } = delivery;
    const check = this.#check;
    if (consumerSequence !== this.#delivered + 1) {
      this.#reconnect();
      return false;
    }
    this.#lag.stored(pending);
    const step = check.search?.delivered({ sequence, timeMicros, subject }) ?? "read";
    if (step === "read") {
      this.#position = sequence;
      this.#delivered = consumerSequence;
    }
    return this.#follow(step) && check.search === null;
  }

  #take(message: PassingMessage, delivery: SourceDelivery): void {
    const { streamSequence, consumerSequence, pending } = delivery;
    const isNext = consumerSequence === this.#delivered + 1;
    if (streamSequence <= this.#position) {
      this.#delivered += isNext ? 1 : 0;
      // A durable consumer in an old image of the origin resumes without a request.
      if (this.#check.contradicts(streamSequence, delivery.timeMicros)) {
        this.#follow("changed");
      }
      return;
    }
    if (!isNext && streamSequence !== this.#position + 1) {
      this.#reconnect();
      return;
    }
    const subject = this.#rewritten(message.displaySubject);
    const refusal = this.#core.isAudited
      ? this.#storeAudited(message, delivery, subject)
      : this.#sink.store(message, delivery, subject);
    if (refusal !== null) {
      this.#lag.messages = pending + 1;
      this.#refused(refusal, streamSequence);
      return;
    }
    this.#refusals = 0;
    this.#refusal = null;
    this.#lag.stored(pending);
    this.#stall.clear();
    this.#position = streamSequence;
    this.#delivered = consumerSequence;
  }

  #storeAudited(
    message: PassingMessage,
    delivery: SourceDelivery,
    subject: string,
  ): ApiError | null {
    const { streamSequence } = delivery;
    const { position } = this.#sink;
    assert(
      this.#check.hasPosition && this.#check.search === null,
      "a message would be copied before the position is verified",
    );
    assert(streamSequence > position, "a message would be copied twice");
    const refusal = this.#sink.store(message, delivery, subject);
    assert(
      this.#sink.position === (refusal === null ? streamSequence : position) ||
        this.#core.failure !== null,
      "the position is not that of the last message taken",
    );
    return refusal;
  }

  #refused(refusal: ApiError, sequence: number): void {
    const sinceMillis = this.#refusal?.sinceMillis ?? this.#core.clock.monotonicMillis();
    this.#refusal = { error: refusal, sinceMillis };
    // The message has arrived, so the repeated requests say nothing about the line.
    this.#contact.extraMillis = 0;
    // A store failure such as a full stream is temporary and unrelated to the origin, so it is not
    // logged and adds no backoff.
    if (refusal.errCode !== apiErrors.streamStoreFailed("").errCode) {
      const { kind, source } = this.#sink;
      this.#refusals++;
      this.#core.log.warn(
        `JetStream: stream ${this.#core.name} of account ${this.#core.account} could not store message ${sequence} from its ${kind} ${source.name}: ${refusal.description}`,
      );
    }
    this.#reconnect();
  }

  /** Handles heartbeats and flow control requests. */
  #control(message: PassingMessage): void {
    if (message.hasReply) {
      if (this.#delivered === 0 && this.#asksForPacing) {
        this.#firstFlowRequest ||= message.reply;
      }
      const { search } = this.#check;
      if (
        search !== null &&
        this.#isDurable &&
        this.#delivered - this.#confirmed[0] >= maxUnconfirmedMessages
      ) {
        this.#follow(search.idle(true));
      }
      this.#respondToFlow(message.reply, this.#contact.lastSeenAt);
      return;
    }
    const mode = headerValue(message.headers, readsHeader);
    if (mode !== null && this.#sink.setLinearizable !== undefined) {
      this.#sink.setLinearizable(mode === "linearizable");
      // The response to a new request tells whether the mirror is close enough to serve gets again.
      this.#reconnect();
      return;
    }
    const delivered = Number(headerValue(message.headers, "Nats-Last-Consumer") ?? 0);
    if (delivered > 0 && delivered !== this.#delivered) {
      this.#reconnect();
      return;
    }
    this.#onHeartbeat(message);
  }

  #onHeartbeat(message: PassingMessage): void {
    const pending = Number(headerValue(message.headers, "Nats-Pending-Messages") ?? Number.NaN);
    const stalled = headerValue(message.headers, "Nats-Consumer-Stalled") ?? "";
    if (Number.isSafeInteger(pending) && pending >= 0) {
      this.#lag.messages = pending;
      this.#isAnnounced = pending > 0 && stalled === "";
    } else if (
      stalled === "" &&
      Number(headerValue(message.headers, "Nats-Last-Stream")) > this.#position
    ) {
      // The messages that were pending have been deleted.
      this.#lag.messages = 0;
    }
    if (this.#stall.onHeartbeat(stalled, this.#contact) && !this.#givesUpPacing(stalled)) {
      const { kind, source } = this.#sink;
      this.#core.log.warn(
        `JetStream: the ${kind} ${source.name} of stream ${this.#core.name} of account ${this.#core.account} is not receiving flow control replies: check that $JS.FC.> is exported and imported`,
      );
    }
    if (stalled !== "") {
      this.#respondToFlow(stalled, null);
    } else {
      this.#onIdle();
    }
  }

  #onIdle(): void {
    const { search } = this.#check;
    // A consumer that announces a message twice is waiting for acknowledgements.
    const isBlocked = this.#isDurable && this.#deliveredAtHeartbeat === this.#delivered;
    this.#deliveredAtHeartbeat = this.#delivered;
    if (search !== null && (isBlocked || !this.#isAnnounced)) {
      this.#follow(search.idle(this.#isDurable && this.#lag.messages > 0));
    }
  }

  /**
   * Called if a flow control response does not reach the origin. A paced consumer would send
   * nothing, where nats-server sends megabytes, so it is replaced by one that is not paced. Returns
   * whether it is.
   */
  #givesUpPacing(request: string): boolean {
    if (request !== this.#firstFlowRequest) {
      return false;
    }
    this.#asksForPacing = false;
    this.#stall.clear();
    this.#cancel();
    this.#retryIn(firstWaitMillis);
    return true;
  }

  /**
   * Responds only once the messages are durable, because the origin may delete the messages that
   * the response confirms.
   */
  #respondToFlow(reply: string, arrivedMillis: number | null): void {
    // Any publisher on the deliver subject can choose the reply subject, and the response bypasses
    // permissions, so it is validated.
    if (!reply.startsWith(flowControlPrefix) || !isValidSubject(reply) || hasWildcard(reply)) {
      return;
    }
    const [delivered, position] =
      this.#check.search === null ? [this.#delivered, this.#position] : this.#confirmed;
    const headers = headerBlock([
      ["Nats-Last-Consumer", String(delivered)],
      ["Nats-Last-Stream", String(position)],
      [readerHeader, this.#core.accountClient.serverId],
      ...(arrivedMillis === null
        ? []
        : [[arrivalHeader, String(Math.round(arrivedMillis))] as const]),
    ]);
    const subscription = this.#subscription;
    const { committer } = this.#core;
    const ticket = committer.proposed;
    this.#core.whenDurable((failure) => {
      const isCurrent =
        failure === null && subscription !== null && this.#subscription === subscription;
      if (!isCurrent) {
        return;
      }
      assert(
        committer.settled >= ticket,
        "messages would be confirmed to their origin before they are durable",
      );
      this.#stall.onResponded(reply, this.#core.clock.monotonicMillis());
      if (this.#core.accountClient.publish(reply, noBytes, { headers }) === 0) {
        this.#givesUpPacing(reply);
      }
    });
  }

  #rewritten(subject: string): string {
    for (const transform of this.#transforms) {
      const written = transform.apply(subject);
      if (written !== null) {
        return written;
      }
    }
    return subject;
  }
}

function isControl(message: PassingMessage): boolean {
  if (message.bodyLength > 0 || message.headerLength < controlStatus.length) {
    return false;
  }
  const { bytes, headerStart } = message;
  return controlStatus.every((byte, at) => bytes[headerStart + at] === byte);
}

/** A transform without a destination only filters, so it is skipped here. */
function transformsOf(source: StreamSourceConfig): readonly SubjectTransform[] {
  return source.subjectTransforms.flatMap(({ src, dest }) => {
    const parsed = dest === "" ? null : SubjectTransform.parse(src, dest);
    return parsed?.ok ? [parsed.value] : [];
  });
}

function deliverSubject(source: StreamSourceConfig, kind: OriginKind, random: string): string {
  const letter = kind === "mirror" ? "M" : "S";
  const prefix = source.external?.deliver || "$JS";
  return `${prefix}.${letter}.${random}`.replaceAll("..", ".");
}
