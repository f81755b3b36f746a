// The part of failover that each server has once, and the place to begin reading
// (docs/internals/holding.md). It connects the server's two roles: the leader of some streams
// (hold/led-streams.ts), and the entry server for its clients' messages (hold/known-stream.ts).

import type { Account } from "../../accounts/account.ts";
import type { InternalClient } from "../../broker/internal-client.ts";
import { idOf, nameOf, type StreamName } from "../stream/stream-name.ts";
import {
  type ConfiguredStream,
  type HeldStream,
  heldStreamOf,
  overlap,
} from "./hold/held-stream.ts";
import type { HoldingDeps, NoticeLink, Sender } from "./hold/holding-deps.ts";
import { Holds } from "./hold/holds.ts";
import { type KnownStream, type KnownStreamDeps, knownStreamOf } from "./hold/known-stream.ts";
import type { FailureCause } from "./hold/leader-failure.ts";
import { LeafHolds } from "./hold/leaf-holds.ts";
import { type HoldOutcome, LedStreams } from "./hold/led-streams.ts";
import { LogSearches } from "./hold/log-search.ts";
import { anyMeshLink, LostGets } from "./hold/lost-gets.ts";
import type { Notice, Scope } from "./hold/notice.ts";
import { NoticeHandler } from "./hold/notice-handler.ts";
import { type NoticeListener, Notices } from "./hold/notices.ts";
import { Rounds } from "./hold/rounds.ts";
import { OrphanedPulls } from "./pulls/orphaned-pulls.ts";
import type { ReplicaFailover } from "./replica-failover.ts";
import {
  holdSupportCheckMillis,
  maxReopenMillis,
  maxTakeoverMillis,
  minTakeoverMillis,
} from "./timing.ts";

/** A stream with a replica on this server, and the hooks that `attach` sets in it. */
export interface LocalStream extends ConfiguredStream {
  readonly isReplicated: boolean;
  readonly publishing: { isHandedOver: () => boolean };
  readonly ingest: {
    readonly isListening: boolean;
    /** Called when the stream starts or stops listening, and when its configuration changes. */
    onChanged: (() => void) | null;
    /**
     * Whether the messages from a connection are dropped, because they were meant for a former
     * leader.
     */
    isStale: ReturnType<HoldingDeps["pingRoutes"]> | null;
  };
}

export class Holding implements Disposable {
  /** The streams of all servers, by id. */
  readonly known: Map<string, KnownStream> = new Map();
  readonly orphanedPulls: OrphanedPulls;
  readonly #led: LedStreams;
  readonly #leaves: LeafHolds;
  readonly #lostGets: LostGets;
  readonly #handler: NoticeHandler;
  readonly #deps: KnownStreamDeps;
  readonly #resources: DisposableStack = new DisposableStack();

  constructor(deps: HoldingDeps) {
    const listener: NoticeListener = {
      onNotices: (scope, from, received) => this.#onNotices(scope, from, received),
      onJoined: (server) => this.#onServerJoined(server),
      onLost: (server, scope) => this.onServerLost(server, "closed", scope),
    };
    const notices = this.#resources.use(new Notices(deps, listener));
    const rounds = this.#resources.use(new Rounds(deps, notices));
    const holds = new Holds(deps);
    const logSearches = new LogSearches(deps);
    this.#deps = { ...deps, notices, rounds, holds, logSearches, known: this.known };
    this.#led = new LedStreams(this.#deps);
    this.#leaves = new LeafHolds(this.#deps);
    this.#lostGets = new LostGets(deps);
    this.orphanedPulls = new OrphanedPulls(deps, holds, (stream, pulls) =>
      this.known.get(idOf(stream))?.openPulls()?.addHandedOver(stream.name, pulls),
    );
    this.#handler = new NoticeHandler({
      ...this.#deps,
      led: this.#led,
      leaves: this.#leaves,
      onLeaderReachable: (stream) => this.orphanedPulls.onLeading(stream),
    });
    this.#resources.defer(() => this.dropAccount());
  }

  /** For a server with routes or gateways. */
  listen(systemClient: InternalClient): void {
    this.#deps.notices.listen(systemClient);
    this.#resources.use(
      this.#deps.timers.every(holdSupportCheckMillis, () => this.#led.checkSupport(), "shared"),
    );
  }

  get heldBytes(): number {
    return this.#deps.holds.bytes;
  }

  /**
   * Whether a stream of any server replies to publishes on this subject. It searches all streams.
   */
  acknowledges(account: string, subject: string): boolean {
    const wanted = { account, subjects: [subject] };
    return this.known.values().some(({ stream }) => stream.acknowledges && overlap(stream, wanted));
  }

  /** For a stopping server whose clients have left. Returns whether it has sent a status. */
  endImportedPulls(): boolean {
    let hasSent = false;
    for (const { pulls } of [...this.known.values()]) {
      if (pulls?.endImported()) {
        hasSent = true;
      }
    }
    return hasSent;
  }

  // --- for the streams of this server

  /**
   * Notifies the entry servers whenever the stream starts or stops serving here. `beforeServing`
   * runs before they release their messages. `failover` is null for a stream without a Raft group.
   */
  attach(stream: LocalStream, failover: ReplicaFailover | null, beforeServing: () => void): void {
    const { ingest, publishing } = stream;
    publishing.isHandedOver = (): boolean => this.#led.isHandedOver(nameOf(stream));
    if (failover !== null) {
      failover.entryServers = {
        suspectLeader: (onAgreed): void => this.replace("suspect", nameOf(stream), onAgreed),
        takeOver: (wasReplaced, onHeld): void => {
          if (wasReplaced || this.#hasSilentLeader(nameOf(stream))) {
            // The originals of the publishes that will be repeated may still be on the routes.
            ingest.isStale = this.#deps.pingRoutes();
          }
          this.replace("takeover", nameOf(stream), onHeld);
        },
      };
    }
    ingest.onChanged = (): void => {
      if (ingest.isListening) {
        beforeServing();
        this.#onServing(heldStreamOf(stream), failover?.isReelected ?? false);
        return;
      }
      this.#led.stopped(nameOf(stream), stream.isReplicated);
      if (failover?.uncommitted) {
        this.known.get(idOf(nameOf(stream)))?.keepUncommitted(failover.uncommitted);
      }
    };
    if (ingest.isListening) {
      ingest.onChanged();
    }
  }

  /**
   * Has the entry servers hold. Calls `onDone` when the stream has received its last message, and
   * never if it stops or resumes first.
   */
  handOver(stream: StreamName, onDone: (outcome: HoldOutcome) => void): void {
    this.#led.handOver(stream, onDone);
  }

  /** Abandons a handover. The entry servers release the held messages to this server. */
  resume(stream: StreamName): void {
    this.#led.resume(stream);
  }

  /**
   * Whether no client would notice a handover of one of the account's streams, even without the
   * help of a hub.
   */
  hidesHandovers(account: string): boolean {
    return this.#deps.isSupported() && !this.#deps.clientOf(account)?.isFedByHub;
  }

  /**
   * Whether the stream's last leader is still linked, and has not handed it over. All servers
   * notice one whose links have closed.
   */
  #hasSilentLeader(stream: StreamName): boolean {
    const known = this.known.get(idOf(stream));
    if (known === undefined || known.state === "handover") {
      return false;
    }
    const { notices } = this.#deps;
    const isLinked = notices.otherServersOf("mesh").includes(known.tenure.leader.id);
    return isLinked && notices.isSupported("takeover");
  }

  /**
   * Has the entry servers hold, so that no publish overtakes those that they will repeat. After
   * "suspect", it calls back only if none of them would lose a publish in an election. A hub cannot
   * tell that.
   */
  replace(kind: "suspect" | "takeover", stream: StreamName, onHeld: () => void): void {
    const { notices, rounds, hubLinksOf, maxRoundTripMillis } = this.#deps;
    const id = idOf(stream);
    const known = this.known.get(id);
    if (known === undefined || !this.#hasSilentLeader(stream)) {
      onHeld();
      return;
    }
    const former = known.tenure.leader.id;
    const tenure = known.tenure.number;
    const parties = notices.serversOf("mesh").filter((server) => server !== former);
    const notice = (round: number): Notice => ({ kind, id, former, tenure, round });
    const timeoutMillis = Math.min(maxTakeoverMillis, minTakeoverMillis + 2 * maxRoundTripMillis());
    if (kind === "takeover") {
      rounds.ask({ scope: "mesh", notice, parties, timeoutMillis }, onHeld);
    } else if (hubLinksOf(stream.account).length === 0) {
      rounds.ask({ scope: "mesh", notice, parties }, ({ outcome }) => {
        if (outcome === "agreed") {
          onHeld();
        }
      });
    }
  }

  /**
   * With `isReelected`, no other server can have stored what this one has received since it stepped
   * down.
   */
  #onServing(stream: HeldStream, isReelected: boolean): void {
    const strays = this.#deps.holds.get("mesh", idOf(stream))?.takeStrays() ?? [];
    if (isReelected && strays.length > 0) {
      // These gates also take the later messages of hubs and other servers, which keeps the order.
      knownStreamOf(this.#deps, stream).openHold({ isReopening: true })?.addAll(strays);
    }
    this.#led.serving(stream);
    const hold = this.#deps.holds.get("mesh", idOf(stream));
    if (hold?.isReopening) {
      hold.forward();
    }
  }

  /**
   * Holds the messages of all servers for a stream that is about to stop and to start again on this
   * server. Disposing of the result before it serves again refuses them.
   */
  reopen(local: ConfiguredStream): Disposable {
    const stream = heldStreamOf(local);
    const end = (): void => {
      const known = this.known.get(idOf(stream));
      timer[Symbol.dispose]();
      const state = this.#led.stateOf(idOf(stream));
      if (state === null || state === "reopening") {
        if (known?.hold?.isReopening) {
          known.forget();
        }
        this.#led.abandonReopening(stream);
      }
    };
    const timer = this.#deps.timers.after(maxReopenMillis, end);
    knownStreamOf(this.#deps, stream).openHold({ isReopening: true });
    this.#led.resume(stream, "reopening");
    return { [Symbol.dispose]: end };
  }

  // --- events of the server

  /** Call before the account is closed. Without an argument, it applies to all accounts. */
  dropAccount(account?: Account): void {
    for (const known of this.known.values()) {
      if (account === undefined || known.stream.account === account.name) {
        known.forget();
      }
    }
    this.#deps.holds.dropAccount(account);
  }

  #onServerJoined(server: string): void {
    this.#led.onJoined(server);
    for (const hold of this.#deps.holds.of("mesh")) {
      hold.serverJoined();
    }
  }

  /**
   * Call this when one of the routes to the server closes, before any further input is read, and
   * when the server falls silent.
   */
  onServerLost(server: string, cause: FailureCause, scope: Scope = "mesh"): void {
    this.#deps.rounds.onLost(server);
    if (scope === "mesh" && !this.#resources.disposed) {
      for (const account of new Set(this.known.values().map(({ stream }) => stream.account))) {
        this.#lostGets.linkLost(account, anyMeshLink, this.orphanedPulls.serverLostAt);
      }
      this.orphanedPulls.serverLostAt = this.#deps.clock.monotonicMillis();
      for (const known of this.known.values().filter((one) => one.isLedBy(server))) {
        known.failed(cause);
      }
    }
  }

  #onNotices(scope: Scope, from: Sender, notices: readonly Notice[]): void {
    if (!this.#resources.disposed) {
      this.#handler.handle(scope, from, notices);
    }
  }

  // --- events of leaf node links

  onLinkJoined(link: NoticeLink): void {
    if (link.takesMoves) {
      this.#deps.notices.join("domain");
    }
    if (link.isSpoke) {
      this.#led.onLinked(link);
    }
  }

  onLinkNotice(link: NoticeLink, notice: Uint8Array): void {
    if (!this.#resources.disposed) {
      this.#leaves.onLinkNotice(link, notice);
    }
  }

  onLinkClosed(link: NoticeLink): void {
    if (!this.#resources.disposed) {
      this.#leaves.onUnlinked(link);
    }
  }

  /**
   * The link to a hub begins to move to another server, or has arrived there. `streams` are the
   * account's streams on this server.
   */
  onLinkMove(link: NoticeLink, hasArrived: boolean, streams: readonly LocalStream[]): void {
    const serving = streams.filter(({ ingest }) => ingest.isListening);
    this.#led.onLinkMove(link, hasArrived, serving.map(heldStreamOf));
  }

  /** Whether a link that moves can be closed now without losing or reordering messages. */
  mayCloseLink(link: { readonly movesStreams: boolean }): boolean {
    return this.#leaves.mayClose(link);
  }

  /**
   * Repeats the unanswered direct gets that the failed link in this slot has carried since it was
   * opened.
   */
  repeatGets(account: string, slot: number, openedMillis: number): void {
    this.#lostGets.linkLost(account, slot, openedMillis);
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }
}
