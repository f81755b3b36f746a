// Decides when a queued pull request is parked because its client is reconnecting, where
// nats-server would drop it. `ParkedPulls` keeps the request until the client returns.

import { hasReturnAddress } from "../../../../broker/imports/return-address.ts";
import { standbySubject } from "../../../../subjects/reserved.ts";
import type { ConsumerCore } from "../../../consumer/consumer-core.ts";
import type { PullParking, WaitingPulls } from "../../../consumer/failover-hooks.ts";
import type { PullRequest } from "../../../consumer/receive/pull-request.ts";
import {
  importCheckMillis,
  maxReconnectMillis,
  minParkedMillis,
  standbyCheckMillis,
} from "../../timing.ts";
import { ParkedPulls, type ParkListener } from "./parked-pulls.ts";

export class ParkingRules implements PullParking {
  readonly #core: ConsumerCore;
  readonly #receiver: WaitingPulls;
  readonly #listener: ParkListener;
  /** Created on first use, because most consumers never park a request. */
  #parked: ParkedPulls | null = null;
  /**
   * Whether any stopping server has standby subscriptions for its reconnecting clients. It is
   * cached, because each delivery needs it.
   */
  #hasStandbys = false;
  #standbyCheckedAt = Number.NEGATIVE_INFINITY;

  constructor(core: ConsumerCore, receiver: WaitingPulls, listener: ParkListener) {
    this.#core = core;
    this.#receiver = receiver;
    this.#listener = listener;
  }

  /** A consumer parks up to `max_waiting` requests in addition to the queued ones. */
  get isFull(): boolean {
    return (this.#parked?.size ?? 0) >= this.#core.config.maxWaiting;
  }

  /**
   * Whether the client is reconnecting from a stopping server. That server would buffer deliveries,
   * but drops them if the client is late, and newer ones can overtake them.
   */
  isReconnecting({ reply }: PullRequest, now: number): boolean {
    const { accountClient } = this.#core;
    if (now - this.#standbyCheckedAt >= standbyCheckMillis) {
      this.#standbyCheckedAt = now;
      this.#hasStandbys = accountClient.hasListener(standbySubject);
    }
    return this.#hasStandbys && !this.isFull && accountClient.isOnStandby?.(reply) === true;
  }

  /**
   * A request that came through a service import is checked regularly, because its reply subject
   * disappears with its entry server.
   */
  nextCheckOf({ reply, due }: PullRequest, now: number): number {
    return hasReturnAddress(reply) ? Math.min(due, now + importCheckMillis) : due;
  }

  isDueForParking(request: PullRequest, now: number): boolean {
    return (
      this.#hasLostImport(request) || (now >= request.due && this.isReconnecting(request, now))
    );
  }

  #hasLostImport({ reply }: PullRequest): boolean {
    return (
      hasReturnAddress(reply) &&
      this.#wasServerLost &&
      !this.isFull &&
      !this.#core.accountClient.hasInterest(reply)
    );
  }

  get #wasServerLost(): boolean {
    const { deps, now } = this.#core;
    const lostAt = deps.stream.pullCluster?.serverLostAt ?? Number.NEGATIVE_INFINITY;
    return now - lostAt < maxReconnectMillis;
  }

  parkOrClose(request: PullRequest): void {
    // An inherited request is parked once, because its client may be connected to the former
    // leader, which may be stopping.
    const mayReturn = request.isInherited || this.#wasServerLost;
    request.onSubscriberMissing();
    if (mayReturn && request.phase === "queued" && !this.isFull) {
      this.park(request);
    } else {
      this.#receiver.close(request);
    }
  }

  park(request: PullRequest): void {
    this.#receiver.dequeue(request);
    this.ensureParked().add(request, minParkedMillis);
  }

  /**
   * After a reconnect, nats.js repeats its request for one message on the same reply subject, and
   * would discard a second message.
   */
  closeIfRepeatedBy({ reply, left }: PullRequest): void {
    const parked = this.#parked?.find(reply);
    const former = parked?.length === 1 ? parked[0] : undefined;
    if (left === 1 && former?.left === 1 && former.delivered === 0 && former.heartbeatMillis > 0) {
      this.#receiver.close(former);
    }
  }

  // --- the parked requests, if there are any

  ensureParked(): ParkedPulls {
    this.#parked ??= new ParkedPulls(this.#core, this.#listener);
    return this.#parked;
  }

  get all(): Iterable<PullRequest> {
    return this.#parked?.all ?? [];
  }

  get subscribedAt(): number {
    return this.#parked?.subscribedAt ?? Number.NEGATIVE_INFINITY;
  }

  remove(request: PullRequest): void {
    this.#parked?.remove(request);
  }

  removeAll(): readonly PullRequest[] {
    return this.#parked?.takeAll() ?? [];
  }

  stop(): void {
    this.#parked?.stop();
  }
}
