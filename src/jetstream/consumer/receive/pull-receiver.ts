// Manages the requests of a pull consumer. It accepts or rejects them, chooses one for each message, and sends their heartbeats
// and final statuses. It does not handle the messages themselves.
//
// A priority group replaces round-robin delivery with a policy: overflow (a client only gets messages when there is a backlog),
// pinned client (one client gets all messages until it goes idle) or prioritized.

import { byteTextBytes, byteTextOf } from "../../../base/byte-text.ts";
import {
  type DeliveryBatch,
  maxAllowanceBytes,
  maxBatchTargets,
} from "../../../base/delivery-batch.ts";
import { newNuid } from "../../../base/ids.ts";
import { nanosPerMilli } from "../../../base/time-units.ts";
import { goDuration } from "../../../formats/go-time.ts";
import type { ConsumerConfig } from "../config/consumer-config.ts";
import type { ConsumerCore } from "../consumer-core.ts";
import { OneShotTimer } from "../one-shot-timer.ts";
import { PullQueue, PullRequest } from "./pull-queue.ts";
import { type PullPriority, type PullSpec, repeatedPull } from "./pull-request.ts";
import type { Receiver } from "./receiver.ts";
import { block, endOfRequest, status } from "./status-headers.ts";

/** A full queue is scanned for dead requests at most this often. In between, new requests are rejected without a scan. */
const rescanMillis = 1000;
/** How long the requests are held after a leader change, until the next leader serves the consumer. */
const maxHandOverMillis = 2000;
const handOverPollMillis = 20;

/** The results of `#decide` that are not status lines. */
const takes = "";
const passes = "passes";

/** Selects the status that waiting requests receive when the consumer stops. */
export type StopReason = "shutdown" | "leadership" | "none";

const lowestPriority = 9;

export class PullReceiver implements Receiver {
  /** Null unless the priority policy is "pinned_client". */
  pin: PinnedClient | null = null;
  readonly #core: ConsumerCore;
  readonly #queue: PullQueue;
  readonly #timer: OneShotTimer;
  #chosen: PullRequest | null = null;
  #scannedAt = Number.NEGATIVE_INFINITY;
  /** The last time a request or acknowledgement arrived, a message was delivered or a request ended. */
  lastUsed: number;

  constructor(core: ConsumerCore) {
    this.#core = core;
    this.#queue = new PullQueue(core.config.maxWaiting);
    this.#timer = new OneShotTimer(core.deps);
    this.lastUsed = core.now;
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

  /** A client may still be processing a message until its ack wait expires, so that counts as use. */
  get idleSince(): number {
    const { ledger, now } = this.#core;
    const { pending, redelivery } = ledger;
    this.dropDead(now);
    let last = this.#queue.size > 0 ? Number.POSITIVE_INFINITY : this.lastUsed;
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

  get destination(): string {
    return this.#chosen?.reply ?? "";
  }

  get pinId(): string {
    return this.pin === null ? "" : this.pin.id;
  }

  /** Queues a request or rejects it, usually with a status. Returns whether it was queued. */
  take(to: Uint8Array, reply: string, wanted: PullSpec): boolean {
    const exceeded = this.#exceededLimitOf(wanted);
    if (exceeded !== "") {
      this.#core.deps.events.onRejected?.("pullSize");
    }
    const refusal = exceeded || refusalOfPriority(wanted.priority, this.#core.config, this.pin);
    if (refusal !== "") {
      this.#core.sender.sendStatus(to, block(refusal));
      return false;
    }
    const { now } = this.#core;
    const queue = this.#queue;
    if (queue.isFull && now - this.#scannedAt > rescanMillis) {
      this.dropDead(now);
    }
    if (wanted.noWait && !this.#admitsNoWait(to, wanted, now)) {
      return false;
    }
    if (queue.isFull) {
      this.#core.deps.events.onRejected?.("waitingPulls");
      if (wanted.heartbeatMillis === 0) {
        this.#core.sender.sendStatus(to, status.exceededMaxWaiting);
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
    if (request !== null) {
      this.#served(request, now);
    }
  }

  /** The requests take turns, so the one at position `at` of `count` receives its last message after `left - 1` full rounds. */
  chooseBatch(batch: DeliveryBatch, now: number): void {
    const queue = this.#queue;
    let max = this.#core.config.priorityPolicy === "none" ? batch.maxMessages : 0;
    let at = 0;
    for (let request = queue.head; request !== null && at < max; request = request.next) {
      if (now >= request.expiresAt || at === maxBatchTargets) {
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
    // Full rounds leave the queue in the same order and complete no request. The last round may do both.
    const rounds = Math.floor((count - 1) / targetCount);
    let request = queue.head;
    for (let at = 0; at < targetCount && request !== null; at++, request = request.next) {
      if (request.bytesLeft > 0) {
        request.bytesLeft -= batch.usedBytes[at] ?? 0;
      }
      if (rounds > 0) {
        request.delivered += rounds;
        request.left -= rounds;
        request.postponeHeartbeat(now);
      }
    }
    for (let rest = count - rounds * targetCount; rest > 0 && queue.head !== null; rest--) {
      this.#served(queue.head, now);
    }
    this.lastUsed = now;
  }

  #served(request: PullRequest, now: number): void {
    if (!this.#queue.served(request)) {
      request.postponeHeartbeat(now);
    } else if (request.bytesLeft > 0) {
      const { left, bytesLeft } = request;
      const header = endOfRequest("409 Batch Completed", left, bytesLeft);
      this.#core.sender.sendStatus(request.to, header);
    }
  }

  lost(): void {
    if (this.#chosen !== null) {
      this.#queue.remove(this.#chosen);
      this.#chosen = null;
    }
  }

  ranDry(isAtEnd: boolean, now: number): void {
    if (isAtEnd && this.#queue.noWaits !== 0) {
      this.#endNoWaits(now);
    }
  }

  #endNoWaits(now: number): void {
    this.#each((request) => {
      const hasExpiry = request.expiresAt !== Number.POSITIVE_INFINITY;
      if (request.noWait && now < request.expiresAt && (!hasExpiry || request.delivered > 0)) {
        this.#core.sender.sendStatus(request.to, status.noMessages);
        this.#queue.remove(request);
      }
    });
  }

  /**
   * Ends expired requests and drops those whose reply subject has no interest. Returns how many messages the others still want.
   */
  dropDead(now: number): number {
    this.#scannedAt = now;
    let wanted = 0;
    this.#each((request) => {
      if (now >= request.expiresAt) {
        this.#end(request, "408 Request Timeout");
      } else if (this.#core.accountClient.hasInterest(request.reply)) {
        wanted += request.left;
      } else {
        this.#queue.remove(request);
      }
    });
    return wanted;
  }

  /**
   * Ends the waiting requests because the consumer is stopping or was deleted. `unserved` counts, by reply subject, the
   * messages that will not be sent after all. Their requests get the same status.
   */
  endAll(reason: "shutdown" | "deleted", unserved: Map<string, number> = new Map()): void {
    for (const { to, left, bytesLeft } of this.#takeAll(unserved)) {
      const header =
        reason === "shutdown"
          ? endOfRequest("409 Server Shutdown", left, bytesLeft)
          : block("409 Consumer Deleted");
      this.#core.sender.sendStatus(to, header);
    }
  }

  /**
   * Ends the waiting requests as if they had expired, after which clients pull again at once. With `requestSubject`, whose messages must
   * be held for a next leader, the requests for one message are sent there again instead.
   */
  expireAll(requestSubject: string | null): void {
    const { accountClient, now } = this.#core;
    const repeated: (readonly [string, string])[] = [];
    this.#each((request) => {
      const body = requestSubject && repeatedPull(request.wanted, request.expiresAt - now);
      if (body) {
        this.#queue.remove(request);
        repeated.push([request.reply, body]);
      } else {
        this.#end(request, "408 Request Timeout");
      }
    });
    for (const [reply, body] of repeated) {
      accountClient.publish(requestSubject ?? "", body, { reply });
    }
  }

  /** Ends the waiting requests as if they had expired, once the next leader accepts requests. For `unserved`, see `endAll`. */
  expireWhenServed(requestSubject: string, unserved: Map<string, number> = new Map()): void {
    const { deps, accountClient, sender } = this.#core;
    const subject = byteTextOf(requestSubject);
    const requests = this.#takeAll(unserved);
    const poll = (waitedMillis: number): void => {
      if (
        waitedMillis === 0 ||
        (waitedMillis < maxHandOverMillis && !accountClient.hasListener(subject))
      ) {
        deps.timers.after(handOverPollMillis, () => poll(waitedMillis + handOverPollMillis));
        return;
      }
      for (const { to, left, bytesLeft } of requests) {
        sender.sendStatus(to, endOfRequest("408 Request Timeout", left, bytesLeft));
      }
    };
    if (requests.length > 0) {
      poll(0);
    }
  }

  /** Clients count the messages that they are owed, and pull again only if the status releases enough of them. */
  #takeAll(
    unserved: Map<string, number>,
  ): readonly Pick<PullRequest, "to" | "left" | "bytesLeft">[] {
    const waiting = [...this.#queue.drain()].map(({ to, reply, left, bytesLeft }) => {
      const unsent = unserved.get(reply) ?? 0;
      unserved.delete(reply);
      return { to, left: left + unsent, bytesLeft };
    });
    return [
      ...waiting,
      ...[...unserved].map(([reply, left]) => ({ to: byteTextBytes(reply), left, bytesLeft: 0 })),
    ];
  }

  stop(): void {
    this.#timer.stop();
    this.pin?.clear();
  }

  /** Returns `takes` if the request gets the message, `passes` if it is skipped, or the status with which it ends. */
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
    return request.bytesLeft > 0 && size > request.bytesLeft
      ? "409 Message Size Exceeds MaxBytes"
      : takes;
  }

  #charge(request: PullRequest, size: number): void {
    const { pin } = this;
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
    const { cursor, ledger, sender } = this.#core;
    const available = cursor.pending + ledger.redelivery.queued;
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

  #end(request: PullRequest, statusLine: string): void {
    // The consumer was in use until now or until the request expired, whichever is earlier.
    const until = Math.min(request.expiresAt, this.#core.now);
    this.lastUsed = Math.max(this.lastUsed, until);
    const header = endOfRequest(statusLine, request.left, request.bytesLeft);
    this.#core.sender.sendStatus(request.to, header);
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
    if (due < this.#timer.due) {
      this.#timer.at(due, () => this.#onTimer());
    }
  }

  #onTimer(): void {
    const { now, sender } = this.#core;
    let due = Number.POSITIVE_INFINITY;
    this.#each((request) => {
      if (now >= request.expiresAt) {
        this.#end(request, "408 Request Timeout");
        return;
      }
      if (now >= request.heartbeatAt) {
        if (request.noWait && request.delivered > 0) {
          // A partly served `no_wait` request is only blocked by missing acknowledgements, so it ends here.
          sender.sendStatus(request.to, status.noMessages);
          this.#queue.remove(request);
          return;
        }
        if (this.#core.sendHeartbeat(request.to) === 0) {
          this.#queue.remove(request);
          return;
        }
        request.postponeHeartbeat(now);
      }
      due = Math.min(due, request.due);
    });
    this.#arm(due);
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
  return (
    (wanted.minPending > 0 && wanted.minPending <= core.cursor.pending) ||
    (wanted.minAckPending > 0 && wanted.minAckPending <= core.ledger.pending.size)
  );
}

/** Tracks the client that receives all messages of a priority group until it stops sending requests. */
class PinnedClient {
  /** "" if no client is pinned. */
  id = "";
  pinnedNanos: bigint | null = null;
  readonly #core: ConsumerCore;
  readonly #timer: OneShotTimer;
  #lastSeenAt = 0;

  constructor(core: ConsumerCore) {
    this.#core = core;
    this.#timer = new OneShotTimer(core.deps);
  }

  /** Creates a pin and returns its ID, or "" if the request names no group. */
  assign(group: string): string {
    if (group === "") {
      return "";
    }
    const core = this.#core;
    const id = newNuid(core.deps.random);
    this.id = id;
    this.pinnedNanos = core.deps.clock.wallNanos();
    this.#lastSeenAt = core.now;
    const timeoutMillis = (): number => Number(core.config.priorityTimeoutNanos) / nanosPerMilli;
    const millisLeft = (): number => this.#lastSeenAt + timeoutMillis() - core.now;
    this.#timer.countDown(timeoutMillis(), millisLeft, () => {
      this.clear();
      core.advisories.unpinned(group, "timeout");
      core.owner.wantPump();
    });
    // The advisory is deferred because a delivery is in progress, and nothing else may be published until it is sent.
    core.deps.turns.add("advisory", () => core.advisories.pinned(group, id));
    return id;
  }

  /** Whether a request with this pin ID may be queued. A request from the pinned client resets the idle timeout. */
  admits(wanted: PullPriority): boolean {
    if (this.id === "" || wanted.id === "") {
      return true;
    }
    if (wanted.id !== this.id) {
      return false;
    }
    this.#lastSeenAt = this.#core.now;
    return true;
  }

  clear(): void {
    this.id = "";
    this.pinnedNanos = null;
    this.#timer.stop();
  }
}
