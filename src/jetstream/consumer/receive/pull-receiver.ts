// Manages the requests of a pull consumer. It accepts or rejects them, chooses one for each message, and sends their heartbeats
// and final statuses. It does not handle the messages themselves.
//
// A priority group replaces round-robin delivery with a policy: overflow (a client only gets messages when there is a backlog),
// pinned client (one client gets all messages until it goes idle) or prioritized.

import {
  type DeliveryBatch,
  maxAllowanceBytes,
  maxBatchTargets,
} from "../../../base/delivery-batch.ts";
import { nanosPerMilli } from "../../../base/time-units.ts";
import { hasReturnAddress } from "../../../broker/imports/return-address.ts";
import { goDuration } from "../../../formats/go-time.ts";
import { standbySubject } from "../../../subjects/reserved.ts";
import { DepartingPulls } from "../../failover/pulls/leader/departing-pulls.ts";
import { InboxRequests } from "../../failover/pulls/leader/inbox-requests.ts";
import { OrderedPosition } from "../../failover/pulls/leader/ordered-position.ts";
import { ParkedPulls } from "../../failover/pulls/leader/parked-pulls.ts";
import { PullTakeover, type TakeoverTarget } from "../../failover/pulls/leader/pull-takeover.ts";
import type { Resumption } from "../../failover/pulls/resumed-pull.ts";
import {
  importCheckMillis,
  maxReconnectMillis,
  minParkedMillis,
  standbyCheckMillis,
} from "../../failover/timing.ts";
import type { PullPriority } from "../../stream/receiver-state.ts";
import {
  type Inheritance,
  mayBeReplaced,
  type ReceiverState,
  type Reportable,
  statesOf,
  type UnsentDelivery,
} from "../../stream/receiver-state.ts";
import type { ConsumerConfig } from "../config/consumer-config.ts";
import type { ConsumerCore } from "../consumer-core.ts";
import type { DeferredPulls } from "../deferred-deliveries.ts";
import { OneShotTimer } from "../one-shot-timer.ts";
import { isShortLived } from "../state/consumer-store.ts";
import { PinnedClient } from "./pinned-client.ts";
import { PullQueue, type PullRequest } from "./pull-queue.ts";
import type { PullSpec } from "./pull-spec.ts";
import type { Receiver } from "./receiver.ts";
import { block, endOfRequest, status } from "./status-headers.ts";

/** A full queue is scanned for dead requests at most this often. In between, new requests are rejected without a scan. */
const rescanMillis = 1000;

/** The results of `#decide` that are not status lines. */
const takes = "";
const passes = "passes";

/** At a shutdown, waiting requests receive a status. After a lost leadership, they continue at the next leader. */
export type StopReason = "shutdown" | "leadership" | "none";

const lowestPriority = 9;

export class PullReceiver implements Receiver, TakeoverTarget, DeferredPulls {
  /** Null unless the priority policy is "pinned_client". */
  pin: PinnedClient | null = null;
  /** Null unless this is an ordered consumer of a replicated stream. */
  readonly position: OrderedPosition | null;
  readonly #core: ConsumerCore;
  readonly #queue: PullQueue;
  readonly #timer: OneShotTimer;
  /** Answers the `no_wait` requests that had to wait for a confirmation of the leadership. */
  #noWaitTimer: OneShotTimer | null = null;
  #parked: ParkedPulls | null = null;
  #inboxes: InboxRequests | null = null;
  #takeover: PullTakeover | null = null;
  #chosen: PullRequest | null = null;
  /** The size of the chosen message without its pin header. */
  #chosenBytes = 0;
  #scannedAt = Number.NEGATIVE_INFINITY;
  #standbyCheckedAt = Number.NEGATIVE_INFINITY;
  #hasStandbys = false;
  /** The last time a request or acknowledgement arrived, a message was delivered or a request ended. */
  lastUsed: number;

  constructor(core: ConsumerCore) {
    this.#core = core;
    this.#queue = new PullQueue(core.config.maxWaiting);
    this.#timer = new OneShotTimer(core.deps);
    this.lastUsed = core.now;
    this.position =
      core.deps.reporter && isShortLived(core.config) ? new OrderedPosition(core) : null;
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
    const usedAt = Math.max(this.lastUsed, this.#parked?.subscribedAt ?? this.lastUsed);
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

  get destination(): string {
    return this.#chosen?.reply ?? "";
  }

  get pinId(): string {
    return this.pin === null ? "" : this.pin.id;
  }

  /** Queues a request or rejects it, usually with a status. Returns whether it was queued. */
  take(
    request: PullRequest,
    wanted: PullSpec,
    resumption: Resumption | null,
    entry: string,
  ): boolean {
    const { to } = request;
    if (resumption !== null && !this.takeover.prepare(request, resumption)) {
      return false;
    }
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
    if (queue.isFull || (resumption !== null && !this.#mayResume(request, resumption))) {
      this.#core.deps.events.onRejected?.("waitingPulls");
      if (wanted.heartbeatMillis === 0) {
        this.#core.sender.sendStatus(to, status.exceededMaxWaiting);
      }
      return false;
    }
    if (resumption === null) {
      this.#closeRepeated(request);
      if (this.#core.deps.stream.pullCluster) {
        this.inboxes.add(request, entry);
      }
      this.enqueue(request, now);
      this.#changed(request);
    } else {
      this.#takeover?.resume(request, resumption);
    }
    return true;
  }

  enqueue(request: PullRequest, now: number = this.#core.now): void {
    this.#queue.add(request);
    this.lastUsed = now;
    this.#arm(nextCheckOf(request, now));
  }

  dequeue(request: PullRequest): void {
    if (request.isQueued) {
      this.#queue.remove(request);
    } else {
      this.#parked?.remove(request);
    }
  }

  close(request: PullRequest): void {
    this.dequeue(request);
    request.isOpen = false;
    this.#changed(request);
  }

  #changed(request: PullRequest): void {
    this.#core.deps.reporter?.changed(request, request.isUrgent);
  }

  choose(size: number, now: number): Uint8Array | null {
    const queue = this.#queue;
    let passed = 0;
    for (let request = queue.head; request !== null && passed < queue.size; request = queue.head) {
      if (this.#isReconnecting(request, now)) {
        this.#park(request);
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
        this.#end(request, result);
      }
    }
    return null;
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
    }
  }

  /** The requests take turns, so the one at position `at` of `count` receives its last message after `left - 1` full rounds. */
  chooseBatch(batch: DeliveryBatch, now: number): void {
    const queue = this.#queue;
    let max = this.#core.config.priorityPolicy === "none" ? batch.maxMessages : 0;
    let at = 0;
    for (let request = queue.head; request !== null && at < max; request = request.next) {
      if (
        now >= request.expiresAt ||
        at === maxBatchTargets ||
        this.#isReconnecting(request, now)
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
    if (!request.isQueued) {
      return;
    }
    request.isOpen = !this.#queue.served(request);
    if (request.unsent === 0) {
      this.#changed(request);
    }
    if (this.position !== null && !request.isForwarded) {
      this.#core.deps.reporter?.changed(this.position, true);
    }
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
      this.#unreachable(this.#chosen);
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
    if (request.isQueued) {
      this.#unreachable(request);
    }
  }

  ranDry(isAtEnd: boolean, now: number): void {
    if (isAtEnd && this.#queue.noWaits !== 0) {
      this.#endNoWaits(now);
    }
  }

  /** nats-server ends a partly served request with 408 instead of 404 if it replicates the consumer's deliveries. */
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
   * Ends expired requests and drops those whose reply subject has no interest. Returns how many messages the others still want.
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
        this.#unreachable(request);
      }
    });
    return wanted;
  }

  /** The request's reply subject has no subscriber. Its client may be reconnecting if a server was just lost, or the former leader is stopping. */
  #unreachable(request: PullRequest): void {
    const mayReturn = request.isInherited || this.#wasServerLost;
    request.isInherited = false;
    if (mayReturn && request.isQueued && this.#mayPark) {
      this.#park(request);
    } else {
      this.close(request);
    }
  }

  get #wasServerLost(): boolean {
    const { deps, now } = this.#core;
    const lostAt = deps.stream.pullCluster?.serverLostAt ?? Number.NEGATIVE_INFINITY;
    return now - lostAt < maxReconnectMillis;
  }

  #hasLostImport({ reply }: PullRequest): boolean {
    return (
      hasReturnAddress(reply) &&
      this.#wasServerLost &&
      this.#mayPark &&
      !this.#core.accountClient.hasInterest(reply)
    );
  }

  /** A stopping server would keep the deliveries, but drops them if the client is late, and newer ones can overtake them. */
  #isReconnecting({ reply }: PullRequest, now: number): boolean {
    const { accountClient } = this.#core;
    if (now - this.#standbyCheckedAt >= standbyCheckMillis) {
      this.#standbyCheckedAt = now;
      this.#hasStandbys = accountClient.hasListener(standbySubject);
    }
    return this.#hasStandbys && this.#mayPark && accountClient.isOnStandby?.(reply) === true;
  }

  #park(request: PullRequest): void {
    this.#queue.remove(request);
    this.parked.add(request, minParkedMillis);
  }

  /** After a reconnect, nats.js repeats its request for one message on the same reply subject, and would discard a second message. */
  #closeRepeated({ reply, left }: PullRequest): void {
    const parked = this.#parked?.find(reply);
    const former = parked?.length === 1 ? parked[0] : undefined;
    if (left === 1 && former?.left === 1 && former.delivered === 0 && former.heartbeatMillis > 0) {
      this.close(former);
    }
  }

  get #available(): number {
    return this.#core.cursor.pending + this.#core.ledger.redelivery.queued;
  }

  /** The requests of a dead host can stay parked for minutes, and must not displace those that are served at once. */
  #mayResume({ reply }: PullRequest, { source }: Resumption): boolean {
    return this.#mayPark || (source !== "leader" && this.parked.isReachable(reply));
  }

  get #mayPark(): boolean {
    return (this.#parked?.size ?? 0) < this.#core.config.maxWaiting;
  }

  get parked(): ParkedPulls {
    this.#parked ??= new ParkedPulls(this.#core, (request, outcome) => {
      if (outcome === "reachable") {
        request.isForwarded = false;
        this.#takeover?.onContinued(request);
        this.enqueue(request);
        this.#core.owner.wantPump();
      } else if (outcome === "answered") {
        this.#takeover?.onContinued(request);
        this.close(request);
      } else {
        this.#takeover?.onAbandoned(request);
        this.close(request);
      }
    });
    return this.#parked;
  }

  get inboxes(): InboxRequests {
    this.#inboxes ??= new InboxRequests(this.#core);
    return this.#inboxes;
  }

  // --- changes of leader

  get #open(): readonly PullRequest[] {
    return [...this.#queue.all, ...(this.#parked?.all ?? [])];
  }

  get reportables(): readonly Reportable[] {
    const continued = this.#takeover?.reportables ?? [];
    return [this.pin, this.position, ...continued, ...this.#open].filter((one) => one !== null);
  }

  inherit({ states, settleMillis }: Inheritance): void {
    const takeover = new PullTakeover(this.#core, this, settleMillis);
    this.#takeover = takeover;
    for (const state of states) {
      if (state.kind === "pull") {
        takeover.inherit(state);
      } else if (state.kind === "continued") {
        takeover.inheritContinued(state);
      } else if (state.kind === "pin") {
        // Requests that only renew the pin are not reported.
        this.pin?.take(settleMillis === 0 ? state : { ...state, lastSeenAt: this.#core.now });
      } else if (state.kind === "delivery") {
        this.position?.advanceTo(state);
      }
    }
  }

  /** For a consumer that starts again on this server. Its deferred deliveries are still sent. */
  detach(): readonly ReceiverState[] {
    for (const request of this.#open) {
      request.unsent = 0;
      request.unsentBytes = 0;
    }
    // Terms begin again in the next Raft group.
    this.#takeover?.clear();
    const states = statesOf(this.reportables);
    this.endAll("none");
    return states;
  }

  get takeover(): PullTakeover {
    this.#takeover ??= new PullTakeover(this.#core, this, 0);
    return this.#takeover;
  }

  /** For an unreplicated stream that stops. After this status, clients pull again at once unless their request had no expiry. */
  expireAll(): void {
    for (const { reply } of [...(this.#parked?.all ?? [])]) {
      for (const request of this.parked.take(reply)) {
        this.#queue.add(request);
      }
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

  /** Ends all requests because the consumer stops. `unserved` are those whose deferred deliveries were discarded. */
  endAll(reason: StopReason | "deleted", unserved: readonly PullRequest[] = []): void {
    const { sender } = this.#core;
    const departing = new DepartingPulls(this.#core);
    for (const request of new Set([...this.#open, ...unserved])) {
      const { state, to } = request;
      if (reason === "leadership") {
        departing.add(request);
      }
      request.unsent = 0;
      this.#parked?.take(request.reply);
      this.close(request);
      if (reason === "shutdown") {
        sender.sendStatus(to, endOfRequest("409 Server Shutdown", state.batch, state.maxBytes));
      } else if (reason === "deleted") {
        sender.sendStatus(to, block("409 Consumer Deleted"));
      }
    }
    if (reason === "leadership") {
      departing.passOn(this.#takeover?.continued ?? []);
    }
  }

  stop(): void {
    this.#timer.stop();
    this.#noWaitTimer?.stop();
    this.#parked?.stop();
    this.#takeover?.clear();
    this.pin?.clear();
    if (this.position !== null) {
      this.#core.deps.reporter?.changed(this.position, true);
    }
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

  #pinIfFree(request: PullRequest): void {
    const { pin } = this;
    if (pin !== null && pin.id === "" && request.priority !== null) {
      request.pinId = pin.assign(request.priority.group);
      this.#core.deps.reporter?.changed(request, true);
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
      if (
        this.#hasLostImport(request) ||
        (now >= request.due && this.#isReconnecting(request, now))
      ) {
        this.#park(request);
        return;
      }
      if (now >= request.expiresAt) {
        this.#end(request, "408 Request Timeout");
        return;
      }
      if (now >= request.heartbeatAt) {
        if (request.noWait && request.delivered > 0) {
          // A partly served `no_wait` request is only blocked by missing acknowledgements, so it ends here.
          sender.sendStatus(request.to, status.noMessages);
          this.close(request);
          return;
        }
        if (this.#core.sendHeartbeat(request.to) === 0) {
          this.#unreachable(request);
          return;
        }
        request.postponeHeartbeat(now);
      }
      due = Math.min(due, nextCheckOf(request, now));
    });
    this.#arm(due);
  }
}

function nextCheckOf({ reply, due }: PullRequest, now: number): number {
  return hasReturnAddress(reply) ? Math.min(due, now + importCheckMillis) : due;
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
