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
import { Rounds } from "./rounds.ts";
import { TimedHolds } from "./timed-holds.ts";

/** The longest path has a leaf node link, a gateway, a route and another leaf node link. */
const farRounds = 2;

type Request =
  | { readonly kind: "asking"; readonly account: string }
  | {
      readonly kind: "leaving";
      readonly stream: HeldStream;
      /** More than two clusters take part. */
      readonly isFar: boolean;
    }
  | { readonly kind: "flushing" };

type MoveNotice =
  | (Request & { readonly round: number })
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

export class MoveHolds implements NoticeListener<MoveNotice>, Disposable {
  readonly #deps: HoldingDeps;
  readonly #meshServers: ReadonlySet<string>;
  readonly #notices: HoldNotices<MoveNotice>;
  readonly #rounds: Rounds<string>;
  readonly #holds: TimedHolds<{ readonly isFar: boolean }>;
  /** The streams that this server is handing over, by id. */
  readonly #leaving: Map<string, { isHeld: boolean }> = new Map();

  /** `meshServers` has the ids of the other servers of the supercluster. `total` is shared by all holds of this server. */
  constructor(deps: HoldingDeps, meshServers: ReadonlySet<string>, total: { bytes: number }) {
    this.#deps = deps;
    this.#meshServers = meshServers;
    this.#rounds = new Rounds(deps.timers);
    this.#holds = new TimedHolds(deps, total);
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
    this.#rounds.onLost(server);
  }

  // --- on the leader

  /** Calls `onDone` at most once, with true if the stream gets no more messages. It is not called if the stream stops first. */
  hold(stream: HeldStream, onDone: (isHeld: boolean) => void): void {
    const { isPlacedBeyond } = this.#deps;
    const id = idOf(stream);
    if (this.#notices.servers.size === 0 || !(this.#holds.causeOf(id) || isPlacedBeyond(stream))) {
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
    this.#ask({ kind: "asking", account: stream.account }, (clusters) => {
      if (clusters === null || isPlacedBeyond(stream, clusters)) {
        finish(false);
      } else if (this.#leaving.get(id) === leaving) {
        const isFar = clusters.length > 2;
        this.#ask({ kind: "leaving", stream, isFar }, () =>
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
    const held = this.#holds.causeOf(id);
    if (held === undefined || this.#leaving.has(id)) {
      return;
    }
    const release = (): unknown =>
      this.#holds.causeOf(id) === held && this.#notices.broadcast({ kind: "leading", id });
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
    rounds === 0 ? onDone() : this.#ask({ kind: "flushing" }, next);
  }

  /** As a round, it also ends if a link closes. */
  #flushOwn(onDone: () => void): void {
    this.#ask({ kind: "flushing" }, onDone, []);
  }

  /** `onDone` gets null if a server disagrees. One that does not respond in time is left out. */
  #ask(
    request: Request,
    onDone: (clusters: readonly string[] | null) => void,
    others: Iterable<string> = this.#notices.servers,
  ): void {
    const { self, isSilent, maxRoundTripMillis } = this.#deps;
    const servers = [...others, self().id].filter((server) => !isSilent(server));
    const millis = maxConfirmMillis + 2 * maxRoundTripMillis();
    const round = this.#rounds.begin(servers, millis, (outcome, clusters) =>
      onDone(outcome === "refused" ? null : clusters),
    );
    for (const server of servers) {
      this.#notices.send(server, { ...request, round });
    }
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
          this.#rounds.onResponse(notice.round, from.id, notice.agrees, from.cluster);
          break;
        case "leading": {
          const held = this.#holds.causeOf(notice.id);
          this.#flushOwn(() => this.#holds.forward(notice.id, held));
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
    const key = moveHoldKey(holdKeyOf(stream));
    this.#holds.hold(idOf(stream), { account: stream.account, stream, key }, { isFar });
  }

  /** Call before the account is closed. */
  dropAccount(name: string, client: InternalClient): void {
    this.#holds.dropAccount(name, client);
  }

  [Symbol.dispose](): void {
    this.#notices[Symbol.dispose]();
    this.#rounds[Symbol.dispose]();
    this.#holds[Symbol.dispose]();
  }
}
