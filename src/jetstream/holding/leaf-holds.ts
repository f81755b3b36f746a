// On a server of a hub, checks the notices of a leaf cluster's stream leaders and passes them on to all servers of the hub. It also has
// those servers hold a stream's messages when the link of its leader closes.

import { byteTextOf } from "../../base/byte-text.ts";
import { holdRole, leafHoldKey } from "../../base/holds.ts";
import type { PassingMessage } from "../../broker/message.ts";
import { isValidSubject } from "../../subjects/subject.ts";
import { holdKeyOf, idOf } from "../stream/stream-name.ts";
import { allPatternsOf, type HeldStream, pullPatternOf } from "./held-stream.ts";
import type { HoldingDeps } from "./holding-deps.ts";
import type { Holds } from "./holds.ts";
import { failureRound, type LeafSite, type Notice, type NoticeLink } from "./notice.ts";
import { type Notices, sendOnLink } from "./notices.ts";
import { failPublish } from "./refusals.ts";
import type { Rounds } from "./rounds.ts";

/** The subjects of all streams in leaf clusters for which a hub holds messages at once. */
const maxLeafSubjects = 20_000;
/** The memory for the streams that one leaf node announces to its hub. The hub does not hide a crash for further ones. */
const maxAnnouncedBytes = 2 * 1024 * 1024;
const overheadBytes = 64;

/** The streams that are led at the other end of one link, by their ids at the hub. */
interface Announced {
  readonly streams: Map<string, HeldStream>;
  bytes: number;
}

export class LeafHolds {
  /** The open rounds of each link. Until they end, other servers may still send messages for its streams. */
  readonly unconfirmed: WeakMap<object, Set<LeafSite>> = new WeakMap();
  readonly #byLink: WeakMap<NoticeLink, Announced> = new WeakMap();
  readonly #byId: Map<string, Announced> = new Map();
  readonly #deps: HoldingDeps;
  readonly #notices: Notices;
  readonly #rounds: Rounds;
  readonly #holds: Holds;

  constructor(deps: HoldingDeps, notices: Notices, rounds: Rounds, holds: Holds) {
    this.#deps = deps;
    this.#notices = notices;
    this.#rounds = rounds;
    this.#holds = holds;
  }

  onLinkNotice(link: NoticeLink, notice: Notice): void {
    const site = { account: link.account?.name ?? "", cluster: link.remoteCluster };
    if (notice.kind === "leaving") {
      this.#onLeaving(link, notice.stream, notice.round);
    } else if (notice.kind === "release") {
      this.#notices.send("hub", { kind: "release", id: idAtHub(site, notice.id) });
    } else if (notice.kind === "leading") {
      this.#noteLeader(link, idAtHub(site, idOf(notice.stream)), notice.stream);
    } else if (
      notice.kind === "gone" &&
      this.#byLink.get(link)?.streams.has(idAtHub(site, notice.id))
    ) {
      this.forgetLeader(idAtHub(site, notice.id));
    }
  }

  #noteLeader(link: NoticeLink, id: string, stream: HeldStream): void {
    this.forgetLeader(id);
    const announced = this.#byLink.get(link) ?? { streams: new Map(), bytes: 0 };
    if (announced.bytes + bytesOf(id, stream) <= maxAnnouncedBytes) {
      announced.streams.set(id, stream);
      announced.bytes += bytesOf(id, stream);
      this.#byLink.set(link, announced);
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

  /** If a server of the hub is late, the leaf node gets no response, so that its own round expires too. */
  #onLeaving(link: NoticeLink, stream: HeldStream, linkRound: number): void {
    const respond = (agrees: boolean): unknown =>
      sendOnLink(link, { kind: "holding", id: "", round: linkRound, agrees });
    const site = this.#siteOf(link, stream);
    if (
      site === null ||
      (link.isMoving && link.isIsolated && !this.#notices.isSupported("isolated"))
    ) {
      respond(false);
      return;
    }
    const unconfirmed = this.unconfirmed.get(link) ?? new Set();
    if (unconfirmed.size >= maxLeafSubjects) {
      respond(false);
      return;
    }
    this.unconfirmed.set(link, unconfirmed.add(site));
    this.#rounds.ask(
      { scope: "hub", notice: (round) => ({ kind: "leaving", stream, site, round }) },
      ({ outcome }) => {
        unconfirmed.delete(site);
        outcome === "agreed" && respond(true);
      },
    );
  }

  /** The servers of a hub make up for nothing, so the placeholder fails the publishes that no gate has taken. */
  onUnlinked(link: NoticeLink): void {
    for (const [name, stream] of [...(this.#byLink.get(link)?.streams ?? [])]) {
      this.forgetLeader(name);
      const site =
        link.isMoving && this.#holds.get("hub", name) ? null : this.#siteOf(link, stream);
      const client = site && this.#deps.clientOf(site.account);
      if (site !== null && client !== null) {
        const close = this.#holds.openPlaceholder(site.account, stream.subjects, {
          deliver: ({ reply }) => failPublish(client, stream, reply),
          holding: { role: holdRole.stream, key: keyAtHub(site, stream) },
        });
        const notice = (): Notice => ({ kind: "leaving", stream, site, round: failureRound });
        this.#rounds.expire(name);
        this.#rounds.ask({ scope: "hub", notice, name }, close);
      }
    }
  }

  /** Returns null if the hub does not hold. It responds in the stream's name, so a leaf node may name only subjects that it may receive. */
  #siteOf(link: NoticeLink, stream: HeldStream): LeafSite | null {
    const { account, remoteCluster: cluster, isIsolated } = link;
    const mayHold =
      account !== null &&
      cluster !== "" &&
      this.#notices.isSupported("hub") &&
      this.#holds.subjects.hub + stream.subjects.length < maxLeafSubjects &&
      allPatternsOf(stream).every(isValidSubject) &&
      stream.subjects.every((one) => link.maySendAll(one));
    const takesPulls = mayHold && link.maySendAll(pullPatternOf(stream));
    return mayHold ? { account: account.name, cluster, takesPulls, isIsolated } : null;
  }

  /** On every server of the hub. Returns the stream's id there. */
  hold(site: LeafSite, stream: HeldStream, round: number): string {
    const { account, cluster, takesPulls, isIsolated } = site;
    const skips = (message: PassingMessage): boolean => {
      // Messages from the stream's leaf cluster are already held there. Isolation keeps those of other leaf nodes from the stream.
      const link = this.#deps.leafLinkOf(message);
      return (
        link?.account?.name === account &&
        (link.remoteCluster === cluster || link.isIsolated || isIsolated)
      );
    };
    const id = idAtHub(site, idOf(stream));
    const gates = { account, stream, key: keyAtHub(site, stream), skipsPulls: !takesPulls, skips };
    const hold = this.#holds.hold(id, { scope: "hub", ...gates });
    hold?.renew();
    if (round === failureRound) {
      hold?.leaderFailed();
    }
    return id;
  }
}

function keyAtHub({ cluster }: LeafSite, stream: HeldStream): number {
  return leafHoldKey(holdKeyOf(stream), byteTextOf(cluster));
}

function idAtHub({ account, cluster }: Pick<LeafSite, "account" | "cluster">, id: string): string {
  return JSON.stringify([account, cluster, id]);
}

function bytesOf(id: string, { subjects }: HeldStream): number {
  return [id, ...subjects].reduce((sum, one) => sum + overheadBytes + 2 * one.length, 0);
}
