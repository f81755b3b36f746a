// Receives what one consumer on an origin delivers. It passes the messages to the sink in order,
// detects gaps from the consumer sequences, and confirms the stored ones through flow control.

import { assert } from "../../../base/assert.ts";
import type { PassingMessage } from "../../../broker/message.ts";
import { headerBlock, headerValue } from "../../../protocol/headers.ts";
import { hasWildcard, isValidSubject } from "../../../subjects/subject.ts";
import type { ApiError } from "../../api-error.ts";
import { readsHeader } from "../config/read-config.ts";
import type { StreamCore } from "../stream-core.ts";
import type { FlowStall } from "./flow-stall.ts";
import type { SearchStep } from "./history-search.ts";
import type { OriginContact } from "./origin-contact.ts";
import type { OriginLag } from "./origin-lag.ts";
import type { OriginSink } from "./origin-sink.ts";
import type { PositionCheck } from "./position-check.ts";
import { SourceDelivery } from "./source-delivery.ts";
import { arrivalHeader, readerHeader } from "./source-header.ts";
import { isDurable, type OriginConsumer } from "./source-request.ts";
import type { StoreRefusals } from "./store-refusals.ts";

/** A durable consumer with the default `max_ack_pending` sends no more without acknowledgements. */
const maxUnconfirmedMessages = 1000;
const flowControlPrefix = "$JS.FC.";
const noBytes: Uint8Array = new Uint8Array(0);
const controlStatus: readonly number[] = [..."NATS/1.0 100 "].map((letter) => letter.charCodeAt(0));

/**
 * Why a feed ends. "gap": a message is missing or could not be stored. "unpaced": flow control
 * responses do not reach the origin. "uncopied": the position skips a message that was never
 * copied. The others are steps of the position check.
 */
export type FeedEnd = "gap" | "unpaced" | "uncopied" | Exclude<SearchStep, "read">;

/** What outlasts a single consumer. */
export interface FeedDeps {
  readonly core: StreamCore;
  readonly sink: OriginSink;
  readonly check: PositionCheck;
  readonly contact: OriginContact;
  readonly lag: OriginLag;
  readonly stall: FlowStall;
  readonly refusals: StoreRefusals;
  /** Called for the first thing that arrives while `isSilent` is set. */
  readonly onRevived: () => void;
  /** The callee closes the feed. */
  readonly onEnd: (reason: FeedEnd) => void;
}

export class OriginFeed {
  readonly consumer: string;
  /** Whether the consumer keeps its position, and the origin may delete confirmed messages. */
  readonly isDurable: boolean;
  readonly heartbeatMillis: number;
  /** The origin sequence of the last message taken or compared. */
  position = 0;
  /** The last thing received was a heartbeat that announces a message. */
  isAnnounced = false;
  isSilent = false;
  readonly #deps: FeedDeps;
  readonly #core: StreamCore;
  readonly #sink: OriginSink;
  readonly #check: PositionCheck;
  readonly #contact: OriginContact;
  readonly #lag: OriginLag;
  readonly #stall: FlowStall;
  readonly #isPaced: boolean;
  readonly #delivery: SourceDelivery = new SourceDelivery();
  #subscription: Disposable | null = null;
  /** The consumer sequence and the origin sequence of the last delivered message. */
  #delivered = 0;
  #deliveredInStream: number;
  #deliveredAtHeartbeat = -1;
  /** During a search: the consumer sequence and the origin sequence that may be acknowledged. */
  #confirmed: readonly [number, number] = [0, 0];
  /** The flow control request with which a paced consumer begins, or "". */
  #firstFlowRequest = "";

  constructor(consumer: OriginConsumer, isPaced: boolean, deps: FeedDeps) {
    this.isDurable = isDurable(consumer);
    this.heartbeatMillis = consumer.heartbeatMillis;
    this.consumer = consumer.name;
    this.#deliveredInStream = consumer.deliveredSequence;
    this.#isPaced = isPaced;
    this.#deps = deps;
    this.#core = deps.core;
    this.#sink = deps.sink;
    this.#check = deps.check;
    this.#contact = deps.contact;
    this.#lag = deps.lag;
    this.#stall = deps.stall;
  }

  /**
   * Subscribes to the deliver subject, unless the first step of the position check ends the feed.
   */
  open(subject: string, position: number, step: SearchStep): void {
    this.position = position;
    if (this.#follow(step)) {
      const deliver = this.#core.guarded((message: PassingMessage) => this.#deliver(message));
      this.#subscription = this.#core.accountClient.subscribe(subject, {
        deliver,
        loadLabel: this.#core.load?.storing,
      });
    }
  }

  close(): void {
    this.#subscription?.[Symbol.dispose]();
    this.#subscription = null;
  }

  /** Takes the next step of the position check. Returns whether the feed continues. */
  #follow(step: SearchStep): boolean {
    const check = this.#check;
    if (step === "read") {
      if (check.search?.isConfirmed) {
        this.#confirmed = [this.#delivered, this.position];
      }
      return true;
    }
    if (step === "done" && check.hasPosition) {
      check.confirm();
      this.position = this.#sink.position;
      return true;
    }
    this.#deps.onEnd(step);
    return false;
  }

  #deliver(message: PassingMessage): void {
    if (this.#subscription === null) {
      return;
    }
    this.#contact.noteReceived(message);
    this.isAnnounced = false;
    if (this.isSilent) {
      this.#deps.onRevived();
    }
    if (isControl(message)) {
      this.#control(message);
      return;
    }
    const delivery = this.#delivery;
    const isOurs =
      delivery.read(message.bytes, message.replyStart, message.replyLength) &&
      delivery.isOf(this.consumer) &&
      delivery.deliveries <= 1;
    if (!isOurs) {
      return;
    }
    if (this.#check.hasPosition && this.#wouldDestroy(message, delivery)) {
      this.#deps.onEnd("uncopied");
    } else if (this.#check.search === null || this.#compare(message, delivery)) {
      this.#take(message, delivery);
    }
  }

  /** Whether the position would confirm this message although it was never copied. */
  #wouldDestroy(message: PassingMessage, delivery: SourceDelivery): boolean {
    const { streamSequence: sequence, timeMicros } = delivery;
    const position = this.#check.search === null ? this.position : this.#sink.position;
    return (
      this.isDurable &&
      sequence <= position &&
      this.#sink.hasCopied?.({ sequence, timeMicros, subject: message.displaySubject }) === false
    );
  }

  /** Shows a message to the search. Returns true if that confirms the position. */
  #compare({ displaySubject: subject }: PassingMessage, delivery: SourceDelivery): boolean {
    const { streamSequence: sequence, consumerSequence, timeMicros, pending } = delivery;
    const check = this.#check;
    if (consumerSequence !== this.#delivered + 1) {
      this.#deps.onEnd("gap");
      return false;
    }
    this.#lag.stored(pending);
    const step = check.search?.delivered({ sequence, timeMicros, subject }) ?? "read";
    if (step === "read") {
      this.position = sequence;
      this.#delivered = consumerSequence;
      this.#deliveredInStream = sequence;
    }
    return this.#follow(step) && check.search === null;
  }

  #take(message: PassingMessage, delivery: SourceDelivery): void {
    const { streamSequence, consumerSequence, pending } = delivery;
    const isNext = consumerSequence === this.#delivered + 1;
    if (streamSequence <= this.position) {
      assert(
        !this.#wouldDestroy(message, delivery),
        "a message that was never copied would be confirmed to its origin",
      );
      if (isNext) {
        this.#delivered = consumerSequence;
        this.#deliveredInStream = streamSequence;
      }
      // A durable consumer in an old image of the origin resumes without a request.
      if (this.#check.contradicts(streamSequence, delivery.timeMicros)) {
        this.#follow("changed");
      }
      return;
    }
    if (!isNext && streamSequence !== this.position + 1) {
      this.#deps.onEnd("gap");
      return;
    }
    const subject = this.#sink.selection.destinationOf(message.displaySubject);
    const refusal = this.#core.isAudited
      ? this.#storeAudited(message, delivery, subject)
      : this.#sink.store(message, delivery, subject);
    if (refusal !== null) {
      this.#lag.messages = pending + 1;
      this.#refused(refusal, streamSequence);
      return;
    }
    this.#deps.refusals.clear();
    this.#lag.stored(pending);
    this.#stall.clear();
    this.position = streamSequence;
    this.#delivered = consumerSequence;
    this.#deliveredInStream = streamSequence;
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
    // The message has arrived, so the repeated requests say nothing about the line.
    this.#contact.extraMillis = 0;
    if (this.#deps.refusals.add(refusal, this.#core.clock.monotonicMillis())) {
      const { kind, source } = this.#sink;
      this.#core.log.warn(
        `JetStream: stream ${this.#core.name} of account ${this.#core.account} could not store message ${sequence} from its ${kind} ${source.name}: ${refusal.description}`,
      );
    }
    this.#deps.onEnd("gap");
  }

  /** Handles heartbeats and flow control requests. */
  #control(message: PassingMessage): void {
    if (message.hasReply) {
      if (this.#delivered === 0 && this.#isPaced) {
        this.#firstFlowRequest ||= message.reply;
      }
      const { search } = this.#check;
      if (
        search !== null &&
        this.isDurable &&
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
      this.#deps.onEnd("gap");
      return;
    }
    const delivered = Number(headerValue(message.headers, "Nats-Last-Consumer") ?? 0);
    if (delivered > 0 && delivered !== this.#delivered) {
      this.#deps.onEnd("gap");
      return;
    }
    this.#onHeartbeat(message);
  }

  #onHeartbeat(message: PassingMessage): void {
    const pending = Number(headerValue(message.headers, "Nats-Pending-Messages") ?? Number.NaN);
    const stalled = headerValue(message.headers, "Nats-Consumer-Stalled") ?? "";
    if (Number.isSafeInteger(pending) && pending >= 0) {
      this.#lag.messages = pending;
      this.isAnnounced = pending > 0 && stalled === "";
    } else if (
      stalled === "" &&
      Number(headerValue(message.headers, "Nats-Last-Stream")) > this.position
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
    const isBlocked = this.isDurable && this.#deliveredAtHeartbeat === this.#delivered;
    this.#deliveredAtHeartbeat = this.#delivered;
    if (search !== null && (isBlocked || !this.isAnnounced)) {
      this.#follow(search.idle(this.isDurable && this.#lag.messages > 0));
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
    this.#stall.clear();
    this.#deps.onEnd("unpaced");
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
    // The position may be ahead of a durable consumer, whose next messages are yet to be checked.
    const taken = this.isDurable ? this.#deliveredInStream : this.position;
    const [delivered, position] =
      this.#check.search === null ? [this.#delivered, taken] : this.#confirmed;
    const headers = headerBlock([
      ["Nats-Last-Consumer", String(delivered)],
      ["Nats-Last-Stream", String(position)],
      [readerHeader, this.#core.accountClient.serverId],
      ...(arrivedMillis === null
        ? []
        : [[arrivalHeader, String(Math.round(arrivedMillis))] as const]),
    ]);
    const { committer } = this.#core;
    const ticket = committer.proposed;
    this.#core.whenDurable((failure) => {
      if (failure !== null || this.#subscription === null) {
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
}

function isControl(message: PassingMessage): boolean {
  if (message.bodyLength > 0 || message.headerLength < controlStatus.length) {
    return false;
  }
  const { bytes, headerStart } = message;
  return controlStatus.every((byte, at) => bytes[headerStart + at] === byte);
}
