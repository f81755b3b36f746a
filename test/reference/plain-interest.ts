// Stores all subscriptions in creation order and matches subjects against them by linear search. It
// delivers nothing, and refers to slots only by index.

import { assert } from "../../src/base/assert.ts";
import type { HoldRole } from "../../src/base/holds.ts";
import {
  type InterestSource,
  interestSource,
  type SubscriptionPage,
} from "../../src/wasm/fabric.ts";
import type {
  AccountIndex,
  SlotIndex,
  SubscriptionDetail,
  SubscriptionRef,
} from "../../src/wasm/fabric-handles.ts";
import { outward } from "./plain-bytes.ts";
import { type Interest, PlainInterestFeed } from "./plain-interest-feed.ts";
import { captures, fillTemplate, matches } from "./plain-subject.ts";

/** The origin of interest that came from a leaf node through a stream import. */
export const noCluster = "_";

export interface PlainSubscription {
  readonly ref: SubscriptionRef;
  readonly slot: SlotIndex;
  readonly account: AccountIndex;
  readonly subject: string;
  readonly queue: string;
  readonly source: InterestSource;
  /**
   * For a leaf node's interest, also when received over a route, the leaf node's cluster. Otherwise
   * "".
   */
  readonly origin: string;
  readonly sid: string;
  readonly filtersDenied: boolean;
  readonly alsoDenied: readonly string[];
  /** The internal receiver, or null if the subscription belongs to a slot. */
  readonly receiver: number | null;
  /** The template for the subject that the subscriber sees. Null means the published subject. */
  readonly show: string | null;
  /**
   * For remote interest: the number of remote queue members, and the leaf node cluster that it
   * represents, or "".
   */
  readonly link?: { weight: number; readonly cluster: string };
  /** For a link's shadow subscription: the stream import that it belongs to. */
  readonly importNumber?: number;
  /** For a shadow, the subscription on which `delivered` and `max` are counted. Otherwise null. */
  readonly primary: PlainSubscription | null;
  readonly shadows: PlainSubscription[];
  /** For a slot's subscription whose messages become rows: their receiver number. */
  handedTo?: number | undefined;
  sampledSecond?: number;
  hold?: { readonly role: HoldRole; readonly key: number };
  delivered: number;
  max: number;
  isRemoved: boolean;
}

export type NewSubscription = Pick<
  PlainSubscription,
  | "slot"
  | "account"
  | "subject"
  | "queue"
  | "source"
  | "sid"
  | "filtersDenied"
  | "alsoDenied"
  | "receiver"
  | "show"
  | "primary"
  | "link"
  | "importNumber"
> &
  Partial<Pick<PlainSubscription, "origin">>;

/** Returns the subscription on which `delivered` and `max` are counted. */
export function primaryOf(subscription: PlainSubscription): PlainSubscription {
  return subscription.primary ?? subscription;
}

/** Returns the subject that the subscriber sees. */
export function displaySubjectOf(subscription: PlainSubscription, published: string): string {
  if (subscription.show === null) {
    return published;
  }
  return fillTemplate(subscription.show, captures(subscription.subject, published));
}

/**
 * A hub's stream import connects two accounts of one leaf cluster: no cluster is excluded from such
 * a shadow.
 */
export function isLeafShadow({ primary, source }: PlainSubscription): boolean {
  return primary !== null && source === interestSource.leaf;
}

export function detailOf(subscription: PlainSubscription): SubscriptionDetail {
  const { ref, slot, account, subject, queue, sid } = subscription;
  const { delivered, max: limit } = primaryOf(subscription);
  const max = subscription.link?.weight ?? limit;
  const isShadow = subscription.primary !== null;
  const texts = { subject: outward(subject), queue: outward(queue), sid: outward(sid) };
  return { ref, slot, account, ...texts, delivered, max, isShadow };
}

export class PlainInterest {
  /** References are never reused, so that stale ones are detected. Iteration is oldest first. */
  readonly #all = new Map<SubscriptionRef, PlainSubscription>();
  readonly feed: PlainInterestFeed = new PlainInterestFeed((interest) => this.weightOf(interest));
  readonly hidingMqtt: Set<AccountIndex> = new Set();
  inserts = 0;
  removes = 0;
  matches = 0;

  get count(): number {
    return this.#all.size;
  }

  get(ref: SubscriptionRef): PlainSubscription {
    const subscription = this.#all.get(ref);
    assert(subscription !== undefined, `subscription ${ref} exists`);
    return subscription;
  }

  add(fields: NewSubscription): PlainSubscription {
    this.inserts += 1;
    const ref = this.inserts as SubscriptionRef;
    const subscription = {
      origin: "",
      ...fields,
      ref,
      shadows: [],
      delivered: 0,
      max: 0,
      isRemoved: false,
    };
    this.feed.around(subscription, () => this.#all.set(ref, subscription));
    fields.primary?.shadows.push(subscription);
    return subscription;
  }

  /** Removes a subscription together with its shadows. */
  remove(subscription: PlainSubscription): void {
    assert(!subscription.isRemoved, `subscription ${subscription.ref} is removed once`);
    this.removes += 1;
    this.feed.around(subscription, () => this.#all.delete(subscription.ref));
    subscription.isRemoved = true;
    for (const shadow of subscription.shadows.splice(0)) {
      this.remove(shadow);
    }
    const siblings = subscription.primary?.shadows;
    const position = siblings?.indexOf(subscription) ?? -1;
    if (position >= 0) {
      siblings?.splice(position, 1);
    }
  }

  /**
   * Returns the number of queue members. For plain interest, the result only says whether there is
   * a subscriber.
   */
  weightOf({ account, subject, queue, source, origin }: Interest): number {
    const members: PlainSubscription[] = [];
    for (const one of this.#all.values()) {
      if (
        one.subject === subject &&
        one.account === account &&
        one.queue === queue &&
        one.source === source &&
        one.origin === origin
      ) {
        members.push(one);
      }
    }
    return queue === ""
      ? Math.min(members.length, 1)
      : members.reduce((sum, { link }) => sum + (link?.weight ?? 1), 0);
  }

  ofSlot(slot: SlotIndex): PlainSubscription[] {
    return [...this.#all.values()].filter((subscription) => subscription.slot === slot);
  }

  ofAccount(account: AccountIndex): PlainSubscription[] {
    return [...this.#all.values()].filter((subscription) => subscription.account === account);
  }

  /** Returns the matching subscriptions, oldest first. */
  match(account: AccountIndex, subject: string): PlainSubscription[] {
    this.matches += 1;
    return this.ofAccount(account).filter((subscription) => this.isMatch(subscription, subject));
  }

  isMatch({ account, subject: pattern }: PlainSubscription, subject: string): boolean {
    const isHidden = this.hidingMqtt.has(account) && subject.startsWith("$MQTT.");
    return matches(pattern, subject) && (!isHidden || pattern.startsWith("$MQTT."));
  }
}

/**
 * Paginates as the fabric does. A page starts after the last listed subscription or, if that was
 * removed, after the others that were listed.
 */
export function pageOf(
  all: readonly SubscriptionDetail[],
  page: SubscriptionPage | undefined,
): readonly SubscriptionDetail[] {
  if (page === undefined) {
    return all;
  }
  const own = all.filter(({ isShadow }) => !isShadow);
  const last = own.findIndex(({ ref }) => ref === page.after?.ref);
  const first = last === -1 ? Math.max(0, page.listed - 1) : last + 1;
  return own.slice(first, first + page.max);
}
