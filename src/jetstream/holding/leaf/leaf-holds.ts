// On the servers of a hub, holds the messages for a stream in a leaf cluster during a change of its leader. The server that has
// the link passes the notices (link-notices.ts) on to the others. It also has them hold when the leader's link closes.

import { unreachable } from "../../../base/assert.ts";
import { byteTextOf } from "../../../base/byte-text.ts";
import { leafHoldKey } from "../../../base/holds.ts";
import type { InternalClient } from "../../../broker/internal-client.ts";
import type { PassingMessage } from "../../../broker/message.ts";
import { isValidSubject } from "../../../subjects/subject.ts";
import { decode, encode, flag, number, record, text, variants } from "../../codec.ts";
import { holdKeyOf, idOf } from "../../stream/stream-name.ts";
import { ackPatternsOf, type HeldStream, heldStreamCodec, pullPatternOf } from "../held-stream.ts";
import { type Sender, senderCodec } from "../hold-notices.ts";
import type { HoldingDeps } from "../holding-deps.ts";
import { openRefusingPlaceholder } from "../placeholder.ts";
import { LeafLeaders } from "./leaf-leaders.ts";
import { linkNoticeCodec, type NoticeLink } from "./link-notices.ts";
import { TimedHolds } from "./timed-holds.ts";

/** Followed by a server id. Servers of older releases do not subscribe. */
const prefix = "$MIDGE.LEAFHOLD.";
/** Takes the place of `prefix` in an order for an isolated leaf node. Releases up to 1.2.1 do not subscribe. */
const isolatedPrefix = "$MIDGE.LEAFHOLD.ISOLATED.";
/** The subjects of all streams in leaf clusters for which a hub holds messages at once. */
const maxLeafSubjects = 20_000;
/** The round of a hold that no leader has asked for. */
const failureRound = 0;

interface Order {
  readonly kind: "hold";
  /** The hub's name for the stream's account. */
  readonly account: string;
  readonly cluster: string;
  readonly stream: HeldStream;
  readonly takesPulls: boolean;
  readonly round: number;
}

type Message =
  | Order
  | { readonly kind: "holding"; readonly id: string; readonly round: number }
  | { readonly kind: "release"; readonly id: string }
  /** Like "release", from a server that does not have the leader's link. */
  | { readonly kind: "cancel"; readonly id: string };

const codec = record<{ readonly from: Sender; readonly message: Message }>({
  from: senderCodec,
  message: variants<Message>({
    hold: [
      0,
      {
        account: text(),
        cluster: text(),
        stream: heldStreamCodec,
        takesPulls: flag,
        round: number,
      },
    ],
    holding: [1, { id: text(), round: number }],
    release: [2, { id: text() }],
    cancel: [3, { id: text() }],
  }),
});

interface Held {
  readonly order: Order;
  /** The stream must not get the messages of other leaf nodes. */
  readonly isIsolated: boolean;
  /** On the server that has the link: the servers that have yet to confirm. */
  confirmation: { readonly awaited: Set<string>; readonly send: () => void } | null;
  /** On the server whose link has closed, until all servers have confirmed. */
  placeholder: Disposable | null;
}

export class LeafHolds implements Disposable {
  readonly #deps: HoldingDeps;
  readonly #servers: ReadonlySet<string>;
  readonly #holds: TimedHolds<Held>;
  readonly #leaders: LeafLeaders = new LeafLeaders();
  readonly #unconfirmed: WeakMap<object, Set<Held>> = new WeakMap();
  #systemClient: InternalClient | null = null;
  #subscriptions: readonly Disposable[] = [];

  /** `servers` has the ids of the other servers. `total` is shared by all holds of this server. */
  constructor(deps: HoldingDeps, servers: ReadonlySet<string>, total: { bytes: number }) {
    this.#deps = deps;
    this.#servers = servers;
    this.#holds = new TimedHolds(deps, total, closePlaceholder);
  }

  listen(systemClient: InternalClient): void {
    this.#systemClient = systemClient;
    this.#subscriptions = [prefix, isolatedPrefix].map((start) =>
      systemClient.subscribe(start + this.#deps.self().id, {
        deliver: ({ body }) => {
          const received = decode(codec, body);
          if (received !== null) {
            this.#receive(received.from, received.message, start === isolatedPrefix);
          }
        },
      }),
    );
  }

  /** Whether all servers of this cluster or supercluster know the notices of leaf node links. */
  get isSupported(): boolean {
    return this.#deps.isSupported() && this.#areAllListening(prefix);
  }

  #areAllListening(start: string): boolean {
    return this.#servers
      .values()
      .every((id) => this.#systemClient?.hasListener(start + id) === true);
  }

  // --- notices of a leaf node

  onLeaving(link: NoticeLink, stream: HeldStream, round: number): void {
    const respond = (isHeld: boolean): unknown =>
      link.sendNotice(encode(linkNoticeCodec, { kind: "holding", round, isHeld }));
    // Older servers would also hold the messages of other leaf nodes, which an isolated one must not get.
    const isRefused = link.isMoving && link.isIsolated && !this.#areAllListening(isolatedPrefix);
    const held = isRefused ? null : this.#holdFor(link, stream, round);
    if (held === null) {
      respond(false);
      return;
    }
    const unconfirmed = this.#unconfirmed.get(link) ?? new Set();
    this.#unconfirmed.set(link, unconfirmed);
    if (link.isMoving) {
      unconfirmed.add(held);
    }
    this.#spread(held, () => {
      unconfirmed.delete(held);
      respond(true);
    });
  }

  /** Whether other servers may still send messages for the streams behind a link that moves. */
  awaitsConfirmation(link: object): boolean {
    return (this.#unconfirmed.get(link)?.size ?? 0) > 0;
  }

  /** Another server may still have the former leader's link. */
  onLeading(link: NoticeLink, streamId: string): void {
    const id = idAtLink(link, streamId);
    const held = this.#holds.causeOf(id);
    this.#leaders.delete(id);
    this.#send(this.#servers, { kind: "release", id });
    this.#holds.forward(id, held);
  }

  onServing(link: NoticeLink, stream: HeldStream): void {
    this.#leaders.add(link, idAtLink(link, idOf(stream)), stream);
  }

  onStopped(link: NoticeLink, streamId: string): void {
    this.#leaders.delete(idAtLink(link, streamId), link);
  }

  onUnlinked(link: NoticeLink): void {
    for (const [id, stream] of this.#leaders.take(link)) {
      if (link.isMoving && this.#holds.causeOf(id) !== undefined) {
        continue;
      }
      const held = this.#holdFor(link, stream, failureRound);
      const client = held && this.#deps.clientOf(held.order.account);
      if (held !== null && client !== null) {
        held.placeholder = openRefusingPlaceholder(client, stream, keyOf(held.order));
        this.#spread(held, () => closePlaceholder(held));
      }
    }
  }

  #holdFor(link: NoticeLink, stream: HeldStream, round: number): Held | null {
    const [account, cluster] = [link.account?.name ?? "", link.remoteCluster];
    const isAllowed = this.isSupported && cluster !== "" && mayHold(link, stream);
    const takesPulls = isAllowed && link.maySendAll(pullPatternOf(stream));
    const order: Order = { kind: "hold", account, cluster, stream, takesPulls, round };
    const fits = this.#holds.subjects + stream.subjects.length < maxLeafSubjects;
    return isAllowed && fits
      ? this.#hold(idAtLink(link, idOf(stream)), order, link.isIsolated)
      : null;
  }

  /** Has the other servers hold too. */
  #spread(held: Held, onConfirmed: () => void): void {
    const { isSilent, self } = this.#deps;
    const { account, cluster, stream, round } = held.order;
    const awaited = new Set([self().id, ...this.#servers].filter((server) => !isSilent(server)));
    held.confirmation = { awaited, send: onConfirmed };
    const isIsolated = held.isIsolated && this.#areAllListening(isolatedPrefix);
    this.#send(this.#servers, held.order, isIsolated ? isolatedPrefix : prefix);
    this.#confirm(self(), idAtHub(account, cluster, idOf(stream)), round);
  }

  // --- between the servers of the hub

  #send(servers: Iterable<string>, message: Message, start: string = prefix): void {
    const body = encode(codec, { from: this.#deps.self(), message });
    for (const server of servers) {
      this.#systemClient?.publish(start + server, body);
    }
  }

  /** As in holding.ts, a flush orders these messages with the account's messages and interest. */
  #receive(from: Sender, message: Message, isIsolated: boolean): void {
    const { flushLinks } = this.#deps;
    switch (message.kind) {
      case "hold": {
        const { account, cluster, stream, round } = message;
        const id = idAtHub(account, cluster, idOf(stream));
        this.#hold(id, message, isIsolated);
        flushLinks(from, () => this.#send([from.id], { kind: "holding", id, round }));
        break;
      }
      case "holding":
        this.#confirm(from, message.id, message.round);
        break;
      case "release":
        this.#leaders.delete(message.id);
        this.#release(from, message.id);
        break;
      case "cancel":
        this.#release(from, message.id);
        break;
      default:
        unreachable(message);
    }
  }

  #release(from: Sender, id: string): void {
    const held = this.#holds.causeOf(id);
    if (held === undefined) {
      return;
    }
    if (held.placeholder !== null) {
      // Some servers may get this server's order after the release.
      closePlaceholder(held);
      this.#send(this.#servers, { kind: "cancel", id });
    }
    this.#deps.flushLinks(from, () => this.#holds.forward(id, held));
  }

  /** The last messages of another cluster may still be on a route of this one. */
  #confirm(server: Sender, id: string, round: number): void {
    const held = this.#holds.causeOf(id);
    const confirmation = held?.order.round === round ? held.confirmation : null;
    if (confirmation?.awaited.delete(server.id) && confirmation.awaited.size === 0) {
      this.#deps.flushLinks(null, confirmation.send);
    }
  }

  // --- holds

  #hold(id: string, order: Order, isIsolated: boolean): Held | null {
    const { account, cluster, stream, takesPulls, round } = order;
    const skips = (message: PassingMessage): boolean => {
      // Messages from the stream's leaf cluster are already held there. Isolation keeps those of other leaf nodes from the stream.
      const link = this.#deps.leafLinkOf(message);
      return (
        link?.account?.name === account &&
        (link.remoteCluster === cluster || link.isIsolated || isIsolated)
      );
    };
    const gates = { account, stream, key: keyOf(order), skipsPulls: !takesPulls, skips };
    const held: Held = { order, isIsolated, confirmation: null, placeholder: null };
    const hold = this.#holds.hold(id, gates, held);
    if (round === failureRound) {
      hold?.leaderFailed();
    }
    return hold === null ? null : held;
  }

  /** Call before the account is closed. */
  dropAccount(name: string, client: InternalClient): void {
    this.#holds.dropAccount(name, client);
  }

  [Symbol.dispose](): void {
    for (const subscription of this.#subscriptions) {
      subscription[Symbol.dispose]();
    }
    this.#systemClient = null;
    this.#holds[Symbol.dispose]();
  }
}

function closePlaceholder(held: Held): void {
  held.placeholder?.[Symbol.dispose]();
  held.placeholder = null;
}

function keyOf({ stream, cluster }: Order): number {
  return leafHoldKey(holdKeyOf(stream), byteTextOf(cluster));
}

function idAtLink(link: NoticeLink, streamId: string): string {
  return idAtHub(link.account?.name ?? "", link.remoteCluster, streamId);
}

function idAtHub(account: string, cluster: string, streamId: string): string {
  return JSON.stringify([account, cluster, streamId]);
}

/** The hub responds in the stream's name to what it cannot hold, so a leaf node may name only subjects that it may receive. */
function mayHold(link: NoticeLink, stream: HeldStream): boolean {
  const { subjects } = stream;
  const patterns = [...subjects, ...ackPatternsOf(stream), pullPatternOf(stream)];
  return patterns.every(isValidSubject) && subjects.every((one) => link.maySendAll(one));
}
