// Hides changes of stream leaders from clients (docs/internals/holding.md). It connects the two roles that every server has: the
// leader of some streams, and the server at which the messages of its own clients enter the cluster.

import type { Account } from "../../../accounts/account.ts";
import { unreachable } from "../../../base/assert.ts";
import { readableText } from "../../../base/byte-text.ts";
import { moveHoldKey } from "../../../base/holds.ts";
import type { InternalClient } from "../../../broker/internal-client.ts";
import { collide } from "../../../subjects/overlap.ts";
import { holdKeyOf, idOf, type StreamName } from "../../stream/stream-name.ts";
import { OrphanedPulls } from "../pulls/orphaned-pulls.ts";
import {
  holdSupportCheckMillis,
  maxReopenMillis,
  maxTakeoverMillis,
  minTakeoverMillis,
} from "../timing.ts";
import { Failovers } from "./failovers.ts";
import type { HeldStream } from "./held-stream.ts";
import type { HoldingDeps } from "./holding-deps.ts";
import { Holds } from "./holds.ts";
import { KnownStream, type KnownStreamDeps, type LossCause } from "./known-stream.ts";
import { LeafHolds } from "./leaf-holds.ts";
import { flushing, LedStreams } from "./led-streams.ts";
import { anyMeshLink, LostGets } from "./lost-gets.ts";
import type { Notice, NoticeLink, Scope, Sender } from "./notice.ts";
import { type NoticeListener, Notices } from "./notices.ts";
import { Rounds } from "./rounds.ts";

type Step = () => void;

export class Holding implements NoticeListener, Disposable {
  readonly led: LedStreams;
  /** The streams of all servers, by id. */
  readonly known: Map<string, KnownStream> = new Map();
  readonly leaves: LeafHolds;
  readonly lostGets: LostGets;
  readonly orphanedPulls: OrphanedPulls;
  readonly pingRoutes: HoldingDeps["pingRoutes"];
  readonly #deps: KnownStreamDeps;
  readonly #resources: DisposableStack = new DisposableStack();

  constructor(deps: HoldingDeps) {
    this.pingRoutes = deps.pingRoutes;
    const notices = this.#resources.use(new Notices(deps, this));
    const rounds = this.#resources.use(new Rounds(deps, notices));
    const holds = new Holds(deps);
    const failovers = new Failovers(deps);
    this.#deps = { ...deps, notices, rounds, holds, failovers, known: this.known };
    this.led = new LedStreams(this.#deps);
    this.leaves = new LeafHolds(this.#deps);
    this.lostGets = new LostGets(deps);
    this.orphanedPulls = new OrphanedPulls(deps, holds, (stream, pulls) =>
      this.known.get(idOf(stream))?.openPulls()?.addHandedOver(stream.name, pulls),
    );
    this.#resources.defer(() => this.dropAccount());
  }

  /** For a server with routes or gateways. */
  listen(systemClient: InternalClient): void {
    this.#deps.notices.listen(systemClient);
    this.#resources.use(
      this.#deps.timers.every(holdSupportCheckMillis, () => this.led.review(), "shared"),
    );
  }

  get heldBytes(): number {
    return this.#deps.holds.bytes;
  }

  /** Whether a stream of any server replies to publishes on this subject, which is byte text. It searches all streams. */
  acknowledges(account: string, subject: string): boolean {
    const wanted = { account, subjects: [readableText(subject)] };
    return this.known.values().some(({ stream }) => stream.acknowledges && overlap(stream, wanted));
  }

  /** For a stopping server whose clients have left. Returns whether it has sent a status. */
  endImportedPulls(): boolean {
    return [...this.known.values()].filter(({ pulls }) => pulls?.endImported()).length > 0;
  }

  #know(stream: HeldStream, leader: Sender = this.#deps.self(), number = 0): KnownStream {
    const id = idOf(stream);
    const known = this.known.get(id) ?? new KnownStream(this.#deps, stream, { leader, number });
    this.known.set(id, known);
    return known;
  }

  // --- for the streams of this server

  /** Whether no client would notice a handover of one of the account's streams, even without the help of a hub. */
  hidesHandovers(account: string): boolean {
    return this.#deps.isSupported() && !this.#deps.clientOf(account)?.isFedByHub;
  }

  /** Whether the stream's last leader is still linked, and has not handed it over. All servers notice one whose links have closed. */
  hasSilentLeader(stream: StreamName): boolean {
    const known = this.known.get(idOf(stream));
    const others = this.#deps.notices.serversOf("mesh").slice(0, -1);
    const isSilent = known?.isInHandover === false && others.includes(known.tenure.leader.id);
    return isSilent && this.#deps.notices.isSupported("takeover");
  }

  /**
   * Has the entry servers hold, so that no publish overtakes those that they will repeat. After "suspect", it calls back only if none of
   * them would lose a publish in an election. A hub cannot tell that.
   */
  replace(kind: "suspect" | "takeover", stream: StreamName, onHeld: () => void): void {
    const { notices, rounds, hubLinksOf, maxRoundTripMillis } = this.#deps;
    const id = idOf(stream);
    const { leader, number: tenure = 0 } = this.known.get(id)?.tenure ?? {};
    const former = leader?.id ?? "";
    const parties = notices.serversOf("mesh").filter((server) => server !== former);
    const notice = (round: number): Notice => ({ kind, id, former, tenure, round });
    const timeoutMillis = Math.min(maxTakeoverMillis, minTakeoverMillis + 2 * maxRoundTripMillis());
    if (!this.hasSilentLeader(stream)) {
      onHeld();
    } else if (kind === "takeover") {
      rounds.ask({ scope: "mesh", notice, parties, timeoutMillis }, onHeld);
    } else if (hubLinksOf(stream.account).length === 0) {
      rounds.ask({ scope: "mesh", notice, parties }, (end) => end.outcome === "agreed" && onHeld());
    }
  }

  /** See `LedStreams.serving`. With `isReelected`, no other server can have stored what this one has received since it stepped down. */
  serving(stream: HeldStream, isReelected: boolean): void {
    const strays = this.#deps.holds.get("mesh", idOf(stream))?.takeStrays() ?? [];
    if (isReelected && strays.length > 0) {
      // These gates also take the later messages of hubs and other servers, which keeps the order.
      this.#know(stream).openHold(true)?.addAll(strays);
    }
    this.led.serving(stream);
    const hold = this.#deps.holds.get("mesh", idOf(stream));
    if (hold?.isReopening) {
      hold.forward();
    }
  }

  /**
   * Holds the messages of all servers for a stream that is about to stop and to start again on this server. Disposing of the result
   * before it serves again refuses them.
   */
  reopen(stream: HeldStream): Disposable {
    const end = (): void => {
      const known = this.known.get(idOf(stream));
      timer[Symbol.dispose]();
      if ((this.led.stateOf(idOf(stream)) ?? "reopening") === "reopening") {
        if (known?.hold?.isReopening) {
          known.forget();
        }
        this.led.stopped(stream, false, true);
      }
    };
    const timer = this.#deps.timers.after(maxReopenMillis, end);
    this.#know(stream).openHold(true);
    this.led.resume(stream, "reopening");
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

  onLinkJoined(link: NoticeLink): void {
    if (link.takesMoves) {
      this.#deps.notices.join("domain");
    }
    if (link.isSpoke) {
      this.led.onLinked(link);
    }
  }

  onJoined(server: string): void {
    this.led.onJoined(server);
    for (const hold of this.#deps.holds.of("mesh")) {
      hold.serverJoined();
    }
  }

  /** Also called when one of the routes to the server closes, before any further input is read, and when the server falls silent. */
  onLost(server: string, scope: Scope = "mesh", cause: LossCause = "closed"): void {
    this.#deps.rounds.onLost(server);
    if (scope === "mesh" && !this.#resources.disposed) {
      for (const account of new Set(this.known.values().map(({ stream }) => stream.account))) {
        this.lostGets.linkLost(account, anyMeshLink, this.orphanedPulls.serverLostAt);
      }
      this.orphanedPulls.serverLostAt = this.#deps.clock.monotonicMillis();
      for (const known of this.known.values().filter((one) => one.isLedBy(server))) {
        known.failed(cause);
      }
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
    if (later.length === 0 || isLocal) {
      proceed();
    } else {
      this.#deps.flushLinks(scope === "domain" ? scope : from, proceed);
    }
  }

  /** Returns the steps that follow the flush, if any. */
  #take(scope: Scope, from: Sender, notice: Notice): Step | Step[] | null {
    const response =
      (id: string, round: number, agrees = true) =>
      (): void =>
        this.#deps.notices.send(scope, { kind: "holding", id, round, agrees }, [from.id]);
    const known = "id" in notice ? this.known.get(notice.id) : undefined;
    switch (notice.kind) {
      case "leading":
        return this.#onLeading(from, notice.stream, notice.tenure);
      case "leaving":
        return response(this.#hold(scope, from, notice), notice.round);
      case "deposed":
        if (known?.isLedBy(from.id)) {
          known.failed("replaced");
          if (from.id === this.#deps.self().id) {
            known.hold?.keepStrays();
          }
        }
        return response(notice.id, notice.round);
      case "suspect": {
        const agree = response(notice.id, notice.round);
        if (known?.isLedBy(notice.former, notice.tenure)) {
          known.suspected(agree);
        } else {
          agree();
        }
        return null;
      }
      case "takeover":
        if (known?.isLedBy(notice.former, notice.tenure)) {
          known.failed("replaced");
        }
        return response(notice.id, notice.round);
      case "asking": {
        const isShared = this.#deps.hubLinksOf(notice.account).every((link) => link.takesMoves);
        response("", notice.round, isShared && this.#deps.notices.isSupported(scope))();
        return null;
      }
      case "flushing":
        return response("", notice.round);
      case "holding":
        this.#deps.rounds.onResponse(notice, from.id, from.cluster);
        return null;
      case "release":
        // Another server of a hub may still have the former leader's link.
        this.leaves.forgetLeader(notice.id);
        return this.#release(scope, notice.id);
      case "cancel":
        return this.#release(scope, notice.id);
      case "left":
        known?.left(from.id, notice.tenure);
        return null;
      case "gone":
        // The notice of a deleted stream may arrive after that of a new stream with the same name.
        if (known?.hold ? !known.hold.isReopening : known?.isLedBy(from.id)) {
          known?.forget();
        }
        return null;
      case "wanted":
        // During the flush, a leader that was frozen learns whether it has been replaced.
        return this.led.stateOf(notice.id) && ((): void => this.led.onWanted(from.id, notice.id));
      default:
        return unreachable(notice);
    }
  }

  #onLeading(from: Sender, stream: HeldStream, tenure: number): Step[] {
    const id = idOf(stream);
    // The stream's own notice is early if it only resumes in order to be reopened.
    if (this.led.stateOf(id) === "reopening" && from.id === this.#deps.self().id) {
      return [];
    }
    const hasNewSubjects = `${this.known.get(id)?.stream.subjects}` !== `${stream.subjects}`;
    for (const { spec } of hasNewSubjects ? this.#deps.holds.of("mesh") : []) {
      // A stream can take over the subjects of another only after that one was deleted.
      const other = spec.stream;
      if (other.name !== stream.name && other.domain === stream.domain && overlap(other, stream)) {
        this.known.get(idOf(other))?.forget();
      }
    }
    const proceed = this.#know(stream, from, tenure).leading(from, stream, tenure);
    return proceed === null ? [] : [() => this.orphanedPulls.onLeading(stream), proceed];
  }

  /** Returns the stream's id in the scope. */
  #hold(scope: Scope, from: Sender, notice: Notice & { readonly kind: "leaving" }): string {
    const { stream, round, site, tenure = 0, isFar = false } = notice;
    if (site !== undefined) {
      return this.leaves.hold(site, stream, round);
    }
    const [id, key] = [idOf(stream), moveHoldKey(holdKeyOf(stream))];
    if (scope !== "mesh") {
      this.#deps.holds.hold(id, { scope, account: stream.account, stream, key, isFar })?.renew();
    } else if (this.#know(stream, from, tenure).isLedBy(from.id)) {
      this.#know(stream).openHold()?.renew();
    }
    return id;
  }

  #release(scope: Scope, id: string): Step | null {
    const { holds, notices } = this.#deps;
    const forward = holds.get(scope, id)?.prepareToForward() ?? null;
    if (scope === "domain" && forward !== null) {
      // As a round, the flush also ends if one of the many links closes.
      this.#deps.rounds.ask({ ...flushing, parties: [this.#deps.self().id] }, forward);
      return null;
    }
    if (this.#deps.rounds.expire(id)) {
      // Some servers may get this server's notice of the failure after the release.
      notices.send(scope, { kind: "cancel", id }, notices.serversOf(scope).slice(0, -1));
    }
    return forward;
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }
}

function overlap(one: HeldStream, other: Pick<HeldStream, "account" | "subjects">): boolean {
  return (
    one.account === other.account &&
    one.subjects.some((pattern) => other.subjects.some((subject) => collide(pattern, subject)))
  );
}
