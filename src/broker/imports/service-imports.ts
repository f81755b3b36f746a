// Manages service imports: requests on imported subjects are forwarded into the exporting account,
// and responses on `_R_` subjects back to the requester. Messages are forwarded in place, without
// reading their bodies.

import type { Account } from "../../accounts/account.ts";
import { defaultResponseThresholdMillis, type ServiceExport } from "../../accounts/exports.ts";
import { compileSystemServiceImport, type ServiceImport } from "../../accounts/imports.ts";
import { type Fabric, interestSource } from "../../wasm/fabric.ts";
import { noSlot, type SlotIndex, type SubscriptionRef } from "../../wasm/fabric-handles.ts";
import type { Subscriber } from "../subscriber.ts";
import { type LatencyDeps, LatencyReporter } from "./latency-reporter.ts";
import { PullReplies } from "./pull-replies.ts";
import type { RedirectGuard } from "./redirect-guard.ts";
import { type Publisher, RequestInfo } from "./request-info.ts";
import { encodeReturnAddress } from "./return-address.ts";
import {
  type Hop,
  type HopStart,
  type ImportTrace,
  type PrecedesStreamAck,
  ReplyForwarder,
  type ResponseGate,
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

export interface ServiceDeps extends LatencyDeps {
  accountNamed(name: string): Account | null;
  isSystem(account: Account): boolean;
}

/**
 * The internal subscriptions of one account: its imports, and those that receive the responses of
 * its own services.
 */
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
  gate: ResponseGate | null = null;
  guard: RedirectGuard | null = null;
  precedesStreamAck: PrecedesStreamAck | null = null;
  readonly #open: Map<Account, OpenAccount> = new Map();
  /**
   * By subscription, to distinguish import subscriptions from others when deciding whether to send
   * "no responders".
   */
  readonly #forwarders: Map<SubscriptionRef, ServiceImportForwarder> = new Map();
  readonly #receivers: Set<number> = new Set();
  /** By export, so that all imports of it share one threshold. */
  readonly #queues: Map<ServiceExport | null, ResponseQueue> = new Map();
  /** By row, for the rows that forwarding produced in the current pass of the router. */
  readonly #hops: Map<number, Hop> = new Map();
  /**
   * By leaf node link: the keys of the imports that its peer applies to a request before sending it
   * here.
   */
  readonly #appliedByPeer: Map<SlotIndex, ReadonlySet<string>> = new Map();
  /** The trace that follows all rows numbered less than `below`. */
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

  /** Creates the forwarders for all service imports of an account that is open in the fabric. */
  open(account: Account): void {
    for (const one of account.importsAndExports.serviceImports) {
      this.#add(account, one, false);
    }
  }

  /**
   * Adds an implicit import of a system account service. Does nothing if the account already
   * imports that subject from there.
   */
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

  /**
   * Removes the imports that the account defines. Responses in flight are still delivered, until
   * `dropAccount`.
   */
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

  /** The subjects on which the account imports services, including those of the system account. */
  subjectsOf(account: Account): readonly string[] {
    return this.#open.get(account)?.forwarders.map(({ taken }) => taken.from) ?? [];
  }

  /** Call this before the account is closed in the fabric. */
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

  /**
   * Call this when exports may have been recompiled. Responses that are already pending keep their
   * old threshold.
   */
  forgetExports(): void {
    this.#queues.clear();
  }

  isSystem(account: Account): boolean {
    return this.deps.isSystem(account);
  }

  /** The `_R_` subject of a pending response. */
  replySubjectOf(response: PendingResponse): string {
    const prefix = response.pullPrefix ?? this.#repliesIn(response.host).prefix;
    return prefix + this.pending.token(response);
  }

  markAsPull(response: PendingResponse): void {
    const opened = this.#opened(response.host);
    opened.pulls ??= new PullReplies(this.fabric, this.#repliesIn(response.host));
    const address = this.clusterName === "" ? "" : encodeReturnAddress(response);
    response.pullPrefix = opened.pulls.acquire(response) + address;
  }

  #repliesIn(account: Account): ReplyForwarder {
    const opened = this.#opened(account);
    opened.replies ??= this.#openReplies(account);
    return opened.replies;
  }

  /** Returns the hop that produced this row, if forwarding produced it. Call once per row. */
  takeHop(row: number): Hop | null {
    if (this.#hops.size === 0) {
      return null;
    }
    const hop = this.#hops.get(row) ?? null;
    this.#hops.delete(row);
    return hop;
  }

  /** Routes the rows of a traced publish. No other rows may be pending. */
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

  /** Returns the request or reply forwarder that owns this subscription of an account, or null. */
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
   * Forwards a row and returns whether any subscriber may have received it. A further import that
   * is routed later in this pass counts as a receiver until it fails.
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
    // The origin matters only in its own account, where it can match its own subscriptions.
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

  /**
   * Handles a hop that reached no subscriber: drops its pending response, and fails the previous
   * hop if this was its last receiver.
   */
  fail(last: HopStart): void {
    for (let hop = last; ; hop = hop.previous) {
      if (hop.pending !== null) {
        this.pending.drop(hop.pending, "noDelivery");
      }
      if (hop.previous === null) {
        this.#sendNoResponders(hop);
        return;
      }
      hop.previous.outstanding -= 1;
      if (hop.previous.outstanding !== 0 || hop.previous.wasDelivered) {
        return;
      }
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

  /**
   * Sends a 503 to the requester unless another subscriber received the request. If several imports
   * fail, only one sends it.
   */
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
    const { from } = taken;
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
