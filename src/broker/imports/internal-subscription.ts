// Implements a subscription from inside the server. For stream imports it adds a shadow
// subscription in each exporting account, whose messages are presented under the importer's
// subjects.

import { holdRole } from "../../base/holds.ts";
import type { Fabric, InternalSource } from "../../wasm/fabric.ts";
import type { AccountIndex, SubscriptionRef } from "../../wasm/fabric-handles.ts";
import type { PassingMessage } from "../message.ts";
import type { Router } from "../router.ts";
import type { Subscriber } from "../subscriber.ts";
import { displaySubject, type ShadowSpec } from "./stream-imports.ts";

/** A shadow subscription and the exporting account in which it is created. */
export interface InternalShadow {
  readonly account: AccountIndex;
  readonly shadowSpec: ShadowSpec;
}

/** Returns the shadow subscriptions that a subscription on this pattern needs. */
export type InternalShadowsOf = (
  account: AccountIndex,
  subject: string,
) => readonly InternalShadow[];

export interface InternalSubscriptionSpec {
  readonly account: AccountIndex;
  readonly subject: string;
  readonly queue: string;
  readonly subscriber: Subscriber;
  /** If omitted, the interest is advertised to other servers like that of a client. */
  readonly source?: InternalSource;
}

const noShadows: readonly Disposable[] = [];

/**
 * The owner of internal subscriptions. Every account has dozens, so shared state is kept here
 * rather than in each of them.
 */
export interface SubscriptionOwner {
  readonly fabric: Fabric;
  readonly router: Router;
  onEnd(subscription: InternalSubscription): void;
}

export class InternalSubscription implements Disposable {
  readonly #owner: SubscriptionOwner;
  readonly #wanted: InternalSubscriptionSpec;
  readonly #receiver: number;
  readonly #subscription: SubscriptionRef;
  #shadows: readonly Disposable[] = noShadows;
  #isEnded = false;

  constructor(owner: SubscriptionOwner, wanted: InternalSubscriptionSpec) {
    const { fabric, router } = owner;
    this.#owner = owner;
    this.#wanted = wanted;
    const { account, subject, queue, subscriber, source } = wanted;
    this.#receiver = router.register(subscriber);
    this.#subscription = fabric.subscribeInternal(account, subject, queue, this.#receiver, source);
    this.#assignHold(this.#subscription);
  }

  #assignHold(subscription: SubscriptionRef): void {
    const { holding } = this.#wanted.subscriber;
    if (holding !== undefined && subscription !== 0) {
      this.#owner.fabric.holds.assign(subscription, holding.role, holding.key);
    }
  }

  get ref(): SubscriptionRef {
    return this.#subscription;
  }

  /** Replaces the current shadow subscriptions. */
  shadowFor(shadowsOf: InternalShadowsOf): void {
    this.#endShadows();
    const { account, subject } = this.#wanted;
    const found = shadowsOf(account, subject);
    if (found.length > 0) {
      this.#shadows = found.map((one) => this.#shadow(one));
    }
  }

  /** Idempotent. */
  [Symbol.dispose](): void {
    if (this.#isEnded) {
      return;
    }
    this.#isEnded = true;
    const { fabric, router } = this.#owner;
    this.#owner.onEnd(this);
    this.#endShadows();
    fabric.unsubscribe(this.#subscription);
    router.release(this.#receiver);
  }

  #shadow({ account, shadowSpec }: InternalShadow): Disposable {
    const { queue, subscriber } = this.#wanted;
    const { fabric, router } = this.#owner;
    const receiver = router.register(
      shadowSpec.show === null ? subscriber : new ShowingSubscriber(shadowSpec, subscriber),
    );
    const { subject } = shadowSpec;
    const isOfHold =
      subscriber.holding !== undefined && subscriber.holding.role !== holdRole.stream;
    const source = isOfHold ? this.#wanted.source : undefined;
    const subscription = fabric.subscribeInternal(account, subject, queue, receiver, source);
    this.#assignHold(subscription);
    return {
      [Symbol.dispose]: (): void => {
        fabric.unsubscribe(subscription);
        router.release(receiver);
      },
    };
  }

  #endShadows(): void {
    for (const shadowSpec of this.#shadows) {
      shadowSpec[Symbol.dispose]();
    }
    this.#shadows = noShadows;
  }
}

/** Passes on a message from an exporting account under the importer's subject. */
class ShowingSubscriber implements Subscriber {
  readonly #shadow: ShadowSpec;
  readonly #inner: Subscriber;
  readonly loadLabel: Subscriber["loadLabel"];

  constructor(shadowSpec: ShadowSpec, inner: Subscriber) {
    this.#shadow = shadowSpec;
    this.#inner = inner;
    this.loadLabel = inner.loadLabel;
  }

  deliver(message: PassingMessage): void {
    message.overrideSubject(displaySubject(this.#shadow, message.subject));
    this.#inner.deliver(message);
  }
}
