// Implements the receiver of a push consumer. It is active while the deliver subject has
// subscribers, and sends them idle heartbeats. With flow control, it limits the bytes in flight
// until the client responds to a flow control request.

import { type DeliveryBatch, maxAllowanceBytes } from "../../../base/delivery-batch.ts";
import { newToken } from "../../../base/ids.ts";
import { utf8Bytes } from "../../../base/text.ts";
import { nanosPerMilli } from "../../../base/time-units.ts";
import type { PassingMessage } from "../../../broker/message.ts";
import type { Subscriber } from "../../../broker/subscriber.ts";
import { headerValue } from "../../../protocol/headers.ts";
import { isReservedDestination } from "../../reserved-destination.ts";
import type { Inheritance, PushState, Reportable } from "../../stream/receiver-state.ts";
import { arrivalHeader, readerHeader } from "../../stream/source/source-header.ts";
import type { AckHandler } from "../ack/ack-handler.ts";
import { flowControlPrefix } from "../ack/ack-subject.ts";
import type { ConsumerCore } from "../consumer-core.ts";
import { OneShotTimer } from "../one-shot-timer.ts";
import { DoublingFlow, type FlowControl, type FlowOwner } from "./flow-control.ts";
import { PacedFlow } from "./paced-flow.ts";
import type { Receiver } from "./receiver.ts";
import { status } from "./status-headers.ts";

/** The length of the random last token of a flow control subject. */
const tokenLength = 4;
/** The delay before delivery is retried when a subscriber exists but did not receive a message. */
const retryMillis = 1000;
/** With ack policy "flow_control", acknowledgements are requested at least this often. */
const ackRequestMillis = 1000;
/** A longer server ID of a mirror or source is ignored. */
const maxReaderLength = 64;
const wholeNumber = /^\d+$/;

export class PushReceiver implements Receiver, Subscriber, FlowOwner, Reportable {
  readonly pinId = "";
  isActive = false;
  reportId = 0;
  readonly #core: ConsumerCore;
  readonly #acks: AckHandler;
  readonly #heartbeatTimer: OneShotTimer;
  readonly #retryTimer: OneShotTimer;
  #to: Uint8Array;
  #inactiveSince: number;
  #heartbeatSince = 0;
  #watch: Disposable | null = null;
  #subscription: Disposable | null = null;
  #flow: FlowControl | null;
  /** The same object as `#flow`, if that is paced. */
  #paced: PacedFlow | null = null;

  constructor(core: ConsumerCore, acks: AckHandler) {
    this.#core = core;
    this.#acks = acks;
    this.#flow = core.config.flowControl ? new DoublingFlow(this) : null;
    this.#heartbeatTimer = new OneShotTimer(core.deps);
    this.#retryTimer = new OneShotTimer(core.deps);
    this.#to = utf8Bytes(core.config.deliverSubject);
    this.#inactiveSince = core.now;
  }

  /**
   * True if the stored deliver subject is reserved by the server and was never validated. The
   * consumer then stays inactive.
   */
  get isBarred(): boolean {
    return isReservedDestination(this.#core.config.deliverSubject);
  }

  get idleSince(): number {
    return this.isActive || this.isBarred ? Number.POSITIVE_INFINITY : this.#inactiveSince;
  }

  start(): void {
    const { config, accountClient, ackNames } = this.#core;
    this.retarget();
    if (config.flowControl) {
      this.#subscription = accountClient.subscribe(`${flowControlPrefix(ackNames)}*`, this);
    }
    this.#awaitHeartbeat(this.#core.now);
  }

  /** Switches to the configured deliver subject. */
  retarget(): void {
    this.#to = utf8Bytes(this.#core.config.deliverSubject);
    this.isActive = this.#hasListener;
    this.#watchInterest();
  }

  /**
   * Restarts flow control for a mirror or source. `reader` is the ID of its server, or null if it
   * does not ask for pacing.
   */
  paceFor(reader: string | null): void {
    const former = this.#paced;
    this.#paced = this.#mayPace(reader) ? new PacedFlow(this.#core, this, reader) : null;
    this.#flow = this.#paced ?? (former === null ? this.#flow : new DoublingFlow(this));
    former?.[Symbol.dispose]();
    if (this.isActive) {
      this.#paced?.request();
      this.wantPump();
    }
  }

  #mayPace(reader: string | null): reader is string {
    const { config, accountClient, awaitsAcks, hasEnded } = this.#core;
    const isOfMirror =
      (config.direct || config.ackPolicy === "flow_control") && config.flowControl && !awaitsAcks;
    const isRemote =
      reader !== null && reader.length <= maxReaderLength && reader !== accountClient.serverId;
    return isOfMirror && isRemote && !hasEnded;
  }

  stop(): void {
    this.isActive = false;
    this.paceFor(null);
    this.#watch?.[Symbol.dispose]();
    this.#subscription?.[Symbol.dispose]();
    this.#heartbeatTimer.stop();
    this.#retryTimer.stop();
  }

  // --- changes of leader

  get reportables(): readonly Reportable[] {
    return [this];
  }

  /** The state changes with every delivery, so it is reported only in a handover. */
  get hasState(): boolean {
    return this.#core.deps.fence?.isSuspended === true;
  }

  get state(): PushState {
    const flow = this.#flow instanceof DoublingFlow ? this.#flow.state : null;
    return { kind: "push", consumer: this.#core.deps.name, sentAt: this.#sentAt, flow };
  }

  inherit({ states: [state] }: Inheritance): void {
    // Without a handover the last heartbeat may be a whole interval old, and clients wait for only
    // two.
    const intervalMillis = Number(this.#core.config.idleHeartbeatNanos) / nanosPerMilli;
    this.#awaitHeartbeat(
      state?.kind === "push" ? state.sentAt : this.#core.now - intervalMillis / 2,
    );
    // A stream that was scaled may have begun a new window already.
    if (
      state?.kind === "push" &&
      state.flow !== null &&
      this.#flow instanceof DoublingFlow &&
      this.#flow.state.bytesInFlight === 0
    ) {
      const { unanswered } = state.flow;
      this.#flow.state = state.flow;
      if (unanswered !== "") {
        // The response may have gone to the previous leader.
        this.#sendFlowRequest(unanswered);
      }
    }
  }

  // --- delivery

  get isReady(): boolean {
    return this.isActive && this.#flow?.isOpen !== false;
  }

  choose(size: number, _now: number, pending: number): Uint8Array {
    if (this.#paced?.isLong(size) === true) {
      // The reader would otherwise report no lag for as long as the message is on the line.
      this.#core.sendHeartbeat(this.#to, "", Math.max(0, pending) + 1);
    }
    return this.#to;
  }

  get destination(): string {
    return this.#core.config.deliverSubject;
  }

  delivered(size: number): void {
    this.#flow?.sent(size + this.#to.length);
  }

  /** The message that triggers a flow control request or fills the window is sent alone. */
  chooseBatch(batch: DeliveryBatch): void {
    const allowance = this.#flow?.allowanceBytes ?? maxAllowanceBytes;
    batch.targets[0] = this.#to;
    batch.targetCount = 1;
    batch.allowances[0] = Math.max(0, allowance);
    batch.extraBytes = this.#to.length;
  }

  deliveredBatch(batch: DeliveryBatch): void {
    this.#flow?.sent(batch.usedBytes[0] ?? 0);
  }

  lost(): void {
    this.#setActive(false);
    this.#watchInterest();
    // A subscriber can stay subscribed yet not receive a message, and then no interest change is
    // reported.
    if (!this.#retryTimer.isRunning) {
      this.#retryTimer.after(retryMillis, () => {
        if (!this.isActive && this.#hasListener) {
          this.#setActive(true);
          this.#watchInterest();
        }
      });
    }
  }

  ranDry(): void {
    this.#paced?.ranDry();
  }

  // --- subscription interest

  /**
   * Wildcard subscribers and other queue groups receive the deliveries but do not make the consumer
   * active.
   */
  get #hasListener(): boolean {
    const { config, accountClient } = this.#core;
    return !this.isBarred && accountClient.hasListener(config.deliverSubject, config.deliverGroup);
  }

  #setActive(isActive: boolean): void {
    this.isActive = isActive;
    if (isActive) {
      if (this.#paced?.unanswered === "") {
        // The first request measures the line before this consumer's messages are on it.
        this.#paced.request();
      }
      this.#core.owner.wantPump();
    } else {
      this.#paced?.interrupt();
      this.#inactiveSince = this.#core.now;
    }
  }

  #watchInterest(): void {
    const { config, deps, accountClient } = this.#core;
    this.#watch?.[Symbol.dispose]();
    if (this.isBarred) {
      this.#watch = null;
      const subject = JSON.stringify(config.deliverSubject);
      this.#core.warn(
        `cannot deliver messages: ${subject} is reserved by the server. Configure a different deliver subject`,
      );
      return;
    }
    this.#watch = deps.interests.watch(accountClient, config.deliverSubject, {
      queue: config.deliverGroup,
      hasListener: this.isActive,
      onChange: (hasListener) => {
        if (!this.#core.isFenced) {
          this.#setActive(hasListener);
        }
      },
    });
  }

  // --- heartbeats and flow control

  /** Sends an idle heartbeat whenever nothing has been sent for the configured interval. */
  #awaitHeartbeat(since: number): void {
    const core = this.#core;
    const intervalMillis = Number(core.config.idleHeartbeatNanos) / nanosPerMilli;
    if (intervalMillis <= 0) {
      return;
    }
    this.#heartbeatSince = since;
    const millisLeft = (): number => Math.ceil(this.#sentAt + intervalMillis - core.now);
    const stepMillis =
      core.config.ackPolicy === "flow_control" ? ackRequestMillis : Number.POSITIVE_INFINITY;
    const onDue = (): void => {
      const left = millisLeft();
      if (left > 0) {
        this.#heartbeatTimer.after(Math.min(left, stepMillis), onDue);
        this.#requestAcksBetweenHeartbeats();
        return;
      }
      if (this.isActive && this.#paced?.replacesHeartbeat() !== true) {
        this.#sendHeartbeat();
      }
      this.#awaitHeartbeat(core.now);
    };
    this.#heartbeatTimer.after(Math.min(millisLeft(), stepMillis), onDue);
  }

  /**
   * Called while no heartbeat is due. Under steady traffic or with a long interval, a copy would
   * otherwise acknowledge only at `max_ack_pending`, and its origin would keep that many finished
   * messages. A heartbeat cannot be sent instead, because it tells the copy that it has caught up.
   */
  #requestAcksBetweenHeartbeats(): void {
    const flow = this.#flow;
    if (flow === null || !this.isActive || !this.#awaitsFlowAcks) {
      return;
    }
    if (flow.unanswered === "") {
      flow.request();
    } else if (this.#paced === null) {
      // A copy that has reconnected may have missed the request. A paced flow starts again then.
      this.#sendFlowRequest(flow.unanswered);
    }
  }

  get #awaitsFlowAcks(): boolean {
    const { config, ledger } = this.#core;
    return config.ackPolicy === "flow_control" && ledger.pending.size > 0;
  }

  get #sentAt(): number {
    return Math.max(this.#core.lastDelivered, this.#heartbeatSince);
  }

  #sendHeartbeat(): void {
    const core = this.#core;
    const pending = this.#paced === null ? null : core.cursor.pending;
    const receivers = core.sendHeartbeat(this.#to, this.#flow?.unanswered, pending);
    if (this.#awaitsFlowAcks && this.#flow?.unanswered === "") {
      this.#flow.request();
    }
    if (receivers === 0) {
      this.lost();
    }
  }

  get needsAcks(): boolean {
    return this.#core.config.ackPolicy === "flow_control" && this.#core.isFull;
  }

  sendRequest(): string {
    const { deps, ackNames } = this.#core;
    const subject = flowControlPrefix(ackNames) + newToken(deps.random, tokenLength);
    this.#sendFlowRequest(subject);
    return subject;
  }

  #sendFlowRequest(reply: string): void {
    this.#core.sender.sendStatus(this.#to, status.flowControlRequest, utf8Bytes(reply));
  }

  wantPump(): void {
    this.#core.owner.wantPump();
  }

  /**
   * Handles a flow control response. With ack policy "flow_control", it acknowledges the messages
   * that the client has received.
   */
  deliver(message: PassingMessage): void {
    const { headers, subject } = message;
    const arrival = headerValue(headers, arrivalHeader);
    if (
      this.#core.isFenced ||
      this.#flow?.answered(subject, arrival === null ? null : numberOf(arrival)) !== true
    ) {
      return;
    }
    const reader = headerValue(headers, readerHeader);
    if (reader !== null && this.#paced === null) {
      // A new stream leader has taken this consumer over without a request from its reader.
      this.paceFor(reader);
    }
    if (this.#core.config.ackPolicy === "flow_control") {
      const streamSequence = numberOf(headerValue(headers, "Nats-Last-Stream"));
      const consumerSequence = numberOf(headerValue(headers, "Nats-Last-Consumer"));
      if (streamSequence > 0) {
        this.#acks.acknowledge(streamSequence, consumerSequence, false);
      }
    }
    this.#core.owner.wantPump();
  }
}

function numberOf(text: string | null): number {
  const value = text !== null && wholeNumber.test(text) ? Number(text) : 0;
  return Number.isSafeInteger(value) ? value : 0;
}
