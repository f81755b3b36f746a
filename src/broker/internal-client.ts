// Lets the server itself publish, subscribe and send requests in one account. An internal client
// has no connection and no permission checks. Its messages are written by the flush at the end of
// the turn.

import type { Account } from "../accounts/account.ts";
import type { Answers } from "../base/answers.ts";
import type { DeliveryBatch } from "../base/delivery-batch.ts";
import { holdRole, type LoggedMessage, observed, type Tally } from "../base/holds.ts";
import { newNuid } from "../base/ids.ts";
import type { OutgoingMessage } from "../base/outgoing-message.ts";
import { PendingTable } from "../base/pending-table.ts";
import type { ReplyTo, StoredParts } from "../base/stored-reply.ts";
import type { Random } from "../ports/random.ts";
import type { Timers } from "../ports/timers.ts";
import { serviceReplyPrefix, standbyGroup } from "../subjects/reserved.ts";
import { type Fabric, type InternalSource, interestSource } from "../wasm/fabric.ts";
import {
  type AccountIndex,
  noSlot,
  type SlotIndex,
  type SubscriptionDetail,
  type SubscriptionRef,
} from "../wasm/fabric-handles.ts";
import { linkKind } from "../wasm/fabric-links.ts";
import type { WriteOrder } from "./connection/flush-list.ts";
import {
  type InternalShadowsOf,
  InternalSubscription,
  type SubscriptionOwner,
} from "./imports/internal-subscription.ts";
import type { InterestFeed, OnInterestChange } from "./interest-feed.ts";
import { type KeptMessage, messageBytes, type PassingMessage } from "./message.ts";
import type { Router } from "./router.ts";
import type { Backlog, Subscriber } from "./subscriber.ts";

const noHeaders = new Uint8Array(0);
const noShadows: InternalShadowsOf = () => [];

/**
 * How a message has reached a subscription: through a kind of link, through a stream import, or
 * neither.
 */
export type MessageSource = "local" | "route" | "gateway" | "leafnode" | "hub" | "import";

/** The broker services that an internal client uses. */
export interface InternalDelivery {
  readonly fabric: Fabric;
  readonly router: Router;
  readonly timers: Timers;
  readonly random: Random;
  readonly interests: InterestFeed;
  /** Requests a flush at the end of this turn, because outboxes may have been written to. */
  readonly wantFlush: () => void;
  /** The subscribers that store messages, by subscription. Used by message traces. */
  readonly internalReceivers?: Map<SubscriptionRef, Subscriber>;
  /**
   * Calls `onWritable` once, when the connection accepts messages again, is declared stuck or is
   * closed.
   */
  readonly whenWritable: (slot: SlotIndex, onWritable: () => void) => void;
  readonly writeOrder?: WriteOrder;
  readonly serverId?: string;
  readonly liveServers?: () => readonly string[];
  readonly connectionIdAt?: (slot: SlotIndex) => number;
  readonly sourceAt?: (slot: SlotIndex) => MessageSource;
  readonly routePeerAt?: (slot: SlotIndex) => string | null;
  /** `Link.probeIfQuiet` of the slot, or false if it is no link. */
  readonly probeIfQuiet?: (slot: SlotIndex) => boolean;
  /** `Link.backlogMillis` of the slot, or 0 if it is no link. */
  readonly linkBacklogMillis?: (slot: SlotIndex | "longest", sinceMillis: number) => number;
}

export interface InternalPublishOptions {
  readonly reply?: string;
  /** A complete header block. */
  readonly headers?: Uint8Array;
  /** Appended to the body, so that the caller need not concatenate them. */
  readonly bodyParts?: readonly Uint8Array[];
  /**
   * The connection on whose behalf the message is published. Its echo and no_responders options
   * apply.
   */
  readonly origin?: SlotIndex;
}

/** Receives null if there are no responders or the request timed out. */
export type OnReply = (reply: PassingMessage | null) => void;

export class InternalClient implements SubscriptionOwner, Disposable {
  readonly account: AccountIndex;
  isClosed = false;
  readonly #delivery: InternalDelivery;
  readonly #shadowsOf: InternalShadowsOf;
  readonly #subscriptions: Set<InternalSubscription> = new Set();
  readonly #kept: Map<object, Disposable> = new Map();
  #inbox: Inbox | null = null;
  #watches = 0;

  constructor(
    delivery: InternalDelivery,
    account: AccountIndex,
    shadowsOf: InternalShadowsOf = noShadows,
  ) {
    this.#delivery = delivery;
    this.account = account;
    this.#shadowsOf = shadowsOf;
  }

  /** Returns the number of receivers. */
  publish(
    subject: string,
    body: Uint8Array | string,
    options: InternalPublishOptions = {},
  ): number {
    const count = this.#delivery.fabric.publish({
      account: this.account,
      origin: options.origin ?? noSlot,
      subject,
      reply: options.reply ?? "",
      headers: options.headers ?? noHeaders,
      body: messageBytes(body),
      bodyParts: options.bodyParts,
    });
    this.#delivery.wantFlush();
    this.#delivery.router.route();
    return count;
  }

  /**
   * Like `publish`, but allocates no strings or objects and can show receivers another subject.
   * Resulting rows are routed later.
   */
  deliver(message: OutgoingMessage): number {
    const receivers = this.#delivery.fabric.deliver(this.account, message);
    this.#delivery.wantFlush();
    return receivers;
  }

  /** Like `deliver`, for a consumer's batch. Returns the number of messages that were sent. */
  deliverBatch(batch: DeliveryBatch): number {
    const count = this.#delivery.fabric.deliverBatch(this.account, batch);
    this.#delivery.wantFlush();
    return count;
  }

  queueStoredReply(to: ReplyTo, lines: Uint8Array, message: StoredParts): void {
    this.#delivery.fabric.queueStoredReply(to, lines, message);
  }

  /** Like `deliver`, for the queued responses to direct gets. */
  sendStoredReplies(): number {
    const receivers = this.#delivery.fabric.sendStoredReplies(this.account);
    this.#delivery.wantFlush();
    return receivers;
  }

  /** Opens a queue of replies that are delivered later, each when its ticket is reached. */
  openAnswers(): Answers {
    return this.#delivery.fabric.openAnswers(this.account, this.#delivery.wantFlush);
  }

  get writeOrder(): WriteOrder | undefined {
    return this.#delivery.writeOrder;
  }

  get serverId(): string {
    return this.#delivery.serverId ?? "";
  }

  get liveServers(): readonly string[] {
    return this.#delivery.liveServers?.() ?? [];
  }

  get linkReads(): number {
    return this.#delivery.router.linkReads.countFor(this.account);
  }

  /**
   * For how long messages have been queued on the link that an earlier message came from, while its
   * bytes keep arriving.
   */
  linkBacklogMillis(origin: SlotIndex | "longest", sinceMillis = 0): number {
    return this.#delivery.linkBacklogMillis?.(origin, sinceMillis) ?? 0;
  }

  /** Unlike a slot, the ID is never reused. It is 0 if the slot has no connection. */
  connectionIdAt(origin: SlotIndex): number {
    return this.#delivery.connectionIdAt?.(origin) ?? 0;
  }

  sourceOf({ origin, account }: PassingMessage): MessageSource {
    return account === this.account ? (this.#delivery.sourceAt?.(origin) ?? "local") : "import";
  }

  /** The id of the server whose route the message came from, or null for any other source. */
  routePeerOf({ origin }: PassingMessage): string | null {
    return this.#delivery.routePeerAt?.(origin) ?? null;
  }

  /**
   * Whether the account has received messages from a hub. Only the hub can hold them, because it
   * sends each server its own copy.
   */
  get isFedByHub(): boolean {
    return this.#delivery.fabric.linkCounters(this.account, linkKind.hub).inMessages > 0;
  }

  /** Whether a stream import brings messages to this pattern. */
  isImported(pattern: string): boolean {
    return this.#shadowsOf(this.account, pattern).length > 0;
  }

  /**
   * Called during a delivery: makes the connection that the message came from wait while the
   * backlog is high.
   */
  slowPublisher(backlog: Backlog): void {
    this.#delivery.router.highBacklog = backlog;
  }

  hasInterest(subject: string): boolean {
    const { fabric } = this.#delivery;
    return (
      fabric.hasInterest(this.account, subject) || fabric.awaitsResponse(this.account, subject)
    );
  }

  /** Whether a service import of this server has created this reply subject. */
  isImportedReply(reply: string): boolean {
    return (
      reply.startsWith(serviceReplyPrefix) &&
      this.fabric
        .match(this.account, reply)
        .some(
          ({ slot, subject, queue }) =>
            slot === noSlot && queue === "" && subject.startsWith(serviceReplyPrefix),
        )
    );
  }

  /**
   * Whether this subject reaches only the standby subscription that a stopping server keeps for a
   * reconnecting client.
   */
  isOnStandby(subject: string): boolean {
    const matched = this.#delivery.fabric.match(this.account, subject);
    return matched.length > 0 && matched.every(({ queue }) => queue === standbyGroup);
  }

  /**
   * The most specific subscriptions to a reply subject, so that a monitoring wildcard does not
   * count.
   */
  inboxSubscriptionsOf(reply: string): readonly SubscriptionDetail[] {
    const matched = this.fabric
      .match(this.account, reply)
      .filter(({ subject }) => subject.length > 1);
    const rankOf = (subject: string): number => subject.length + (subject === reply ? 1 : 0);
    const best = matched.reduce((max, { subject }) => Math.max(max, rankOf(subject)), 0);
    return matched.filter(({ subject }) => rankOf(subject) === best);
  }

  #inboxSlotsOf(reply: string): readonly SlotIndex[] {
    return this.inboxSubscriptionsOf(reply).map(({ slot }) => slot);
  }

  /** The kinds of connection that lead to the subscribers of a reply subject. */
  locateInbox(reply: string): readonly MessageSource[] {
    return this.#inboxSlotsOf(reply).map((slot) => this.#delivery.sourceAt?.(slot) ?? "local");
  }

  /**
   * Whether the subscriber of a reply subject can only be reached through servers that may be dead.
   */
  isBehindQuietLink(reply: string): boolean {
    const slots = this.#inboxSlotsOf(reply);
    return slots.length > 0 && slots.every((slot) => this.#delivery.probeIfQuiet?.(slot));
  }

  /**
   * Whether there is a literal subscription to this subject in the queue group or, without `queue`,
   * a plain one.
   */
  hasListener(subject: string, queue = ""): boolean {
    return this.#delivery.fabric.hasListener(this.account, subject, queue);
  }

  /**
   * Lists the subscribed subjects that begin with this text, including those of other servers. It
   * reads all of the account's.
   */
  subjectsWith(prefix: string): readonly string[] {
    const all = this.#delivery.fabric.subscriptionsIn(this.account, Number.POSITIVE_INFINITY);
    return Array.from(all, ({ subject }) => subject).filter((one) => one.startsWith(prefix));
  }

  /** Reports changes in the account's interest at the end of each turn. */
  watchInterest(onChange: OnInterestChange): Disposable {
    return this.#delivery.interests.watch(this.account, onChange);
  }

  /**
   * Whether a message from inside the server has met a full receiver since the last call. If so,
   * `onWritable` is called once, when that receiver has space again, stops making progress or is
   * closed.
   */
  mustWait(onWritable: () => void): boolean {
    const slot = this.#delivery.fabric.takeStall();
    if (slot === noSlot) {
      return false;
    }
    this.#delivery.whenWritable(slot, onWritable);
    return true;
  }

  /** Makes `mustWait` disregard the messages so far, which other parts of the server have sent. */
  forgetStall(): void {
    this.#delivery.fabric.takeStall();
  }

  /**
   * Subscribes without advertising to the other servers of the cluster, which have their own
   * subscriber or use another account.
   */
  subscribeHere(subject: string, subscriber: Subscriber): Disposable {
    return this.subscribe(subject, subscriber, "", interestSource.leafOnly);
  }

  /** Joins a queue group without advertising that on any link. */
  subscribeUnadvertised(subject: string, subscriber: Subscriber, queue: string): Disposable {
    return this.subscribe(subject, subscriber, queue, interestSource.unshared);
  }

  /**
   * Subscribes, including to stream imports, until the result is disposed of. `source` controls
   * whether the interest is advertised to other servers.
   */
  subscribe(
    subject: string,
    subscriber: Subscriber,
    queue = "",
    source: InternalSource = interestSource.local,
  ): Disposable {
    const wanted = { account: this.account, subject, queue, subscriber, source };
    const subscription = new InternalSubscription(this, wanted);
    subscription.shadowFor(this.#shadowsOf);
    this.#subscriptions.add(subscription);
    if (subscriber.trace !== undefined) {
      this.#delivery.internalReceivers?.set(subscription.ref, subscriber);
    }
    return subscription;
  }

  /**
   * Subscribes in the place of a stream. Unless `takesAll`, the interest is advertised only to
   * gateways and leaf nodes, and a gate (`holdRole`) takes only the messages that enter the cluster
   * at this server.
   */
  subscribeAsGate(
    subject: string,
    subscriber: Subscriber,
    takesAll: boolean,
    queue = "",
  ): Disposable {
    return this.subscribe(
      subject,
      subscriber,
      queue,
      takesAll ? interestSource.local : interestSource.route,
    );
  }

  /** Builds a message of this account for `release`. */
  messageOf(parts: Pick<KeptMessage, "subject"> & Partial<KeptMessage>): KeptMessage {
    const { subject, reply = "", headers = noHeaders, body = noHeaders } = parts;
    return { account: this.account, origin: noSlot, subject, reply, headers, body };
  }

  /** Delivers a message that a gate took, as `Holds.release` describes. */
  release(message: KeptMessage, key: number, isLocal: boolean): number {
    const { fabric, router, wantFlush } = this.#delivery;
    const receivers = fabric.holds.release({ ...message, origin: noSlot }, key, isLocal);
    wantFlush();
    router.route();
    return receivers;
  }

  /**
   * Subscribes observers with a key of `observed`. Unless they observe crossings, the account's
   * forwarded requests are logged meanwhile.
   */
  observe(
    patterns: readonly string[],
    key: number,
    deliver: Subscriber["deliver"] = () => undefined,
  ): DisposableStack {
    const { holds } = this.#delivery.fabric;
    const resources = new DisposableStack();
    const observer = { deliver, holding: { role: holdRole.observer, key } };
    for (const pattern of patterns) {
      resources.use(this.subscribe(pattern, observer, "", interestSource.unshared));
    }
    if (key !== observed.crossings) {
      holds.setLogsTraffic(this.account, ++this.#watches > 0);
      resources.defer(() => holds.setLogsTraffic(this.account, --this.#watches > 0));
    }
    return resources;
  }

  openTally(reply: string): Tally | null {
    return this.#delivery.fabric.holds.openTally(this.account, reply);
  }

  get logPosition(): number {
    return this.#delivery.fabric.holds.logPosition;
  }

  readLog(from: number, sinceMillis = 0): Iterable<LoggedMessage> {
    return this.#delivery.fabric.holds.readLog(this.account, from, sinceMillis);
  }

  onEnd(subscription: InternalSubscription): void {
    this.#subscriptions.delete(subscription);
    this.#delivery.internalReceivers?.delete(subscription.ref);
  }

  get fabric(): Fabric {
    return this.#delivery.fabric;
  }

  get router(): Router {
    return this.#delivery.router;
  }

  /** Call this after the account's stream imports changed. */
  renewShadows(): void {
    for (const subscription of this.#subscriptions) {
      subscription.shadowFor(this.#shadowsOf);
    }
  }

  /**
   * Calls `onReply` exactly once, with the first response or null, unless the result is disposed of
   * first. With `replyPrefix`, the reply subject is that prefix plus a random token that cannot be
   * guessed from other requests.
   */
  request(
    subject: string,
    body: Uint8Array | string,
    timeoutMillis: number,
    onReply: OnReply,
    headers: Uint8Array = noHeaders,
    replyPrefix = "",
  ): Disposable {
    this.#inbox ??= new Inbox(this, this.#delivery);
    return this.#inbox.request(subject, body, timeoutMillis, onReply, headers, replyPrefix);
  }

  /** Opens a resource that ends with the account, unless this owner already has one. */
  keep(owner: object, open: () => Disposable): void {
    this.#kept.getOrInsertComputed(owner, open);
  }

  /**
   * Cancels pending requests without calling back. Subscriptions must be ended by their owners, or
   * be passed to `keep`.
   */
  [Symbol.dispose](): void {
    this.isClosed = true;
    for (const resource of this.#kept.values()) {
      resource[Symbol.dispose]();
    }
    this.#inbox?.[Symbol.dispose]();
    this.#inbox = null;
  }
}

interface PendingRequest {
  readonly onReply: OnReply;
  /** Only a secret reply subject has its own subscription. */
  subscription?: Disposable;
}

/**
 * Receives the responses to an internal client's requests, through one wildcard subscription except
 * for secret reply subjects.
 */
class Inbox implements Subscriber, Disposable {
  readonly #client: InternalClient;
  readonly #timers: Timers;
  readonly #random: Random;
  readonly #prefix: string;
  /** By reply subject. */
  readonly #pending = new PendingTable<string, PendingRequest>();
  readonly #subscription: Disposable;
  #next = 0;

  constructor(client: InternalClient, delivery: InternalDelivery) {
    this.#client = client;
    this.#timers = delivery.timers;
    this.#random = delivery.random;
    this.#prefix = `_INBOX.${newNuid(delivery.random)}.`;
    this.#subscription = client.subscribe(`${this.#prefix}*`, this);
  }

  [Symbol.dispose](): void {
    this.#subscription[Symbol.dispose]();
    for (const { subscription } of this.#pending.takeAll()) {
      subscription?.[Symbol.dispose]();
    }
  }

  request(
    subject: string,
    body: Uint8Array | string,
    timeoutMillis: number,
    onReply: OnReply,
    headers: Uint8Array,
    replyPrefix: string,
  ): Disposable {
    this.#next += 1;
    const isSecret = replyPrefix !== "";
    const reply = isSecret
      ? `${replyPrefix}${newNuid(this.#random)}`
      : `${this.#prefix}${this.#next.toString(36)}`;
    const request: PendingRequest = { onReply };
    this.#pending.add(reply, request, this.#timers, timeoutMillis, () => finish(request, null));
    if (isSecret) {
      request.subscription = this.#client.subscribe(reply, this);
    }
    const receivers = this.#client.publish(subject, body, { reply, headers });
    if (receivers <= 0) {
      finish(this.#pending.take(reply), null);
    }
    return { [Symbol.dispose]: () => this.#pending.take(reply)?.subscription?.[Symbol.dispose]() };
  }

  deliver(message: PassingMessage): void {
    finish(this.#pending.take(message.subject), message);
  }
}

function finish(request: PendingRequest | undefined, reply: PassingMessage | null): void {
  request?.subscription?.[Symbol.dispose]();
  request?.onReply(reply);
}

/** Keeps the server's internal clients, one per account, created on first use. */
export class InternalClients {
  readonly #delivery: InternalDelivery;
  readonly #shadowsOf: InternalShadowsOf;
  readonly #clients: Map<AccountIndex, InternalClient> = new Map();

  constructor(delivery: InternalDelivery, shadowsOf: InternalShadowsOf) {
    this.#delivery = delivery;
    this.#shadowsOf = shadowsOf;
  }

  of(account: AccountIndex): InternalClient {
    const client =
      this.#clients.get(account) ?? new InternalClient(this.#delivery, account, this.#shadowsOf);
    this.#clients.set(account, client);
    return client;
  }

  /** Call this before the account is closed in the fabric. */
  close(account: AccountIndex): void {
    this.#clients.get(account)?.[Symbol.dispose]();
    this.#delivery.interests.closeAccount(account);
    this.#clients.delete(account);
  }

  /** Call this after the stream imports of these accounts changed. */
  renewShadows(accounts: readonly Account[]): void {
    for (const { index } of accounts) {
      this.#clients.get(index)?.renewShadows();
    }
  }
}
