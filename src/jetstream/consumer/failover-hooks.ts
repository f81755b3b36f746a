// Declares what a consumer needs from failover, so that its clients continue after a change of
// leader or a reconnection. failover/pulls/consumer-failover.ts implements it, and
// docs/internals/handover.md explains the mechanism.

import type { PassingMessage } from "../../broker/message.ts";
import type { Inheritance, ReceiverState, Reportable } from "../stream/receiver-state.ts";
import type { AckNumbers } from "./ack/ack-subject.ts";
import type { ConsumerCore } from "./consumer-core.ts";
import type { PinnedClient } from "./receive/pinned-client.ts";
import type { PullRequest } from "./receive/pull-request.ts";
import type { PullSpec } from "./receive/pull-spec.ts";

/** Creates the failover components of one consumer. */
export interface ConsumerFailover {
  forPulls(core: ConsumerCore, receiver: WaitingPulls): PullFailover;
  forAcks(core: ConsumerCore): AckFailover;
}

/** The part of `PullReceiver` that failover uses. */
export interface WaitingPulls {
  /** A copy of the queue, in order. */
  readonly queued: readonly PullRequest[];
  readonly pin: PinnedClient | null;
  /**
   * Checks a request against the consumer's limits. Returns false if it was rejected or answered at
   * once.
   */
  admit(request: PullRequest, wanted: PullSpec, now: number): boolean;
  /** Rejects a request because too many others are waiting. */
  rejectAsFull(request: PullRequest): void;
  enqueue(request: PullRequest): void;
  /** Removes the request from the queue or from the parked ones, and leaves it open. */
  dequeue(request: PullRequest): void;
  /** Ends the request without a status. */
  close(request: PullRequest): void;
}

/**
 * The receiver handles a "new" request from a client. Failover handles one that another server has
 * sent in order to continue it, and has either "resumed" or "dropped" it.
 */
export type Arrival = "new" | "resumed" | "dropped";

export interface PullFailover {
  readonly parking: PullParking;

  /** The first call for each request. For `entry`, see `PullOrigin.entry`. */
  onArrived(
    request: PullRequest,
    wanted: PullSpec,
    message: PassingMessage,
    entry: string,
  ): Arrival;
  /** A new request has been admitted, and is about to be queued. */
  onAdmitted(request: PullRequest, message: PassingMessage, entry: string): void;
  /** A new or resumed request has got the messages that could be delivered at once. */
  onFirstAttempt(request: PullRequest, message: PassingMessage): void;
  /** A delivery has been counted for the request. */
  onServed(request: PullRequest): void;
  /** Another server has sent a message without a reply subject to the consumer's pull subject. */
  onNotice(headers: Uint8Array): void;
  /** The consumer was created or reset at this time. */
  onReset(millis: number): void;

  /** Everything that a next leader needs in order to continue. */
  readonly reportables: readonly Reportable[];
  /** Continues from the state of the previous leader. */
  inherit(inheritance: Inheritance): void;
  /**
   * The leadership has ended. Closes these requests here, and sends them to the next leader unless
   * that gets them otherwise.
   */
  passOn(requests: Iterable<PullRequest>): void;
  /** Returns the state for an instance of the consumer that continues on this server. */
  detach(): readonly ReceiverState[];
  stop(): void;
}

/**
 * Keeps requests out of the queue while their clients reconnect. It queues or closes each of them
 * later.
 */
export interface PullParking {
  /** When a parked request last had a subscriber, which keeps the consumer active. */
  readonly subscribedAt: number;
  /**
   * Whether only a stopping server's standby subscription matches the request's inbox. The request
   * is then parked instead of served.
   */
  isReconnecting(request: PullRequest, now: number): boolean;
  /**
   * When the receiver's timer must next visit a queued request. That is `request.due` or earlier.
   */
  nextCheckOf(request: PullRequest, now: number): number;
  /**
   * Whether the receiver's timer must park the request, instead of sending its heartbeat or status.
   */
  isDueForParking(request: PullRequest, now: number): boolean;
  park(request: PullRequest): void;
  /**
   * The request's reply subject has no subscriber. Parks the request if its client may return, and
   * otherwise closes it.
   */
  parkOrClose(request: PullRequest): void;
  remove(request: PullRequest): void;
  removeAll(): readonly PullRequest[];
}

export interface AckConfirmer {
  /** Replies to an acknowledgement once the changes of this turn are durable. */
  confirmLater(reply: Uint8Array): void;
}

export interface AckFailover {
  /** Whether a server has sent the acknowledgement again after a leader's failure. */
  isRepeated(ack: PassingMessage): boolean;
  /**
   * Whether it is a repeated one that may be from before the consumer was created or reset. It must
   * then be ignored.
   */
  isOutdated(ack: PassingMessage): boolean;
  /**
   * Keeps a `+ACK` for later if the previous leader may have made its delivery without replicating
   * it. Returns whether it did.
   */
  keepIfEarly(ack: PassingMessage, numbers: AckNumbers, confirmer: AckConfirmer): boolean;
  /**
   * Set while such acknowledgements wait for the consumer to reach their messages. Call `restore`
   * before each delivery.
   */
  readonly lostDeliveries: { restore(): void } | null;

  /** The ranges in `first.rows.acknowledged` are being acknowledged. */
  onRanges(first: PassingMessage): void;
  /** A `+ACK` or `+TERM` has been applied. `reply` awaits its confirmation. */
  onApplied(
    ack: PassingMessage,
    numbers: AckNumbers,
    isTerm: boolean,
    reply: Uint8Array | null,
  ): void;
  onConfirmed(reply: Uint8Array): void;
  /** Another server has sent a message without a reply subject to the consumer's pull subject. */
  onNotice(headers: Uint8Array): void;
  /**
   * The consumer was created or reset at this time. A new leader also calls this when it starts the
   * consumer.
   */
  onReset(millis: number): void;
  /**
   * The leadership has ended. Sends the next leader the unsent deliveries and the acknowledgements
   * that it may lack.
   */
  passOn(): void;
}
