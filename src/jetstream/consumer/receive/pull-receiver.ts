// Manages the requests of a pull consumer. It accepts or rejects them, chooses one for each
// message, and sends their heartbeats and final statuses. It does not handle the messages
// themselves.
//
// A priority group replaces round-robin delivery with a policy: overflow (a client only gets
// messages when there is a backlog), pinned client (one client gets all messages until it goes
// idle) or prioritized.

import {
  type DeliveryBatch,
  maxAllowanceBytes,
  maxBatchTargets,
} from "../../../base/delivery-batch.ts";
import { nanosPerMilli } from "../../../base/time-units.ts";
import type { PassingMessage } from "../../../broker/message.ts";
import { goDuration } from "../../../formats/go-time.ts";
import {
  type Inheritance,
  mayBeReplaced,
  type PullPriority,
  type ReceiverState,
  type Reportable,
  type UnsentDelivery,
} from "../../stream/receiver-state.ts";
import type { ConsumerConfig } from "../config/consumer-config.ts";
import type { ConsumerCore } from "../consumer-core.ts";
import type { DeferredPulls } from "../deferred-deliveries.ts";
import type {
  ConsumerFailover,
  PullFailover,
  PullParking,
  WaitingPulls,
} from "../failover-hooks.ts";
import { OneShotTimer } from "../one-shot-timer.ts";
import { OversizedWatch } from "./oversized-watch.ts";
import { PinnedClient } from "./pinned-client.ts";
import { PullQueue } from "./pull-queue.ts";
import { PullRequest } from "./pull-request.ts";
import type { PullSpec } from "./pull-spec.ts";
import type { Receiver } from "./receiver.ts";
import { block, endOfRequest, status } from "./status-headers.ts";

/**
 * A full queue is scanned for dead requests at most this often. In between, new requests are
 * rejected without a scan.
 */
const rescanMillis = 1000;

/** The results of `#decide` that are not status lines. */
const takes = "";
const passes = "passes";

const tooLarge = "409 Message Size Exceeds MaxBytes";

/**
 * At a shutdown, waiting requests receive a status. After a lost leadership, they continue at the
 * next leader.
 */
export type StopReason = "shutdown" | "leadership" | "none";

const lowestPriority = 9;

export class PullReceiver implements Receiver, WaitingPulls, DeferredPulls {
  /** Null unless the priority policy is "pinned_client". */
  pin: PinnedClient | null = null;
  /** Null until a message is larger than the `max_bytes` of every request so far. */
  oversized: OversizedWatch | null = null;
  /** A client's first request shows the size of its buffer. Later ones may ask for only a part. */
  #largestMaxBytes = 0;
  readonly failover: PullFailover;
  readonly #parking: PullParking;
  readonly #core: ConsumerCore;
  readonly #queue: PullQueue;
  readonly #timer: OneShotTimer;
  /** Answers the `no_wait` requests that had to wait for a confirmation of the leadership. */
  #noWaitTimer: OneShotTimer | null = null;
  #chosen: PullRequest | null = null;
  /** The size of the chosen message without its pin header. */
  #chosenBytes = 0;
  #scannedAt = Number.NEGATIVE_INFINITY;
  /**
   * The last time a request or acknowledgement arrived, a message was delivered or a request ended.
   */
  lastUsed: number;

  constructor(core: ConsumerCore, failover: ConsumerFailover) {
    this.#core = core;
    this.#queue = new PullQueue(core.config.maxWaiting);
    this.#timer = new OneShotTimer(core.deps);
    this.lastUsed = core.now;
    this.failover = failover.forPulls(core, this);
    this.#parking = this.failover.parking;
  }

  /** Applies the configured priority policy. */
  reconfigure(): void {
    const { priorityPolicy } = this.#core.config;
    this.#queue.isRanked = priorityPolicy === "prioritized";
    if (priorityPolicy === "pinned_client") {
      this.pin ??= new PinnedClient(this.#core);
    } else {
      this.pin?.clear();
      this.pin = null;
    }
  }

  /**
   * A client may still be processing a message until its ack wait expires, so that counts as use.
   */
  get idleSince(): number {
    const { ledger, now } = this.#core;
    const { pending, redelivery } = ledger;
    this.dropDead(now);
    const usedAt = Math.max(this.lastUsed, this.#parking.subscribedAt);
    let last = this.#queue.size > 0 ? Number.POSITIVE_INFINITY : usedAt;
    for (let index = pending.first(); index !== -1; index = pending.after(index)) {
      last = Math.max(last, redelivery.dueTime(index));
    }
    return last;
  }

  get isReady(): boolean {
    return this.#queue.size > 0;
  }

  get waiting(): number {
    return this.#queue.size;
  }

  get queued(): readonly PullRequest[] {
    return this.#queue.all;
  }

  get destination(): string {
    return this.#chosen?.reply ?? "";
  }

  get pinId(): string {
    return this.pin === null ? "" : this.pin.id;
  }

  // --- accepting requests

  /**
   * Queues a request and starts its deliveries, or rejects it. For `entry`, see `PullOrigin.entry`.
   */
  take(message: PassingMessage, to: Uint8Array, wanted: PullSpec, entry: string): void {
    const { deps, owner, now } = this.#core;
    const request = new PullRequest(deps.name, to, message.reply, wanted, now);
    const arrival = this.failover.onArrived(request, wanted, message, entry);
    if (arrival === "dropped") {
      return;
    }
    if (arrival === "new") {
      if (!this.admit(request, wanted, now)) {
        return;
      }
      this.failover.onAdmitted(request, message, entry);
      this.enqueue(request, now);
      this.#changed(request);
    }
    owner.onRequest();
    this.failover.onFirstAttempt(request, message);
  }

  admit(request: PullRequest, wanted: PullSpec, now: number): boolean {
    const { to } = request;
    const exceeded = this.#exceededLimitOf(wanted);
    if (exceeded !== "") {
      this.#core.deps.events.onRejected?.("pullSize");
    }
    const refusal = exceeded || refusalOfPriority(wanted.priority, this.#core.config, this.pin);
    if (refusal !== "") {
      this.#core.sender.sendStatus(to, block(refusal));
      return false;
    }
    this.#largestMaxBytes = Math.max(this.#largestMaxBytes, wanted.maxBytes);
    const queue = this.#queue;
    if (queue.isFull && now - this.#scannedAt > rescanMillis) {
      this.dropDead(now);
    }
    if (wanted.noWait && !this.#admitsNoWait(to, wanted, now)) {
      return false;
    }
    if (queue.isFull) {
      this.rejectAsFull(request);
      return false;
    }
    return true;
  }

  rejectAsFull({ to, heartbeatMillis }: PullRequest): void {
    this.#core.deps.events.onRejected?.("waitingPulls");
    if (heartbeatMillis === 0) {
      this.#core.sender.sendStatus(to, status.exceededMaxWaiting);
    }
  }

  /** Returns the status for a request that asks for more than the consumer allows, or "". */
  #exceededLimitOf(wanted: PullSpec): string {
    const { maxRequestBatch, maxRequestExpiresNanos, maxRequestMaxBytes } = this.#core.config;
    if (maxRequestBatch > 0 && wanted.batch > maxRequestBatch) {
      return `409 Exceeded MaxRequestBatch of ${maxRequestBatch}`;
    }
    const maxExpiresNanos = Number(maxRequestExpiresNanos);
    if (maxExpiresNanos > 0 && wanted.expiresMillis * nanosPerMilli > maxExpiresNanos) {
      return `409 Exceeded MaxRequestExpires of ${goDuration(maxExpiresNanos)}`;
    }
    if (maxRequestMaxBytes > 0 && wanted.maxBytes > maxRequestMaxBytes) {
      return `409 Exceeded MaxRequestMaxBytes of ${maxRequestMaxBytes}`;
    }
    return "";
  }

  /** Handles a `no_wait` request. Returns false if it was answered immediately with a status. */
  #admitsNoWait(to: Uint8Array, wanted: PullSpec, now: number): boolean {
    const { deps, sender } = this.#core;
    if (mayBeReplaced(deps.reporter)) {
      this.#noWaitTimer ??= new OneShotTimer(deps);
      this.#noWaitTimer.after(0, () => this.ranDry(this.#available === 0, this.#core.now));
      return true;
    }
    const available = this.#available;
    if (available === 0) {
      if (wanted.expiresMillis !== 0) {
        return true;
      }
      this.lastUsed = now;
      sender.sendStatus(to, status.noMessages);
      return false;
    }
    if (this.#queue.size === 0 || available >= this.dropDead(now)) {
      return true;
    }
    this.lastUsed = now;
    sender.sendStatus(to, status.requestsPending);
    return false;
  }

  get #available(): number {
    return this.#core.cursor.pending + this.#core.ledger.redelivery.queued;
  }

  enqueue(request: PullRequest, now: number = this.#core.now): void {
    this.#queue.add(request);
    this.lastUsed = now;
    this.#arm(this.#parking.nextCheckOf(request, now));
  }

  dequeue(request: PullRequest): void {
    if (request.phase === "queued") {
      this.#queue.remove(request);
    } else if (request.phase === "parked") {
      this.#parking.remove(request);
    }
  }

  close(request: PullRequest): void {
    this.dequeue(request);
    request.end();
    this.#changed(request);
  }

  #changed(request: PullRequest): void {
    this.#core.deps.reporter?.changed(request, request.isUrgent);
  }

  // --- serving requests

  choose(size: number, now: number): Uint8Array | null {
    const queue = this.#queue;
    let passed = 0;
    for (let request = queue.head; request !== null && passed < queue.size; request = queue.head) {
      if (this.#parking.isReconnecting(request, now)) {
        this.#parking.park(request);
        continue;
      }
      const result = this.#decide(request, size, now);
      if (result === takes) {
        this.#pinIfFree(request);
        this.#chosenBytes = size;
        this.#chosen = request;
        return request.to;
      }
      if (result === passes) {
        passed++;
        queue.cycle(request);
      } else {
        if (result === tooLarge && request.delivered === 0 && size > this.#largestMaxBytes) {
          this.oversized ??= new OversizedWatch(this.#core);
          this.oversized.onRefused(this.#core.sender.preparedSequence, size, this.#largestMaxBytes);
        }
        this.#end(request, result);
      }
    }
    return null;
  }

  /**
   * Returns `takes` if the request gets the message, `passes` if it is skipped, or the status with
   * which it ends.
   */
  #decide(request: PullRequest, size: number, now: number): string {
    if (now >= request.expiresAt) {
      return "408 Request Timeout";
    }
    const { pin } = this;
    if (pin !== null) {
      if (request.pinId !== "" && request.pinId !== pin.id) {
        return "423 Nats-Wrong-Pin-Id";
      }
      if (request.pinId !== pin.id) {
        return passes;
      }
    }
    if (this.#core.config.priorityPolicy === "overflow" && !mayTake(request.priority, this.#core)) {
      return passes;
    }
    if (request.delivered > 0 && this.#isIsolated) {
      return "408 Request Timeout";
    }
    return request.bytesLeft > 0 && size > request.bytesLeft ? tooLarge : takes;
  }

  /**
   * Whether the current message is an isolated last attempt, which gets a request of its own. After
   * status 408, a client processes the batch that it has, and pulls again.
   */
  get #isIsolated(): boolean {
    const { ledger, sender } = this.#core;
    return ledger.redelivery.lastAttempts?.isIsolated(sender.preparedSequence) === true;
  }

  #pinIfFree(request: PullRequest): void {
    const { pin } = this;
    if (pin !== null && pin.id === "" && request.priority !== null) {
      request.pinId = pin.assign(request.priority.group);
      this.#core.deps.reporter?.changed(request, true);
    }
  }

  delivered(_size: number, now: number, isDeferred: boolean): void {
    const request = this.#chosen;
    this.#chosen = null;
    this.lastUsed = now;
    if (request !== null) {
      if (request.bytesLeft > 0) {
        request.bytesLeft -= this.#chosenBytes;
        if (request.bytesLeft === 0) {
          request.left = 1;
        }
      }
      if (isDeferred) {
        this.#core.sender.deferred?.charge(this, request, this.#chosenBytes);
      }
      this.#served(request, now);
      if (request.phase === "queued" && this.#isIsolated) {
        this.#end(request, "408 Request Timeout");
      }
    }
  }

  /**
   * The requests take turns, so the one at position `at` of `count` receives its last message after
   * `left - 1` full rounds.
   */
  chooseBatch(batch: DeliveryBatch, now: number): void {
    const queue = this.#queue;
    let max = this.#core.config.priorityPolicy === "none" ? batch.maxMessages : 0;
    let at = 0;
    for (let request = queue.head; request !== null && at < max; request = request.next) {
      if (
        now >= request.expiresAt ||
        at === maxBatchTargets ||
        this.#parking.isReconnecting(request, now)
      ) {
        max = at;
        break;
      }
      const { bytesLeft } = request;
      batch.targets[at] = request.to;
      batch.allowances[at] =
        bytesLeft > 0 ? Math.min(bytesLeft, maxAllowanceBytes) : maxAllowanceBytes;
      max = Math.min(max, Math.max(0, request.left - 1) * queue.size + at + 1);
      at++;
    }
    batch.targetCount = at;
    batch.maxMessages = max;
    batch.extraBytes = 0;
  }

  deliveredBatch(batch: DeliveryBatch, count: number, now: number): void {
    const queue = this.#queue;
    const { targetCount } = batch;
    // Full rounds leave the queue in the same order and complete no request. The last round may do
    // both.
    const rounds = Math.floor((count - 1) / targetCount);
    let request = queue.head;
    for (let at = 0; at < targetCount && request !== null; at++, request = request.next) {
      if (request.bytesLeft > 0) {
        request.bytesLeft -= batch.usedBytes[at] ?? 0;
      }
      if (rounds > 0) {
        request.delivered += rounds;
        request.left -= rounds;
        this.#changed(request);
        request.postponeHeartbeat(now);
      }
    }
    for (let rest = count - rounds * targetCount; rest > 0 && queue.head !== null; rest--) {
      this.#served(queue.head, now);
    }
    this.lastUsed = now;
  }

  #served(request: PullRequest, now: number): void {
    // A subscriber inside the server may have ended the request during the delivery.
    if (request.phase !== "queued") {
      return;
    }
    this.#queue.served(request);
    if (request.unsent === 0) {
      this.#changed(request);
    }
    this.failover.onServed(request);
    if (request.isOpen) {
      request.postponeHeartbeat(now);
    } else if (request.bytesLeft > 0) {
      const { left, bytesLeft } = request;
      const header = endOfRequest("409 Batch Completed", left, bytesLeft);
      this.#core.sender.sendStatus(request.to, header);
    }
  }

  lost(): void {
    if (this.#chosen !== null) {
      this.#parking.parkOrClose(this.#chosen);
      this.#chosen = null;
    }
  }

  onMissed(request: PullRequest, size: number, delivery: UnsentDelivery): void {
    this.#core.resend(delivery);
    if (request.isOpen) {
      request.delivered--;
      request.left++;
      request.bytesLeft += request.bytesLeft > 0 ? size : 0;
    }
    if (request.phase === "queued") {
      this.#parking.parkOrClose(request);
    }
  }

  // --- ending requests

  ranDry(isAtEnd: boolean, now: number): void {
    if (isAtEnd && this.#queue.noWaits !== 0) {
      this.#endNoWaits(now);
    }
  }

  /**
   * nats-server ends a partly served request with 408 instead of 404 if it replicates the
   * consumer's deliveries.
   */
  #endNoWaits(now: number): void {
    const { deps, config, sender } = this.#core;
    const isEphemeral = config.durable === "" && !this.#core.keepsUntilAcknowledged;
    const isSingle = config.replicas === 1 || (config.replicas === 0 && isEphemeral);
    const isReplicated = deps.reporter !== undefined && config.ackPolicy !== "none" && !isSingle;
    this.#each((request) => {
      const hasExpiry = request.expiresAt !== Number.POSITIVE_INFINITY;
      if (request.noWait && now < request.expiresAt && (!hasExpiry || request.delivered > 0)) {
        const header =
          isReplicated && request.delivered > 0
            ? endOfRequest("408 Request Timeout", request.left, request.bytesLeft)
            : status.noMessages;
        sender.sendStatus(request.to, header);
        this.close(request);
      }
    });
  }

  /**
   * Ends expired requests and drops those whose reply subject has no interest. Returns how many
   * messages the others still want.
   */
  dropDead(now: number): number {
    this.#scannedAt = now;
    let wanted = 0;
    this.#each((request) => {
      if (this.#core.isSuspended) {
        wanted += request.left;
      } else if (now >= request.expiresAt) {
        this.#end(request, "408 Request Timeout");
      } else if (this.#core.accountClient.hasInterest(request.reply)) {
        wanted += request.left;
      } else {
        this.#parking.parkOrClose(request);
      }
    });
    return wanted;
  }

  /**
   * For an unreplicated stream that stops. After this status, clients pull again at once unless
   * their request had no expiry.
   */
  expireAll(): void {
    for (const request of this.#parking.removeAll()) {
      this.#queue.add(request);
    }
    const { pullCluster, account } = this.#core.deps.stream;
    this.#each((request) => {
      // The requests of absent clients are saved for the next start.
      if (
        request.expiresAt !== Number.POSITIVE_INFINITY &&
        !pullCluster?.isAway(account, request.reply)
      ) {
        this.#end(request, "408 Request Timeout");
      }
    });
  }

  /**
   * Ends all requests because the consumer stops. `unserved` are those whose deferred deliveries
   * were discarded.
   */
  endAll(reason: StopReason | "deleted", unserved: readonly PullRequest[] = []): void {
    const { sender } = this.#core;
    const requests = new Set([...this.#queue.all, ...this.#parking.removeAll(), ...unserved]);
    if (reason === "leadership") {
      this.failover.passOn(requests);
      return;
    }
    for (const request of requests) {
      const { state, to } = request;
      request.unsent = 0;
      this.close(request);
      if (reason === "shutdown") {
        sender.sendStatus(to, endOfRequest("409 Server Shutdown", state.batch, state.maxBytes));
      } else if (reason === "deleted") {
        sender.sendStatus(to, block("409 Consumer Deleted"));
      }
    }
  }

  stop(): void {
    this.#timer.stop();
    this.#noWaitTimer?.stop();
    this.oversized?.stop();
    this.failover.stop();
    this.pin?.clear();
  }

  #end(request: PullRequest, statusLine: string): void {
    // The consumer was in use until now or until the request expired, whichever is earlier.
    const until = Math.min(request.expiresAt, this.#core.now);
    this.lastUsed = Math.max(this.lastUsed, until);
    const header = endOfRequest(statusLine, request.left, request.bytesLeft);
    this.#core.sender.sendStatus(request.to, header);
    this.close(request);
  }

  /** `visit` may remove the request that it is called with. */
  #each(visit: (request: PullRequest) => void): void {
    for (let request = this.#queue.head; request !== null;) {
      const { next } = request;
      visit(request);
      request = next;
    }
  }

  // --- heartbeats and expiry

  #arm(due: number): void {
    if (due < this.#timer.due) {
      this.#timer.at(due, () => this.#onTimer());
    }
  }

  #onTimer(): void {
    const { now, sender } = this.#core;
    let due = Number.POSITIVE_INFINITY;
    this.#each((request) => {
      if (this.#parking.isDueForParking(request, now)) {
        this.#parking.park(request);
        return;
      }
      if (now >= request.expiresAt) {
        this.#end(request, "408 Request Timeout");
        return;
      }
      if (now >= request.heartbeatAt) {
        if (request.noWait && request.delivered > 0) {
          // A partly served `no_wait` request is only blocked by missing acknowledgements, so it
          // ends here.
          sender.sendStatus(request.to, status.noMessages);
          this.close(request);
          return;
        }
        if (this.#core.sendHeartbeat(request.to) === 0) {
          this.#parking.parkOrClose(request);
          return;
        }
        request.postponeHeartbeat(now);
      }
      due = Math.min(due, this.#parking.nextCheckOf(request, now));
    });
    this.#arm(due);
  }

  // --- changes of leader

  get reportables(): readonly Reportable[] {
    return this.failover.reportables;
  }

  inherit(inheritance: Inheritance): void {
    this.failover.inherit(inheritance);
  }

  /** For a consumer that starts again on this server. Its deferred deliveries are still sent. */
  detach(): readonly ReceiverState[] {
    const states = this.failover.detach();
    this.endAll("none");
    return states;
  }
}

/** Returns the status with which to reject the request, or "" if it is valid. */
function refusalOfPriority(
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
  return pin === null || pin.admits(wanted) ? "" : "423 Nats-Pin-Id mismatch";
}

/** With the overflow policy, whether the backlog has reached one of the request's thresholds. */
function mayTake(wanted: PullPriority | null, core: ConsumerCore): boolean {
  if (wanted === null || (wanted.minPending <= 0 && wanted.minAckPending <= 0)) {
    return true;
  }
  // As in nats-server, the message that is being redelivered counts too.
  const pending = core.cursor.pending + Math.min(1, core.ledger.redelivery.queued);
  return (
    (wanted.minPending > 0 && wanted.minPending <= pending) ||
    (wanted.minAckPending > 0 && wanted.minAckPending <= core.ledger.pending.size)
  );
}
