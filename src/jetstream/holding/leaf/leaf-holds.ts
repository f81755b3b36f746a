// On the servers of a hub, holds the messages for a stream in a leaf cluster during a change of its leader. The server that has
// the link passes the notices (link-notices.ts) on to the others. It also has them hold when the leader's link closes.

import { unreachable } from "../../../base/assert.ts";
import { byteTextOf } from "../../../base/byte-text.ts";
import { leafHoldKey } from "../../../base/holds.ts";
import type { InternalClient } from "../../../broker/internal-client.ts";
import { isValidSubject } from "../../../subjects/subject.ts";
import { decode, encode, flag, number, record, text, variants } from "../../codec.ts";
import { holdKeyOf, idOf } from "../../stream/stream-name.ts";
import { ackPatternsOf, type HeldStream, heldStreamCodec, pullPatternOf } from "../held-stream.ts";
import { type Sender, senderCodec } from "../hold-notices.ts";
import type { HoldingDeps } from "../holding-deps.ts";
import { openRefusingPlaceholder } from "../placeholder.ts";
import { maxHoldMillis, StreamHold } from "../stream-hold.ts";
import { LeafLeaders } from "./leaf-leaders.ts";
import { linkNoticeCodec, type NoticeLink } from "./link-notices.ts";

/** Followed by a server id. Servers of older releases do not subscribe. */
const prefix = "$MIDGE.LEAFHOLD.";
/** The subjects of all streams in leaf clusters for which a hub holds messages at once. */
const maxLeafSubjects = 20_000;
/** Without a notice of the next leader, the messages are forwarded anyway, and those that find no receiver are refused this much later. */
export const lastAttemptMillis = 500;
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
  readonly hold: StreamHold;
  readonly subjects: number;
  order: Order;
  timer: Disposable | null;
  /** On the server that has the link: the servers that have yet to confirm. */
  confirmation: { readonly awaited: Set<string>; readonly send: () => void } | null;
  /** On the server whose link has closed, until all servers have confirmed. */
  placeholder: Disposable | null;
}

export class LeafHolds implements Disposable {
  readonly #deps: HoldingDeps;
  readonly #servers: ReadonlySet<string>;
  readonly #total: { bytes: number };
  readonly #held: Map<string, Held> = new Map();
  readonly #leaders: LeafLeaders = new LeafLeaders();
  #subjects = 0;
  #systemClient: InternalClient | null = null;
  #subscription: Disposable | null = null;

  /** `servers` has the ids of the other servers. `total` is shared by all holds of this server. */
  constructor(deps: HoldingDeps, servers: ReadonlySet<string>, total: { bytes: number }) {
    this.#deps = deps;
    this.#servers = servers;
    this.#total = total;
  }

  listen(systemClient: InternalClient): void {
    this.#systemClient = systemClient;
    this.#subscription = systemClient.subscribe(prefix + this.#deps.self().id, {
      deliver: ({ body }) => {
        const received = decode(codec, body);
        if (received !== null) {
          this.#receive(received.from, received.message);
        }
      },
    });
  }

  /** Whether all servers of this cluster or supercluster know the notices of leaf node links. */
  get isSupported(): boolean {
    const isListening = (id: string): boolean =>
      this.#systemClient?.hasListener(prefix + id) === true;
    return this.#deps.isSupported() && this.#servers.values().every(isListening);
  }

  // --- notices of a leaf node

  onLeaving(link: NoticeLink, stream: HeldStream, round: number): void {
    const respond = (isHeld: boolean): unknown =>
      link.sendNotice(encode(linkNoticeCodec, { kind: "holding", round, isHeld }));
    const held = this.#holdFor(link, stream, round);
    held === null ? respond(false) : this.#spread(held, () => respond(true));
  }

  /** Another server may still have the former leader's link. */
  onLeading(link: NoticeLink, streamId: string): void {
    const id = idAtLink(link, streamId);
    const held = this.#held.get(id);
    this.#leaders.delete(id);
    this.#send(this.#servers, { kind: "release", id });
    if (held !== undefined) {
      forward(held);
    }
  }

  onServing(link: NoticeLink, stream: HeldStream): void {
    this.#leaders.add(link, idAtLink(link, idOf(stream)), stream);
  }

  onStopped(link: NoticeLink, streamId: string): void {
    this.#leaders.delete(idAtLink(link, streamId), link);
  }

  onUnlinked(link: NoticeLink): void {
    for (const stream of this.#leaders.take(link).values()) {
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
    const fits = this.#subjects + stream.subjects.length < maxLeafSubjects;
    return isAllowed && fits ? this.#hold(idAtLink(link, idOf(stream)), order) : null;
  }

  /** Has the other servers hold too. */
  #spread(held: Held, onConfirmed: () => void): void {
    const { isSilent, self } = this.#deps;
    const { account, cluster, stream, round } = held.order;
    const awaited = new Set([self().id, ...this.#servers].filter((server) => !isSilent(server)));
    held.confirmation = { awaited, send: onConfirmed };
    this.#send(this.#servers, held.order);
    this.#confirm(self(), idAtHub(account, cluster, idOf(stream)), round);
  }

  // --- between the servers of the hub

  #send(servers: Iterable<string>, message: Message): void {
    const body = encode(codec, { from: this.#deps.self(), message });
    for (const server of servers) {
      this.#systemClient?.publish(prefix + server, body);
    }
  }

  /** As in holding.ts, a flush orders these messages with the account's messages and interest. */
  #receive(from: Sender, message: Message): void {
    const { flushLinks } = this.#deps;
    switch (message.kind) {
      case "hold": {
        const { account, cluster, stream, round } = message;
        const id = idAtHub(account, cluster, idOf(stream));
        this.#hold(id, message);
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
    const held = this.#held.get(id);
    if (held === undefined) {
      return;
    }
    const { order, placeholder } = held;
    if (placeholder !== null) {
      // Some servers may get this server's order after the release.
      closePlaceholder(held);
      this.#send(this.#servers, { kind: "cancel", id });
    }
    this.#deps.flushLinks(from, () => held.order === order && forward(held));
  }

  /** The last messages of another cluster may still be on a route of this one. */
  #confirm(server: Sender, id: string, round: number): void {
    const held = this.#held.get(id);
    const confirmation = held?.order.round === round ? held.confirmation : null;
    if (confirmation?.awaited.delete(server.id) && confirmation.awaited.size === 0) {
      this.#deps.flushLinks(null, confirmation.send);
    }
  }

  // --- holds

  #hold(id: string, order: Order): Held | null {
    const { timers } = this.#deps;
    const held = this.#held.get(id) ?? this.#open(id, order);
    if (held !== null) {
      held.order = order;
      held.confirmation = null;
      closePlaceholder(held);
      held.hold.hold();
      if (order.round === failureRound) {
        held.hold.leaderFailed();
      }
      held.timer?.[Symbol.dispose]();
      held.timer = timers.after(maxHoldMillis, () => {
        forward(held);
        held.timer = timers.after(lastAttemptMillis, () => this.#end(id));
      });
    }
    return held;
  }

  #open(id: string, order: Order): Held | null {
    const { account, cluster, stream, takesPulls } = order;
    const { clientOf, leafLinkOf } = this.#deps;
    const client = clientOf(account);
    if (client === null) {
      return null;
    }
    const hold = new StreamHold({
      ...this.#deps,
      client,
      // The followers continue to serve direct gets.
      stream: { ...stream, allowsDirect: false },
      key: keyOf(order),
      isReopening: false,
      skipsPulls: !takesPulls,
      skips: (message) => {
        // The leaf cluster holds the messages of its own clients.
        const link = leafLinkOf(message);
        return link?.remoteCluster === cluster && link.account?.name === account;
      },
      total: this.#total,
      onPullRefused: () => undefined,
      onEnded: () => this.#end(id),
    });
    const held = {
      hold,
      subjects: stream.subjects.length + 1,
      order,
      timer: null,
      confirmation: null,
      placeholder: null,
    };
    this.#held.set(id, held);
    this.#subjects += held.subjects;
    return held;
  }

  #end(id: string): void {
    const held = this.#held.get(id);
    if (held !== undefined) {
      this.#held.delete(id);
      this.#subjects -= held.subjects;
      held.timer?.[Symbol.dispose]();
      closePlaceholder(held);
      held.hold.abandon();
    }
  }

  /** Call before the account is closed. */
  dropAccount(name: string, client: InternalClient): void {
    for (const [id, { order, hold }] of this.#held) {
      order.account === name ? this.#end(id) : hold.dropFrom(client.account);
    }
  }

  [Symbol.dispose](): void {
    this.#subscription?.[Symbol.dispose]();
    this.#systemClient = null;
    for (const id of this.#held.keys()) {
      this.#end(id);
    }
  }
}

function closePlaceholder(held: Held): void {
  held.placeholder?.[Symbol.dispose]();
  held.placeholder = null;
}

function forward(held: Held): void {
  closePlaceholder(held);
  held.hold.forward();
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
