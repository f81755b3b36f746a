// Reads one origin stream, which may be in another account or domain. It creates a consumer on the origin, passes the delivered
// messages to its sink in order, and detects gaps from the consumer sequences. After a gap or a failure it recreates the consumer
// after the last message taken.

import { byteTextOf, readableText } from "../../../base/byte-text.ts";
import { newToken } from "../../../base/ids.ts";
import type { PassingMessage } from "../../../broker/message.ts";
import type { Subscriber } from "../../../broker/subscriber.ts";
import { headerBlock, headerValue } from "../../../protocol/headers.ts";
import { hasWildcard, isValidSubject } from "../../../subjects/subject.ts";
import { SubjectTransform } from "../../../subjects/transform.ts";
import { type ApiError, apiErrors } from "../../api-error.ts";
import { readsHeader } from "../config/read-config.ts";
import type { StreamSourceConfig } from "../config/stream-config.ts";
import type { StreamCore } from "../stream-core.ts";
import { SourceDelivery } from "./source-delivery.ts";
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
  resetRequest,
} from "./source-request.ts";

const maxTimeoutMillis = 30_000;
/**
 * The first request timeout, which doubles with each failure. It is short because requests go unanswered while the origin elects
 * a leader.
 */
const firstTimeoutMillis = 2_000;
/** The timeout for resetting an existing consumer, which is quicker than creating one. */
const resetTimeoutMillis = 5_000;
/** The consumer is recreated if nothing arrives for this long. It sends a heartbeat every second. */
const silenceMillis = 4_000;
/** The same limit for a consumer that the user created, whose heartbeat interval may differ. */
const namedSilenceMillis = 10_000;
const checkMillis = 1_000;
const firstWaitMillis = 10;
/** The time allowed for subscription interest to propagate after a link reconnects. */
const linkWaitMillis = 100;
/** The minimum interval between two requests. */
const retryMillis = 1_000;
const maxRetryMillis = 60_000;
const jitterMillis = 100;
const inboxLength = 14;
const flowControlPrefix = "$JS.FC.";
const noBytes: Uint8Array = new Uint8Array(0);
const controlStatus: readonly number[] = [..."NATS/1.0 100 "].map((letter) => letter.charCodeAt(0));
const refusedByOlder: ReadonlySet<number> = new Set([
  apiErrors.requiredApiLevel.errCode,
  apiErrors.invalidJson("").errCode,
]);

const otherStream = apiErrors.consumerStreamIdentityMismatch("").errCode;

export type OriginKind = "mirror" | "source";

/** Stores the messages of an origin. It is implemented by the mirror and by each source. */
export interface OriginSink {
  readonly kind: OriginKind;
  readonly source: StreamSourceConfig;
  /** The name of the consumer to create on the origin. A suffix may be appended to it. */
  readonly consumerName: string;
  /** The name that releases before 1.0 used, if it differs. */
  readonly formerConsumerName?: string;
  /** The origin sequence of the last stored message, or 0 if there is none. */
  readonly position: number;
  /** The identity of the origin stream that `position` refers to, or "" if it is unknown. */
  readonly identity: string;
  /** Called when the origin's consumer is ready. Returns the origin sequence after which messages are new. */
  opened(consumer: OriginConsumer, identity: string): number;
  /** Reports whether the origin has linearizable reads: before `opened`, and when that changes. */
  setLinearizable?(isLinearizable: boolean): void;
  /** Called when the origin was recreated or has lost messages. Reading resumes after its sequence `position`. */
  restart(position: number, onReady: () => void): void;
  /** `subject` is already transformed. If an error is returned, the message is requested again. */
  store(message: PassingMessage, delivery: SourceDelivery, subject: string): ApiError | null;
}

const maxStalledHeartbeats = 3;

/** The status of a mirror or source, as reported in stream info. */
export interface SourceStatus
  extends Pick<StreamSourceConfig, "name" | "external" | "filterSubject" | "subjectTransforms"> {
  readonly lag: number;
  /** The origin sequence of the last stored message. 0 if there is none, and for a mirror, whose own last sequence shows it. */
  readonly sequence: number;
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
  #request: Disposable | null = null;
  #retry: Disposable | null = null;
  #health: Disposable | null = null;
  /** The origin sequence of the last message taken. */
  #position = 0;
  /** The consumer sequence of the last delivered message. */
  #delivered = 0;
  #lag = 0;
  #error: ApiError | null = null;
  readonly #stall: FlowStall = new FlowStall();
  /** The numbers of consecutive failures to create a consumer and to store a message. */
  #fails = 0;
  #refusals = 0;
  #requestedAt = Number.NEGATIVE_INFINITY;
  #lastSeenAt: number | null = null;
  #isOpen = false;
  #hasDeletedFormer = false;

  constructor(core: StreamCore, sink: OriginSink) {
    this.#core = core;
    this.#sink = sink;
    this.#transforms = transformsOf(sink.source);
  }

  start(): void {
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
    this.#health?.[Symbol.dispose]();
    this.#health = null;
  }

  /** Stops permanently and requests the deletion of the origin's consumer, without waiting for the response. */
  abandon(): void {
    const { consumerName } = this.#sink;
    // A consumer created before a restart may still exist under the requested name.
    const consumer = this.#consumer || consumerName;
    this.stop();
    this.#deleteConsumer(consumer);
  }

  #deleteConsumer(consumer: string): void {
    const { source } = this.#sink;
    if (source.consumer === null && isRequestable(source)) {
      const { subject, body } = deleteRequest(source, consumer);
      this.#core.accountClient.request(subject, body, maxTimeoutMillis, () => {});
    }
  }

  status(): SourceStatus {
    const { source } = this.#sink;
    const lastSeen = this.#lastSeenAt;
    const activeMillis = lastSeen === null ? null : this.#core.clock.monotonicMillis() - lastSeen;
    return {
      name: source.name,
      external: source.external,
      lag: this.#lag,
      sequence: this.#sink.kind === "source" ? this.#sink.position : 0,
      activeNanos: activeMillis === null ? null : BigInt(Math.round(activeMillis * 1_000_000)),
      error: this.#error ?? (this.#stall.isStalled ? apiErrors.sourceFlowControlStalled : null),
      filterSubject: source.filterSubject,
      subjectTransforms: source.subjectTransforms,
    };
  }

  // --- creating the consumer

  #requestConsumer(setsSourcing: boolean): void {
    const { source, kind, consumerName, position } = this.#sink;
    const core = this.#core;
    this.#cancel();
    this.#requestedAt = core.clock.monotonicMillis();
    if (source.consumer !== null) {
      this.#send(resetRequest(source, source.consumer.name), resetTimeoutMillis, setsSourcing);
      return;
    }
    const random = newToken(core.random, inboxLength);
    const label = kind === "mirror" ? "mirror" : "src";
    const metadata: Record<string, string> = {
      [`_nats.${label}.acc`]: core.account,
      [`_nats.${label}.stream`]: readableText(core.name),
    };
    if (core.settings.domain !== "") {
      metadata[`_nats.${label}.domain`] = core.settings.domain;
    }
    const request = createRequest({
      source,
      name: setsSourcing ? consumerName : `${consumerName}_${random}`,
      deliverSubject: deliverSubject(source, kind, random),
      position,
      metadata,
      setsSourcing,
    });
    const timeoutMillis = Math.min(firstTimeoutMillis * 2 ** this.#fails, maxTimeoutMillis);
    this.#send(request, timeoutMillis, setsSourcing);
  }

  #send(request: OriginRequest, timeoutMillis: number, setsSourcing: boolean): void {
    const { subject, body } = request;
    const { identity, position } = this.#sink;
    let isAnswered = false;
    const sent = this.#core.accountClient.request(
      subject,
      body,
      timeoutMillis,
      (reply) => {
        isAnswered = true;
        this.#request = null;
        const { body: response, headers } = reply ?? { body: noBytes, headers: noBytes };
        this.#onResponse(response, originStream(headers), setsSourcing);
      },
      expectation(identity, position),
    );
    this.#request = isAnswered ? null : sent;
  }

  #onResponse(body: Uint8Array, stream: OriginStream, setsSourcing: boolean): void {
    const response = parseResponse(body);
    if (response === null) {
      this.#failed(body.length === 0 ? null : this.#setupError("invalid consumer create response"));
    } else if (this.#isOther(response, stream)) {
      this.#restart(stream, setsSourcing);
    } else if (response.kind === "consumer") {
      this.#open(response.consumer, stream);
    } else if (setsSourcing && refusedByOlder.has(response.error.errCode)) {
      this.#requestConsumer(false);
    } else {
      this.#failed(response.error);
    }
  }

  /** Whether the origin was recreated or rolled back, so that the known position no longer applies to it. */
  #isOther(response: OriginResponse, stream: OriginStream): boolean {
    const { identity, position } = this.#sink;
    if (response.kind === "refusal") {
      const isKnown = identity !== "" || position > 0;
      return isKnown && response.error.errCode === otherStream;
    }
    return identity !== "" && stream.identity !== "" && identity !== stream.identity;
  }

  #restart({ identity, lastSequence }: OriginStream, setsSourcing: boolean): void {
    const sink = this.#sink;
    const { account, name, log } = this.#core;
    const isSame = identity !== "" && identity === sink.identity;
    const what = isSame
      ? `has lost its messages after sequence ${lastSequence}; resuming from there`
      : "was recreated; reading it from the beginning";
    log.warn(
      `JetStream: the ${sink.kind} ${sink.source.name} of stream ${name} of account ${account} ${what}`,
    );
    sink.restart(isSame ? lastSequence : 0, () => {
      if (this.#isOpen) {
        this.#requestConsumer(setsSourcing);
      }
    });
  }

  #open(consumer: OriginConsumer, { identity, isLinearizable }: OriginStream): void {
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
    this.#error = null;
    this.#fails = 0;
    this.#consumer = byteTextOf(consumer.name);
    this.#delivered = 0;
    this.#sink.setLinearizable?.(isLinearizable);
    this.#position = this.#sink.opened(consumer, identity);
    this.#lastSeenAt = this.#core.clock.monotonicMillis();
    this.#subscription = this.#core.accountClient.subscribe(
      named === null ? byteTextOf(consumer.deliverSubject) : named.deliverSubject,
      { deliver: this.#core.guarded((message) => this.deliver(message)) },
    );
    this.#health ??= this.#core.timers.every(checkMillis, () => this.#checkHealth());
    const { formerConsumerName } = this.#sink;
    if (
      consumer.ackPolicy === "flow_control" &&
      formerConsumerName !== undefined &&
      !this.#hasDeletedFormer
    ) {
      // Such a consumer is durable. Left behind, it would keep an interest stream from ever removing a message.
      this.#hasDeletedFormer = true;
      this.#deleteConsumer(formerConsumerName);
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
    this.#reconnect();
  }

  #setupError(reason: string): ApiError {
    return this.#sink.kind === "mirror"
      ? apiErrors.mirrorConsumerSetupFailed(reason)
      : apiErrors.sourceConsumerSetupFailed(reason);
  }

  // --- retries

  /** Called when a link to another server is established. Retries almost immediately, regardless of the backoff. */
  linked(): void {
    if (this.#isOpen && this.#subscription === null) {
      this.#fails = 0;
      this.#cancel();
      this.#retryIn(linkWaitMillis);
    }
  }

  #checkHealth(): void {
    const lastSeen = this.#lastSeenAt ?? 0;
    const maxMillis = this.#sink.source.consumer === null ? silenceMillis : namedSilenceMillis;
    if (this.#subscription !== null && this.#core.clock.monotonicMillis() - lastSeen > maxMillis) {
      this.#reconnect();
    }
  }

  /** Drops the current consumer and requests a new one, with exponential backoff after failures. */
  #reconnect(): void {
    this.#cancel();
    const sinceRequest = this.#core.clock.monotonicMillis() - this.#requestedAt;
    const soon = Math.max(0, retryMillis - sinceRequest);
    const fails = Math.max(this.#fails, this.#refusals);
    const later = fails === 0 ? 0 : Math.min(retryMillis * 2 ** (fails - 1), maxRetryMillis);
    this.#retryIn(Math.max(soon, later));
  }

  #retryIn(millis: number): void {
    if (this.#isOpen) {
      const wait = Math.ceil(millis) + this.#core.random.below(jitterMillis);
      this.#retry = this.#core.timers.after(wait, () => {
        this.#retry = null;
        this.#requestConsumer(true);
      });
    }
  }

  #cancel(): void {
    this.#subscription?.[Symbol.dispose]();
    this.#subscription = null;
    this.#request?.[Symbol.dispose]();
    this.#request = null;
    this.#retry?.[Symbol.dispose]();
    this.#retry = null;
  }

  // --- receiving messages

  deliver(message: PassingMessage): void {
    if (this.#subscription === null) {
      return;
    }
    this.#lastSeenAt = this.#core.clock.monotonicMillis();
    if (isControl(message)) {
      this.#control(message);
      return;
    }
    const delivery = this.#delivery;
    const isOurs =
      delivery.read(message.bytes, message.replyStart, message.replyLength) &&
      delivery.isOf(this.#consumer) &&
      delivery.deliveries <= 1;
    if (isOurs) {
      this.#take(message, delivery);
    }
  }

  #take(message: PassingMessage, delivery: SourceDelivery): void {
    const { streamSequence, consumerSequence, pending } = delivery;
    const isNext = consumerSequence === this.#delivered + 1;
    if (streamSequence <= this.#position) {
      this.#delivered += isNext ? 1 : 0;
      return;
    }
    if (!isNext && streamSequence !== this.#position + 1) {
      this.#reconnect();
      return;
    }
    this.#lag = Math.max(0, pending - 1);
    const refusal = this.#sink.store(message, delivery, this.#rewritten(message.shownSubject));
    if (refusal !== null) {
      this.#refused(refusal, streamSequence);
      return;
    }
    this.#refusals = 0;
    this.#stall.onHeartbeat("");
    this.#position = streamSequence;
    this.#delivered = consumerSequence;
  }

  #refused(refusal: ApiError, sequence: number): void {
    // A store failure such as a full stream is temporary and unrelated to the origin, so it is not logged and adds no backoff.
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
      this.#respondToFlow(message.reply);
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
    const stalled = headerValue(message.headers, "Nats-Consumer-Stalled") ?? "";
    if (this.#stall.onHeartbeat(stalled)) {
      const { kind, source } = this.#sink;
      this.#core.log.warn(
        `JetStream: the ${kind} ${source.name} of stream ${this.#core.name} of account ${this.#core.account} is not receiving flow control replies: check that $JS.FC.> is exported and imported`,
      );
    }
    if (stalled !== "") {
      this.#respondToFlow(stalled);
    }
  }

  /** Responds only once the messages are durable, because the origin may delete the messages that the response confirms. */
  #respondToFlow(reply: string): void {
    // Any publisher on the deliver subject can choose the reply subject, and the response bypasses permissions, so it is
    // validated.
    if (!reply.startsWith(flowControlPrefix) || !isValidSubject(reply) || hasWildcard(reply)) {
      return;
    }
    const headers = headerBlock([
      ["Nats-Last-Consumer", String(this.#delivered)],
      ["Nats-Last-Stream", String(this.#position)],
    ]);
    const subscription = this.#subscription;
    this.#core.whenDurable((failure) => {
      if (failure === null && this.#subscription === subscription) {
        this.#core.accountClient.publish(reply, noBytes, { headers });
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

/**
 * Detects an origin whose heartbeats keep reporting the same unanswered flow control request. The responses are not reaching it,
 * usually because its account does not export `$JS.FC.>`.
 */
class FlowStall {
  #subject = "";
  #heartbeats = 0;

  get isStalled(): boolean {
    return this.#heartbeats >= maxStalledHeartbeats;
  }

  /** `subject` is the stalled flow control subject in the heartbeat, or "". Returns true when a stall is first detected. */
  onHeartbeat(subject: string): boolean {
    this.#heartbeats = subject === "" ? 0 : (subject === this.#subject ? this.#heartbeats : 0) + 1;
    this.#subject = subject;
    return this.#heartbeats === maxStalledHeartbeats;
  }
}
