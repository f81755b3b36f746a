// Publish, subscribe and request from inside the server, in the name of one account. It has no permissions and no
// connection; what it sends leaves with the flush at the end of the turn.

import type { Answers } from "../base/answers.ts";
import type { OutgoingMessage } from "../base/outgoing-message.ts";
import type { Random } from "../ports/random.ts";
import type { Timers } from "../ports/timers.ts";
import {
  type AccountIndex,
  type Fabric,
  type InternalSource,
  interestSource,
  noSlot,
  type SlotIndex,
  type SubscriptionRef,
} from "../wasm/fabric.ts";
import {
  type InternalShadowsOf,
  InternalSubscription,
  type SubscriptionHome,
} from "./imports/internal-subscription.ts";
import type { InterestFeed, OnInterestChange } from "./interest-feed.ts";
import { messageBytes, type PassingMessage } from "./message.ts";
import type { Router } from "./router.ts";
import type { Subscriber } from "./subscriber.ts";

const noHeaders = new Uint8Array(0);
const inboxAlphabet = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
const inboxLength = 22;
const noShadows: InternalShadowsOf = () => [];

/** What an internal client needs of the broker. */
export interface InternalDelivery {
  readonly fabric: Fabric;
  readonly router: Router;
  readonly timers: Timers;
  readonly random: Random;
  readonly interests: InterestFeed;
  /** Outboxes may have been written to: a flush at the end of this turn is wanted. */
  readonly wantFlush: () => void;
  /** Who keeps messages, by subscription: for traces. */
  readonly internalReceivers?: Map<SubscriptionRef, Subscriber>;
  /** Calls `onRoom` once when the connection takes messages again, is given up, or is closed. */
  readonly whenWritable: (slot: SlotIndex, onWritable: () => void) => void;
}

export interface InternalPublishOptions {
  readonly reply?: string;
  /** A whole header block. */
  readonly headers?: Uint8Array;
  /** The connection in whose name it is published; its echo rule and its request for 503 apply. */
  readonly origin?: SlotIndex;
}

/** Null when nobody listens, or nobody answered in time. */
export type OnReply = (reply: PassingMessage | null) => void;

export class InternalClient implements SubscriptionHome, Disposable {
  readonly account: AccountIndex;
  readonly #delivery: InternalDelivery;
  readonly #shadowsOf: InternalShadowsOf;
  readonly #subscriptions: Set<InternalSubscription> = new Set();
  #inbox: Inbox | null = null;

  constructor(
    delivery: InternalDelivery,
    account: AccountIndex,
    shadowsOf: InternalShadowsOf = noShadows,
  ) {
    this.#delivery = delivery;
    this.account = account;
    this.#shadowsOf = shadowsOf;
  }

  /** Gives the number of receivers. */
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
    });
    this.#delivery.wantFlush();
    this.#delivery.router.route();
    return count;
  }

  /** The same without strings or objects; receivers may be shown another subject. What comes of it is routed later. */
  deliver(message: OutgoingMessage): number {
    const receivers = this.#delivery.fabric.deliver(this.account, message);
    this.#delivery.wantFlush();
    return receivers;
  }

  /** Messages that are delivered later, each when its ticket is reached. */
  openAnswers(): Answers {
    return this.#delivery.fabric.openAnswers(this.account, this.#delivery.wantFlush);
  }

  get linkReads(): number {
    return this.#delivery.router.linkReads.countFor(this.account);
  }

  hasInterest(subject: string): boolean {
    return this.#delivery.fabric.hasInterest(this.account, subject);
  }

  /** Whether somebody subscribed to this very subject, not by a pattern: in that queue group; without, in none. */
  hasListener(subject: string, queue = ""): boolean {
    return this.#delivery.fabric.hasListener(this.account, subject, queue);
  }

  /** What changed of the account's interest, told at the end of each turn. */
  watchInterest(onChange: OnInterestChange): Disposable {
    return this.#delivery.interests.watch(this.account, onChange);
  }

  /**
   * Whether a receiver was too full for something published or delivered from inside since this was asked last: then
   * `onRoom` is called, once, when it has room again, makes no progress any more, or is gone.
   */
  mustWait(onWritable: () => void): boolean {
    const slot = this.#delivery.fabric.takeStall();
    if (slot === noSlot) {
      return false;
    }
    this.#delivery.whenWritable(slot, onWritable);
    return true;
  }

  /** The other servers of the cluster are not told: they have somebody of their own, or ask in another account. */
  subscribeHere(subject: string, subscriber: Subscriber): Disposable {
    return this.subscribe(subject, subscriber, "", interestSource.leafOnly);
  }

  /** Disposing ends the subscription. It gets what stream imports bring, too. Other servers are told of it, unless `source` says no. */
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

  /** The stream imports of the account changed. */
  renewShadows(): void {
    for (const subscription of this.#subscriptions) {
      subscription.shadowFor(this.#shadowsOf);
    }
  }

  /**
   * Exactly one call of onReply: with the first answer, or null. Disposing before that cancels it. With `replyPrefix` the answer
   * is awaited on a subject below that, which nobody can guess from those of other requests.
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

  /** Ends its requests, which are not answered any more. Subscriptions are their owners' to end. */
  [Symbol.dispose](): void {
    this.#inbox?.[Symbol.dispose]();
    this.#inbox = null;
  }
}

interface PendingRequest {
  readonly onReply: OnReply;
  /** Its timer, and its subscription if it has one of its own. */
  readonly waiting: Disposable;
}

/** The one wildcard subscription under which requests of a client await their answers, unless they want a secret subject. */
class Inbox implements Subscriber, Disposable {
  readonly #client: InternalClient;
  readonly #timers: Timers;
  readonly #random: Random;
  readonly #prefix: string;
  /** By the subject of the answer. */
  readonly #pending: Map<string, PendingRequest> = new Map();
  readonly #subscription: Disposable;
  #next = 0;

  constructor(client: InternalClient, delivery: InternalDelivery) {
    this.#client = client;
    this.#timers = delivery.timers;
    this.#random = delivery.random;
    this.#prefix = `_INBOX.${randomName(delivery.random)}.`;
    this.#subscription = client.subscribe(`${this.#prefix}*`, this);
  }

  [Symbol.dispose](): void {
    this.#subscription[Symbol.dispose]();
    for (const { waiting } of this.#pending.values()) {
      waiting[Symbol.dispose]();
    }
    this.#pending.clear();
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
      ? `${replyPrefix}${randomName(this.#random)}`
      : `${this.#prefix}${this.#next.toString(36)}`;
    const waiting = new DisposableStack();
    waiting.use(this.#timers.after(timeoutMillis, () => this.#finish(reply, null)));
    if (isSecret) {
      waiting.use(this.#client.subscribe(reply, this));
    }
    this.#pending.set(reply, { onReply, waiting });
    const receivers = this.#client.publish(subject, body, { reply, headers });
    if (receivers <= 0) {
      this.#finish(reply, null);
    }
    return {
      [Symbol.dispose]: (): void => {
        waiting.dispose();
        this.#pending.delete(reply);
      },
    };
  }

  deliver(message: PassingMessage): void {
    this.#finish(message.subject, message);
  }

  #finish(subject: string, reply: PassingMessage | null): void {
    const pending = this.#pending.get(subject);
    if (pending) {
      this.#pending.delete(subject);
      pending.waiting[Symbol.dispose]();
      pending.onReply(reply);
    }
  }
}

function randomName(random: Random): string {
  let name = "";
  for (let i = 0; i < inboxLength; i++) {
    name += inboxAlphabet.charAt(random.below(inboxAlphabet.length));
  }
  return name;
}
