// Implements the priority group policies of pull consumers, which replace round-robin delivery: overflow (a client only gets
// messages when there is a backlog), pinned client (one client gets all messages until it goes idle) and prioritized. Requests
// are validated here; pull-receiver.ts and pull-queue.ts choose the one to serve.

import type { Clock } from "../../../ports/clock.ts";
import type { Random } from "../../../ports/random.ts";
import type { Timers } from "../../../ports/timers.ts";
import type { ConsumerConfig } from "../config/consumer-config.ts";
import type { PullPriority } from "./pull-request.ts";

const lowestPriority = 9;
const pinAlphabet = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
const pinLength = 22;

/** Returns the status with which to reject the request, or "" if it is valid. */
export function refusalOfPriority(
  wanted: PullPriority | null,
  config: ConsumerConfig,
  pin: PinnedClient | null,
): string {
  if (wanted === null) {
    return "";
  }
  const { priorityPolicy, priorityGroups } = config;
  if ((wanted.minPending !== 0 || wanted.minAckPending !== 0) && priorityPolicy !== "overflow") {
    return "400 Bad Request - Not a Overflow Priority consumer";
  }
  if (wanted.id !== "" && priorityPolicy !== "pinned_client") {
    return "400 Bad Request - Not a Pinned Client Priority consumer";
  }
  if (wanted.priority < 0 || wanted.priority > lowestPriority) {
    return "400 Bad Request - Priority must be between 0 and 9";
  }
  if (priorityPolicy === "none") {
    return "";
  }
  if (wanted.group === "") {
    return "400 Bad Request - Priority Group missing";
  }
  if (!priorityGroups.includes(wanted.group)) {
    return "400 Bad Request - Invalid Priority Group";
  }
  return pin === null || pin.mayAsk(wanted) ? "" : "423 Nats-Pin-Id mismatch";
}

export interface Backlog {
  /** The numbers of undelivered and of unacknowledged messages. */
  readonly pending: number;
  readonly ackPending: number;
}

/** With the overflow policy, whether the backlog has reached one of the request's thresholds. */
export function mayTake(wanted: PullPriority | null, backlog: Backlog): boolean {
  if (wanted === null || (wanted.minPending <= 0 && wanted.minAckPending <= 0)) {
    return true;
  }
  return (
    (wanted.minPending > 0 && wanted.minPending <= backlog.pending) ||
    (wanted.minAckPending > 0 && wanted.minAckPending <= backlog.ackPending)
  );
}

export interface PinEvents {
  onPinned(group: string, pinId: string): void;
  /** `reason` is "timeout" or "admin". */
  onUnpinned(group: string, reason: string): void;
}

/** Tracks the client that receives all messages of a group until it stops sending requests. */
export class PinnedClient {
  /** "" if no client is pinned. */
  id = "";
  pinnedNanos: bigint | null = null;
  readonly #clock: Clock;
  readonly #timers: Timers;
  readonly #random: Random;
  readonly #events: PinEvents;
  #timeoutMillis: number;
  #group = "";
  #lastSeenAt = 0;
  #timer: Disposable | null = null;

  constructor(parts: {
    readonly clock: Clock;
    readonly timers: Timers;
    readonly random: Random;
    readonly events: PinEvents;
    readonly timeoutMillis: number;
  }) {
    this.#clock = parts.clock;
    this.#timers = parts.timers;
    this.#random = parts.random;
    this.#events = parts.events;
    this.#timeoutMillis = parts.timeoutMillis;
  }

  set timeoutMillis(millis: number) {
    this.#timeoutMillis = millis;
  }

  /** Creates a pin and returns its ID, or "" if the request names no group. */
  assign(group: string): string {
    if (group === "") {
      return "";
    }
    this.id = "";
    for (let at = 0; at < pinLength; at++) {
      this.id += pinAlphabet.charAt(this.#random.below(pinAlphabet.length));
    }
    this.pinnedNanos = this.#clock.wallNanos();
    this.#group = group;
    this.#markActive();
    this.#events.onPinned(group, this.id);
    return this.id;
  }

  /** Whether a request with this pin ID may be queued. A request from the pinned client resets the idle timeout. */
  mayAsk(wanted: PullPriority): boolean {
    if (this.id === "" || wanted.id === "") {
      return true;
    }
    if (wanted.id !== this.id) {
      return false;
    }
    this.#markActive();
    return true;
  }

  /** Removes the pin. An empty reason suppresses the advisory. */
  clear(reason: string): void {
    const wasPinned = this.id !== "";
    this.id = "";
    this.pinnedNanos = null;
    this.#timer?.[Symbol.dispose]();
    this.#timer = null;
    if (wasPinned && reason !== "") {
      this.#events.onUnpinned(this.#group, reason);
    }
  }

  #markActive(): void {
    this.#lastSeenAt = this.#clock.monotonicMillis();
    if (this.#timer === null) {
      this.#arm(this.#timeoutMillis);
    }
  }

  #arm(millis: number): void {
    this.#timer = this.#timers.after(Math.max(1, millis), () => {
      this.#timer = null;
      const left = this.#lastSeenAt + this.#timeoutMillis - this.#clock.monotonicMillis();
      if (left > 0) {
        this.#arm(left);
      } else {
        this.clear("timeout");
      }
    });
  }
}
