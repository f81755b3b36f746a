// Implements the Links interface over the WASM module: each method stages its strings and calls the
// module.

import { textAt } from "../base/text.ts";
import type { AccountIndex, SlotIndex, SubscriptionRef } from "./fabric-handles.ts";
import {
  type AccountShare,
  accountIntroduction,
  type LinkedDelivery,
  type LinkInterest,
  type LinkMessage,
  type LinkOptions,
  type Links,
  type LinkTrace,
  maxWeight,
} from "./fabric-links.ts";
import { type FieldGuard, labelField } from "./field-guard.ts";
import { type FabricExports, unsigned } from "./module.ts";
import type { Stage } from "./staged-text.ts";
import type { SubscriptionReader } from "./subscription-reader.ts";

// The flags below must match assembly/connection/slot.ts.
/** A field number of `subscriptionField` in assembly/subject/inspect.ts. */
const clusterLengthField = 9;
const noBytes: Uint8Array = new Uint8Array(0);
const flagNamesAccount = 1;
const flagTakesOrigin = 2;
const flagIsIsolated = 4;
const flagIsOnly = 8;
const flagTakesTraces = 16;
const flagIsNatsServer = 32;
const flagTakesHolds = 64;
const flagTakesMoves = 128;

export class WasmLinks implements Links {
  readonly #exports: FabricExports;
  readonly #bytes: Uint8Array;
  readonly #stage: Stage;
  readonly #guard: FieldGuard;
  readonly #reader: SubscriptionReader;
  readonly #handleOf: (account: AccountIndex) => number;

  constructor(
    exports: FabricExports,
    bytes: Uint8Array,
    stage: Stage,
    reader: SubscriptionReader,
    handleOf: (account: AccountIndex) => number,
    guard: FieldGuard,
  ) {
    this.#exports = exports;
    this.#bytes = bytes;
    this.#stage = stage;
    this.#guard = guard;
    this.#reader = reader;
    this.#handleOf = handleOf;
  }

  open(slot: SlotIndex, options: LinkOptions): void {
    const { start, length } = this.#stage.text(labelField(options.cluster));
    const flags =
      (options.namesAccount ? flagNamesAccount : 0) |
      (options.takesOrigin ? flagTakesOrigin : 0) |
      (options.isIsolated ? flagIsIsolated : 0) |
      (options.isOnly ? flagIsOnly : 0) |
      (options.takesTraces ? flagTakesTraces : 0) |
      (options.takesHolds ? flagTakesHolds : 0) |
      (options.takesMoves ? flagTakesMoves : 0) |
      (options.isNatsServer ? flagIsNatsServer : 0);
    this.#exports.makeLink(slot, options.kind, flags, start | 0, length);
    const peer = this.#stage.text(options.peer ?? "");
    this.#exports.namePeer(slot, peer.start | 0, peer.length);
    this.nameImportGroup(slot, options.importGroup ?? "");
  }

  nameImportGroup(slot: SlotIndex, name: string): void {
    const group = this.#stage.text(labelField(name));
    this.#exports.nameImportGroup(slot, group.start | 0, group.length);
    this.#stage.clear();
  }

  nameGateway(clusterHash: string, serverHash: string, cluster: string): void {
    const { start, length } = this.#stage.text(`${clusterHash}.${serverHash}`);
    this.#exports.nameGateway(start | 0, length);
    const introduction = this.#stage.text(accountIntroduction(cluster));
    this.#exports.nameIntroduction(introduction.start | 0, introduction.length);
    this.#stage.clear();
  }

  divert(slot: SlotIndex, account: AccountIndex | null, to: SlotIndex): void {
    this.#exports.divertAccount(slot, account === null ? 0 : this.#handleOf(account) | 0, to);
  }

  setDistance(slot: SlotIndex, microseconds: number): void {
    this.#exports.setDistance(slot, microseconds);
  }

  nameAccount(account: AccountIndex, name: string): void {
    const { start, length } = this.#stage.text(name);
    this.#exports.nameAccount(this.#handleOf(account) | 0, start | 0, length);
    this.#stage.clear();
  }

  setRemoteAccountName(account: AccountIndex, name: string): void {
    const { start, length } = this.#stage.text(JSON.stringify(name).slice(1, -1));
    this.#exports.setRemoteAccountName(this.#handleOf(account) | 0, start | 0, length);
    this.#stage.clear();
  }

  setDedicatedRoute(account: AccountIndex, isDedicated: boolean): void {
    this.#exports.setDedicatedRoute(this.#handleOf(account) | 0, isDedicated ? 1 : 0);
  }

  startAdvertising(slot: SlotIndex, share: AccountShare = { index: 0, of: 1 }): void {
    this.#exports.startAdvertising(slot, share.index, share.of);
  }

  advertiseMore(slot: SlotIndex): boolean {
    return this.#exports.advertiseMore(slot) !== 0;
  }

  advertiseMapping(slot: SlotIndex, subject: string): void {
    if (!this.#guard.admits(subject)) {
      return;
    }
    const { start, length } = this.#stage.text(subject);
    this.#exports.advertiseMapping(slot, start | 0, length);
    this.#stage.clear();
  }

  unsubscribe(interest: Omit<LinkInterest, "weight">): void {
    const subject = this.#stage.text(interest.subject);
    const queue = this.#stage.text(interest.queue);
    const cluster = this.#stage.text(interest.cluster);
    this.#exports.unsubscribeLink(
      interest.link,
      this.#handleOf(interest.account) | 0,
      subject.start | 0,
      subject.length,
      queue.start | 0,
      queue.length,
      cluster.start | 0,
      cluster.length,
    );
    this.#stage.clear();
  }

  subscribe(interest: LinkInterest): SubscriptionRef {
    const subject = this.#stage.text(interest.subject);
    const queue = this.#stage.text(interest.queue);
    const cluster = this.#stage.text(interest.cluster);
    const handle = this.#exports.subscribeLink(
      interest.link,
      this.#handleOf(interest.account) | 0,
      subject.start | 0,
      subject.length,
      queue.start | 0,
      queue.length,
      Math.min(interest.weight, maxWeight),
      cluster.start | 0,
      cluster.length,
    );
    this.#stage.clear();
    return unsigned(handle) as SubscriptionRef;
  }

  clusterOf(interest: SubscriptionRef): string {
    const length = this.#exports.subscriptionField(interest | 0, clusterLengthField);
    const start = unsigned(this.#exports.subscriptionCluster(interest | 0));
    return textAt(this.#bytes, start, length);
  }

  follow({ headers, hops, isOnly }: LinkTrace, send: () => number): LinkedDelivery {
    const block = this.#stage.payload(headers, noBytes);
    this.#exports.followMessage(block | 0, headers.length, hops, isOnly ? 1 : 0);
    this.#stage.clear();
    let chosen = 0;
    let result = 0;
    try {
      result = send();
    } finally {
      chosen = this.#exports.leaveMessage();
    }
    const passedTo = this.#exports.takePassedTo() as SlotIndex;
    return { result, chosen: this.#reader.found(chosen), passedTo };
  }

  publish(message: LinkMessage): number {
    if (!(this.#guard.admits(message.subject) && this.#guard.admits(message.reply))) {
      return 0;
    }
    const { headers, body } = message;
    const subject = this.#stage.text(message.subject);
    const reply = this.#stage.text(message.reply);
    const queues = this.#stage.text(message.queues.join(" "));
    const cluster = this.#stage.text(message.cluster);
    const payload = this.#stage.payload(headers, body);
    const receivers = this.#exports.publishFromLink(
      message.link,
      this.#handleOf(message.account) | 0,
      subject.start | 0,
      subject.length,
      reply.start | 0,
      reply.length,
      queues.start | 0,
      queues.length,
      cluster.start | 0,
      cluster.length,
      payload | 0,
      headers.length,
      headers.length + body.length,
      message.isMappedFromHub ? 1 : 0,
    );
    this.#stage.clear();
    return receivers;
  }
}
