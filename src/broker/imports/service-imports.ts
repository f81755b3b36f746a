// Services of other accounts: takes requests on the imported subjects into the exporting account, and answers on `_R_`
// subjects back to who asked. Messages are forwarded where they lie; it reads no bodies and knows no connection.

import type { Account } from "../../accounts/account.ts";
import { defaultResponseThresholdMillis, type ServiceExport } from "../../accounts/exports.ts";
import { compileSystemServiceImport, type ServiceImport } from "../../accounts/imports.ts";
import { byteTextOf } from "../../base/byte-text.ts";
import type { Clock } from "../../ports/clock.ts";
import {
  type Fabric,
  interestSource,
  noSlot,
  type SlotIndex,
  type SubscriptionRef,
} from "../../wasm/fabric.ts";
import type { InternalDelivery } from "../internal-client.ts";
import type { Subscriber } from "../subscriber.ts";
import { LatencyReporter } from "./latency-reporter.ts";
import { PullReplies } from "./pull-replies.ts";
import { type Publisher, type Requesters, RequestInfo, type ServerNames } from "./request-info.ts";
import {
  type Hop,
  type HopStart,
  type ImportTrace,
  ReplyForwarder,
  ServiceImportForwarder,
  type SharedServiceState,
} from "./service-import-forwarder.ts";
import { latencyStatus } from "./service-latency.ts";
import {
  type DropReason,
  type PendingResponse,
  PendingResponses,
  ResponseQueue,
} from "./service-response.ts";

export interface ServiceDeps extends InternalDelivery {
  readonly clock: Clock;
  readonly requesters: Requesters;
  readonly names: ServerNames;
  accountNamed(name: string): Account | null;
  isSystem(account: Account): boolean;
}

/** Subscriptions of one account: its imports, and where answers to its own services arrive. */
interface OpenAccount {
  readonly account: Account;
  readonly forwarders: ServiceImportForwarder[];
  replies: ReplyForwarder | null;
  pulls: PullReplies | null;
}

export class ServiceImports implements SharedServiceState {
  readonly deps: ServiceDeps;
  readonly fabric: Fabric;
  readonly info: RequestInfo;
  readonly latency: LatencyReporter;
  readonly pending: PendingResponses;
  readonly #open: Map<Account, OpenAccount> = new Map();
  /** By subscription, to tell our own from others when nobody answers. */
  readonly #forwarders: Map<SubscriptionRef, ServiceImportForwarder> = new Map();
  readonly #receivers: Set<number> = new Set();
  /** By export, so that all imports of it share one threshold. */
  readonly #queues: Map<ServiceExport | null, ResponseQueue> = new Map();
  /** By row, for rows in this pass of the router that our forwarding caused. */
  readonly #hops: Map<number, Hop> = new Map();
  /** By leaf node link: the keys of the imports that its peer applies to a request before sending it here. */
  readonly #appliedByPeer: Map<SlotIndex, ReadonlySet<string>> = new Map();
  /** Who follows the rows below a number. */
  #traced: { readonly trace: ImportTrace; readonly below: number } | null = null;

  constructor(deps: ServiceDeps) {
    this.deps = deps;
    this.fabric = deps.fabric;
    this.info = new RequestInfo(deps.requesters, deps.names);
    this.latency = new LatencyReporter(deps);
    this.pending = new PendingResponses(deps, (response, reason) =>
      this.#onDropped(response, reason),
    );
  }

  publisherOf(origin: SlotIndex, subject: string): Publisher {
    return this.deps.requesters.publisherOf(origin, subject);
  }

  get clusterName(): string {
    return this.deps.names.cluster;
  }

  /** Opens the paths of all service imports of an account that stands in the fabric. */
  open(account: Account): void {
    for (const one of account.importsAndExports.serviceImports) {
      this.#add(account, one, false);
    }
  }

  /** A service of the system account that this account need not import itself. Does nothing when the subject is taken. */
  addSystemImport(
    account: Account,
    system: Account,
    subject: string,
    to: string,
    share: boolean,
  ): void {
    const forwarders = this.#opened(account).forwarders;
    if (
      forwarders.some(
        (forwarder) => forwarder.exporter === system && forwarder.taken.from === subject,
      )
    ) {
      return;
    }
    const compiled = compileSystemServiceImport(system.name, subject, to, share, null);
    if (compiled.ok) {
      this.#add(account, compiled.value, true);
    }
  }

  /** Takes the paths of its definition away. Answers that are on their way still arrive, until dropAccount. */
  close(account: Account): void {
    const forwarders = this.#open.get(account)?.forwarders ?? [];
    for (const forwarder of forwarders.splice(0)) {
      if (forwarder.isOfSystem) {
        forwarders.push(forwarder);
      } else {
        this.#closeForwarder(forwarder);
      }
    }
    this.info.forgetAll();
  }

  /** The account is about to leave the fabric. */
  dropAccount(account: Account): void {
    const opened = this.#open.get(account);
    this.pending.dropAccount(account);
    for (const forwarder of opened?.forwarders ?? []) {
      this.#closeForwarder(forwarder);
    }
    if (opened?.replies) {
      this.#unsubscribe(opened.replies.subscription, opened.replies.receiver);
    }
    this.#open.delete(account);
    this.info.forgetAll();
  }

  onSlotClosing(slot: SlotIndex): void {
    this.info.forget(slot);
    this.pending.onSlotClosing(slot);
    this.#appliedByPeer.delete(slot);
  }

  setAppliedByPeer(link: SlotIndex, keys: ReadonlySet<string>): void {
    if (keys.size === 0) {
      this.#appliedByPeer.delete(link);
    } else {
      this.#appliedByPeer.set(link, keys);
    }
  }

  isAppliedByPeer(origin: SlotIndex, forwarder: ServiceImportForwarder): boolean {
    return this.#appliedByPeer.get(origin)?.has(forwarder.key) ?? false;
  }

  /** All exports are new objects: what waits for answers to the old ones keeps its threshold. */
  forgetExports(): void {
    this.#queues.clear();
  }

  isSystem(account: Account): boolean {
    return this.deps.isSystem(account);
  }

  /** The `_R_` subject of a pending answer. */
  replySubjectOf(response: PendingResponse): string {
    const prefix = response.pullPrefix ?? this.#repliesIn(response.host).prefix;
    return prefix + this.pending.token(response);
  }

  markAsPull(response: PendingResponse): void {
    const opened = this.#opened(response.host);
    opened.pulls ??= new PullReplies(this.fabric, this.#repliesIn(response.host));
    response.pullPrefix = opened.pulls.acquire(response);
  }

  #repliesIn(account: Account): ReplyForwarder {
    const opened = this.#opened(account);
    opened.replies ??= this.#openReplies(account);
    return opened.replies;
  }

  /** What this row came through, if our own forwarding caused it. To be asked once per row. */
  takeHop(row: number): Hop | null {
    if (this.#hops.size === 0) {
      return null;
    }
    const hop = this.#hops.get(row) ?? null;
    this.#hops.delete(row);
    return hop;
  }

  /** Routes the rows of a publish that somebody follows: no others wait. */
  routeTraced(trace: ImportTrace): void {
    this.#traced = { trace, below: this.deps.fabric.rows.count };
    this.deps.router.route();
    this.#traced = null;
  }

  traceOf(row: number, previous: Hop | null): ImportTrace | null {
    if (previous !== null) {
      return previous.trace;
    }
    return this.#traced !== null && row < this.#traced.below ? this.#traced.trace : null;
  }

  deadEnd(account: Account): string {
    return this.#repliesIn(account).prefix + this.pending.unusedToken();
  }

  /** The import, or the way back of answers, that stands behind this subscription of an account; null is none. */
  forwarderAt(
    account: Account,
    subscription: SubscriptionRef,
  ): ServiceImportForwarder | ReplyForwarder | null {
    const replies = this.#open.get(account)?.replies ?? null;
    return replies?.subscription === subscription
      ? replies
      : (this.#forwarders.get(subscription) ?? null);
  }

  /**
   * Forwards a row; who is reached by further imports later in this pass counts as reached until that fails. Gives
   * whether anybody may have got it.
   */
  forward(
    row: number,
    to: Account,
    subject: string | null,
    reply: string,
    hop: HopStart,
    headers?: Uint8Array,
  ): boolean {
    if (subject === null || !to.isOpen) {
      return false;
    }
    const { fabric } = this.deps;
    const { rows } = fabric;
    // Only within its own account can the origin meet its own subscriptions; elsewhere it stands for nothing.
    const origin = to === hop.importer ? hop.origin : noSlot;
    const via = hop.forwarder === null ? noSlot : hop.origin;
    const before = rows.count;
    const send = (): number => fabric.forward(row, to.index, origin, subject, reply, headers, via);
    const receivers = hop.trace === null ? send() : hop.trace.watch(to, subject, send);
    const after = rows.count;
    if (after > before) {
      this.#noteRows(before, after, receivers, hop);
    }
    return receivers > 0;
  }

  /** The hop reached nobody: what waited for its answer is given up, and the hop before it may have failed with it. */
  fail(hop: HopStart): void {
    if (hop.pending !== null) {
      this.pending.drop(hop.pending, "noDelivery");
    }
    const { previous } = hop;
    if (previous === null) {
      this.#sendNoResponders(hop);
      return;
    }
    previous.outstanding -= 1;
    if (previous.outstanding === 0 && !previous.wasDelivered) {
      this.fail(previous);
    }
  }

  #noteRows(before: number, after: number, receivers: number, start: HopStart): void {
    const { rows } = this.deps.fabric;
    const ours: number[] = [];
    for (let row = before; row < after; row++) {
      if (this.#receivers.has(rows.receiver(row))) {
        ours.push(row);
      }
    }
    if (ours.length > 0) {
      const outstanding = ours.length;
      const hop: Hop = { ...start, outstanding, wasDelivered: receivers > outstanding };
      for (const row of ours) {
        this.#hops.set(row, hop);
      }
    }
  }

  /** 503 for who asked, unless somebody else heard the request; of several imports that failed, one says so. */
  #sendNoResponders({ reply, origin, subject, importer, forwarder }: HopStart): void {
    const { fabric, requesters } = this.deps;
    if (reply === "" || origin === noSlot || requesters.requesterOf(origin) === null) {
      return;
    }
    if (forwarder !== null) {
      for (const { ref } of fabric.match(importer.index, subject)) {
        const other = this.#forwarders.get(ref);
        if (
          other === undefined ||
          (other !== forwarder && (ref < forwarder.subscription || other.hasInterest(subject)))
        ) {
          return;
        }
      }
    }
    fabric.sendNoResponders(origin, reply, subject);
  }

  #onDropped(response: PendingResponse, reason: DropReason): void {
    if (response.pullPrefix !== null) {
      this.#open.get(response.host)?.pulls?.release(response);
    }
    const { measurement } = response;
    if (measurement === null || reason === "answered") {
      return;
    }
    response.measurement = null;
    this.latency.failed(measurement, failureOf[reason]);
  }

  #queueOf(offer: ServiceExport | null): ResponseQueue {
    let queue = this.#queues.get(offer);
    if (queue === undefined) {
      queue = new ResponseQueue(offer?.thresholdMillis ?? defaultResponseThresholdMillis);
      this.#queues.set(offer, queue);
    }
    return queue;
  }

  #opened(account: Account): OpenAccount {
    let opened = this.#open.get(account);
    if (opened === undefined) {
      opened = { account, forwarders: [], replies: null, pulls: null };
      this.#open.set(account, opened);
    }
    return opened;
  }

  #add(account: Account, taken: ServiceImport, isOfSystem: boolean): void {
    const exporter = this.deps.accountNamed(taken.exporter);
    if (exporter === null) {
      return;
    }
    const forwarder = new ServiceImportForwarder(
      this,
      account,
      exporter,
      taken,
      this.#queueOf(taken.offer),
    );
    forwarder.isOfSystem = isOfSystem;
    forwarder.receiver = this.#register(forwarder);
    const from = byteTextOf(taken.from);
    forwarder.subscription = this.#subscribe(account, from, forwarder.receiver, true);
    this.#opened(account).forwarders.push(forwarder);
    this.#forwarders.set(forwarder.subscription, forwarder);
  }

  #closeForwarder(forwarder: ServiceImportForwarder): void {
    this.#forwarders.delete(forwarder.subscription);
    this.#unsubscribe(forwarder.subscription, forwarder.receiver);
  }

  #openReplies(account: Account): ReplyForwarder {
    const forwarder = new ReplyForwarder(this, account, this.pending.makePrefix());
    forwarder.receiver = this.#register(forwarder);
    const replies = `${forwarder.prefix}>`;
    forwarder.subscription = this.#subscribe(account, replies, forwarder.receiver, false);
    return forwarder;
  }

  #register(subscriber: Subscriber): number {
    const receiver = this.deps.router.register(subscriber);
    this.#receivers.add(receiver);
    return receiver;
  }

  #subscribe(
    account: Account,
    subject: string,
    receiver: number,
    isImport: boolean,
  ): SubscriptionRef {
    const source = isImport ? interestSource.serviceImport : interestSource.local;
    return this.deps.fabric.subscribeInternal(account.index, subject, "", receiver, source);
  }

  #unsubscribe(subscription: SubscriptionRef, receiver: number): void {
    this.#hops.clear();
    this.#receivers.delete(receiver);
    this.deps.fabric.unsubscribe(subscription);
    this.deps.router.release(receiver);
  }
}

const failureOf = {
  noDelivery: latencyStatus.unavailable,
  timeout: latencyStatus.timedOut,
  interestLost: latencyStatus.interestLost,
} as const;
