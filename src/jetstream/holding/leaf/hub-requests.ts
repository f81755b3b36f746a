// On a server of a leaf cluster, asks the hubs to hold and to release the messages of the streams that it leads (link-notices.ts).

import { encode } from "../../codec.ts";
import { idOf, type StreamName } from "../../stream/stream-name.ts";
import type { HeldStream } from "../held-stream.ts";
import type { HoldingDeps } from "../holding-deps.ts";
import { type LinkNotice, linkNoticeCodec, type NoticeLink } from "./link-notices.ts";
import { Rounds } from "./rounds.ts";

/** A leader in a leaf cluster waits this long for its hubs to confirm that they hold a stream's messages. */
const maxHubConfirmMillis = 1000;
const recheckMillis = 20;
/** When a link moves, the hub waits for the confirmations itself. No handover has this round. */
const linkMoveRound = 2 ** 40;

export class HubRequests {
  readonly #deps: HoldingDeps;
  readonly #rounds: Rounds<NoticeLink>;
  /** The ids of the streams that this server is handing over. */
  readonly #leaving: Set<string> = new Set();
  readonly #served: Map<string, HeldStream> = new Map();

  constructor(deps: HoldingDeps) {
    this.#deps = deps;
    this.#rounds = new Rounds(deps.timers);
  }

  /** Calls `onDone` once, with true if no more messages will arrive from any hub. */
  hold(stream: HeldStream, onDone: (isHeld: boolean) => void): void {
    const links = this.#deps.hubLinksOf(stream.account);
    const round = this.#rounds.begin(
      links,
      maxHubConfirmMillis,
      (outcome) => this.#leaving.has(idOf(stream)) && onDone(outcome === "agreed"),
    );
    const notice = encode(linkNoticeCodec, { kind: "leaving", stream, round });
    this.#leaving.add(idOf(stream));
    if (links.length === 0) {
      this.#rounds.end(round, "agreed");
    } else if (!links.every((link) => link.sendNotice(notice))) {
      this.#rounds.end(round, "refused");
    }
  }

  onHolding(link: NoticeLink, round: number, isHeld: boolean): void {
    this.#rounds.onResponse(round, link, isHeld);
  }

  serving(stream: HeldStream): void {
    this.#served.set(idOf(stream), stream);
    for (const link of this.#deps.hubLinksOf(stream.account)) {
      this.#announce(link, idOf(stream));
    }
  }

  /** The handover has failed. */
  resume(name: StreamName): void {
    const stream = this.#served.get(idOf(name));
    this.#leaving.delete(idOf(name));
    if (stream !== undefined) {
      this.serving(stream);
    }
  }

  stopped(stream: StreamName): void {
    const id = idOf(stream);
    this.#leaving.delete(id);
    for (const link of this.#served.delete(id) ? this.#deps.hubLinksOf(stream.account) : []) {
      link.sendNotice(encode(linkNoticeCodec, { kind: "stopped", id }));
    }
  }

  onLinked(link: NoticeLink): void {
    for (const [id, { account }] of this.#served) {
      if (account === link.account?.name) {
        this.#announce(link, id);
      }
    }
  }

  /** The hub holds the messages of these streams from the end of the old link until the next one is ready. */
  onLinkMove(link: NoticeLink, hasArrived: boolean, streams: readonly HeldStream[]): void {
    for (const stream of streams.filter((one) => !this.#leaving.has(idOf(one)))) {
      const notice: LinkNotice = hasArrived
        ? { kind: "leading", id: idOf(stream) }
        : { kind: "leaving", stream, round: linkMoveRound };
      link.sendNotice(encode(linkNoticeCodec, notice));
    }
  }

  /** The notices follow the stream's subscription interest, which is written at the end of the turn, or over many turns on a new link. */
  #announce(link: NoticeLink, id: string, delayMillis = 0): void {
    const { timers, routedServers, isSupported } = this.#deps;
    timers.after(delayMillis, () => {
      const stream = this.#served.get(id);
      if (stream !== undefined && link.isSendingInterest) {
        this.#announce(link, id, recheckMillis);
      } else if (stream !== undefined && !this.#leaving.has(id)) {
        link.sendNotice(encode(linkNoticeCodec, { kind: "leading", id }));
        // A single server has no successor, and an older one would not end the hold.
        if (routedServers().length > 0 && isSupported()) {
          link.sendNotice(encode(linkNoticeCodec, { kind: "serving", stream }));
        }
      }
    });
  }
}
