// Keeps one client's subscriptions on its slot in the fabric, and selects the terms on which it
// receives a message.

import type { PassingMessage } from "../../broker/message.ts";
import { denials, maySubscribe } from "../../broker/session/subscription-rules.ts";
import type { Subscriber } from "../../broker/subscriber.ts";
import { collide } from "../../subjects/overlap.ts";
import { PatternTrie } from "../../subjects/pattern-trie.ts";
import { hasWildcard } from "../../subjects/subject.ts";
import type { SubscriptionRef } from "../../wasm/fabric-handles.ts";
import type { Message } from "../message/message.ts";
import { isNoLocal, type Subscription, type Terms, termsOf } from "../message/subscription.ts";
import { internalPrefix, isHiddenFrom, patternsOf } from "../message/topics.ts";
import { qosIn, type ReasonCode, reasonCode } from "../packet/codes.ts";
import type { Device } from "./device.ts";
import type { GroupMember } from "./shared-groups.ts";

/** The most filters of one client, unless max_subscriptions is lower. */
export const maxClientFilters = 100_000;
/**
 * With more filters than this, a wildcard is assumed to overlap another filter, instead of
 * comparing them all.
 */
const comparedFilters = 16;

interface Active {
  subscription: Subscription;
  /** One for each pattern. */
  readonly refs: SubscriptionRef[];
}

export class Subscriptions {
  #hadSpecial = false;
  readonly #device: Device;
  readonly #receiver: number;
  readonly #member: GroupMember;
  readonly #byFilter: SmallMap<string, Active> = new SmallMap();
  readonly #byRef: SmallMap<SubscriptionRef, Active> = new SmallMap();
  /** The subscriptions that are not shared. Null as long as no message can match two of them. */
  #overlapping: PatternTrie<Active> | null = null;
  #hasWildcards = false;
  #hasJoinedGroup = false;
  #lastSid = 0;

  constructor(device: Device, subscriber: Subscriber & GroupMember) {
    this.#device = device;
    this.#member = subscriber;
    this.#receiver = device.session.deps.broker.router.register(subscriber);
    device.setFastPath("on");
  }

  /** Called after the slot has been closed. */
  close(): void {
    this.#device.session.deps.broker.router.release(this.#receiver);
    for (const { subscription } of this.#byFilter.values()) {
      this.#device.mqttAccount.groups.remove(this.#member, subscription.queue);
    }
  }

  /** Removes all subscriptions from a slot that stays open. */
  stopReceiving(): void {
    for (const active of this.#byFilter.values()) {
      this.#unsubscribe(active);
      active.refs.length = 0;
    }
  }

  /**
   * Stops taking a share of the groups' messages, because the client can no longer receive them. A
   * stored session keeps its filters.
   */
  leaveGroups(): void {
    for (const active of this.#hasJoinedGroup ? this.#byFilter.values() : []) {
      if (this.#isDirectMember(active.subscription)) {
        this.#unsubscribe(active);
        active.refs.length = 0;
        this.#device.mqttAccount.groups.remove(this.#member, active.subscription.queue);
      }
    }
    this.#hasJoinedGroup = false;
  }

  /** Whether each row of a QoS 1 message stands for exactly one QoS 1 delivery. */
  get areSimple(): boolean {
    return !this.#hadSpecial && this.#overlapping === null;
  }

  get(filter: string): Subscription | null {
    return this.#byFilter.get(filter)?.subscription ?? null;
  }

  /**
   * Adds a subscription, or replaces the options of the one with its filter. Returns why that is
   * not possible, or null.
   */
  put(subscription: Subscription): ReasonCode | null {
    const { permissionSet, admission, account } = this.#device.session;
    const { filter, subject, queue } = subscription;
    const known = this.#byFilter.get(filter);
    this.#hadSpecial ||=
      qosIn(subscription.options) === 0 || queue !== "" || isNoLocal(subscription);
    if (subscription.id !== 0) {
      this.#device.setFastPath("never");
    }
    if (known !== undefined) {
      known.subscription = subscription;
      this.#join(subscription);
      return null;
    }
    if (`${subject}.`.startsWith(internalPrefix)) {
      return reasonCode.notAuthorized;
    }
    const active: Active = { subscription, refs: [] };
    // The parent level of "a/#" is left out if only the levels below it are permitted.
    const isWanted = (pattern: string): boolean =>
      pattern === subject || permissionSet?.permissions.maySubscribe(pattern, queue) !== false;
    if (
      this.#byFilter.size >= maxClientFilters ||
      !patternsOf(subject)
        .filter(isWanted)
        .every((pattern) => this.#subscribe(active, pattern))
    ) {
      const isAtLimit =
        this.#byFilter.size >= maxClientFilters || admission.isAtSubscriptionLimit(account);
      this.#unsubscribe(active);
      this.#device.session.connection.noteRejection(isAtLimit ? "subscriptions" : null);
      return isAtLimit ? reasonCode.quotaExceeded : reasonCode.notAuthorized;
    }
    this.#index(active);
    this.#byFilter.set(filter, active);
    this.#join(subscription);
    return null;
  }

  /**
   * A member of a shared group is a direct member unless the session log queues the group's
   * messages for it.
   */
  #isDirectMember({ queue, options }: Subscription): boolean {
    return queue !== "" && (this.#device.stored === null || qosIn(options) === 0);
  }

  #join(subscription: Subscription): void {
    const { mqttAccount } = this.#device;
    if (this.#isDirectMember(subscription)) {
      this.#hasJoinedGroup = true;
      mqttAccount.groups.add(this.#member, subscription);
    } else if (subscription.queue !== "") {
      mqttAccount.groups.addPersistent(this.#member, subscription.queue);
    }
  }

  #subscribe(active: Active, pattern: string): boolean {
    const { deps, connection, account, permissionSet } = this.#device.session;
    const { fabric, imports } = deps.sessions;
    const { queue } = active.subscription;
    const sid = String(++this.#lastSid);
    if (!maySubscribe(deps.sessions, this.#device.session, pattern, queue, sid)) {
      return false;
    }
    const ref = fabric.subscribe({
      slot: connection.slot,
      account: account.index,
      subject: pattern,
      queue,
      sid,
      receiver: this.#receiver,
      ...denials(permissionSet?.permissions, pattern, queue),
    });
    if (ref !== 0) {
      imports.addShadows(ref, account.index, pattern);
      active.refs.push(ref);
      this.#byRef.set(ref, active);
    }
    return ref !== 0;
  }

  #unsubscribe({ refs }: Active): void {
    for (const ref of refs) {
      this.#device.session.deps.sessions.fabric.unsubscribe(ref);
      this.#byRef.delete(ref);
    }
  }

  #index(added: Active): void {
    const { subject, queue } = added.subscription;
    if (queue !== "") {
      return;
    }
    this.#hasWildcards ||= hasWildcard(subject);
    if (this.#overlapping === null && this.#hasWildcards) {
      const others = [...this.#byFilter.values()].filter(
        ({ subscription }) => subscription.queue === "",
      );
      const overlaps = ({ subscription }: Active): boolean =>
        patternsOf(subscription.subject).some((one) =>
          patternsOf(subject).some((other) => collide(one, other)),
        );
      if (this.#byFilter.size >= comparedFilters || others.some(overlaps)) {
        this.#overlapping = new PatternTrie();
        for (const other of others) {
          this.#overlapping.add(other.subscription.subject, other);
        }
      }
    }
    this.#overlapping?.add(subject, added);
  }

  remove(filter: string): void {
    const active = this.#byFilter.get(filter);
    if (active !== undefined) {
      this.#byFilter.delete(filter);
      this.#device.mqttAccount.groups.remove(this.#member, active.subscription.queue);
      this.#overlapping?.remove(active.subscription.subject, active);
      this.#unsubscribe(active);
    }
  }

  /** Subscribes again under changed permissions. Subscriptions that are no longer permitted end. */
  renew(): void {
    this.#device.session.deps.broker.router.route();
    for (const { subscription } of [...this.#byFilter.values()]) {
      this.remove(subscription.filter);
      this.put(subscription);
    }
  }

  /**
   * Returns null if this row does not cause a delivery. Of the rows for overlapping filters, only
   * one does.
   */
  termsFor(row: PassingMessage, message: Message): Terms | null {
    const active = this.#byRef.get(row.subscription);
    if (active === undefined || isHiddenFrom(active.subscription.subject, message.subject)) {
      return null;
    }
    const isOwn = row.origin === this.#device.session.connection.slot;
    const applies = ({ subscription }: Active): boolean => !(isOwn && isNoLocal(subscription));
    if (this.#overlapping === null || active.subscription.queue !== "") {
      return applies(active) && !this.#isQueuedForGroup(active.subscription, message)
        ? termsOf(message, active.subscription)
        : null;
    }
    const matching = this.#overlapping
      .matchTopic(message.subject)
      .filter((one) => applies(one) && covers(one, message.subject));
    return matching[0] === active
      ? (matching.reduce<Terms | undefined>(
          (terms, one) => termsOf(message, one.subscription, terms),
          undefined,
        ) ?? null)
      : null;
  }

  /**
   * While a persistent member is connected, the session log selects the receiver of a shared
   * group's QoS 1 and 2 messages.
   */
  #isQueuedForGroup({ filter, queue }: Subscription, message: Message): boolean {
    return (
      queue !== "" &&
      message.qos > 0 &&
      this.#device.mqttAccount.store?.state.interest.hasConnectedMember(filter) === true
    );
  }
}

/**
 * Whether the fabric produces a row for a matching subject. It does not if that is a parent level
 * that was left out.
 */
function covers({ subscription, refs }: Active, subject: string): boolean {
  const [, parent] = patternsOf(subscription.subject);
  return parent === undefined || refs.length > 1 || !collide(parent, subject);
}

/**
 * A map that needs little memory while it has one entry, as the subscriptions of most devices have.
 * A Map takes about 400 bytes.
 */
export class SmallMap<Key, Value extends object> {
  #key: Key | null = null;
  #value: Value | undefined = undefined;
  /** Contains all entries once there has been a second one. */
  #map: Map<Key, Value> | null = null;

  get size(): number {
    return this.#map?.size ?? (this.#value === undefined ? 0 : 1);
  }

  get(key: Key): Value | undefined {
    return this.#key === key ? this.#value : this.#map?.get(key);
  }

  set(key: Key, value: Value): void {
    if (this.#key !== null && this.#value !== undefined) {
      this.#map = new Map([[this.#key, this.#value]]);
      this.#setOnly(null, undefined);
    }
    if (this.#map === null) {
      this.#setOnly(key, value);
    } else {
      this.#map.set(key, value);
    }
  }

  delete(key: Key): void {
    if (this.#key === key) {
      this.#setOnly(null, undefined);
    } else {
      this.#map?.delete(key);
    }
  }

  /** In the order of insertion. */
  values(): Iterable<Value> {
    return this.#map?.values() ?? (this.#value === undefined ? [] : [this.#value]);
  }

  #setOnly(key: Key | null, value: Value | undefined): void {
    this.#key = key;
    this.#value = value;
  }
}
