// Follows the leaders of one stream on an entry server, and holds the stream's messages while it
// has none. The next leader first gets what a failed one has lost, and then the held messages. The
// quoted events are a leader's notices: it is "leading", is "leaving" in a handover, or has "left"
// after replying to everything.
//
//    +---------- "leaving" ---------> handover ---+
//    |                                   |        |  "leading", and that
//   led                     `failed`     v        |  leader's subscription
//    ^ +----------------------------> failed -----+  interest has arrived
//    |                                            v
//    +---------------------------------------- `#recover`

import { assert } from "../../../base/assert.ts";
import type { Gradual } from "../../../base/gradual.ts";
import { observed } from "../../../base/holds.ts";
import type { InternalClient } from "../../../broker/internal-client.ts";
import type { KeptMessage, PassingMessage } from "../../../broker/message.ts";
import { holdKeyOf, idOf } from "../../stream/stream-name.ts";
import { type LostPublishes, ownPublishes, repeatNone } from "../publishes/lost-publishes.ts";
import type { UncommittedPublish } from "../publishes/repeated-publish.ts";
import { ForwardedPulls } from "../pulls/forwarded-pulls.ts";
import { repeatedAck } from "../pulls/repeated-ack.ts";
import {
  lateResponseMillis,
  leaderQueryMillis,
  maxHoldMillis,
  maxLeaderlessMillis,
  metaLagMillis,
  recentlyHeardMillis,
  repeatWindowMillis,
} from "../timing.ts";
import { type HeldStream, haveSameSubjects, pullPatternOf } from "./held-stream.ts";
import type { Sender } from "./holding-deps.ts";
import { type FailureCause, LeaderFailure, type Tenure } from "./leader-failure.ts";
import { type LogSearches, recentLogBytes, type SearchResult } from "./log-search.ts";
import { Recovery } from "./recovery.ts";
import type { RoleDeps } from "./rounds.ts";
import type { StreamHold } from "./stream-hold.ts";

/**
 * - "led": messages go straight to the leader.
 * - "handover": messages are held, and none are lost.
 * - "failed": the leader may have lost messages. New ones are held, unless a successor was the
 *   first sign of the failure.
 */
export type KnownState = "led" | "handover" | "failed";

/**
 * With "succeeded", the next leader has announced itself during a hold, which is no sign of a
 * failure in itself.
 */
type LeaderLoss = FailureCause | "succeeded";

export interface KnownStreamDeps extends RoleDeps {
  readonly logSearches: LogSearches;
  /** By stream id. A stream removes itself when it is forgotten. */
  readonly known: Map<string, KnownStream>;
}

export class KnownStream {
  stream: HeldStream;
  /**
   * The tenure of the last leader that has announced itself, even if that leader has failed since.
   */
  tenure: Tenure;
  /** The pull requests that this server has forwarded to the leader. Created with the first one. */
  pulls: ForwardedPulls | null = null;
  readonly #id: string;
  readonly #deps: KnownStreamDeps;
  /**
   * Kept because the former leader's "left" notice may arrive after the next leader's "leading".
   */
  #previousTenure: Tenure | null = null;
  /** The position in the traffic log from which requests went to the present leader. */
  #logFrom: number;
  /** Set from a leader's failure until its pull requests are resumed. */
  #failure: LeaderFailure | null = null;
  #recovery: Recovery = new Recovery();
  /** The subscriptions that observe the forwarded pull requests and publishes. */
  #observers: DisposableStack | null = null;

  constructor(deps: KnownStreamDeps, stream: HeldStream, leader: Sender, tenureNumber: number) {
    this.#deps = deps;
    this.#id = idOf(stream);
    this.stream = stream;
    this.tenure = { leader, number: tenureNumber, hasEndedCleanly: false };
    this.#logFrom = this.#client?.logPosition ?? 0;
  }

  /** The state is derived, because a hold ends by itself when it has forwarded its last message. */
  get state(): KnownState {
    if (this.#failure !== null && !this.#failure.tenure.hasEndedCleanly) {
      return "failed";
    }
    return this.hold === null ? "led" : "handover";
  }

  get hold(): StreamHold | null {
    return this.#deps.holds.get("mesh", this.#id);
  }

  isLedBy(server: string, tenureNumber: number = this.tenure.number): boolean {
    return isTenureOf(this.tenure, server, tenureNumber);
  }

  /** Null if this server does not have the stream's account. */
  get #client(): InternalClient | null {
    return this.#deps.clientOf(this.stream.account);
  }

  get #isLedHere(): boolean {
    return this.isLedBy(this.#deps.self().id);
  }

  get #isLeaderRemote(): boolean {
    return this.tenure.leader.cluster !== this.#deps.self().cluster;
  }

  get #isForgotten(): boolean {
    return this.#deps.known.get(this.#id) !== this;
  }

  // --- events

  /**
   * Handles the notice "leading". Returns a function to call when that leader's subscription
   * interest has arrived, or null if nothing waits for a leader.
   */
  leading(leader: Sender, stream: HeldStream, tenureNumber: number): (() => void) | null {
    if (this.hold === null && isTenureOf(this.#previousTenure, leader.id, tenureNumber)) {
      // A leader that was frozen does not know of its successor yet.
      return null;
    }
    if (leader.id !== this.#deps.self().id) {
      this.#yieldToOtherServer();
    }
    if (!this.isLedBy(leader.id, tenureNumber)) {
      this.#loseLeader(this.hold === null ? "replaced" : "succeeded");
      this.hold?.extend();
      this.#previousTenure = this.tenure;
      this.tenure = { leader, number: tenureNumber, hasEndedCleanly: false };
    }
    if (!haveSameSubjects(this.stream, stream)) {
      this.#stopObserving();
    }
    this.stream = stream;
    this.#updateObservers();
    if (this.hold === null && this.#failure === null) {
      return null;
    }
    const recovery = this.#recovery;
    return () => this.#startRecovery(recovery);
  }

  #yieldToOtherServer(): void {
    if (this.hold?.isReopening) {
      // The new leader has its own copy of some of the held messages.
      this.hold.abandon({ mayBeStored: true });
    } else if (this.#isLedHere && this.hold === null) {
      // This server is about to step down, and no later publish may overtake its uncommitted ones.
      this.openHold();
    }
  }

  /** Handles the notice "left". */
  left(server: string, tenureNumber: number): void {
    if (this.isLedBy(server, tenureNumber)) {
      this.tenure.hasEndedCleanly = true;
      this.hold?.renew();
    } else if (isTenureOf(this.#previousTenure, server, tenureNumber)) {
      this.#previousTenure.hasEndedCleanly = true;
    }
  }

  /**
   * The present leader has failed. One failure is often reported several times, with different
   * causes.
   */
  failed(cause: FailureCause): void {
    this.openHold()?.leaderFailed();
    this.#loseLeader(cause);
  }

  /**
   * Handles a follower's notice "suspect". Calls `onAgreed` only if this server could repeat all
   * its publishes to a successor.
   */
  suspected(onAgreed: () => void): void {
    if (this.#deps.hasHeard(this.tenure.leader.id, recentlyHeardMillis)) {
      // The leader is alive, and the follower was cut off.
      return;
    }
    this.failed("silent");
    const failure = this.#failure;
    if (failure === null) {
      onAgreed();
      return;
    }
    failure.whenSearched(() => {
      if (failure.arePublishesRepeatable) {
        onAgreed();
      }
    });
  }

  /**
   * This server has stepped down with uncommitted publishes of its own clients, which it will
   * repeat to its successor.
   */
  keepUncommitted(publishes: Iterable<UncommittedPublish>): void {
    if (this.hold?.isHolding && this.#failure === null && !this.#recovery.is("running")) {
      // No pull requests are lost, so the tenure counts as having ended cleanly.
      const tenure = { leader: this.#deps.self(), number: 0, hasEndedCleanly: true };
      this.#failure = new LeaderFailure(this.#deps, tenure, "closed", this.#isLeaderRemote);
      this.#failure.finishSearch({ publishes: ownPublishes(publishes), areRepeatable: true });
    }
  }

  /** The stream was deleted or is out of reach. Its held messages are refused. */
  forget(): void {
    this.#deps.known.delete(this.#id);
    this.#cancelRecovery();
    this.#endFailure();
    assert(this.#observers === null, "a forgotten stream observes no requests");
    this.hold?.abandon();
    this.pulls?.clear();
  }

  // --- while a leader serves

  openPulls(): ForwardedPulls | null {
    if (this.pulls === null) {
      const client = this.#client;
      this.pulls = client === null ? null : new ForwardedPulls(client, this.#deps);
    }
    return this.pulls;
  }

  /**
   * Forwarded requests are observed while another server leads the stream, or a failed one may
   * still respond.
   */
  #updateObservers(): void {
    if (this.#isForgotten || (this.#isLedHere && this.#failure === null)) {
      this.#stopObserving();
    } else if (this.#observers === null && this.#client !== null) {
      const client = this.#client;
      const onPull = (pull: PassingMessage): void =>
        this.openPulls()?.add(pull, this.#isLeaderRemote);
      this.#observers = client.observe([pullPatternOf(this.stream)], observed.entered, onPull);
      this.#observers.use(client.observe(this.stream.subjects, observed.samples));
    }
  }

  #stopObserving(): void {
    this.#observers?.dispose();
    this.#observers = null;
  }

  // --- while there is no leader

  /**
   * Begins or continues to hold. Returns null if a server without holds prevents that, or if this
   * server does not have the account.
   */
  openHold({ isReopening = false }: { readonly isReopening?: boolean } = {}): StreamHold | null {
    const { stream } = this;
    this.#cancelRecovery();
    if (this.hold === null && !isReopening && !this.#deps.isSupported()) {
      return null;
    }
    return this.#deps.holds.hold(this.#id, {
      scope: "mesh",
      account: stream.account,
      stream,
      key: holdKeyOf(stream),
      isReopening,
      onPullRefused: (request) => this.openPulls()?.addRefused(request),
      onTick: (leaderlessMillis) => this.#onHoldTick(leaderlessMillis),
    });
  }

  #onHoldTick(leaderlessMillis: number): void {
    const mayExist = this.#mayExist(leaderlessMillis);
    if (leaderlessMillis >= maxHoldMillis) {
      this.#giveUp(this.#failure?.takePublishes() ?? null);
    }
    if (!(mayExist && this.#deps.isSupported())) {
      this.forget();
    } else if (leaderlessMillis % leaderQueryMillis === 0) {
      this.#deps.notices.send("mesh", { kind: "wanted", id: this.#id });
    }
  }

  #mayExist(leaderlessMillis: number): boolean {
    if (leaderlessMillis < metaLagMillis) {
      return true;
    }
    const exists = this.#deps.exists(this.stream, this.tenure.leader);
    return exists ?? leaderlessMillis < maxLeaderlessMillis;
  }

  /**
   * Searches the traffic log for the requests that have gone to the present leader since the last
   * search.
   */
  #loseLeader(loss: LeaderLoss): void {
    const { stream, tenure, hold } = this;
    const until = this.#client?.logPosition ?? 0;
    const from = Math.max(this.#logFrom, loss === "closed" ? until - recentLogBytes : 0);
    this.#logFrom = until;
    this.#cancelRecovery();
    if (this.#isLedHere) {
      // The log has only the copies that went to plain subscribers. The stream has answered its own
      // clients.
      return;
    }
    const failure = this.#recordFailure(loss);
    this.#deps.logSearches.add({
      stream,
      from,
      until,
      noticedMillis: failure?.noticedMillis ?? this.#deps.clock.monotonicMillis(),
      isObsolete: () => tenure.hasEndedCleanly || this.#isForgotten,
      repeatAck: (ack, sentMillis) => this.#repeatAck(ack, sentMillis),
      onDone: (result) => this.#onSearched(result, failure, hold),
    });
  }

  /** Returns null unless a new failure begins. */
  #recordFailure(loss: LeaderLoss): LeaderFailure | null {
    if (this.state === "failed") {
      this.#failure?.prolong(loss === "silent");
      return null;
    }
    if (loss === "succeeded") {
      return null;
    }
    this.#failure = new LeaderFailure(this.#deps, this.tenure, loss, this.#isLeaderRemote);
    return this.#failure;
  }

  #repeatAck(ack: KeptMessage, sentMillis: number): void {
    if (this.hold === null) {
      const ageMillis = this.#deps.clock.monotonicMillis() - sentMillis;
      this.#client?.release(repeatedAck(ack, ageMillis), holdKeyOf(this.stream), false);
    } else {
      this.hold.repeatAck(ack, sentMillis);
    }
  }

  /**
   * Lost publishes are kept only if one hold has lasted since the failure. Otherwise later
   * publishes have overtaken them.
   */
  #onSearched(
    result: SearchResult,
    failure: LeaderFailure | null,
    holdAtStart: StreamHold | null,
  ): void {
    const wasHeldThroughout = holdAtStart !== null && holdAtStart === this.hold;
    if (wasHeldThroughout && failure !== null && failure === this.#failure) {
      failure.finishSearch(result);
    } else {
      this.#giveUp(result.publishes);
      failure?.finishSearch({ ...result, publishes: null });
    }
  }

  /** The publishers get no response, except for the errors that `failPublish` sends. */
  #giveUp(publishes: LostPublishes | null): void {
    const client = this.#client;
    if (publishes !== null && client !== null) {
      this.#deps.later(0, publishes(this.#deps, client, repeatNone), client);
    }
  }

  // --- when there is a leader again

  /** The stream waits for a leader again, whose notice starts the next recovery. */
  #cancelRecovery(): void {
    this.#recovery.enter("cancelled");
    this.#recovery = new Recovery();
  }

  #startRecovery(recovery: Recovery): void {
    if (recovery.is("cancelled") || recovery.is("running")) {
      return;
    }
    assert(recovery === this.#recovery, "every recovery but the latest is cancelled");
    const failure = this.#failure;
    failure?.noteNextLeader(this.#deps.clock.monotonicMillis());
    if (failure?.isSearching) {
      failure.whenSearched(() => this.#startRecovery(recovery));
      return;
    }
    recovery.enter("running");
    const client = this.#client;
    if (client !== null) {
      const delayMillis = this.#expectsLateResponses ? lateResponseMillis : 0;
      this.#deps.later(delayMillis, this.#recover(client, recovery), client);
    }
  }

  /**
   * A gateway may end at the former leader, which has only now passed the requests on to its
   * successor.
   */
  get #expectsLateResponses(): boolean {
    const failure = this.#failure;
    if (failure === null || !this.#isLeaderRemote) {
      return false;
    }
    return failure.hasPublishes || (this.pulls !== null && failure.cause !== "closed");
  }

  /**
   * Acknowledgements go before pull requests, which would otherwise get the same messages again.
   */
  *#recover(client: InternalClient, recovery: Recovery): Gradual<void> {
    const failure = this.#failure;
    if (recovery.is("running") && failure !== null) {
      yield* this.#queueLostPublishes(client, failure);
    }
    if (recovery.is("running") && this.hold !== null) {
      yield* this.hold.forwardAcks();
    }
    if (recovery.is("running")) {
      yield* this.#resumePulls(failure);
    }
    if (recovery.is("running")) {
      recovery.enter("done");
      this.hold?.forward();
    }
  }

  /**
   * Puts the lost publishes before the held ones. The originals may still arrive on an old link, so
   * they are repeated only to another server, and only on the links that existed when they were
   * sent.
   */
  *#queueLostPublishes(client: InternalClient, failure: LeaderFailure): Gradual<void> {
    const { notices, linkedSince, maxRoundTripMillis } = this.#deps;
    const { leader } = this.tenure;
    const publishes = failure.takePublishes();
    const isOtherServer = leader.id !== failure.tenure.leader.id;
    const linkedMillis = linkedSince(leader);
    // A server that leads again gets the originals, unless a link to it has closed.
    const getsOriginals = !isOtherServer && linkedMillis < failure.noticedMillis;
    if (publishes === null || getsOriginals) {
      return;
    }
    const mayRepeat = isOtherServer && !this.hold?.isReopening && notices.isSupported("takeover");
    const oldestMillis = failure.noticedMillis - repeatWindowMillis(maxRoundTripMillis());
    const sinceMillis = mayRepeat ? Math.max(linkedMillis, oldestMillis) : repeatNone;
    const repeats = yield* publishes(this.#deps, client, sinceMillis);
    if (this.#failure === failure) {
      this.hold?.repeatPublishes(repeats, leader.id);
    }
  }

  *#resumePulls(failure: LeaderFailure | null): Gradual<void> {
    const lostIn = failure?.mayHaveLostPulls(this.tenure) ? failure : null;
    this.#endFailure();
    if (this.pulls !== null) {
      yield* this.pulls.resume(holdKeyOf(this.stream), lostIn, this.#isLeaderRemote);
      // The fabric counts only deliveries from other servers.
      if (this.#isLedHere) {
        this.pulls.clear();
      }
    }
  }

  #endFailure(): void {
    this.#giveUp(this.#failure?.takePublishes() ?? null);
    this.#failure = null;
    this.#updateObservers();
  }
}

/**
 * Begins to follow the stream if it is not known yet. Only then do `leader` and `tenureNumber`
 * apply.
 */
export function knownStreamOf(
  deps: KnownStreamDeps,
  stream: HeldStream,
  leader: Sender = deps.self(),
  tenureNumber = 0,
): KnownStream {
  const id = idOf(stream);
  const known = deps.known.get(id) ?? new KnownStream(deps, stream, leader, tenureNumber);
  deps.known.set(id, known);
  return known;
}

function isTenureOf(tenure: Tenure | null, server: string, number: number): tenure is Tenure {
  return tenure?.leader.id === server && tenure.number === number;
}
