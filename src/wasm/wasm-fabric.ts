// Implements the fabric over the WASM module, owning its memory and handles.

import type { Answers } from "../base/answers.ts";
import { assert } from "../base/assert.ts";
import { type CopyBytes, copyBytes } from "../base/bytes.ts";
import type { DeliveryBatch } from "../base/delivery-batch.ts";
import type { Gradual } from "../base/gradual.ts";
import type { OutgoingMessage } from "../base/outgoing-message.ts";
import type { ReplyTo, StoredParts } from "../base/stored-reply.ts";
import {
  type AccountCounters,
  type Fabric,
  FabricFull,
  type HandoffRows,
  type Holds,
  type InterestChange,
  type InterestStatistics,
  type InternalSource,
  interestSource,
  type MemoryStatistics,
  type MqttPackets,
  type OnPages,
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
} from "./fabric.ts";
import {
  type AccountIndex,
  noPermissions,
  noSlot,
  type PermissionsRef,
  type SlotIndex,
  type SubscriptionDetail,
  type SubscriptionRef,
} from "./fabric-handles.ts";
import type { LinkKind, Links } from "./fabric-links.ts";
import type { PendingOp } from "./fabric-ops.ts";
import { FieldGuard } from "./field-guard.ts";
import { WasmOp, WasmRows } from "./handoff.ts";
import { Ingress, maxChunkBytes } from "./ingress.ts";
import { InternalMessages } from "./internal-messages.ts";
import { type FabricExports, instantiate, unsigned, viewsOf } from "./module.ts";
import { Stage } from "./staged-text.ts";
import { StoredReplies } from "./stored-replies.ts";
import { SubscriptionReader } from "./subscription-reader.ts";
import { WasmAnswerTable } from "./wasm-answers.ts";
import { WasmBatches } from "./wasm-batches.ts";
import { WasmHolds } from "./wasm-holds.ts";
import { WasmLinks } from "./wasm-links.ts";

/** A larger payload would not fit in the module's address space along with everything else. */
const maxPayloadBytes = 1024 * 1024 * 1024;

/** A larger limit would wrap around in the module's 32-bit field. */
const maxSubscriptionLimit = 2 ** 31 - 1;

// A slot's option bits, which must match assembly/connection/slot.ts.
const flagConnected = 2;
const flagVerbose = 4;
const flagPedantic = 8;
const flagEcho = 16;
const flagHeaders = 32;
const flagNoResponders = 64;
const flagDecides = 128;
const flagFirstPing = 256;
const flagSystem = 512;
const flagBucketHub = 4096;

export class WasmFabric implements Fabric {
  readonly #exports: FabricExports;
  /** For writing to sockets, and for nothing else. */
  readonly #all: Uint8Array;
  readonly #bytes: Uint8Array;
  readonly #words: Int32Array;
  readonly #stage: Stage;
  readonly #ingress: Ingress;
  readonly #reader: SubscriptionReader;
  readonly #replies: StoredReplies;
  readonly #inside: InternalMessages;
  readonly #batches: WasmBatches;
  readonly #answers: WasmAnswerTable;
  /** The module's handle of each account; index 0 is none. */
  readonly #accounts: number[] = [0];
  readonly #freeAccounts: number[] = [];
  readonly op: PendingOp;
  readonly rows: HandoffRows;
  readonly outboxMemory: WasmOutboxMemory;
  readonly guard: FieldGuard = new FieldGuard();
  readonly links: Links;
  readonly holds: Holds;
  readonly mqtt: MqttPackets;

  /**
   * `memoryBytes` limits all of the fabric's memory, including interest and outboxes. Throws
   * FabricFull if it cannot be reserved.
   */
  constructor(
    module: WebAssembly.Module,
    seed: number,
    memoryBytes: number = 2 ** 32,
    copy: CopyBytes = copyBytes,
  ) {
    const exports = instantiate(module, memoryBytes);
    const { all, bytes, words } = viewsOf(exports.memory);
    const stage = new Stage(exports, bytes, copy);
    exports.begin(seed | 0);
    this.#exports = exports;
    this.#all = all;
    this.#bytes = bytes;
    this.#stage = stage;
    this.#ingress = new Ingress(exports, bytes);
    this.#words = words;
    this.#reader = new SubscriptionReader(exports, bytes, words, stage);
    this.#replies = new StoredReplies(exports, stage, bytes);
    this.#inside = new InternalMessages(exports, stage, this.guard);
    const handleOf = (account: AccountIndex): number => this.#account(account);
    this.holds = new WasmHolds({ exports, bytes, stage, inside: this.#inside, handleOf });
    this.#answers = new WasmAnswerTable({ exports, bytes, stage });
    this.op = new WasmOp(exports, bytes, words);
    this.rows = new WasmRows(exports, bytes, words);
    this.#batches = new WasmBatches(exports, stage, words, this.rows.acknowledged, this.guard);
    this.outboxMemory = new WasmOutboxMemory(exports, all);
    this.mqtt = new WasmMqttPackets(exports, bytes, this.outboxMemory);
    this.links = new WasmLinks(exports, bytes, stage, this.#reader, handleOf, this.guard);
  }

  #account(index: AccountIndex): number {
    return this.#accounts[index] ?? 0;
  }

  openAccount(): AccountIndex {
    const index = this.#freeAccounts.pop() ?? this.#accounts.length;
    const handle = unsigned(this.#exports.openAccount(index));
    if (handle === 0) {
      throw new FabricFull("fabric-full", "out of memory for a new account");
    }
    this.#accounts[index] = handle;
    return index as AccountIndex;
  }

  closeAccount(account: AccountIndex): void {
    this.#answers.closeAccount(account);
    this.#exports.closeAccount(this.#account(account) | 0);
    this.#accounts[account] = 0;
    this.#freeAccounts.push(account);
  }

  setMappedSubjects(account: AccountIndex, patterns: readonly string[]): void {
    const set = patterns.length === 0 ? 0 : this.#patternSet(patterns);
    this.#exports.setMapped(this.#account(account) | 0, set | 0);
  }

  setInspectedSubjects(
    account: AccountIndex,
    restricted: readonly string[],
    confined: readonly string[],
  ): void {
    for (const [isForConfined, patterns] of [restricted, confined].entries()) {
      const set = patterns.length === 0 ? 0 : this.#patternSet(patterns);
      this.#exports.setInspected(this.#account(account) | 0, isForConfined, set | 0);
    }
  }

  setReportsRetained(isOn: boolean): void {
    this.#exports.setReportsRetained(isOn ? 1 : 0);
  }

  setTracesParents(account: AccountIndex, isOn: boolean): void {
    this.#exports.setTracesParents(this.#account(account) | 0, isOn ? 1 : 0);
  }

  hideMqttSubjects(account: AccountIndex): void {
    this.#exports.hideMqttSubjects(this.#account(account) | 0);
  }

  #patternSet(patterns: readonly string[]): number {
    const set = this.#exports.newPatternSet();
    if (set === 0) {
      throw new FabricFull("fabric-full", "out of memory for a pattern set");
    }
    for (const pattern of patterns) {
      const { start, length } = this.#stage.text(pattern);
      const isAdded = this.#exports.addPattern(set, start | 0, length);
      this.#stage.clear();
      if (!isAdded) {
        throw new FabricFull("fabric-full", "out of memory for a pattern set");
      }
    }
    return set;
  }

  #accountCountersAt(handle: number): AccountCounters {
    const exports = this.#exports;
    return {
      inMessages: exports.accountCounter(handle | 0, 0),
      inBytes: exports.accountCounter(handle | 0, 1),
      outMessages: exports.accountCounter(handle | 0, 2),
      outBytes: exports.accountCounter(handle | 0, 3),
      subscriptions: exports.accountCounter(handle | 0, 4),
    };
  }

  accountCounters(account: AccountIndex): AccountCounters {
    return this.#accountCountersAt(this.#account(account));
  }

  linkCounters(account: AccountIndex, kind: LinkKind): TrafficCounters {
    const handle = this.#account(account) | 0;
    const read = (which: number): number => this.#exports.linkCounter(handle, kind, which);
    return { inMessages: read(0), inBytes: read(1), outMessages: read(2), outBytes: read(3) };
  }

  totals(): AccountCounters {
    const exports = this.#exports;
    return {
      inMessages: exports.totalCounter(0),
      inBytes: exports.totalCounter(1),
      outMessages: exports.totalCounter(2),
      outBytes: exports.totalCounter(3),
      subscriptions: exports.accountCounter(0, 4),
    };
  }

  trafficOf(slots: readonly SlotIndex[]): TrafficCounters {
    let [inMessages, inBytes, outMessages, outBytes] = [0, 0, 0, 0];
    for (const slot of slots) {
      const first = unsigned(this.#exports.slotTrafficAt(slot)) / 4;
      inMessages += this.#counterAt(first);
      inBytes += this.#counterAt(first + 2);
      outMessages += this.#counterAt(first + 4);
      outBytes += this.#counterAt(first + 6);
    }
    return { inMessages, inBytes, outMessages, outBytes };
  }

  /** Reads the 64-bit counter that begins at this word. */
  #counterAt(word: number): number {
    return unsigned(this.#words[word] ?? 0) + (this.#words[word + 1] ?? 0) * 2 ** 32;
  }

  openSlot(options: SlotOptions): SlotIndex {
    const slot = this.#exports.openSlot() as SlotIndex;
    if (slot === noSlot) {
      throw new FabricFull("fabric-full", "cannot allocate a connection slot");
    }
    this.setSlotOptions(slot, options);
    return slot;
  }

  setSlotOptions(slot: SlotIndex, options: SlotOptions): void {
    this.#exports.setSlotOptions(
      slot,
      this.#account(options.account) | 0,
      options.permissions | 0,
      optionFlags(options),
      Math.min(options.maxPayload, maxPayloadBytes),
      Math.min(options.maxSubscriptions, maxSubscriptionLimit),
      options.maxControlLine,
    );
  }

  silenceSlot(slot: SlotIndex): void {
    this.#ingress.forget(slot);
    this.#exports.silenceSlot(slot);
  }

  closeSlot(slot: SlotIndex): boolean {
    this.#ingress.forget(slot);
    return this.#exports.closeSlot(slot) !== 0;
  }

  slotCounters(slot: SlotIndex): SlotCounters {
    const first = unsigned(this.#exports.slotTrafficAt(slot)) / 4;
    return {
      inMessages: this.#counterAt(first),
      inBytes: this.#counterAt(first + 2),
      outMessages: this.#counterAt(first + 4),
      outBytes: this.#counterAt(first + 6),
      subscriptions: this.#exports.slotCounter(slot, 4),
      pendingBytes: this.pendingBytes(slot),
    };
  }

  awaitPong(slot: SlotIndex, isAwaited: boolean): void {
    this.#exports.awaitPong(slot, isAwaited ? 1 : 0);
  }

  beginMetering(slot: SlotIndex): void {
    this.#exports.beginMetering(slot);
  }

  takeConsumerDeliveries(slot: SlotIndex): number {
    return this.#exports.takeConsumerDeliveries(slot) >>> 0;
  }

  takeInput(slot: SlotIndex): Uint8Array {
    return this.#ingress.takeInput(slot);
  }

  openPermissions(spec: PermissionsSpec): PermissionsRef {
    const allow = spec.publishAllow === null ? 0 : this.#patternSet(spec.publishAllow);
    const deny = spec.publishDeny.length === 0 ? 0 : this.#patternSet(spec.publishDeny);
    const hide = spec.subscribeDeny.length === 0 ? 0 : this.#patternSet(spec.subscribeDeny);
    const show = spec.subscribeAllow ? this.#patternSet(spec.subscribeAllow) : 0;
    const responses = spec.responses;
    const handle = this.#exports.openPermissions(
      allow,
      deny,
      hide,
      show,
      responses?.max ?? 0,
      responses?.millis ?? 0,
      responses === null ? 0 : 1,
      spec.inspected?.length ? this.#patternSet(spec.inspected) : 0,
      spec.inboxes ? this.#patternSet(spec.inboxes) : 0,
      spec.readable ? this.#patternSet(spec.readable) : 0,
    );
    if (handle === 0) {
      throw new FabricFull("fabric-full", "out of memory for a permission set");
    }
    return unsigned(handle) as PermissionsRef;
  }

  closePermissions(permissions: PermissionsRef): void {
    if (permissions !== noPermissions) {
      this.#exports.closePermissions(permissions | 0);
    }
  }

  ingest(slot: SlotIndex, chunk: Uint8Array, nowMillis: number): Outcome {
    this.outboxMemory.countInput(chunk.length);
    return this.#ingress.ingest(slot, chunk, nowMillis);
  }

  resume(slot: SlotIndex): Outcome {
    return this.#ingress.resume(slot);
  }

  saveInput(slot: SlotIndex): void {
    this.#ingress.saveInput(slot);
  }

  get stalledBy(): SlotIndex {
    return this.#exports.stalledBy() as SlotIndex;
  }

  takeFullLink(): SlotIndex {
    return this.#exports.takeFullLink() as SlotIndex;
  }

  recordReceivers(isOn: boolean): void {
    this.#exports.recordReceivers(isOn ? 1 : 0);
  }

  takeReceiver(): SlotIndex {
    return this.#exports.takeReceiver() as SlotIndex;
  }

  takeStall(): SlotIndex {
    return this.#exports.takeStall() as SlotIndex;
  }

  publishMapped(slot: SlotIndex, subject: string): number {
    const staged = this.#stage.text(this.guard.admits(subject) ? subject : "");
    const receivers = this.#exports.publishMapped(slot, staged.start | 0, staged.length);
    this.#stage.clear();
    return receivers;
  }

  publishTraced(
    slot: SlotIndex,
    to: string,
    delivers: boolean,
    headers?: Uint8Array,
    body?: Uint8Array,
  ): number {
    const { start, length } = this.#stage.text(this.guard.admits(to) ? to : "");
    const { op } = this;
    const payload = this.#stage.otherPayload(op, headers, body) | 0;
    const bodyLength = body?.length ?? op.bodyLength - op.headerLength;
    const how = [delivers ? 1 : 0, payload, headers?.length ?? 0, bodyLength] as const;
    const receivers = this.#exports.publishTraced(slot, start | 0, length, ...how);
    this.#stage.clear();
    return receivers;
  }

  subscribe(options: SubscribeOptions): SubscriptionRef {
    if (!(this.guard.admits(options.subject) && this.guard.admits(options.queue))) {
      return 0 as SubscriptionRef;
    }
    const known = this.findSubscription(options.slot, options.sid);
    if (known !== 0) {
      return known;
    }
    const patterns = options.alsoDenied ?? [];
    const denied = patterns.length === 0 ? 0 : this.#patternSet(patterns);
    const subject = this.#stage.text(options.subject);
    const queue = this.#stage.text(options.queue);
    const sid = this.#stage.text(options.sid);
    const handle = this.#exports.subscribe(
      options.slot,
      this.#account(options.account) | 0,
      subject.start | 0,
      subject.length,
      queue.start | 0,
      queue.length,
      sid.start | 0,
      sid.length,
      options.filtersDenied ? 1 : 0,
      denied | 0,
    );
    this.#stage.clear();
    if (denied !== 0 && handle === 0) {
      this.#exports.freePatternSet(denied | 0);
    }
    if (options.receiver !== undefined && handle !== 0) {
      this.#exports.setReceiver(options.slot, handle, options.receiver);
    }
    return unsigned(handle) as SubscriptionRef;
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
    const subjectText = this.#stage.text(subject);
    const queueText = this.#stage.text(queue);
    const handle = this.#exports.subscribeInternal(
      this.#account(account) | 0,
      subjectText.start | 0,
      subjectText.length,
      queueText.start | 0,
      queueText.length,
      receiver | 0,
      source,
    );
    this.#stage.clear();
    return unsigned(handle) as SubscriptionRef;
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
    const subjectText = this.#stage.text(subject);
    const showText = this.#stage.text(show ?? "");
    const handle = this.#exports.addShadow(
      primary | 0,
      this.#account(account) | 0,
      subjectText.start | 0,
      subjectText.length,
      showText.start | 0,
      showText.length,
      importNumber,
    );
    this.#stage.clear();
    return unsigned(handle) as SubscriptionRef;
  }

  setDeliveryCount(subscription: SubscriptionRef, delivered: number, max: number): void {
    this.#exports.setDeliveryCount(subscription | 0, delivered, max | 0);
  }

  unsubscribe(subscription: SubscriptionRef): void {
    if (subscription !== 0) {
      this.#exports.unsubscribe(subscription | 0);
    }
  }

  findSubscription(slot: SlotIndex, sid: string): SubscriptionRef {
    return this.#reader.find(slot, sid);
  }

  describe(subscription: SubscriptionRef): SubscriptionDetail {
    return this.#reader.describe(subscription);
  }

  subscriptionsOf(slot: SlotIndex, page?: SubscriptionPage): readonly SubscriptionDetail[] {
    return page === undefined ? this.#reader.ofSlot(slot) : this.#reader.pageOf(slot, page);
  }

  subjectsOf(slot: SlotIndex, page: SubscriptionPage): SubjectPage {
    return this.#reader.subjectsOf(slot, page);
  }

  subscriptionsIn(account: AccountIndex, limit: number): Iterable<SubscriptionDetail> {
    return this.#reader.ofAccount(() => this.#account(account) | 0, Math.min(limit, 0x7fffffff));
  }

  match(account: AccountIndex, subject: string): readonly SubscriptionDetail[] {
    const { start, length } = this.#stage.text(subject);
    const count = this.#exports.matchInto(this.#account(account) | 0, start | 0, length);
    this.#stage.clear();
    return this.#reader.found(count);
  }

  hasInterest(account: AccountIndex, subject: string): boolean {
    const { start, length } = this.#stage.text(subject);
    const isWanted = this.#exports.hasInterest(this.#account(account) | 0, start | 0, length);
    this.#stage.clear();
    return isWanted !== 0;
  }

  awaitsResponse(account: AccountIndex, subject: string): boolean {
    const { start, length } = this.#stage.text(subject);
    const isAwaited = this.#exports.awaitsResponse(this.#account(account) | 0, start | 0, length);
    this.#stage.clear();
    return isAwaited !== 0;
  }

  hasListener(account: AccountIndex, subject: string, queue: string): boolean {
    const subjectText = this.#stage.text(subject);
    const queueText = this.#stage.text(queue);
    const isThere = this.#exports.hasListener(
      this.#account(account) | 0,
      subjectText.start | 0,
      subjectText.length,
      queueText.start | 0,
      queueText.length,
    );
    this.#stage.clear();
    return isThere !== 0;
  }

  interestStatistics(): InterestStatistics {
    return this.#reader.statistics();
  }

  watchInterest(account: AccountIndex, isWatched: boolean): void {
    this.#exports.setReportsInterest(this.#account(account) | 0, isWatched ? 1 : 0);
  }

  takeInterestChange(): InterestChange | null {
    return this.#reader.takeChange();
  }

  publish(options: PublishOptions): number {
    return this.#inside.publish(this.#account(options.account), options, false);
  }

  deliver(account: AccountIndex, message: OutgoingMessage): number {
    return this.#inside.deliver(this.#account(account), message);
  }

  deliverBatch(account: AccountIndex, batch: DeliveryBatch): number {
    return this.#batches.deliver(this.#account(account), batch);
  }

  queueStoredReply(to: ReplyTo, lines: Uint8Array, message: StoredParts): void {
    this.#replies.queue(to, lines, message);
  }

  sendStoredReplies(account: AccountIndex): number {
    return this.#replies.send(this.#account(account));
  }

  openAnswers(account: AccountIndex, onLeft: () => void): Answers {
    return this.#answers.open(account, this.#account(account), onLeft);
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
    const handle = this.#account(account);
    if (headers === undefined) {
      return this.#inside.forward(row, handle, origin, subject, reply, via);
    }
    const bodyStart = this.rows.bodyStart(row);
    const body = this.#bytes.subarray(bodyStart, bodyStart + this.rows.bodyLength(row));
    return this.#inside.publish(
      handle,
      { account, origin, subject, reply, headers, body },
      true,
      via,
    );
  }

  sendNoResponders(slot: SlotIndex, reply: string, subject: string): void {
    this.#inside.sendNoResponders(slot, reply, subject);
  }

  clearRows(): void {
    this.#exports.clearRows();
  }

  write(slot: SlotIndex, bytes: Uint8Array): boolean {
    const start = this.#stage.allocate(bytes.length);
    this.#bytes.set(bytes, start);
    const isWritten = this.#exports.write(slot, start | 0, bytes.length) !== 0;
    this.#stage.clear();
    return isWritten;
  }

  get touchedCount(): number {
    return this.#exports.countTouched();
  }

  takeTouched(): SlotIndex {
    return this.#exports.takeTouched() as SlotIndex;
  }

  outboxBytes(_slot: SlotIndex): Uint8Array {
    return this.#all;
  }

  outboxOffset(slot: SlotIndex): number {
    return unsigned(this.#exports.outboxOffset(slot));
  }

  outboxLength(slot: SlotIndex): number {
    return this.#exports.outboxLength(slot);
  }

  took(slot: SlotIndex, count: number): void {
    this.#exports.took(slot, count);
  }

  pendingBytes(slot: SlotIndex): number {
    return unsigned(this.#exports.pendingBytes(slot));
  }

  setAvoided(slot: SlotIndex, isAvoided: boolean): void {
    this.#exports.setAvoided(slot, isAvoided ? 1 : 0);
  }

  detachOutbox(slot: SlotIndex): SlotIndex {
    return this.#exports.detachOutbox(slot) as SlotIndex;
  }

  setCeiling(slot: SlotIndex, bytes: number): void {
    this.#exports.setCeiling(slot, Math.min(bytes, 0x7fffffff));
  }

  setStallBytes(bytes: number): void {
    this.#exports.setStallBytes(Math.min(bytes, 0x7fffffff));
  }

  setMaxPending(bytes: number, linkBytes: number = bytes): void {
    this.#exports.setMaxPending(Math.min(bytes, 0x7fffffff), Math.min(linkBytes, 0x7fffffff));
  }

  takeOverflowed(): SlotIndex {
    return this.#exports.takeOverflowed() as SlotIndex;
  }

  memoryStatistics(): MemoryStatistics {
    return {
      arenaBytes: unsigned(this.#exports.arenaBytes()),
      outboxBytes: unsigned(this.#exports.outboxBytes()),
      sharedBytes: unsigned(this.#exports.bytesOnLoan()),
    };
  }

  bytesInUse(): number {
    return unsigned(this.#exports.arenaInUse());
  }
}

/** Packs the boolean options into one word. */
function optionFlags(options: SlotOptions): number {
  return (
    (options.connected ? flagConnected : 0) |
    (options.verbose ? flagVerbose : 0) |
    (options.pedantic ? flagPedantic : 0) |
    (options.echo ? flagEcho : 0) |
    (options.headers ? flagHeaders : 0) |
    (options.noResponders ? flagNoResponders : 0) |
    (options.decidesSubscriptions ? flagDecides : 0) |
    (options.reportsFirstPing ? flagFirstPing : 0) |
    (options.isBucketHub ? flagBucketHub : 0) |
    (options.isSystem ? flagSystem : 0)
  );
}

class WasmMqttPackets implements MqttPackets {
  taken = 0;
  readonly #exports: FabricExports;
  readonly #bytes: Uint8Array;
  readonly #target: number;
  readonly #outboxMemory: WasmOutboxMemory;

  constructor(exports: FabricExports, bytes: Uint8Array, outboxMemory: WasmOutboxMemory) {
    this.#exports = exports;
    this.#bytes = bytes;
    this.#target = unsigned(exports.mqttTarget());
    this.#outboxMemory = outboxMemory;
  }

  ingest(slot: SlotIndex, version: 4 | 5, packets: Uint8Array, nowMillis: number): Outcome {
    const exports = this.#exports;
    assert(packets.length <= maxChunkBytes, "the packets fit in the input window");
    this.#bytes.set(packets, this.#target);
    this.taken = exports.translateMqtt(slot, packets.length, version);
    this.#outboxMemory.countInput(this.taken);
    return this.taken === 0
      ? outcome.done
      : (exports.ingest(slot, exports.mqttFrameBytes(), nowMillis) as Outcome);
  }

  deliverAs(slot: SlotIndex, version: 0 | 4 | 5): void {
    this.#exports.setMqttVersion(slot, version);
  }
}

class WasmOutboxMemory implements OutboxMemory {
  readonly #exports: FabricExports;
  readonly #bytes: Uint8Array;
  readonly blockBytes: number;
  #ingestedBytes = 0;

  constructor(exports: FabricExports, bytes: Uint8Array) {
    this.#exports = exports;
    this.#bytes = bytes;
    this.blockBytes = exports.blockLength();
  }

  takenBytes(): number {
    return unsigned(this.#exports.takenBytes());
  }

  countInput(bytes: number): void {
    this.#ingestedBytes += bytes;
  }

  ingestedBytes(): number {
    const bytes = this.#ingestedBytes;
    this.#ingestedBytes = 0;
    return bytes;
  }

  keepReady(blocks: number, max: number, prepare: OnPages): boolean {
    const missing = this.#exports.missingBlocks(blocks);
    for (let left = Math.min(missing, max); left > 0; left--) {
      const offset = unsigned(this.#exports.takeCold());
      if (offset === 0) {
        return true;
      }
      prepare(this.#bytes, offset, this.blockBytes);
      this.#exports.releaseWarm(offset);
    }
    return missing <= max;
  }

  *releaseIdle(release: OnPages): Gradual<void> {
    for (let left = this.#exports.idleBlocks(); left > 0; left--) {
      const offset = unsigned(this.#exports.coolBlock());
      if (offset !== 0) {
        release(this.#bytes, offset, this.blockBytes);
        yield;
      }
    }
    const exports = this.#exports;
    for (let piece = exports.idlePieces(); piece !== 0; piece = exports.nextIdlePiece(piece)) {
      release(this.#bytes, unsigned(exports.idleStart(piece)), exports.idleLength(piece));
    }
  }
}
