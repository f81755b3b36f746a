// Hides changes of stream leaders from clients (docs/internals/holding.md). It connects the two roles that every server has: the
// leader of some streams, and the server at which the messages of its own clients enter the cluster.

import { unreachable } from "../../base/assert.ts";
import type { InternalClient } from "../../broker/internal-client.ts";
import { decode } from "../codec.ts";
import { idOf, type StreamName } from "../stream/stream-name.ts";
import type { HeldStream } from "./held-stream.ts";
import {
  HoldNotices,
  meshChannel,
  type Notice,
  type NoticeListener,
  type Sender,
} from "./hold-notices.ts";
import type { HoldingDeps } from "./holding-deps.ts";
import { KnownStreams } from "./known-streams.ts";
import { HubRequests } from "./leaf/hub-requests.ts";
import { LeafHolds } from "./leaf/leaf-holds.ts";
import { linkNoticeCodec, type NoticeLink } from "./leaf/link-notices.ts";
import { LinkedPulls } from "./leaf/linked-pulls.ts";
import { MoveHolds } from "./leaf/move-holds.ts";
import { LedStreams } from "./led-streams.ts";
import { LostGets } from "./lost-gets.ts";

const reviewMillis = 1000;
/** How long the messages are held for a stream that is reopened to scale it, which may have to copy its messages first. */
const maxReopenMillis = 30_000;

export class Holding implements NoticeListener, Disposable {
  readonly linkedPulls: LinkedPulls;
  readonly #deps: HoldingDeps;
  readonly #notices: HoldNotices;
  readonly #led: LedStreams;
  readonly #known: KnownStreams;
  readonly #lostGets: LostGets;
  readonly #hubs: HubRequests;
  readonly #leaves: LeafHolds;
  readonly #moves: MoveHolds;
  readonly #total = { bytes: 0 };
  /** The ids of the streams that this server is reopening, with the timer of each. */
  readonly #reopening: Map<string, Disposable> = new Map();
  readonly #resources: DisposableStack = new DisposableStack();

  constructor(deps: HoldingDeps) {
    this.#deps = deps;
    this.#notices = this.#resources.use(new HoldNotices(deps.timers, deps.self, meshChannel, this));
    this.#led = new LedStreams(deps, this.#notices);
    this.#resources.defer(() => this.#led.dropPlaceholders());
    this.#known = this.#resources.use(new KnownStreams(deps, this.#notices, this.#total));
    this.#lostGets = this.#resources.use(new LostGets(deps));
    this.linkedPulls = this.#resources.use(new LinkedPulls(deps));
    this.#moves = this.#resources.use(new MoveHolds(deps, this.#notices.servers, this.#total));
    this.#hubs = new HubRequests(deps);
    this.#leaves = this.#resources.use(new LeafHolds(deps, this.#notices.servers, this.#total));
  }

  /** For a server with routes or gateways. */
  listen(systemClient: InternalClient): void {
    this.linkedPulls.listen(systemClient);
    this.#leaves.listen(systemClient);
    this.#moves.listen(systemClient);
    this.#notices.watch(systemClient);
    this.#notices.subscribe();
    this.#resources.use(this.#deps.timers.every(reviewMillis, () => this.#led.review()));
  }

  get heldBytes(): number {
    return this.#total.bytes;
  }

  /** Whether a stream of any server replies to publishes on this subject, which is byte text. It searches all streams. */
  acknowledges(account: string, subject: string): boolean {
    return this.#known.acknowledges(account, subject);
  }

  // --- for the streams of this server

  /** Whether no client would notice a handover of one of the account's streams, even without the help of a hub. */
  hidesHandovers(account: string): boolean {
    return this.#deps.isSupported() && !this.#deps.isFedByHub(account);
  }

  #holdAtHubs(stream: HeldStream, onDone: (isHidden: boolean) => void): void {
    const { isFedByHub, exists } = this.#deps;
    if (isFedByHub(stream.account) && this.#leaves.isSupported && exists(stream) !== false) {
      this.#hubs.hold(stream, onDone);
    } else {
      onDone(this.hidesHandovers(stream.account));
    }
  }

  /** See `LedStreams.serving`. */
  serving(stream: HeldStream): void {
    this.#led.serving(stream);
    this.#hubs.serving(stream);
    this.#moves.serving(stream);
    if (this.#reopening.delete(idOf(stream))) {
      this.#known.reopened(idOf(stream), true);
    }
  }

  /** See `LedStreams.stopped`. */
  stopped(stream: StreamName, hasSuccessor: boolean): void {
    this.#hubs.stopped(stream);
    if (!this.#reopening.has(idOf(stream))) {
      this.#moves.isHeld(stream)
        ? this.#led.moved(stream)
        : this.#led.stopped(stream, hasSuccessor);
    }
    this.#moves.stopped(stream);
  }

  /** Calls back at most once, possibly at once. With `isLate`, a server has not confirmed in time. */
  handOver(
    stream: HeldStream,
    onDone: (result: { isHeld: boolean; isHidden: boolean; isLate: boolean }) => void,
  ): void {
    const inMesh = (isHidden: boolean): unknown =>
      this.#led.handOver(stream, (isLate) => onDone({ isHeld: true, isHidden, isLate })) ||
      onDone({ isHeld: false, isHidden: false, isLate: false });
    this.#moves.hold(stream, (isHeld) =>
      isHeld
        ? this.#deps.timers.after(
            0,
            () => this.#moves.isHeld(stream) && onDone({ isHeld, isHidden: true, isLate: false }),
          )
        : this.#holdAtHubs(stream, inMesh),
    );
  }

  resume(stream: StreamName): void {
    this.#hubs.resume(stream);
    this.#moves.resume(stream);
    this.#led.resume(stream);
  }

  /**
   * Holds the messages of all servers for a stream that is about to stop and to start again on this server. Disposing of the result
   * before it serves again refuses them.
   */
  reopen(stream: HeldStream): Disposable {
    const id = idOf(stream);
    const resources = new DisposableStack();
    const timer = resources.use(
      this.#deps.timers.after(maxReopenMillis, () => resources.dispose()),
    );
    this.#reopening.set(id, timer);
    this.#known.reopening(stream);
    this.#led.resume(stream);
    resources.defer(() => {
      if (this.#reopening.get(id) === timer) {
        this.#reopening.delete(id);
        this.#known.reopened(id, false);
        this.#led.stopped(stream, false);
      }
    });
    return resources;
  }

  // --- events of the server

  /** Call before the account is closed. */
  dropAccount(name: string, client: InternalClient): void {
    this.#led.dropPlaceholders();
    this.#known.dropAccount(name, client);
    this.linkedPulls.dropAccount(name);
    this.#leaves.dropAccount(name, client);
    this.#moves.dropAccount(name, client);
  }

  /** A notice that is malformed, or meant for the other end of a link, is ignored. */
  onLinkNotice(link: NoticeLink, bytes: Uint8Array): void {
    const notice = this.#resources.disposed ? null : decode(linkNoticeCodec, bytes);
    if (notice?.kind === "holding") {
      this.#hubs.onHolding(link, notice.round, notice.isHeld);
    } else if (notice?.kind === "leaving" && !link.isSpoke) {
      this.#leaves.onLeaving(link, notice.stream, notice.round);
    } else if (notice?.kind === "leading" && !link.isSpoke) {
      this.#leaves.onLeading(link, notice.id);
    } else if (notice?.kind === "serving" && !link.isSpoke) {
      this.#leaves.onServing(link, notice.stream);
    } else if (notice?.kind === "stopped" && !link.isSpoke) {
      this.#leaves.onStopped(link, notice.id);
    }
  }

  onLinkJoined(link: NoticeLink): void {
    if (link.takesMoves) {
      this.#moves.onJoined();
    }
    if (link.isSpoke) {
      this.#hubs.onLinked(link);
    }
  }

  /** See `HubRequests.onLinkMove`. */
  onLinkMove(link: NoticeLink, hasArrived: boolean, streams: readonly HeldStream[]): void {
    this.#hubs.onLinkMove(link, hasArrived, streams);
  }

  /**
   * Whether a moving link may be closed. If the leaf node has streams, all servers must have confirmed that they hold those streams'
   * messages. Otherwise this server must have forwarded all held messages, so that later ones cannot overtake them.
   */
  mayClose(link: { readonly movesStreams: boolean }): boolean {
    return link.movesStreams ? !this.#leaves.awaitsConfirmation(link) : this.heldBytes === 0;
  }

  /** Call in the turn in which the link's subscription interest ends. */
  onLinkLeft(link: NoticeLink): void {
    if (!this.#resources.disposed) {
      this.#leaves.onUnlinked(link);
    }
  }

  /** See `LostGets.linkLost`. */
  onGetsLost(account: string, link: number, from: number): void {
    if (!this.#resources.disposed) {
      this.#lostGets.linkLost(account, link, from);
    }
  }

  onJoined(server: string): void {
    this.#led.onJoined(server);
    this.#known.serverJoined();
  }

  /** Also called when one of the routes to the server closes, before any further input is read, and when the server falls silent. */
  onLost(server: string): void {
    if (!this.#resources.disposed) {
      this.#led.onLost(server);
      this.#lostGets.serverLost(this.#known.loggedAccounts);
      this.#known.lost(server);
    }
  }

  /** Notices travel on other connections than the streams' messages and interest, so some take effect only after a flush of those. */
  onNotices(from: Sender, notices: readonly Notice[]): void {
    if (this.#resources.disposed) {
      return;
    }
    const later = notices.flatMap((notice) => this.#take(from, notice) ?? []);
    const proceed = (): void => {
      for (const step of later) {
        step();
      }
    };
    if (later.length > 0) {
      from.id === this.#deps.self().id ? proceed() : this.#deps.flushLinks(from, proceed);
    }
  }

  #take(from: Sender, notice: Notice): (() => void) | null {
    switch (notice.kind) {
      case "leading":
        this.linkedPulls.leading(from.id, idOf(notice.stream));
        // The stream's own notice is early if it only resumes in order to be reopened.
        return this.#reopening.has(idOf(notice.stream)) && from.id === this.#deps.self().id
          ? null
          : this.#known.leading(from, notice.stream, notice.tenure);
      case "leaving":
        this.#known.leaving(from, notice.stream, notice.tenure);
        return () =>
          this.#notices.send(from.id, {
            kind: "holding",
            id: idOf(notice.stream),
            round: notice.round,
          });
      case "deposed":
        this.#known.deposed(from, notice.id);
        return () =>
          this.#notices.send(from.id, { kind: "holding", id: notice.id, round: notice.round });
      case "holding":
        this.#led.onHolding(
          from.id,
          from.cluster !== this.#deps.self().cluster,
          notice.id,
          notice.round,
        );
        return null;
      case "left":
        this.linkedPulls.left(from.id, notice.id);
        this.#known.left(from, notice.id, notice.tenure);
        return null;
      case "gone":
        this.linkedPulls.left(from.id, notice.id);
        this.#known.gone(from, notice.id);
        return null;
      case "wanted":
        this.#led.onWanted(from.id, notice.id);
        return null;
      default:
        return unreachable(notice);
    }
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }
}
