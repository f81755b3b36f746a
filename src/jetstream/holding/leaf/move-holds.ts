// Holds a stream's messages while its leadership may cross a leaf node link. All servers that share the JetStream take part, and each
// holds messages from its local clients.
//
//   leader                                  every server, the leader's own included
//   wants to hand over      -- asking --->  responds whether it can hold
//                           -- leaving -->  holds, flushes its links, and responds
//   the next leader serves  -- leading -->  flushes its links, and releases
//
// The leader also flushes its links, which covers paths of two hops. Each further hop takes a round of "flushing".

import { unreachable } from "../../../base/assert.ts";
import { moveHoldKey } from "../../../base/holds.ts";
import type { InternalClient } from "../../../broker/internal-client.ts";
import { flag, number, text, variants } from "../../codec.ts";
import { holdKeyOf, idOf, type StreamName } from "../../stream/stream-name.ts";
import { type HeldStream, heldStreamCodec } from "../held-stream.ts";
import { channelOf, HoldNotices, type NoticeListener, type Sender } from "../hold-notices.ts";
import type { HoldingDeps } from "../holding-deps.ts";
import { maxConfirmMillis } from "../led-streams.ts";
import { maxHoldMillis, StreamHold } from "../stream-hold.ts";
import { lastAttemptMillis } from "./leaf-holds.ts";

/** The longest path has a leaf node link, a gateway, a route and another leaf node link. */
const farRounds = 2;

type MoveNotice =
  | { readonly kind: "asking"; readonly account: string; readonly round: number }
  | {
      readonly kind: "leaving";
      readonly stream: HeldStream;
      /** More than two clusters take part. */
      readonly isFar: boolean;
      readonly round: number;
    }
  | { readonly kind: "flushing"; readonly round: number }
  | { readonly kind: "response"; readonly round: number; readonly agrees: boolean }
  | { readonly kind: "leading"; readonly id: string };

const channel = channelOf(
  "$MIDGE.MOVEHOLD.",
  variants<MoveNotice>({
    asking: [0, { account: text(), round: number }],
    leaving: [1, { stream: heldStreamCodec, isFar: flag, round: number }],
    flushing: [2, { round: number }],
    response: [3, { round: number, agrees: flag }],
    leading: [4, { id: text() }],
  }),
);

interface Round {
  readonly awaited: Set<string>;
  /** The clusters of the servers that have responded. */
  readonly clusters: Set<string>;
  readonly timer: Disposable;
  readonly onDone: (clusters: readonly string[] | null) => void;
}

/** Each "leaving" replaces it. */
interface Held {
  readonly account: string;
  readonly hold: StreamHold;
  readonly isFar: boolean;
  timer: Disposable;
}

export class MoveHolds implements NoticeListener<MoveNotice>, Disposable {
  readonly #deps: HoldingDeps;
  readonly #meshServers: ReadonlySet<string>;
  readonly #total: { bytes: number };
  readonly #notices: HoldNotices<MoveNotice>;
  readonly #rounds: Map<number, Round> = new Map();
  readonly #held: Map<string, Held> = new Map();
  /** The streams that this server is handing over, by id. */
  readonly #leaving: Map<string, { isHeld: boolean }> = new Map();
  #lastRound = 0;

  /** `meshServers` has the ids of the other servers of the supercluster. `total` is shared by all holds of this server. */
  constructor(deps: HoldingDeps, meshServers: ReadonlySet<string>, total: { bytes: number }) {
    this.#deps = deps;
    this.#meshServers = meshServers;
    this.#total = total;
    this.#notices = new HoldNotices(deps.timers, deps.self, channel, this);
  }

  listen(systemClient: InternalClient): void {
    this.#notices.watch(systemClient);
  }

  /** A server takes part once it has a link that shares streams, or sees another server take part. */
  onJoined(): void {
    this.#notices.subscribe();
  }

  onLost(server: string): void {
    for (const [round, { awaited }] of this.#rounds) {
      if (awaited.delete(server) && awaited.size === 0) {
        this.#conclude(round, true);
      }
    }
  }

  // --- on the leader

  /** Calls `onDone` at most once, with true if the stream gets no more messages. It is not called if the stream stops first. */
  hold(stream: HeldStream, onDone: (isHeld: boolean) => void): void {
    const { isPlacedBeyond } = this.#deps;
    const id = idOf(stream);
    if (this.#notices.servers.size === 0 || !(this.#held.has(id) || isPlacedBeyond(stream))) {
      onDone(false);
      return;
    }
    const leaving = { isHeld: false };
    const finish = (isHeld: boolean): void => {
      if (this.#leaving.get(id) === leaving) {
        leaving.isHeld = isHeld;
        onDone(isHeld);
      }
    };
    this.#leaving.set(id, leaving);
    this.#ask({ kind: "asking", account: stream.account, round: ++this.#lastRound }, (clusters) => {
      if (clusters === null || isPlacedBeyond(stream, clusters)) {
        finish(false);
      } else if (this.#leaving.get(id) === leaving) {
        const isFar = clusters.length > 2;
        this.#ask({ kind: "leaving", stream, isFar, round: ++this.#lastRound }, () =>
          this.#flushAll(isFar ? farRounds : 0, () => this.#flushOwn(() => finish(true))),
        );
      }
    });
  }

  isHeld(stream: StreamName): boolean {
    return this.#leaving.get(idOf(stream))?.isHeld === true;
  }

  /** The flush follows the stream's subscription interest, which is written at the end of the turn. */
  serving(stream: StreamName): void {
    const id = idOf(stream);
    const held = this.#held.get(id);
    if (held === undefined || this.#leaving.has(id)) {
      return;
    }
    const release = (): unknown =>
      this.#held.get(id) === held && this.#notices.broadcast({ kind: "leading", id });
    this.#deps.timers.after(0, () =>
      this.#flushOwn(() => this.#flushAll(held.isFar ? farRounds : 0, release)),
    );
  }

  /** The handover has failed. */
  resume(stream: StreamName): void {
    this.stopped(stream);
    this.serving(stream);
  }

  stopped(stream: StreamName): void {
    this.#leaving.delete(idOf(stream));
  }

  #flushAll(rounds: number, onDone: () => void): void {
    const next = (): void => this.#flushAll(rounds - 1, onDone);
    rounds === 0 ? onDone() : this.#ask({ kind: "flushing", round: ++this.#lastRound }, next);
  }

  /** As a round, it also ends if a link closes. */
  #flushOwn(onDone: () => void): void {
    this.#ask({ kind: "flushing", round: ++this.#lastRound }, onDone, []);
  }

  /** `onDone` gets null if a server disagrees. One that does not respond in time is left out. */
  #ask(
    notice: MoveNotice & { readonly round: number },
    onDone: Round["onDone"],
    others: Iterable<string> = this.#notices.servers,
  ): void {
    const { self, isSilent, timers, maxRoundTripMillis } = this.#deps;
    const servers = [...others, self().id].filter((server) => !isSilent(server));
    const { round } = notice;
    const millis = maxConfirmMillis + 2 * maxRoundTripMillis();
    const timer = timers.after(millis, () => this.#conclude(round, true));
    this.#rounds.set(round, { awaited: new Set(servers), clusters: new Set(), timer, onDone });
    for (const server of servers) {
      this.#notices.send(server, notice);
    }
  }

  #onResponse(from: Sender, round: number, agrees: boolean): void {
    const open = this.#rounds.get(round);
    open?.clusters.add(from.cluster);
    if (open?.awaited.delete(from.id) && (open.awaited.size === 0 || !agrees)) {
      this.#conclude(round, agrees);
    }
  }

  #conclude(round: number, isAgreed: boolean): void {
    const open = this.#rounds.get(round);
    this.#rounds.delete(round);
    open?.timer[Symbol.dispose]();
    open?.onDone(isAgreed ? [...open.clusters] : null);
  }

  // --- on every server

  onNotices(from: Sender, notices: readonly MoveNotice[]): void {
    const { flushSharedLinks } = this.#deps;
    const respond = (round: number, agrees: boolean): void =>
      this.#notices.send(from.id, { kind: "response", round, agrees });
    for (const notice of notices) {
      switch (notice.kind) {
        case "asking":
          respond(notice.round, this.#canHold(notice.account));
          break;
        case "leaving":
          this.#hold(notice.stream, notice.isFar);
          flushSharedLinks(() => respond(notice.round, true));
          break;
        case "flushing":
          flushSharedLinks(() => respond(notice.round, true));
          break;
        case "response":
          this.#onResponse(from, notice.round, notice.agrees);
          break;
        case "leading": {
          const held = this.#held.get(notice.id);
          this.#flushOwn(() => this.#held.get(notice.id) === held && held?.hold.forward());
          break;
        }
        default:
          unreachable(notice);
      }
    }
  }

  /** An older server would deliver a released message to its subscribers again. */
  #canHold(account: string): boolean {
    const { isSupported, hubLinksOf } = this.#deps;
    return (
      isSupported() &&
      this.#meshServers.isSubsetOf(this.#notices.servers) &&
      hubLinksOf(account).every((link) => link.takesMoves)
    );
  }

  #hold(stream: HeldStream, isFar: boolean): void {
    const { clientOf, timers } = this.#deps;
    const id = idOf(stream);
    const client = clientOf(stream.account);
    if (client === null) {
      return;
    }
    const earlier = this.#held.get(id);
    earlier?.timer[Symbol.dispose]();
    const hold =
      earlier?.hold ??
      new StreamHold({
        ...this.#deps,
        client,
        // The followers continue to serve direct gets.
        stream: { ...stream, allowsDirect: false },
        key: moveHoldKey(holdKeyOf(stream)),
        isReopening: false,
        total: this.#total,
        onPullRefused: () => undefined,
        onEnded: () => this.#end(id),
      });
    const timer = timers.after(maxHoldMillis, () => {
      hold.forward();
      held.timer = timers.after(lastAttemptMillis, () => this.#end(id));
    });
    const held: Held = { account: stream.account, hold, isFar, timer };
    this.#held.set(id, held);
    hold.hold();
  }

  #end(id: string): void {
    const held = this.#held.get(id);
    this.#held.delete(id);
    held?.timer[Symbol.dispose]();
    held?.hold.abandon();
  }

  /** Call before the account is closed. */
  dropAccount(name: string, client: InternalClient): void {
    for (const [id, { account, hold }] of this.#held) {
      account === name ? this.#end(id) : hold.dropFrom(client.account);
    }
  }

  [Symbol.dispose](): void {
    this.#notices[Symbol.dispose]();
    for (const { timer } of this.#rounds.values()) {
      timer[Symbol.dispose]();
    }
    this.#rounds.clear();
    for (const id of this.#held.keys()) {
      this.#end(id);
    }
  }
}
