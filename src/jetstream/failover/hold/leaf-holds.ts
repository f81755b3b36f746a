// On a server of a hub, checks the notices of a leaf cluster's stream leaders and passes them on to
// all servers of the hub. It also has those servers hold a stream's messages when the link of its
// leader closes.

import { leafHoldKey } from "../../../base/holds.ts";
import type { PassingMessage } from "../../../broker/message.ts";
import { isValidSubject } from "../../../subjects/subject.ts";
import { decode } from "../../codec.ts";
import { holdKeyOf, idOf } from "../../stream/stream-name.ts";
import { ackPatternsOf, type HeldStream, pullPatternOf } from "./held-stream.ts";
import type { NoticeLink } from "./holding-deps.ts";
import { failureRound, type LeafSite, type Notice } from "./notice.ts";
import { linkFormat } from "./notice-formats.ts";
import { sendOnLink } from "./notices.ts";
import type { RoleDeps } from "./rounds.ts";

/** The subjects of all streams in leaf clusters for which a hub holds messages at once. */
const maxLeafSubjects = 20_000;
/**
 * The memory for the streams that one leaf node announces to its hub. The hub does not hide a crash
 * for further ones.
 */
const maxAnnouncedBytes = 2 * 1024 * 1024;
const overheadBytes = 64;

/** What a hub knows of one link. */
interface Announced {
  /** The streams that are led at the other end, by their ids at the hub. */
  readonly streams: Map<string, HeldStream>;
  bytes: number;
  /** Until these rounds end, other servers may still send messages for those streams. */
  rounds: number;
}

export class LeafHolds {
  readonly #byLink: WeakMap<object, Announced> = new WeakMap();
  readonly #byId: Map<string, Announced> = new Map();
  readonly #deps: RoleDeps;

  constructor(deps: RoleDeps) {
    this.#deps = deps;
  }

  /** A notice that is malformed, or meant for the other end of a link, is ignored. */
  onLinkNotice(link: NoticeLink, bytes: Uint8Array): void {
    const notice = decode(linkFormat, bytes);
    const site = { account: link.account?.name ?? "", cluster: link.remoteCluster };
    const announced = this.#byLink.getOrInsert(link, { streams: new Map(), bytes: 0, rounds: 0 });
    if (notice?.kind === "holding") {
      this.#deps.rounds.onResponse(notice, link);
    } else if (notice === null || link.isSpoke) {
      return;
    } else if (notice.kind === "leaving") {
      this.#onLeaving(link, announced, notice.stream, notice.round);
    } else if (notice.kind === "release") {
      this.#deps.notices.send("hub", { kind: "release", id: idAtHub(site, notice.id) });
    } else if (notice.kind === "leading") {
      this.#noteLeader(announced, idAtHub(site, idOf(notice.stream)), notice.stream);
    } else if (notice.kind === "gone" && announced.streams.has(idAtHub(site, notice.id))) {
      this.forgetLeader(idAtHub(site, notice.id));
    }
  }

  /**
   * Whether a moving link may be closed. If the leaf node has streams, all servers must have
   * confirmed that they hold those streams' messages. Otherwise this server must have forwarded all
   * held messages, so that later ones cannot overtake them.
   */
  mayClose(link: { readonly movesStreams: boolean }): boolean {
    if (link.movesStreams) {
      return (this.#byLink.get(link)?.rounds ?? 0) === 0;
    }
    return this.#deps.holds.bytes === 0;
  }

  #noteLeader(announced: Announced, id: string, stream: HeldStream): void {
    this.forgetLeader(id);
    if (announced.bytes + bytesOf(id, stream) <= maxAnnouncedBytes) {
      announced.streams.set(id, stream);
      announced.bytes += bytesOf(id, stream);
      this.#byId.set(id, announced);
    }
  }

  forgetLeader(id: string): void {
    const announced = this.#byId.get(id);
    const stream = announced?.streams.get(id);
    if (announced !== undefined && stream !== undefined) {
      announced.streams.delete(id);
      announced.bytes -= bytesOf(id, stream);
      this.#byId.delete(id);
    }
  }

  /**
   * If a server of the hub is late, the leaf node gets no response, so that its own round expires
   * too.
   */
  #onLeaving(link: NoticeLink, announced: Announced, stream: HeldStream, linkRound: number): void {
    const respond = (agrees: boolean): unknown =>
      sendOnLink(link, { kind: "holding", id: "", round: linkRound, agrees });
    const held = this.#holdFor(link, stream);
    const isUnsafe =
      link.isMoving && link.isIsolated && !this.#deps.notices.isSupported("isolated");
    if (held === null || isUnsafe || announced.rounds >= maxLeafSubjects) {
      respond(false);
      return;
    }
    announced.rounds++;
    this.#deps.rounds.ask(
      { scope: "hub", notice: (round) => ({ kind: "leaving", ...held, round }) },
      ({ outcome }) => {
        announced.rounds--;
        if (outcome === "agreed") {
          respond(true);
        }
      },
    );
  }

  /** This server keeps the streams' subscription interest until the others hold. */
  onUnlinked(link: NoticeLink): void {
    for (const [name, stream] of [...(this.#byLink.get(link)?.streams ?? [])]) {
      this.forgetLeader(name);
      if (link.isMoving && this.#deps.holds.get("hub", name) !== null) {
        // The leaf node has announced the move, and the hub holds already.
        continue;
      }
      const held = this.#holdFor(link, stream);
      if (held !== null) {
        const notice = (): Notice => ({ kind: "leaving", ...held, round: failureRound });
        const onHeld = (): void => this.#deps.holds.get("hub", name)?.stopTakingStrayPublishes();
        this.#deps.rounds.expire(name);
        this.#deps.rounds.ask({ scope: "hub", notice, name }, onHeld);
        this.#deps.holds.get("hub", name)?.keepStrays();
      }
    }
  }

  /**
   * Returns null if the hub does not hold. It responds in the stream's name, so it holds only the
   * subjects that the leaf node may receive.
   */
  #holdFor(link: NoticeLink, stream: HeldStream): { stream: HeldStream; site: LeafSite } | null {
    const { account, remoteCluster: cluster, isIsolated } = link;
    const mayHold =
      account !== null &&
      cluster !== "" &&
      this.#deps.notices.isSupported("hub") &&
      this.#deps.holds.subjects.hub + stream.subjects.length < maxLeafSubjects &&
      [...stream.subjects, ...ackPatternsOf(stream), pullPatternOf(stream)].every(isValidSubject);
    if (!mayHold) {
      return null;
    }
    const subjects = stream.subjects.filter((one) => link.maySendAll(one));
    const takesPulls = link.maySendAll(pullPatternOf(stream));
    const site = { account: account.name, cluster, takesPulls, isIsolated };
    return { stream: { ...stream, subjects }, site };
  }

  /** On every server of the hub. Returns the stream's id there. */
  hold(site: LeafSite, stream: HeldStream, round: number): string {
    const { account, cluster, takesPulls, isIsolated } = site;
    const skips = (message: PassingMessage): boolean => {
      // Messages from the stream's leaf cluster are already held there. Isolation keeps those of
      // other leaf nodes from the stream.
      const link = this.#deps.leafLinkOf(message);
      return (
        link?.account?.name === account &&
        (link.remoteCluster === cluster || link.isIsolated || isIsolated)
      );
    };
    const id = idAtHub(site, idOf(stream));
    const key = leafHoldKey(holdKeyOf(stream), cluster);
    const gates = { account, stream, key, skipsPulls: !takesPulls, skips };
    const hold = this.#deps.holds.hold(id, { scope: "hub", ...gates });
    hold?.renew();
    if (round === failureRound) {
      hold?.leaderFailed();
    }
    return id;
  }
}

function idAtHub({ account, cluster }: Pick<LeafSite, "account" | "cluster">, id: string): string {
  return JSON.stringify([account, cluster, id]);
}

function bytesOf(id: string, { subjects }: HeldStream): number {
  return [id, ...subjects].reduce((sum, one) => sum + overheadBytes + 2 * one.length, 0);
}
