// Implements the twin: the interface of the WASM fabric in slow, obviously correct TypeScript. It
// throws if a caller breaks the rules of the interface, so that unit tests find the mistake.

import type { Answers } from "../../src/base/answers.ts";
import { assert } from "../../src/base/assert.ts";
import type { DeliveryBatch } from "../../src/base/delivery-batch.ts";
import { holdRole } from "../../src/base/holds.ts";
import type { OutgoingMessage } from "../../src/base/outgoing-message.ts";
import type { ReplyTo, StoredParts } from "../../src/base/stored-reply.ts";
import {
  type AccountCounters,
  type Fabric,
  type HandoffRows,
  type Holds,
  type InterestChange,
  type InterestStatistics,
  type InternalSource,
  interestSource,
  type MemoryStatistics,
  type OutboxMemory,
  type Outcome,
  outcome,
  type PermissionsSpec,
  type PublishOptions,
  type SlotCounters,
  type SlotOptions,
  type SubjectPage,
  type SubscribeOptions,
  type SubscriptionPage,
  type TrafficCounters,
} from "../../src/wasm/fabric.ts";
import {
  type AccountIndex,
  noSlot,
  type PermissionsRef,
  type SlotIndex,
  type SubscriptionDetail,
  type SubscriptionRef,
} from "../../src/wasm/fabric-handles.ts";
import { type LinkKind, linkKind } from "../../src/wasm/fabric-links.ts";
import type { PendingOp } from "../../src/wasm/fabric-ops.ts";
import { FieldGuard, labelField } from "../../src/wasm/field-guard.ts";
import { PlainAnswers } from "./plain-answers.ts";
import { deliverBatchPlainly } from "./plain-batches.ts";
import { bytesOf, converted, inward, outward, textOf } from "./plain-bytes.ts";
import { deliver, writeNoResponders } from "./plain-delivery.ts";
import { plainHolds } from "./plain-holds.ts";
import { PlainIngress } from "./plain-ingress.ts";
import {
  detailOf,
  type NewSubscription,
  noCluster,
  type PlainSubscription,
  pageOf,
} from "./plain-interest.ts";
import { changedFromHub, PlainLinks, type Source } from "./plain-links.ts";
import { PlainMqttPackets } from "./plain-mqtt.ts";
import { PlainPermissions } from "./plain-permissions.ts";
import { Counters, type Message, PlainAccount, PlainSlot, PlainState } from "./plain-state.ts";
import { storedReplyOf } from "./plain-stored-reply.ts";
import { isSubscribable } from "./plain-subject.ts";

type Address = Pick<
  Message,
  "account" | "origin" | "subject" | "reply" | "skipsShadows" | "displaySubject"
>;

export class PlainFabric implements Fabric {
  readonly #state: PlainState;
  readonly #storedReplies: OutgoingMessage[] = [];
  readonly #ingress: PlainIngress;
  readonly guard: FieldGuard = new FieldGuard();
  readonly links: PlainLinks;
  readonly mqtt: PlainMqttPackets;
  readonly holds: Holds;
  /**
   * The slot whose input window is unfinished. No other slot may ingest until it is done or saved.
   */
  #active: SlotIndex = noSlot;
  readonly #saved = new Set<SlotIndex>();
  #stalledBy: SlotIndex = noSlot;
  readonly #answers: Map<Answers, AccountIndex> = new Map();
  /** The first receiver that was too full for a message from the server itself. */
  #internalStall: SlotIndex = noSlot;
  /** Indexes are never reused, so that stale ones are detected. */
  #lastAccount = 0;
  #lastSlot = 0;
  #lastPermissions = 0;

  constructor(seed: number) {
    this.#state = new PlainState(seed);
    this.links = new PlainLinks(this.#state, this.guard, (message, from) =>
      this.#deliverFrom(message, from),
    );
    this.holds = plainHolds(this.#state, ({ account, subject, reply, headers, body }, from) =>
      this.#deliver(
        { account, origin: noSlot, subject, reply },
        textOf(headers),
        textOf(body),
        from,
      ),
    );
    this.mqtt = new PlainMqttPackets(this.#state, this);
    this.#ingress = new PlainIngress(this.#state, this.links);
  }

  // --- accounts

  openAccount(): AccountIndex {
    this.#lastAccount += 1;
    const index = this.#lastAccount as AccountIndex;
    this.#state.accounts.set(index, new PlainAccount());
    return index;
  }

  closeAccount(account: AccountIndex): void {
    this.#state.account(account);
    for (const [answers, owner] of this.#answers) {
      if (owner === account) {
        answers[Symbol.dispose]();
        this.#answers.delete(answers);
      }
    }
    const slots = [...this.#state.slots.values()];
    assert(!slots.some((slot) => slot.options.account === account), "the account has no slots");
    assert(this.#state.subscriptionCount(account) === 0, "the account has no subscriptions");
    this.#state.interest.feed.closeAccount(account);
    this.#state.interest.hidingMqtt.delete(account);
    this.#state.gatewayReplies.forgetAccount(account);
    this.#state.accounts.delete(account);
  }

  setMappedSubjects(account: AccountIndex, patterns: readonly string[]): void {
    this.#state.account(account).mappedSubjects = patterns.map(inward);
  }

  setInspectedSubjects(
    account: AccountIndex,
    restricted: readonly string[],
    confined: readonly string[],
  ): void {
    this.#state.account(account).inspected = {
      restricted: restricted.map(inward),
      confined: confined.map(inward),
    };
  }

  setReportsRetained(isOn: boolean): void {
    this.#state.reportsRetained = isOn;
  }

  setTracesParents(account: AccountIndex, isOn: boolean): void {
    this.#state.account(account).tracesParents = isOn;
  }

  hideMqttSubjects(account: AccountIndex): void {
    this.#state.account(account);
    this.#state.interest.hidingMqtt.add(account);
  }

  accountCounters(account: AccountIndex): AccountCounters {
    const { counters } = this.#state.account(account);
    return { ...counters, subscriptions: this.#state.subscriptionCount(account) };
  }

  // --- slots

  openSlot(options: SlotOptions): SlotIndex {
    this.#checkOptions(options);
    this.#lastSlot += 1;
    const index = this.#lastSlot as SlotIndex;
    this.#state.slots.set(index, new PlainSlot(index, { ...options }));
    return index;
  }

  setSlotOptions(slot: SlotIndex, options: SlotOptions): void {
    this.#checkOptions(options);
    const record = this.#state.slot(slot);
    if (record.options.permissions !== options.permissions) {
      record.replies.forgetAll();
    }
    record.options = { ...options };
    record.awaitsFirstPing = options.reportsFirstPing;
  }

  closeSlot(slot: SlotIndex): boolean {
    this.silenceSlot(slot);
    const own = this.#state.interest.ofSlot(slot).filter(({ primary }) => primary === null);
    for (const subscription of own) {
      this.#state.removeSubscription(subscription);
    }
    this.#state.recorded.delete(slot);
    this.#state.slots.delete(slot);
    return true;
  }

  silenceSlot(slot: SlotIndex): void {
    this.links.advertising.end(slot);
    this.#state.slot(slot).isSilenced = this.#state.slot(slot).diverted?.account !== null;
    this.#state.touched.delete(slot);
    this.#state.overflowed.delete(slot);
    this.#saved.delete(slot);
    if (this.#internalStall === slot) {
      this.#internalStall = noSlot;
    }
    if (this.#active === slot) {
      this.#active = noSlot;
    }
    for (const other of this.#state.slots.values()) {
      if (other.stalledBy === slot) {
        other.stalledBy = null;
      }
    }
  }

  slotCounters(slot: SlotIndex): SlotCounters {
    const { counters, outbox } = this.#state.slot(slot);
    const own = this.#state.interest.ofSlot(slot).filter(({ primary }) => primary === null);
    return { ...counters, subscriptions: own.length, pendingBytes: outbox.pending };
  }

  linkCounters(account: AccountIndex, kind: LinkKind): TrafficCounters {
    return { ...(this.#state.account(account).linkCounters[kind] ?? new Counters()) };
  }

  trafficOf(slots: readonly SlotIndex[]): TrafficCounters {
    const sum = (name: keyof TrafficCounters): number =>
      slots.reduce((total, slot) => total + this.#state.slot(slot).counters[name], 0);
    return {
      inMessages: sum("inMessages"),
      inBytes: sum("inBytes"),
      outMessages: sum("outMessages"),
      outBytes: sum("outBytes"),
    };
  }

  totals(): AccountCounters {
    return { ...this.#state.totals, subscriptions: this.#state.interest.count };
  }

  beginMetering(slot: SlotIndex): void {
    this.#state.slot(slot).isMetered = true;
    this.#state.slot(slot).stopsBeforePublish = true;
  }

  takeConsumerDeliveries(slot: SlotIndex): number {
    const record = this.#state.slot(slot);
    const count = record.consumerDeliveries;
    record.consumerDeliveries = 0;
    return count;
  }

  takeInput(slot: SlotIndex): Uint8Array {
    assert(this.#active === slot, "only an unfinished window is taken");
    const record = this.#state.slot(slot);
    const { input } = record;
    record.input = "";
    record.stopsBeforePublish = false;
    this.#active = noSlot;
    return bytesOf(input);
  }

  awaitPong(slot: SlotIndex, isAwaited: boolean): void {
    this.#state.slot(slot).isPongAwaited = isAwaited;
  }

  // --- permissions

  openPermissions(spec: PermissionsSpec): PermissionsRef {
    this.#lastPermissions += 1;
    const ref = this.#lastPermissions as PermissionsRef;
    this.#state.permissions.set(ref, new PlainPermissions(spec));
    return ref;
  }

  closePermissions(permissions: PermissionsRef): void {
    assert(this.#state.permissions.has(permissions), `permissions ${permissions} are open`);
    const slots = [...this.#state.slots.values()];
    const isUsed = slots.some((slot) => slot.options.permissions === permissions);
    assert(!isUsed, "no slot uses the permissions any more");
    this.#state.permissions.delete(permissions);
  }

  // --- bytes in

  ingest(slot: SlotIndex, chunk: Uint8Array, nowMillis: number): Outcome {
    const record = this.#state.slot(slot);
    assert(this.#active === noSlot, "the window before this one is done or saved");
    assert(!this.#saved.has(slot), "the slot's bytes are not saved");
    assert(this.#state.rows.count === 0, "the rows before this chunk are cleared");
    this.#state.now = record.isBroken ? this.#state.now : nowMillis;
    this.#state.bytesToFlush = 0;
    record.input += textOf(chunk);
    return this.#run(record);
  }

  resume(slot: SlotIndex): Outcome {
    const record = this.#state.slot(slot);
    if (this.#active !== slot && !this.#saved.has(slot)) {
      return outcome.done;
    }
    assert(this.#active === slot || this.#active === noSlot, "no other window is open");
    assert(this.#state.rows.count === 0, "the rows before this resume are cleared");
    this.#saved.delete(slot);
    return this.#run(record);
  }

  saveInput(slot: SlotIndex): void {
    assert(this.#active === slot, "only an unfinished window is saved");
    this.#active = noSlot;
    this.#saved.add(slot);
  }

  get op(): PendingOp {
    return this.#ingress.op;
  }

  get stalledBy(): SlotIndex {
    return this.#stalledBy;
  }

  takeFullLink(): SlotIndex {
    const slot = this.#state.fullLink;
    this.#state.fullLink = null;
    return slot?.index ?? noSlot;
  }

  recordReceivers(isOn: boolean): void {
    this.#state.isRecording = isOn;
  }

  takeReceiver(): SlotIndex {
    const [slot = noSlot] = this.#state.recorded;
    this.#state.recorded.delete(slot);
    return slot;
  }

  takeStall(): SlotIndex {
    const slot = this.#internalStall;
    this.#internalStall = noSlot;
    return slot;
  }

  publishMapped(slot: SlotIndex, subject: string): number {
    return this.#ingress.publishMapped(
      this.#state.slot(slot),
      inward(this.guard.admits(subject) ? subject : ""),
    );
  }

  publishTraced(
    slot: SlotIndex,
    to: string,
    delivers: boolean,
    headers?: Uint8Array,
    body?: Uint8Array,
  ): number {
    const block = headers && textOf(headers);
    return this.#ingress.publishTraced(
      this.#state.slot(slot),
      inward(this.guard.admits(to) ? to : ""),
      delivers,
      block,
      body && textOf(body),
    );
  }

  // --- interest

  subscribe(options: SubscribeOptions): SubscriptionRef {
    if (!(this.guard.admits(options.subject) && this.guard.admits(options.queue))) {
      return 0 as SubscriptionRef;
    }
    const {
      slot,
      account,
      subject,
      queue,
      sid,
      filtersDenied,
      alsoDenied = [],
    } = converted(options, inward);
    const record = this.#state.slot(slot);
    const present = record.subscriptions.get(sid);
    if (present !== undefined) {
      return present.ref;
    }
    const added = this.#add({
      slot,
      account,
      subject,
      queue,
      sid,
      filtersDenied,
      alsoDenied,
      receiver: null,
      show: null,
      primary: null,
      source: interestSource.local,
    });
    added.handedTo = options.receiver;
    record.subscriptions.set(sid, added);
    return added.ref;
  }

  subscribeInternal(
    account: AccountIndex,
    subject: string,
    queue: string,
    receiver: number,
    source: InternalSource = interestSource.local,
  ): SubscriptionRef {
    if (!(this.guard.admits(subject) && this.guard.admits(queue))) {
      return 0 as SubscriptionRef;
    }
    assert(receiver >>> 0 === receiver, "a receiver is a whole number below 2^32");
    return this.#add({
      slot: noSlot,
      account,
      subject: inward(subject),
      queue: inward(queue),
      sid: "",
      filtersDenied: false,
      alsoDenied: [],
      receiver,
      show: null,
      primary: null,
      source,
    }).ref;
  }

  addShadow(
    primary: SubscriptionRef,
    account: AccountIndex,
    subject: string,
    show: string | null,
    importNumber = 0,
  ): SubscriptionRef {
    if (!(this.guard.admits(subject) && this.guard.admits(show ?? ""))) {
      return 0 as SubscriptionRef;
    }
    const original = this.#state.interest.get(primary);
    assert(original.primary === null, "a shadow has no shadows");
    const { slot, queue, sid, filtersDenied, alsoDenied, receiver, source, link } = original;
    const known = link && original.shadows.find((one) => one.importNumber === importNumber);
    if (known !== undefined) {
      return known.ref;
    }
    const origin = source === interestSource.leaf ? noCluster : "";
    return this.#add({
      ...(link && { link: { weight: link.weight, cluster: "" }, origin, importNumber }),
      slot,
      account,
      subject: inward(subject),
      queue,
      sid,
      filtersDenied,
      alsoDenied,
      receiver,
      show: show === null ? null : inward(show),
      primary: original,
      source,
    }).ref;
  }

  setDeliveryCount(subscription: SubscriptionRef, delivered: number, max: number): void {
    const record = this.#state.interest.get(subscription);
    record.delivered = delivered;
    record.max = max;
  }

  unsubscribe(subscription: SubscriptionRef): void {
    if (subscription !== 0) {
      this.#state.removeSubscription(this.#state.interest.get(subscription));
    }
  }

  findSubscription(slot: SlotIndex, sid: string): SubscriptionRef {
    return this.#state.find(this.#state.slot(slot), inward(sid));
  }

  describe(subscription: SubscriptionRef): SubscriptionDetail {
    return detailOf(this.#state.interest.get(subscription));
  }

  subscriptionsOf(slot: SlotIndex, page?: SubscriptionPage): readonly SubscriptionDetail[] {
    this.#state.slot(slot);
    return pageOf(this.#state.interest.ofSlot(slot).map(detailOf), page);
  }

  subjectsOf(slot: SlotIndex, page: SubscriptionPage): SubjectPage {
    const details = this.subscriptionsOf(slot, page);
    const runs = details.map(({ account, subject, queue }) => ({
      account,
      subjects: subject,
      count: 1,
      queueCount: queue === "" ? 0 : 1,
    }));
    return { runs, last: details[page.max - 1] ?? null };
  }

  subscriptionsIn(account: AccountIndex, limit: number): Iterable<SubscriptionDetail> {
    return this.#state.interest.ofAccount(account).slice(0, limit).map(detailOf);
  }

  match(account: AccountIndex, subject: string): readonly SubscriptionDetail[] {
    return this.#state.interest.match(account, inward(subject)).map(detailOf);
  }

  hasInterest(account: AccountIndex, subject: string): boolean {
    return this.match(account, subject).length > 0;
  }

  awaitsResponse(account: AccountIndex, subject: string): boolean {
    return this.#state.gatewayReplies.has(account, inward(subject));
  }

  hasListener(account: AccountIndex, subject: string, queue: string): boolean {
    const wanted = inward(subject);
    const all = this.#state.interest.ofAccount(account);
    return all.some(
      (one) =>
        one.subject === wanted &&
        one.queue === inward(queue) &&
        one.hold?.role !== holdRole.observer,
    );
  }

  watchInterest(account: AccountIndex, isWatched: boolean): void {
    this.#state.account(account);
    const { watched } = this.#state.interest.feed;
    if (isWatched) {
      watched.add(account);
    } else {
      watched.delete(account);
    }
  }

  takeInterestChange(): InterestChange | null {
    const change = this.#state.interest.feed.take();
    return change && converted(change, outward);
  }

  interestStatistics(): InterestStatistics {
    const { count, inserts, removes, matches } = this.#state.interest;
    const withoutCache = { cachedSubjects: 0, cacheHits: 0, maxFanout: 0, averageFanout: 0 };
    return { subscriptions: count, inserts, removes, matches, ...withoutCache };
  }

  // --- messages from the server itself

  publish(options: PublishOptions): number {
    const { account, subject, reply, headers, body, bodyParts = [] } = converted(options, inward);
    const text = [body, ...bodyParts].map((part) => textOf(part)).join("");
    const isRoute = this.#state.slots.get(options.origin)?.link?.kind === linkKind.route;
    const origin = isRoute ? noSlot : options.origin;
    return this.#deliver({ account, origin, subject, reply }, textOf(headers), text);
  }

  deliver(account: AccountIndex, message: OutgoingMessage): number {
    return this.#deliverParts(account, message, false);
  }

  /** `isParsed` marks a response to a reply subject from a client's line, which needs no guard. */
  #deliverParts(account: AccountIndex, message: OutgoingMessage, isParsed: boolean): number {
    const text = (from: Uint8Array, start: number, length: number): string =>
      textOf(from.subarray(start, start + length));
    const subject = text(message.toBytes, message.toStart, message.toLength);
    const displaySubject = text(message.subjectBytes, message.subjectStart, message.subjectLength);
    const reply = text(message.replyBytes, message.replyStart, message.replyLength);
    const headers = text(message.headerBytes, message.headerStart, message.headerLength);
    const body = text(message.bodyBytes, message.bodyStart, message.bodyLength);
    const display = displaySubject === "" ? {} : { displaySubject: labelField(displaySubject) };
    const address = { account, origin: noSlot, subject, reply, ...display };
    return isParsed ? this.#route(address, headers, body) : this.#deliver(address, headers, body);
  }

  deliverBatch(account: AccountIndex, batch: DeliveryBatch): number {
    const fields = [batch.ackPrefix, ...batch.targets.slice(0, batch.targetCount)];
    const isAdmitted = fields.every((field) => this.guard.admits(textOf(field)));
    return deliverBatchPlainly(
      batch,
      (message) => (isAdmitted ? this.deliver(account, message) : 0),
      () => this.#internalStall !== noSlot,
    );
  }

  queueStoredReply(to: ReplyTo, lines: Uint8Array, message: StoredParts): void {
    this.#storedReplies.push(storedReplyOf(to, lines, message));
  }

  sendStoredReplies(account: AccountIndex): number {
    return this.#storedReplies
      .splice(0)
      .reduce((sum, reply) => sum + this.#deliverParts(account, reply, true), 0);
  }

  openAnswers(account: AccountIndex, onLeft: () => void): Answers {
    const answers = new PlainAnswers((message) => {
      this.#deliverParts(account, message, true);
    }, onLeft);
    this.#answers.set(answers, account);
    return answers;
  }

  forward(
    row: number,
    account: AccountIndex,
    origin: SlotIndex,
    subject: string,
    reply: string,
    headers?: Uint8Array,
    via: SlotIndex = noSlot,
  ): number {
    const original = this.#state.rows.row(row);
    const block = headers === undefined ? original.headers : textOf(headers);
    const display =
      headers === undefined && original.displaySubject !== undefined
        ? { displaySubject: original.displaySubject }
        : {};
    const address = {
      account,
      origin,
      subject: inward(subject),
      reply: inward(reply),
      skipsShadows: true,
      ...display,
    };
    const link = this.#state.slots.get(via)?.link;
    const from =
      link?.kind === linkKind.hub
        ? changedFromHub(link, this.#state.slot(via).options.account)
        : undefined;
    return this.#deliver(address, block, original.body, from);
  }

  sendNoResponders(slot: SlotIndex, reply: string, subject: string): void {
    const record = this.#state.slot(slot);
    if (this.guard.admits(subject) && this.guard.admits(reply)) {
      writeNoResponders(this.#state, record, inward(reply), inward(subject));
    }
  }

  get rows(): HandoffRows {
    return this.#state.rows;
  }

  clearRows(): void {
    this.#state.rows.clear();
    this.#state.handedSlots.clear();
  }

  // --- bytes out

  write(slot: SlotIndex, bytes: Uint8Array): boolean {
    this.#state.write(this.#state.slot(slot), textOf(bytes));
    return true;
  }

  get touchedCount(): number {
    return this.#state.touched.size;
  }

  takeTouched(): SlotIndex {
    return takeFirst(this.#state.touched);
  }

  outboxBytes(slot: SlotIndex): Uint8Array {
    return this.#state.slot(slot).outbox.firstBlock();
  }

  outboxOffset(slot: SlotIndex): number {
    return this.#state.slot(slot).outbox.offset;
  }

  outboxLength(slot: SlotIndex): number {
    return this.#state.slot(slot).outbox.firstLength;
  }

  took(slot: SlotIndex, count: number): void {
    this.#state.slot(slot).outbox.took(count);
  }

  pendingBytes(slot: SlotIndex): number {
    return this.#state.slot(slot).outbox.pending;
  }

  /** The twin leaves the management of outbox memory to the garbage collector. */
  readonly outboxMemory: OutboxMemory = {
    blockBytes: 0,
    takenBytes: () => 0,
    ingestedBytes: () => 0,
    keepReady: () => true,
    *releaseIdle() {
      yield;
    },
  };

  setAvoided(slot: SlotIndex, isAvoided: boolean): void {
    this.#state.slot(slot).isAvoided = isAvoided;
  }

  detachOutbox(slot: SlotIndex): SlotIndex {
    const from = this.#state.slot(slot);
    const to = this.#state.slot(this.openSlot(from.options));
    [from.outbox, to.outbox] = [to.outbox, from.outbox];
    this.#state.touched.delete(slot);
    this.#state.overflowed.delete(slot);
    return to.index;
  }

  setCeiling(slot: SlotIndex, bytes: number): void {
    this.#state.slot(slot).ceilingBytes = bytes;
  }

  setStallBytes(bytes: number): void {
    this.#state.stallBytes = bytes;
  }

  setMaxPending(bytes: number, linkBytes: number = bytes): void {
    this.#state.maxPending = bytes;
    this.#state.maxLinkPending = linkBytes;
  }

  takeOverflowed(): SlotIndex {
    return takeFirst(this.#state.overflowed);
  }

  bytesInUse(): number {
    return 0;
  }

  memoryStatistics(): MemoryStatistics {
    const slots = [...this.#state.slots.values()];
    const outboxBytes = slots.reduce((sum, slot) => sum + slot.outbox.pending, 0);
    return { arenaBytes: 0, outboxBytes, sharedBytes: 0 };
  }

  #run(slot: PlainSlot): Outcome {
    const result = this.#ingress.run(slot);
    this.#active = result === outcome.done ? noSlot : slot.index;
    if (result === outcome.stalled) {
      this.#stalledBy = slot.stalledBy ?? noSlot;
      slot.stalledBy = null;
    }
    return result;
  }

  #add(fields: NewSubscription): PlainSubscription {
    this.#state.account(fields.account);
    assert(isSubscribable(fields.subject), "a subscription has a valid subject");
    return this.#state.interest.add(fields);
  }

  #deliver(address: Address, headers: string, body: string, from?: Source): number {
    const isAdmitted = this.guard.admits(address.subject) && this.guard.admits(address.reply);
    return isAdmitted ? this.#route(address, headers, body, from) : 0;
  }

  #route(address: Address, headers: string, body: string, from?: Source): number {
    this.#state.account(address.account);
    const headerText = `${headers.length}`;
    const sizeText = `${headers.length + body.length}`;
    const message = { ...address, headers, body, headerText, sizeText };
    return this.#deliverFrom(message, from);
  }

  #deliverFrom(message: Message, from?: Source): number {
    const { receivers, full } = deliver(this.#state, message, from);
    if (this.#internalStall === noSlot) {
      this.#internalStall = full[0] ?? noSlot;
    }
    return receivers;
  }

  #checkOptions(options: SlotOptions): void {
    this.#state.account(options.account);
    const { permissions } = options;
    const isOpen = permissions === 0 || this.#state.permissions.has(permissions);
    assert(isOpen, `permissions ${permissions} are open`);
  }
}

function takeFirst(slots: Set<SlotIndex>): SlotIndex {
  for (const slot of slots) {
    slots.delete(slot);
    return slot;
  }
  return noSlot;
}
