// Implements the receiver of a push consumer. It is active while the deliver subject has subscribers, and sends them idle
// heartbeats. With flow control, it limits the bytes in flight until the client responds to a flow control request.

import { byteTextBytes, readableText } from "../../../base/byte-text.ts";
import { type DeliveryBatch, maxAllowanceBytes } from "../../../base/delivery-batch.ts";
import { newToken } from "../../../base/ids.ts";
import { nanosPerMilli } from "../../../base/time-units.ts";
import type { PassingMessage } from "../../../broker/message.ts";
import type { Subscriber } from "../../../broker/subscriber.ts";
import { headerValue } from "../../../protocol/headers.ts";
import { isReservedDestination } from "../../reserved-destination.ts";
import type { AckHandler } from "../ack/ack-handler.ts";
import { flowControlPrefix } from "../ack/ack-subject.ts";
import type { ConsumerCore } from "../consumer-core.ts";
import { OneShotTimer } from "../one-shot-timer.ts";
import type { Receiver } from "./receiver.ts";
import { status } from "./status-headers.ts";

/** The largest flow control window. The window doubles with each response until it reaches this size. */
const maxWindowBytes = 32 * 1024 * 1024;
const firstWindowBytes: number = maxWindowBytes / 16;
/** The length of the random last token of a flow control subject. */
const tokenLength = 4;
/** The delay before delivery is retried when a subscriber exists but did not receive a message. */
const retryMillis = 1000;
const wholeNumber = /^\d+$/;

export class PushReceiver implements Receiver, Subscriber {
  readonly pinId = "";
  isActive = false;
  readonly #core: ConsumerCore;
  readonly #acks: AckHandler;
  readonly #hasFlowControl: boolean;
  readonly #heartbeatTimer: OneShotTimer;
  readonly #retryTimer: OneShotTimer;
  #to: Uint8Array;
  #inactiveSince: number;
  #watch: Disposable | null = null;
  #subscription: Disposable | null = null;
  #windowBytes = firstWindowBytes;
  #bytesInFlight = 0;
  /** The reply subject of the outstanding flow control request, or "" if there is none. */
  #requestSubject = "";
  /** The number of bytes in flight that the response will confirm. */
  #requestBytes = 0;

  constructor(core: ConsumerCore, acks: AckHandler) {
    this.#core = core;
    this.#acks = acks;
    this.#hasFlowControl = core.config.flowControl;
    this.#heartbeatTimer = new OneShotTimer(core.deps);
    this.#retryTimer = new OneShotTimer(core.deps);
    this.#to = byteTextBytes(core.config.deliverSubject);
    this.#inactiveSince = core.now;
  }

  /** True if the stored deliver subject is reserved by the server and was never validated. The consumer then stays inactive. */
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
    if (config.idleHeartbeatNanos > 0n) {
      this.#awaitHeartbeat(Number(config.idleHeartbeatNanos) / nanosPerMilli);
    }
  }

  /** Switches to the configured deliver subject. */
  retarget(): void {
    this.#to = byteTextBytes(this.#core.config.deliverSubject);
    this.isActive = this.#hasListener;
    this.#watchInterest();
  }

  stop(): void {
    this.isActive = false;
    this.#watch?.[Symbol.dispose]();
    this.#subscription?.[Symbol.dispose]();
    this.#heartbeatTimer.stop();
    this.#retryTimer.stop();
  }

  // --- delivery

  get isReady(): boolean {
    return this.isActive && !(this.#hasFlowControl && this.#bytesInFlight > this.#windowBytes);
  }

  choose(): Uint8Array {
    return this.#to;
  }

  get destination(): string {
    return this.#core.config.deliverSubject;
  }

  delivered(size: number): void {
    if (this.#hasFlowControl) {
      this.#countInFlight(size + this.#to.length);
    }
  }

  /** The message that triggers a flow control request or fills the window is sent alone. */
  chooseBatch(batch: DeliveryBatch): void {
    const threshold = this.#requestSubject === "" ? this.#windowBytes / 2 : this.#windowBytes;
    const allowance = this.#hasFlowControl ? threshold - this.#bytesInFlight : maxAllowanceBytes;
    batch.targets[0] = this.#to;
    batch.targetCount = 1;
    batch.allowances[0] = Math.max(0, allowance);
    batch.extraBytes = this.#to.length;
  }

  deliveredBatch(batch: DeliveryBatch): void {
    if (this.#hasFlowControl) {
      this.#countInFlight(batch.usedBytes[0] ?? 0);
    }
  }

  lost(): void {
    this.#setActive(false);
    this.#watchInterest();
    // A subscriber can stay subscribed yet not receive a message, and then no interest change is reported.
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
    // A push client learns from idle heartbeats that there are no messages.
  }

  // --- subscription interest

  /** Wildcard subscribers and other queue groups receive the deliveries but do not make the consumer active. */
  get #hasListener(): boolean {
    const { config, accountClient } = this.#core;
    return !this.isBarred && accountClient.hasListener(config.deliverSubject, config.deliverGroup);
  }

  #setActive(isActive: boolean): void {
    this.isActive = isActive;
    if (isActive) {
      this.#core.owner.wantPump();
    } else {
      this.#inactiveSince = this.#core.now;
    }
  }

  #watchInterest(): void {
    const { config, deps, accountClient } = this.#core;
    this.#watch?.[Symbol.dispose]();
    if (this.isBarred) {
      this.#watch = null;
      const subject = JSON.stringify(readableText(config.deliverSubject));
      this.#core.warn(
        `cannot deliver messages: ${subject} is reserved by the server. Configure a different deliver subject`,
      );
      return;
    }
    this.#watch = deps.interests.watch(accountClient, config.deliverSubject, {
      queue: config.deliverGroup,
      hasListener: this.isActive,
      onChange: (hasListener) => this.#setActive(hasListener),
    });
  }

  // --- heartbeats and flow control

  /** Sends an idle heartbeat whenever nothing has been sent for `intervalMillis`. */
  #awaitHeartbeat(intervalMillis: number): void {
    const core = this.#core;
    const since = core.now;
    const millisLeft = (): number =>
      Math.ceil(Math.max(core.lastDelivered, since) + intervalMillis - core.now);
    this.#heartbeatTimer.countDown(Math.ceil(intervalMillis), millisLeft, () => {
      if (this.isActive) {
        this.#sendHeartbeat();
      }
      this.#awaitHeartbeat(intervalMillis);
    });
  }

  #sendHeartbeat(): void {
    const core = this.#core;
    const receivers = core.sendHeartbeat(this.#to, this.#requestSubject);
    const awaitsAcks = core.config.ackPolicy === "flow_control" && core.ledger.pending.size > 0;
    if (awaitsAcks && this.#requestSubject === "") {
      this.#sendRequest();
    }
    if (receivers === 0) {
      this.lost();
    }
  }

  #countInFlight(bytes: number): void {
    this.#bytesInFlight += bytes;
    if (this.#requestSubject !== "") {
      if (this.#bytesInFlight - this.#requestBytes >= this.#windowBytes) {
        this.#requestBytes += bytes;
      }
      return;
    }
    const isFull = this.#core.config.ackPolicy === "flow_control" && this.#core.isFull;
    if (isFull || this.#bytesInFlight > this.#windowBytes / 2) {
      this.#sendRequest();
    }
  }

  #sendRequest(): void {
    const { deps, sender, ackNames } = this.#core;
    this.#requestSubject = flowControlPrefix(ackNames) + newToken(deps.random, tokenLength);
    this.#requestBytes = this.#bytesInFlight;
    sender.sendStatus(this.#to, status.flowControlRequest, byteTextBytes(this.#requestSubject));
  }

  /** Handles a flow control response. With ack policy "flow_control", it acknowledges the messages that the client has received. */
  deliver(message: PassingMessage): void {
    if (this.#requestSubject === "" || message.subject !== this.#requestSubject) {
      return;
    }
    this.#windowBytes = Math.min(this.#windowBytes * 2, maxWindowBytes);
    this.#bytesInFlight = Math.max(0, this.#bytesInFlight - this.#requestBytes);
    this.#requestSubject = "";
    this.#requestBytes = 0;
    if (this.#core.config.ackPolicy === "flow_control" && message.headerLength > 0) {
      const { headers } = message;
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
