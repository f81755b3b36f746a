// Handles the parts of a push consumer other than delivery: it watches for subscribers, sends idle heartbeats and receives flow
// control responses.

import { readableText } from "../../../base/byte-text.ts";
import { nanosPerMilli } from "../../../base/time-units.ts";
import type { PassingMessage } from "../../../broker/message.ts";
import type { Subscriber } from "../../../broker/subscriber.ts";
import { headerValue } from "../../../protocol/headers.ts";
import { isReservedDestination } from "../../reserved-destination.ts";
import type { ConsumerCore } from "../consumer-core.ts";
import { PushReceiver } from "./push-receiver.ts";

const wholeNumber = /^\d+$/;
/** The delay before delivery is retried when a subscriber exists but did not receive a message. */
const tryAgainMillis = 1000;

export interface PushEvents {
  /** The deliver subject gained its first subscriber or lost its last one. */
  onActive(isActive: boolean): void;
  /** A flow control response reports that the client has received all messages up to these sequences. */
  onReceived(streamSequence: number, consumerSequence: number): void;
}

export class PushLifecycle implements Subscriber {
  readonly receiver: PushReceiver;
  readonly #core: ConsumerCore;
  readonly #events: PushEvents;
  #watch: Disposable | null = null;
  #subscription: Disposable | null = null;
  #heartbeat: Disposable | null = null;
  #again: Disposable | null = null;
  #lastHeartbeat = 0;

  constructor(core: ConsumerCore, events: PushEvents) {
    this.#core = core;
    this.#events = events;
    this.receiver = new PushReceiver(core, false);
  }

  /** True if the stored deliver subject is reserved by the server and was never validated. The consumer then stays inactive. */
  get isBarred(): boolean {
    return isReservedDestination(this.#core.config.deliverSubject);
  }

  start(): void {
    const core = this.#core;
    const { config, deps } = core;
    this.receiver.isActive = this.#hasListener;
    this.#watchInterest();
    if (config.flowControl) {
      this.#subscription = deps.stream.accountClient.subscribe(`${core.flowControlPrefix}*`, this);
    }
    if (config.idleHeartbeatNanos > 0n) {
      this.#lastHeartbeat = core.now;
      this.#armHeartbeat(Number(config.idleHeartbeatNanos) / nanosPerMilli);
    }
  }

  stop(): void {
    this.receiver.stop();
    for (const owned of [this.#watch, this.#subscription, this.#heartbeat, this.#again]) {
      owned?.[Symbol.dispose]();
    }
    this.#watch = null;
    this.#subscription = null;
    this.#heartbeat = null;
    this.#again = null;
  }

  /** Switches to the new deliver subject after a configuration update. */
  retarget(): void {
    this.receiver.retarget(this.#hasListener);
    this.#watchInterest();
  }

  /** A message reached no subscriber, so the consumer is inactive until one is found. */
  onNoInterest(): void {
    this.#watchInterest();
    this.#events.onActive(false);
    this.#again ??= this.#core.timers.after(tryAgainMillis, () => this.#tryAgain());
  }

  /** Handles a flow control response. */
  deliver(message: PassingMessage): void {
    if (!this.receiver.answered(message.subject)) {
      return;
    }
    if (this.#core.config.ackPolicy === "flow_control" && message.headerLength > 0) {
      const { headers } = message;
      const streamSequence = numberOf(headerValue(headers, "Nats-Last-Stream"));
      const consumerSequence = numberOf(headerValue(headers, "Nats-Last-Consumer"));
      if (streamSequence > 0) {
        this.#events.onReceived(streamSequence, consumerSequence);
      }
    }
    this.#core.owner.wantPump();
  }

  /** Rechecks for a subscriber. One can stay subscribed yet not receive a message, and then no interest change is reported. */
  #tryAgain(): void {
    this.#again = null;
    if (!this.receiver.isActive && this.#hasListener) {
      this.receiver.isActive = true;
      this.#watchInterest();
      this.#events.onActive(true);
    }
  }

  /** Wildcard subscribers and other queue groups receive the deliveries but do not make the consumer active. */
  get #hasListener(): boolean {
    const { config, deps } = this.#core;
    const { accountClient } = deps.stream;
    return !this.isBarred && accountClient.hasListener(config.deliverSubject, config.deliverGroup);
  }

  #watchInterest(): void {
    const core = this.#core;
    const { interests, stream } = core.deps;
    const { deliverSubject, deliverGroup } = core.config;
    this.#watch?.[Symbol.dispose]();
    if (this.isBarred) {
      this.#watch = null;
      core.deps.log.warn(
        `JetStream consumer ${core.where} cannot deliver messages: ${JSON.stringify(readableText(deliverSubject))} is reserved by the server. ` +
          "Configure a different deliver subject",
      );
      return;
    }
    this.#watch = interests.watch(
      stream.accountClient,
      deliverSubject,
      deliverGroup,
      this.receiver.isActive,
      (isThere) => {
        this.receiver.isActive = isThere;
        this.#events.onActive(isThere);
      },
    );
  }

  #armHeartbeat(millis: number): void {
    this.#heartbeat = this.#core.deps.timers.after(Math.max(1, Math.ceil(millis)), () =>
      this.#onHeartbeat(),
    );
  }

  #onHeartbeat(): void {
    const core = this.#core;
    const every = Number(core.config.idleHeartbeatNanos) / nanosPerMilli;
    const { now } = core;
    const left = Math.max(core.lastDelivered, this.#lastHeartbeat) + every - now;
    if (left > 0) {
      this.#armHeartbeat(left);
      return;
    }
    this.#lastHeartbeat = now;
    if (this.receiver.isActive && this.receiver.sendHeartbeat() === 0) {
      this.receiver.lost();
    }
    this.#armHeartbeat(every);
  }
}

function numberOf(text: string | null): number {
  const value = text !== null && wholeNumber.test(text) ? Number(text) : 0;
  return Number.isSafeInteger(value) ? value : 0;
}
