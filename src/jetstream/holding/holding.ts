// Hides changes of stream leaders from clients (docs/internals/holding.md). It connects the two roles that every server has: the
// leader of some streams, and the server at which the messages of its own clients enter the cluster.

import type { Account } from "../../accounts/account.ts";
import { unreachable } from "../../base/assert.ts";
import { moveHoldKey } from "../../base/holds.ts";
import type { InternalClient } from "../../broker/internal-client.ts";
import { holdKeyOf, idOf, type StreamName } from "../stream/stream-name.ts";
import type { HeldStream } from "./held-stream.ts";
import type { HoldingDeps } from "./holding-deps.ts";
import { Holds } from "./holds.ts";
import { KnownStreams, type LossCause } from "./known-streams.ts";
import { LeafHolds } from "./leaf-holds.ts";
import { flushing, LedStreams } from "./led-streams.ts";
import { LostGets } from "./lost-gets.ts";
import { failureRound, type Notice, type NoticeLink, type Scope, type Sender } from "./notice.ts";
import { type NoticeListener, Notices } from "./notices.ts";
import { OrphanedPulls } from "./orphaned-pulls.ts";
import { Rounds } from "./rounds.ts";

const reviewMillis = 1000;
/** How long the messages are held for a stream that is reopened to scale it, which may have to copy its messages first. */
const maxReopenMillis = 30_000;
/** A new leader waits this long and two round trips for the entry servers to hold, but at most `maxTakeoverMillis`. */
const takeoverMillis = 300;
const maxTakeoverMillis = 500;

type Step = () => void;

export class Holding implements NoticeListener, Disposable {
  readonly led: LedStreams;
  readonly known: KnownStreams;
  readonly leaves: LeafHolds;
  readonly lostGets: LostGets;
  readonly orphanedPulls: OrphanedPulls;
  readonly pingRoutes: HoldingDeps["pingRoutes"];
  readonly #deps: HoldingDeps;
  readonly #notices: Notices;
  readonly #rounds: Rounds;
  readonly #holds: Holds;
  /** The ids of the streams that this server is reopening, with the timer of each. */
  readonly #reopening: Map<string, Disposable> = new Map();
  readonly #resources: DisposableStack = new DisposableStack();

  constructor(deps: HoldingDeps) {
    this.#deps = deps;
    this.pingRoutes = deps.pingRoutes;
    this.#notices = this.#resources.use(new Notices(deps, this));
    this.#rounds = this.#resources.use(new Rounds(deps, this.#notices));
    this.#holds = this.#resources.use(new Holds(deps));
    this.led = new LedStreams(deps, this.#notices, this.#rounds, this.#holds);
    this.leaves = new LeafHolds(deps, this.#notices, this.#rounds, this.#holds);
    this.known = this.#resources.use(new KnownStreams(deps, this.#notices, this.#holds));
    this.lostGets = this.#resources.use(new LostGets(deps));
    this.orphanedPulls = this.#resources.use(
      new OrphanedPulls(deps, this.#holds, this.known.handedOver.bind(this.known)),
    );
  }

  /** For a server with routes or gateways. */
  listen(systemClient: InternalClient): void {
    this.#notices.listen(systemClient);
    this.#resources.use(this.#deps.timers.every(reviewMillis, () => this.led.review()));
  }

  get heldBytes(): number {
    return this.#holds.bytes;
  }

  // --- for the streams of this server

  /** Whether no client would notice a handover of one of the account's streams, even without the help of a hub. */
  hidesHandovers(account: string): boolean {
    return this.#deps.isSupported() && !this.#deps.isFedByHub(account);
  }

  /** On a new leader before it serves: has the entry servers hold, so that no publish overtakes those that they will repeat. */
  takeOver(stream: StreamName, onHeld: () => void): void {
    const id = idOf(stream);
    const ended = this.known.failedTenure(id);
    const servers = this.#notices.serversOf("mesh");
    // All servers notice one whose links have closed.
    if (
      ended === null ||
      !servers.slice(0, -1).includes(ended.former) ||
      !this.#notices.isSupported("takeover")
    ) {
      onHeld();
      return;
    }
    const parties = servers.filter((server) => server !== ended.former);
    const notice = (round: number): Notice => ({ kind: "takeover", id, ...ended, round });
    const timeoutMillis = Math.min(
      maxTakeoverMillis,
      takeoverMillis + 2 * this.#deps.maxRoundTripMillis(),
    );
    this.#rounds.ask({ scope: "mesh", notice, parties, timeoutMillis }, onHeld);
  }

  /** See `LedStreams.serving`. With `isReelected`, no other server can have stored what this one has received since it stepped down. */
  serving(stream: HeldStream, isReelected: boolean): void {
    const strays = this.#holds.get("mesh", idOf(stream))?.takeStrays() ?? [];
    if (isReelected && strays.length > 0) {
      // These gates also take the later messages of hubs and other servers, which keeps the order.
      this.known.reopening(stream);
      this.#holds.get("mesh", idOf(stream))?.addAll(strays);
    }
    this.led.serving(stream);
    this.#reopening.delete(idOf(stream));
    this.known.reopened(idOf(stream), true);
  }

  /** See `LedStreams.stopped`. */
  stopped(stream: StreamName, hasSuccessor: boolean): void {
    if (!this.#reopening.has(idOf(stream))) {
      this.led.stopped(stream, hasSuccessor);
    }
  }

  /**
   * Holds the messages of all servers for a stream that is about to stop and to start again on this server. Disposing of the result
   * before it serves again refuses them.
   */
  reopen(stream: HeldStream): Disposable {
    const id = idOf(stream);
    const end = (): void => {
      timer[Symbol.dispose]();
      if (this.#reopening.get(id) === timer) {
        this.#reopening.delete(id);
        this.known.reopened(id, false);
        this.led.stopped(stream, false);
      }
    };
    const timer = this.#deps.timers.after(maxReopenMillis, end);
    this.#reopening.set(id, timer);
    this.known.reopening(stream);
    this.led.resume(stream, "reopening");
    return { [Symbol.dispose]: end };
  }

  // --- events of the server

  /** Call before the account is closed. */
  dropAccount(account: Account): void {
    this.known.dropAccount(account.name);
    this.#holds.dropAccount(account);
  }

  onLinkJoined(link: NoticeLink): void {
    if (link.takesMoves) {
      this.#notices.join("domain");
    }
    if (link.isSpoke) {
      this.led.onLinked(link);
    }
  }

  onJoined(server: string): void {
    this.led.onJoined(server);
    this.known.serverJoined();
  }

  /** Also called when one of the routes to the server closes, before any further input is read, and when the server falls silent. */
  onLost(server: string, scope: Scope = "mesh", cause: LossCause = "closed"): void {
    this.#rounds.onLost(server);
    if (scope === "mesh" && !this.#resources.disposed) {
      this.orphanedPulls.serverLostAt = this.#deps.clock.monotonicMillis();
      this.lostGets.serverLost(this.known.loggedAccounts);
      this.known.lost(server, cause);
    }
  }

  /** Notices travel on other connections than the streams' messages and interest, so some take effect only after a flush of those. */
  onNotices(scope: Scope, from: Sender, notices: readonly Notice[]): void {
    if (this.#resources.disposed) {
      return;
    }
    const later = notices.flatMap((notice) => this.#take(scope, from, notice) ?? []);
    const proceed = (): void => {
      for (const step of later) {
        step();
      }
    };
    const isLocal = scope !== "domain" && from.id === this.#deps.self().id;
    later.length === 0 || isLocal
      ? proceed()
      : this.#deps.flushLinks(scope === "domain" ? scope : from, proceed);
  }

  /** Returns the steps that follow the flush, if any. */
  #take(scope: Scope, from: Sender, notice: Notice): Step | Step[] | null {
    const response =
      (id: string, round: number, agrees = true) =>
      (): void =>
        this.#notices.send(scope, { kind: "holding", id, round, agrees }, [from.id]);
    switch (notice.kind) {
      case "leading":
        return this.#onLeading(from, notice.stream, notice.tenure);
      case "leaving":
        return response(this.#hold(scope, from, notice), notice.round);
      case "deposed":
        this.known.deposed(from, notice.id);
        return response(notice.id, notice.round);
      case "takeover":
        this.known.takenOver(notice.id, notice.former, notice.tenure);
        return response(notice.id, notice.round);
      case "asking": {
        const isShared = this.#deps.hubLinksOf(notice.account).every((link) => link.takesMoves);
        response("", notice.round, isShared && this.#notices.isSupported(scope))();
        return null;
      }
      case "flushing":
        return response("", notice.round);
      case "holding": {
        const { id, round, agrees } = notice;
        this.#rounds.onResponse(round === failureRound ? id : round, from.id, agrees, from.cluster);
        return null;
      }
      case "release":
        // Another server of a hub may still have the former leader's link.
        this.leaves.forgetLeader(notice.id);
        return this.#release(scope, notice.id);
      case "cancel":
        return this.#release(scope, notice.id);
      case "left":
        this.known.left(from, notice.id, notice.tenure);
        return null;
      case "gone":
        this.known.gone(from, notice.id);
        return null;
      case "wanted":
        // During the flush, a leader that was frozen learns whether it has been replaced.
        return this.led.has(notice.id) ? (): void => this.led.onWanted(from.id, notice.id) : null;
      default:
        return unreachable(notice);
    }
  }

  #onLeading(from: Sender, stream: HeldStream, tenure: number): Step[] {
    // The stream's own notice is early if it only resumes in order to be reopened.
    const isEarly = this.#reopening.has(idOf(stream)) && from.id === this.#deps.self().id;
    const proceed = isEarly ? null : this.known.leading(from, stream, tenure);
    return proceed === null ? [] : [() => this.orphanedPulls.onLeading(stream), proceed];
  }

  /** Returns the stream's id in the scope. */
  #hold(scope: Scope, from: Sender, notice: Notice & { readonly kind: "leaving" }): string {
    const { stream, round, site, tenure = 0, isFar = false } = notice;
    if (site !== undefined) {
      return this.leaves.hold(site, stream, round);
    }
    const [id, key] = [idOf(stream), moveHoldKey(holdKeyOf(stream))];
    scope === "mesh"
      ? this.known.leaving(from, stream, tenure)
      : this.#holds.hold(id, { scope, account: stream.account, stream, key, isFar })?.renew();
    return id;
  }

  #release(scope: Scope, id: string): Step | null {
    const forward = this.#holds.get(scope, id)?.prepareToForward() ?? null;
    if (scope === "domain" && forward !== null) {
      // As a round, the flush also ends if one of the many links closes.
      this.#rounds.ask({ ...flushing, parties: [this.#deps.self().id] }, forward);
      return null;
    }
    if (this.#rounds.expire(id)) {
      // Some servers may get this server's notice of the failure after the release.
      this.#notices.send(
        scope,
        { kind: "cancel", id },
        this.#notices.serversOf(scope).slice(0, -1),
      );
    }
    return forward;
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }
}
