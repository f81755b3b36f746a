// Connects one pull consumer to failover. It records where each request came from, passes inherited
// and resumed requests to the takeover, and sends the open ones on when the leadership ends.

import type { PassingMessage } from "../../../../broker/message.ts";
import type { ConsumerCore } from "../../../consumer/consumer-core.ts";
import type { Arrival, PullFailover, WaitingPulls } from "../../../consumer/failover-hooks.ts";
import { nextSubject } from "../../../consumer/receive/next-handler.ts";
import type { PullRequest } from "../../../consumer/receive/pull-request.ts";
import type { PullSpec } from "../../../consumer/receive/pull-spec.ts";
import { isShortLived } from "../../../consumer/state/consumer-store.ts";
import {
  type Inheritance,
  mayBeReplaced,
  noEntry,
  type ReceiverState,
  type Reportable,
  statesOf,
} from "../../../stream/receiver-state.ts";
import { endedReplyOf, lastDeliveryOf } from "../leader-notices.ts";
import { isOfHub, type Resumption, resumptionOf } from "../resumed-pull.ts";
import { DepartingPulls } from "./departing-pulls.ts";
import { InboxRequests } from "./inbox-requests.ts";
import { OrderedPosition } from "./ordered-position.ts";
import type { ParkListener, ParkOutcome } from "./parked-pulls.ts";
import { ParkingRules } from "./parking-rules.ts";
import { PullTakeover } from "./pull-takeover.ts";

export class LeaderPulls implements PullFailover, ParkListener {
  readonly parking: ParkingRules;
  readonly #core: ConsumerCore;
  readonly #receiver: WaitingPulls;
  /** Null unless this is an ordered consumer of a replicated stream. */
  readonly #position: OrderedPosition | null;
  /**
   * `#inboxes` and `#takeover` are created on first use, because most consumers of a standalone
   * server never need them.
   */
  #inboxes: InboxRequests | null = null;
  #takeover: PullTakeover | null = null;

  constructor(core: ConsumerCore, receiver: WaitingPulls) {
    this.#core = core;
    this.#receiver = receiver;
    this.parking = new ParkingRules(core, receiver, this);
    this.#position =
      core.deps.reporter && isShortLived(core.config) ? new OrderedPosition(core) : null;
  }

  // --- the life of a request

  onArrived(
    request: PullRequest,
    wanted: PullSpec,
    message: PassingMessage,
    entry: string,
  ): Arrival {
    const { reporter } = this.#core.deps;
    const resumption =
      message.headerLength > 0 ? resumptionOf(message.headers, this.#core.now) : null;
    if (reporter !== undefined) {
      if (mayBeReplaced(reporter)) {
        request.pausedSince = reporter.pausedSince();
      }
      if (this.#wouldEntryServerResume(message, entry, resumption)) {
        request.relyOnEntryServer();
      }
    }
    return resumption === null ? "new" : this.#resume(request, wanted, resumption);
  }

  /** Whether an entry server would send the request to the next leader if this one failed. */
  #wouldEntryServerResume(
    message: PassingMessage,
    entry: string,
    resumption: Resumption | null,
  ): boolean {
    // A former leader keeps no tally, and an entry server drops that of a client which has moved.
    const isRemembered =
      resumption === null || (resumption.source === "entry" && resumption.tally?.hasMoved !== true);
    const isForwarded = entry !== noEntry && isRemembered;
    if (!mayBeReplaced(this.#core.deps.reporter)) {
      return isForwarded && !isOfHub(message);
    }
    // No tally counts a hub's request, but its sender repeats it if it has waited for a paused
    // leader. After a pause, this server may also have routed a request to its successor, and is
    // then the entry server itself.
    return isForwarded || this.#hasSuccessor;
  }

  get #hasSuccessor(): boolean {
    const { accountClient, deps } = this.#core;
    const ways = accountClient.locateInbox?.(nextSubject(deps.stream.name, deps.name)) ?? [];
    return ways.includes("route") || ways.includes("gateway");
  }

  #resume(request: PullRequest, wanted: PullSpec, resumption: Resumption): Arrival {
    const takeover = this.#ensureTakeover();
    if (takeover.isOutdated(request.reply, resumption)) {
      return "dropped";
    }
    // The replaced requests are removed first, so that they do not count towards `max_waiting`.
    takeover.replaceOlder(request, resumption);
    if (!this.#receiver.admit(request, wanted, this.#core.now)) {
      return "dropped";
    }
    // The requests of a dead host can stay parked for minutes, and must not displace those that are
    // served at once.
    if (this.parking.isFull && takeover.wouldPark(request.reply, resumption)) {
      this.#receiver.rejectAsFull(request);
      return "dropped";
    }
    takeover.resume(request, resumption);
    return "resumed";
  }

  onAdmitted(request: PullRequest, message: PassingMessage, entry: string): void {
    this.parking.closeIfRepeatedBy(request);
    if (this.#core.deps.stream.pullCluster) {
      // No tally counts a hub's request.
      this.#ensureInboxes().add(request, isOfHub(message) ? noEntry : entry);
    }
  }

  /**
   * The sender of a request that crossed a leaf node link forgets it at the next PONG
   * (../unconfirmed-pulls.ts), so the followers need it first.
   */
  onFirstAttempt(request: PullRequest, message: PassingMessage): void {
    const { accountClient, deps } = this.#core;
    if (deps.reporter === undefined || !request.hasState) {
      return;
    }
    const source = accountClient.sourceOf?.(message);
    if (source === "leafnode" || source === "hub" || isOfHub(message)) {
      deps.reporter.reportBefore(request, message.origin);
    }
  }

  onServed(request: PullRequest): void {
    // An entry server would send the next leader the last delivery itself.
    if (this.#position !== null && request.backup === "replicas") {
      this.#core.deps.reporter?.changed(this.#position, true);
    }
  }

  onUnparked(request: PullRequest, outcome: ParkOutcome): void {
    if (outcome === "abandoned") {
      // The client may be connected to a former leader that is still cut off, whose requests are
      // then not outdated.
      this.#takeover?.continued.forget(request.reply);
    } else {
      this.#takeover?.onContinued(request.reply);
    }
    if (outcome === "reachable") {
      // The client may have returned on another server, which has no tally of this request.
      request.relyOnReplicas();
      this.#receiver.enqueue(request);
      this.#core.owner.wantPump();
    } else {
      this.#receiver.close(request);
    }
  }

  // --- continuing from the previous leader

  inherit({ states, settleMillis }: Inheritance): void {
    const takeover = this.#createTakeover(settleMillis);
    this.#takeover = takeover;
    for (const state of states) {
      if (state.kind === "pull") {
        takeover.inherit(state);
      } else if (state.kind === "continued") {
        takeover.continued.inherit(state);
      } else if (state.kind === "pin") {
        // Requests that only renew the pin are not reported.
        this.#receiver.pin?.take(
          settleMillis === 0 ? state : { ...state, lastSeenAt: this.#core.now },
        );
      } else if (state.kind === "delivery") {
        this.#position?.advanceTo(state);
      }
    }
  }

  onNotice(headers: Uint8Array): void {
    const { deps, now } = this.#core;
    const ended = endedReplyOf(headers);
    if (ended !== null) {
      this.#ensureTakeover().onEndedByEntry(ended);
    }
    const delivery = lastDeliveryOf(headers, deps.name, now);
    if (delivery !== null) {
      this.#position?.advanceTo(delivery);
    }
  }

  onReset(millis: number): void {
    if (this.#position !== null) {
      this.#position.resetAt = millis;
    }
  }

  #ensureInboxes(): InboxRequests {
    this.#inboxes ??= new InboxRequests(this.#core.deps);
    return this.#inboxes;
  }

  /** A consumer that has inherited nothing has no copies to settle. */
  #ensureTakeover(): PullTakeover {
    this.#takeover ??= this.#createTakeover(0);
    return this.#takeover;
  }

  #createTakeover(settleMillis: number): PullTakeover {
    return new PullTakeover({
      core: this.#core,
      receiver: this.#receiver,
      parked: () => this.parking.ensureParked(),
      inboxes: () => this.#ensureInboxes(),
      settleMillis,
    });
  }

  // --- preparing for the next leader

  get #open(): readonly PullRequest[] {
    return [...this.#receiver.queued, ...this.parking.all];
  }

  get reportables(): readonly Reportable[] {
    const continued = this.#takeover?.continued.reportables ?? [];
    return [this.#receiver.pin, this.#position, ...continued, ...this.#open].filter(
      (one) => one !== null,
    );
  }

  passOn(requests: Iterable<PullRequest>): void {
    const departing = new DepartingPulls(this.#core);
    for (const request of requests) {
      departing.add(request);
      request.unsent = 0;
      this.#receiver.close(request);
    }
    departing.passOn();
  }

  detach(): readonly ReceiverState[] {
    // This instance still sends its deferred deliveries, so its successor must not send them.
    for (const request of this.#open) {
      request.unsent = 0;
      request.unsentBytes = 0;
    }
    // Terms begin again in the next Raft group.
    this.#takeover?.continued.clear();
    return statesOf(this.reportables);
  }

  stop(): void {
    this.parking.stop();
    this.#takeover?.continued.clear();
    if (this.#position !== null) {
      this.#core.deps.reporter?.changed(this.#position, true);
    }
  }
}
