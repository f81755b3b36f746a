// Manages the requests of a pull consumer. It accepts or rejects them, chooses one for each message, and sends their heartbeats
// and final statuses. It does not handle the messages themselves.

import { goDuration } from "../../../base/go-time.ts";
import { nanosPerMilli } from "../../../base/time-units.ts";
import type { Timers } from "../../../ports/timers.ts";
import type { ConsumerConfig } from "../config/consumer-config.ts";
import type { MessageSender } from "../message-sender.ts";
import { mayTake, type PinnedClient, refusalOfPriority } from "./priority-group.ts";
import { PullQueue, PullRequest } from "./pull-queue.ts";
import type { PullSpec } from "./pull-request.ts";
import type { Receiver } from "./receiver.ts";
import { block, endOfRequest, idleHeartbeat, status } from "./status-headers.ts";

/** A full queue is scanned for dead requests at most this often. In between, new requests are rejected without a scan. */
const lookAgainMillis = 1000;
/** The minimum timer delay, so that requests that expire close together are handled at once. */
const minTimerMillis = 1;

/** The results of `#decide` that are not status lines. */
const takes = "";
const passes = "passes";

/** The parts of the consumer that the receiver uses. */
export interface PullDeps {
  readonly sender: MessageSender;
  readonly timers: Timers;
  readonly config: ConsumerConfig;
  readonly now: number;
  readonly pin: PinnedClient | null;
  hasInterest(subject: string): boolean;
  /** The numbers of undelivered and of unacknowledged messages. */
  readonly pending: number;
  readonly ackPending: number;
  /** The number of messages queued for redelivery. */
  readonly queued: number;
  readonly lastConsumerSequence: number;
  readonly lastStreamSequence: number;
}

/** Selects the status that waiting requests receive when the consumer stops: server shutdown, leadership change, or none. */
export type StopReason = "shutdown" | "leadership" | "none";

export class PullReceiver implements Receiver {
  readonly #deps: PullDeps;
  readonly #queue: PullQueue;
  #chosen: PullRequest | null = null;
  #timer: Disposable | null = null;
  #timerDue = Number.POSITIVE_INFINITY;
  #lookedAt = Number.NEGATIVE_INFINITY;
  /** The last time a request or acknowledgement arrived, a message was delivered or a request ended. */
  lastUsed: number;

  constructor(deps: PullDeps) {
    this.#deps = deps;
    this.#queue = new PullQueue(deps.config.maxWaiting);
    this.lastUsed = deps.now;
    this.reconfigure();
  }

  /** Applies the configured priority policy. */
  reconfigure(): void {
    this.#queue.isRanked = this.#deps.config.priorityPolicy === "prioritized";
  }

  get isReady(): boolean {
    return this.#queue.size > 0;
  }

  get waiting(): number {
    return this.#queue.size;
  }

  get pinId(): string {
    return this.#deps.pin === null ? "" : this.#deps.pin.id;
  }

  /** Queues a request or rejects it, usually with a status. Returns whether it was queued. */
  take(to: Uint8Array, reply: string, wanted: PullSpec): boolean {
    const refusal = this.#refusalOf(wanted);
    if (refusal !== null) {
      this.#deps.sender.sendStatus(to, refusal);
      return false;
    }
    const { now } = this.#deps;
    const queue = this.#queue;
    if (queue.isFull && now - this.#lookedAt > lookAgainMillis) {
      this.dropDead(now);
    }
    if (wanted.noWait && !this.#mayWaitWithout(to, wanted, now)) {
      return false;
    }
    if (queue.isFull) {
      if (wanted.heartbeatMillis === 0) {
        this.#deps.sender.sendStatus(to, status.exceededMaxWaiting);
      }
      return false;
    }
    const request = new PullRequest(to, reply, wanted, now);
    queue.add(request);
    this.lastUsed = now;
    this.#arm(request.due);
    return true;
  }

  choose(size: number, now: number): Uint8Array | null {
    const queue = this.#queue;
    let passed = 0;
    for (let request = queue.head; request !== null && passed < queue.size; request = queue.head) {
      const result = this.#decide(request, size, now);
      if (result === takes) {
        this.#charge(request, size);
        this.#chosen = request;
        return request.to;
      }
      if (result === passes) {
        passed++;
        queue.cycle(request);
      } else {
        this.#end(request, result);
      }
    }
    return null;
  }

  delivered(_size: number, now: number): void {
    const request = this.#chosen;
    this.#chosen = null;
    this.lastUsed = now;
    if (request === null) {
      return;
    }
    if (!this.#queue.served(request)) {
      if (request.heartbeatMillis > 0) {
        request.heartbeatAt = now + request.heartbeatMillis;
      }
    } else if (request.bytesLeft > 0) {
      const { left, bytesLeft } = request;
      const header = endOfRequest("409 Batch Completed", left, bytesLeft);
      this.#deps.sender.sendStatus(request.to, header);
    }
  }

  lost(): void {
    if (this.#chosen !== null) {
      this.#queue.remove(this.#chosen);
      this.#chosen = null;
    }
  }

  ranDry(isAtEnd: boolean, now: number): void {
    if (!isAtEnd || this.#queue.noWaits === 0) {
      return;
    }
    this.#each((request) => {
      const isOver = request.expiresAt !== 0 && now >= request.expiresAt;
      if (request.noWait && !isOver && (request.expiresAt === 0 || request.delivered > 0)) {
        this.#deps.sender.sendStatus(request.to, status.noMessages);
        this.#queue.remove(request);
      }
    });
  }

  /**
   * Ends expired requests and drops those whose reply subject has no interest. Returns how many messages the others still want.
   */
  dropDead(now: number): number {
    this.#lookedAt = now;
    let wanted = 0;
    this.#each((request) => {
      if (request.expiresAt !== 0 && now >= request.expiresAt) {
        this.#end(request, "408 Request Timeout");
      } else if (this.#deps.hasInterest(request.reply)) {
        wanted += request.left;
      } else {
        this.#queue.remove(request);
      }
    });
    return wanted;
  }

  /** Ends all waiting requests with this status, or silently if it is "". */
  endAll(statusLine: string, saysWhatIsLeft: boolean): void {
    for (const request of this.#queue.drain()) {
      if (statusLine !== "") {
        const header = saysWhatIsLeft
          ? endOfRequest(statusLine, request.left, request.bytesLeft)
          : block(statusLine);
        this.#deps.sender.sendStatus(request.to, header);
      }
    }
  }

  /** Ends the waiting requests because the consumer is stopping. */
  endFor(reason: StopReason): void {
    if (reason === "shutdown") {
      this.endAll("409 Server Shutdown", true);
    } else if (reason === "leadership") {
      this.endAll("409 Leadership Change", false);
    }
  }

  stop(): void {
    this.#timer?.[Symbol.dispose]();
    this.#timer = null;
    this.#timerDue = Number.POSITIVE_INFINITY;
  }

  /** Returns `takes` if the request gets the message, `passes` if it is skipped, or the status with which it ends. */
  #decide(request: PullRequest, size: number, now: number): string {
    if (request.expiresAt !== 0 && now >= request.expiresAt) {
      return "408 Request Timeout";
    }
    const { pin, config } = this.#deps;
    if (pin !== null) {
      if (request.pinId !== "" && request.pinId !== pin.id) {
        return "423 Nats-Wrong-Pin-Id";
      }
      if (request.pinId !== pin.id) {
        return passes;
      }
    }
    if (config.priorityPolicy === "overflow" && !mayTake(request.priority, this.#deps)) {
      return passes;
    }
    return request.bytesLeft > 0 && size > request.bytesLeft
      ? "409 Message Size Exceeds MaxBytes"
      : takes;
  }

  #charge(request: PullRequest, size: number): void {
    const { pin } = this.#deps;
    if (pin !== null && pin.id === "" && request.priority !== null) {
      request.pinId = pin.assign(request.priority.group);
    }
    if (request.bytesLeft > 0) {
      request.bytesLeft -= size;
      if (request.bytesLeft === 0) {
        request.left = 1;
      }
    }
  }

  #refusalOf(wanted: PullSpec): Uint8Array | null {
    const { config } = this.#deps;
    const { maxRequestBatch, maxRequestExpiresNanos, maxRequestMaxBytes } = config;
    if (maxRequestBatch > 0 && wanted.batch > maxRequestBatch) {
      return block(`409 Exceeded MaxRequestBatch of ${maxRequestBatch}`);
    }
    const maxExpiresNanos = Number(maxRequestExpiresNanos);
    if (maxExpiresNanos > 0 && wanted.expiresMillis * nanosPerMilli > maxExpiresNanos) {
      return block(`409 Exceeded MaxRequestExpires of ${goDuration(maxExpiresNanos)}`);
    }
    if (maxRequestMaxBytes > 0 && wanted.maxBytes > maxRequestMaxBytes) {
      return block(`409 Exceeded MaxRequestMaxBytes of ${maxRequestMaxBytes}`);
    }
    const refusal = refusalOfPriority(wanted.priority, config, this.#deps.pin);
    return refusal === "" ? null : block(refusal);
  }

  /** Handles a `no_wait` request. Returns false if it was answered immediately with a status. */
  #mayWaitWithout(to: Uint8Array, wanted: PullSpec, now: number): boolean {
    const { pending, queued, sender } = this.#deps;
    const there = pending + queued;
    if (there === 0) {
      if (wanted.expiresMillis !== 0) {
        return true;
      }
      this.lastUsed = now;
      sender.sendStatus(to, status.noMessages);
      return false;
    }
    if (this.#queue.size === 0 || there >= this.dropDead(now)) {
      return true;
    }
    this.lastUsed = now;
    sender.sendStatus(to, status.requestsPending);
    return false;
  }

  #end(request: PullRequest, statusLine: string): void {
    // The consumer was in use until now or until the request expired, whichever is earlier.
    const until = Math.min(request.expiresAt || Number.POSITIVE_INFINITY, this.#deps.now);
    this.lastUsed = Math.max(this.lastUsed, until);
    const header = endOfRequest(statusLine, request.left, request.bytesLeft);
    this.#deps.sender.sendStatus(request.to, header);
    this.#queue.remove(request);
  }

  /** `visit` may remove the request that it is called with. */
  #each(visit: (request: PullRequest) => void): void {
    for (let request = this.#queue.head; request !== null; ) {
      const { next } = request;
      visit(request);
      request = next;
    }
  }

  #arm(due: number): void {
    if (due >= this.#timerDue) {
      return;
    }
    this.#timer?.[Symbol.dispose]();
    this.#timerDue = due;
    const millis = Math.max(minTimerMillis, due - this.#deps.now);
    this.#timer = this.#deps.timers.after(millis, () => this.#onTimer());
  }

  #onTimer(): void {
    this.#timer = null;
    this.#timerDue = Number.POSITIVE_INFINITY;
    const { now, sender, lastConsumerSequence, lastStreamSequence } = this.#deps;
    let due = Number.POSITIVE_INFINITY;
    this.#each((request) => {
      if (request.expiresAt !== 0 && now >= request.expiresAt) {
        this.#end(request, "408 Request Timeout");
        return;
      }
      if (request.heartbeatAt !== 0 && now >= request.heartbeatAt) {
        if (request.noWait && request.delivered > 0) {
          // A partly served `no_wait` request is only blocked by missing acknowledgements, so it ends here.
          sender.sendStatus(request.to, status.noMessages);
          this.#queue.remove(request);
          return;
        }
        const header = idleHeartbeat(lastConsumerSequence, lastStreamSequence, "");
        if (sender.sendStatus(request.to, header) === 0) {
          this.#queue.remove(request);
          return;
        }
        request.heartbeatAt = now + request.heartbeatMillis;
      }
      due = Math.min(due, request.due);
    });
    if (due !== Number.POSITIVE_INFINITY) {
      this.#arm(due);
    }
  }
}
