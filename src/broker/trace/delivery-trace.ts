// Records the deliveries of one traced message by comparing the matching subscriptions before and
// after it is sent. For a trace-only message it records the subscriptions that would receive it.

import type { Account } from "../../accounts/account.ts";
import type { Random } from "../../ports/random.ts";
import { withOnlyHeader } from "../../protocol/headers.ts";
import type { Fabric } from "../../wasm/fabric.ts";
import {
  noSlot,
  type SlotIndex,
  type SubscriptionDetail,
  type SubscriptionRef,
} from "../../wasm/fabric-handles.ts";
import type { LinkedDelivery } from "../../wasm/fabric-links.ts";
import {
  type ImportTrace,
  ReplyForwarder,
  type ServiceImportForwarder,
  type TracedStep,
} from "../imports/service-import-forwarder.ts";
import { displaySubject, type ShadowSpec } from "../imports/stream-imports.ts";
import type { PermissionSet } from "../session/permission-sets.ts";
import type { Link } from "../session/session.ts";
import type { Subscriber } from "../subscriber.ts";
import { traceDestination, traceHop, tracingDisabled } from "./trace-headers.ts";
import {
  connectionKind,
  endsThere,
  type TracedConnection,
  type TraceRecord,
  type Undelivered,
  undelivered,
} from "./trace-record.ts";

/** A trace without delivery ends after this many service imports in a row. */
const maxSurveyedImports = 256;

/** The client details that a trace needs. */
export interface TracedReceiver {
  readonly connection: TracedConnection;
  readonly permissionSet: PermissionSet | null;
  readonly hasEcho: boolean;
}

export interface TraceDeps {
  readonly fabric: Fabric;
  readonly random: Random;
  receiverAt(slot: SlotIndex): TracedReceiver | null;
  linkAt(slot: SlotIndex): Link | null;
  hasLinks(): boolean;
  /**
   * Returns the import that a shadow subscription in this account belongs to, or null if it no
   * longer exists.
   */
  shadowOf(detail: SubscriptionDetail, exporter: Account): ShadowSpec | null;
  /** Returns the subscriber that stores messages for this subscription, or null. */
  internalReceiverAt(subscription: SubscriptionRef): Subscriber | null;
  forwarderAt(
    account: Account,
    subscription: SubscriptionRef,
  ): ServiceImportForwarder | ReplyForwarder | null;
}

/** A message as published in one account. */
export interface Published {
  readonly account: Account;
  readonly subject: string;
  /** The only queue groups that may receive it; null means all. */
  readonly groups: readonly string[] | null;
}

/** The parts of the message that are sent to other servers, apart from the hop header. */
export interface TracedMessage {
  /** The trace destination. */
  readonly destination: string;
  readonly headers: Uint8Array;
  // `reply` and `body` are needed only for a trace-only message.
  readonly reply: string;
  readonly body: Uint8Array;
}

interface Leg extends Published {
  /** The message came through a service import, so stream imports do not apply to it. */
  readonly isImported: boolean;
  /** The imports that the message has passed through. */
  readonly passed: readonly ServiceImportForwarder[];
}

type HasReceived = (detail: SubscriptionDetail) => boolean;

/** The matching subscriptions, local and on other servers. */
interface Listening {
  readonly here: readonly SubscriptionDetail[];
  readonly linked: readonly SubscriptionDetail[];
}

const twoLineEnds = 4;

/** Returns the header block up to the position of the next hop number. */
function untilHop(headers: Uint8Array, start: string): Uint8Array {
  return withOnlyHeader(headers, traceHop, start).subarray(0, -twoLineEnds);
}

function isOfConnection({ slot }: SubscriptionDetail): boolean {
  return slot !== noSlot;
}

function slotsOf(chosen: readonly SubscriptionDetail[]): ReadonlySet<SlotIndex> {
  return new Set(chosen.map(({ slot }) => slot));
}

export class DeliveryTrace implements ImportTrace {
  readonly #deps: TraceDeps;
  readonly #record: TraceRecord;
  readonly #origin: SlotIndex;
  readonly #message: TracedMessage;

  constructor(deps: TraceDeps, record: TraceRecord, origin: SlotIndex, message: TracedMessage) {
    this.#deps = deps;
    this.#record = record;
    this.#origin = origin;
    this.#message = message;
  }

  // --- messages that are delivered

  /** Like `watch`, for the original publish, to which stream imports apply. */
  watchPublish({ account, subject, groups }: Published, send: () => number): number {
    return this.#watch({ account, subject, groups, isImported: false, passed: [] }, send);
  }

  watch(account: Account, subject: string, send: () => number): number {
    return this.#watch({ account, subject, groups: null, isImported: true, passed: [] }, send);
  }

  pass(
    step: TracedStep,
    headers: Uint8Array,
  ): { readonly headers: Uint8Array; readonly trace: DeliveryTrace | null } {
    this.#noteStep(step);
    const destination = step.allowsTrace ? this.#destinationAfter(step) : tracingDisabled;
    const changed = withOnlyHeader(headers, traceDestination, destination);
    const message = { ...this.#message, headers: changed, destination, reply: "" };
    return {
      headers: changed,
      trace: step.allowsTrace
        ? new DeliveryTrace(this.#deps, this.#record, this.#origin, message)
        : null,
    };
  }

  /**
   * Other servers publish their traces in the account that the message entered, so those are routed
   * back like responses.
   */
  #destinationAfter({ account, to, answersTo }: TracedStep): string {
    const { here, linked } = this.#listening({ account, subject: to, groups: null });
    const isForwarded =
      linked.length > 0 || here.some(({ ref }) => this.#deps.forwarderAt(account, ref) !== null);
    return answersTo(isForwarded ? this.#message.destination : null);
  }

  #watch(leg: Leg, send: () => number): number {
    const { fabric } = this.#deps;
    const listening = this.#listening(leg);
    const { result, chosen, passedTo } = this.#sendOn(listening, send, false);
    this.#record.advanceTime();
    if (passedTo !== noSlot) {
      this.#noteLinks([passedTo], () => "");
      return result;
    }
    const { here, linked } = listening;
    if (linked.length === 0 && result === here.length && here.every(isOfConnection)) {
      // Every subscription has received the message, so their counts need not be compared.
      this.#noteReceivers(leg, here, () => true);
      return result;
    }
    const counts = new Map<SubscriptionRef, number>();
    for (const { ref, delivered } of fabric.match(leg.account.index, leg.subject)) {
      counts.set(ref, delivered);
    }
    // A subscription that no longer exists has just received its last message.
    const hasReceived: HasReceived = ({ ref, delivered }) =>
      (counts.get(ref) ?? delivered + 1) > delivered;
    if (result >= 0) {
      this.#noteReceivers(leg, withoutGroupsOf(chosen, here), hasReceived);
      this.#noteLinks(slotsOf(chosen), (link) =>
        link.takesTraces
          ? linked.some((one) => one.slot === link.connection.slot && hasReceived(one))
            ? ""
            : undelivered.closed
          : endsThere,
      );
    }
    return result;
  }

  #listening({ account, subject, groups }: Published): Listening {
    const { fabric, linkAt } = this.#deps;
    const here: SubscriptionDetail[] = [];
    const linked: SubscriptionDetail[] = [];
    for (const one of fabric.match(account.index, subject)) {
      if (one.queue === "" || groups === null || groups.includes(one.queue)) {
        (isOfConnection(one) && linkAt(one.slot) !== null ? linked : here).push(one);
      }
    }
    return { here, linked };
  }

  /** Sends the message, with a different hop header for each link. */
  #sendOn({ linked }: Listening, send: () => number, isOnly: boolean): LinkedDelivery {
    if (linked.length === 0 && isOnly) {
      return { result: 0, chosen: [], passedTo: noSlot };
    }
    if (!this.#deps.hasLinks()) {
      return { result: send(), chosen: [], passedTo: noSlot };
    }
    const { hops, hopStart } = this.#record;
    const headers = untilHop(this.#message.headers, hopStart);
    return this.#deps.fabric.links.follow({ headers, hops, isOnly }, send);
  }

  /** `slots` must be in hop order. */
  #noteLinks(slots: Iterable<SlotIndex>, errorOf: (link: Link) => string): void {
    for (const slot of slots) {
      const link = this.#deps.linkAt(slot);
      if (link !== null) {
        this.#record.linked(tracedLink(link), errorOf(link));
      }
    }
  }

  #noteReceivers(
    leg: Leg,
    listening: readonly SubscriptionDetail[],
    hasReceived: HasReceived,
  ): void {
    const { plain, groups } = partsOf(listening);
    for (const detail of plain) {
      this.#note(leg, detail, hasReceived(detail));
    }
    for (const members of groups) {
      const chosen = members.filter(hasReceived);
      for (const detail of chosen.length > 0 ? chosen : members) {
        this.#note(leg, detail, chosen.length > 0);
      }
    }
  }

  #note(leg: Leg, detail: SubscriptionDetail, wasDelivered: boolean): void {
    if (detail.slot === noSlot) {
      this.#noteKept(leg, detail);
      return;
    }
    const deliveredSubject = this.#export(leg, detail);
    if (deliveredSubject !== null) {
      const error = wasDelivered
        ? null
        : (this.#refusal(detail, deliveredSubject) ?? undelivered.closed);
      this.#noteEgress(detail, error);
    }
  }

  // --- trace-only messages

  /**
   * Records the subscribers that would receive the message, and returns whether there are any.
   * Other servers report their own. `send`, if given, replaces the default way of publishing the
   * message to them.
   */
  survey(published: Published, send?: () => number): boolean {
    return this.#survey({ ...published, isImported: false, passed: [] }, send);
  }

  #survey(leg: Leg, send: () => number = (): number => this.#publish(leg)): boolean {
    const listening = this.#listening(leg);
    const { chosen } = this.#sendOn(listening, send, true);
    const isWanted = this.#surveyHere(leg, withoutGroupsOf(chosen, listening.here));
    this.#noteLinks(slotsOf(chosen), ({ takesTraces }) => (takesTraces ? "" : undelivered.notOnly));
    return isWanted || chosen.length > 0;
  }

  #publish({ account, subject }: Leg): number {
    const { headers, reply, body } = this.#message;
    const { index } = account;
    const parts = { subject, reply, headers, body };
    return this.#deps.fabric.publish({ account: index, origin: noSlot, ...parts });
  }

  #surveyHere(leg: Leg, here: readonly SubscriptionDetail[]): boolean {
    const { random } = this.#deps;
    const { plain, groups } = partsOf(here);
    let isWanted = false;
    for (const detail of plain) {
      isWanted = this.#wouldGet(leg, detail) || isWanted;
    }
    for (const members of groups) {
      const start = random.below(members.length);
      const inTurn = [...members.slice(start), ...members.slice(0, start)];
      isWanted = inTurn.some((detail) => this.#wouldGet(leg, detail)) || isWanted;
    }
    return isWanted;
  }

  #wouldGet(leg: Leg, detail: SubscriptionDetail): boolean {
    if (detail.slot === noSlot) {
      return this.#wouldGetInternally(leg, detail);
    }
    if (detail.isShadow && leg.isImported) {
      return false;
    }
    const deliveredSubject = this.#export(leg, detail);
    if (deliveredSubject === null) {
      return true;
    }
    const error = this.#refusal(detail, deliveredSubject);
    this.#noteEgress(detail, error);
    return error === null;
  }

  #wouldGetInternally(leg: Leg, detail: SubscriptionDetail): boolean {
    if (this.#noteKept(leg, detail)) {
      return true;
    }
    const forwarder = this.#deps.forwarderAt(leg.account, detail.ref);
    if (forwarder instanceof ReplyForwarder) {
      const step = forwarder.giveUp(leg.subject);
      if (step !== null) {
        this.#noteStep(step);
      }
      return false;
    }
    return forwarder === null || this.#wouldPass(leg, forwarder);
  }

  #wouldPass(leg: Leg, forwarder: ServiceImportForwarder): boolean {
    if (
      leg.passed.length >= maxSurveyedImports ||
      leg.passed.some((one) => one.isSamePath(forwarder))
    ) {
      return false;
    }
    const target = forwarder.targetOf(leg.subject);
    if (target === null || !forwarder.exporter.isOpen) {
      return false;
    }
    const step = forwarder.stepFor(leg.subject, target);
    const { headers, reply } = this.#message;
    const { trace } = this.pass(step, forwarder.headersAfter(this.#origin, headers, reply));
    if (trace === null) {
      return false;
    }
    const passed = [...leg.passed, forwarder];
    const onward = { account: forwarder.exporter, subject: target, groups: null };
    return trace.#survey({ ...onward, isImported: true, passed });
  }

  // --- events

  #noteStep({ account, from, to }: TracedStep): void {
    this.#record.imported(account.name, from, to);
  }

  /**
   * Returns the subject under which this subscription would see the message. Null if the trace ends
   * before it, because the subscription no longer exists or belongs to an account that traces may
   * not enter.
   */
  #export(leg: Leg, detail: SubscriptionDetail): string | null {
    if (!detail.isShadow) {
      return leg.subject;
    }
    const shadowSpec = this.#deps.shadowOf(detail, leg.account);
    const receiver = this.#deps.receiverAt(detail.slot);
    if (leg.isImported || shadowSpec === null || receiver === null) {
      return null;
    }
    const deliveredSubject = displaySubject(shadowSpec, leg.subject);
    this.#record.exported(receiver.connection.account, deliveredSubject);
    return shadowSpec.allowsTrace ? deliveredSubject : null;
  }

  /**
   * Returns the reason why the subscription does not receive the message under the subject
   * `deliveredSubject`, or null.
   */
  #refusal({ slot, queue }: SubscriptionDetail, deliveredSubject: string): Undelivered | null {
    const receiver = this.#deps.receiverAt(slot);
    if (receiver === null) {
      return undelivered.closed;
    }
    if (slot === this.#origin && !receiver.hasEcho) {
      return undelivered.noEcho;
    }
    const permissions = receiver.permissionSet?.permissions;
    return permissions?.deniesDelivery(deliveredSubject, queue) ? undelivered.denied : null;
  }

  /** Returns false if this subscription does not store messages. */
  #noteKept({ subject }: Leg, { ref }: SubscriptionDetail): boolean {
    const kept = this.#deps.internalReceiverAt(ref)?.trace?.(subject);
    if (kept !== undefined) {
      this.#record.kept(kept);
    }
    return kept !== undefined;
  }

  #noteEgress({ slot, subject, queue }: SubscriptionDetail, error: Undelivered | null): void {
    const receiver = this.#deps.receiverAt(slot);
    if (receiver !== null) {
      this.#record.egress({
        to: receiver.connection,
        subject,
        queue,
        error,
      });
    }
  }
}

export function tracedLink({ kind, connection, remoteName, account }: Link): TracedConnection {
  const { cid } = connection;
  return { kind: connectionKind[kind], cid, name: remoteName, account: account?.name ?? "" };
}

/** Excludes the local members of queue groups for which a member on another server was chosen. */
function withoutGroupsOf(
  chosen: readonly SubscriptionDetail[],
  here: readonly SubscriptionDetail[],
): readonly SubscriptionDetail[] {
  const taken = new Set(chosen.map(({ queue }) => queue).filter((queue) => queue !== ""));
  return taken.size === 0 ? here : here.filter(({ queue }) => !taken.has(queue));
}

function partsOf(listening: readonly SubscriptionDetail[]): {
  readonly plain: readonly SubscriptionDetail[];
  readonly groups: readonly (readonly SubscriptionDetail[])[];
} {
  const grouped = listening.filter(({ queue }) => queue !== "");
  if (grouped.length === 0) {
    return { plain: listening, groups: [] };
  }
  const plain = listening.filter(({ queue }) => queue === "");
  return { plain, groups: [...Map.groupBy(grouped, ({ queue }) => queue).values()] };
}
