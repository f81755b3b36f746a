// Applies an account's imports and mappings to one leaf node link, and keeps them current across
// reloads and JWT updates. The link is treated like a client of the account: its interest gets
// shadow subscriptions in the exporting accounts, and it is asked for the sources of mappings. For
// an import that the other end applies too, it is treated like a route.

import type { Account } from "../../accounts/account.ts";
import {
  importsByDestination,
  type ServiceImport,
  type StreamImport,
} from "../../accounts/imports.ts";
import type { Broker } from "../../broker/broker.ts";
import { type ImportKind, importKey } from "../../broker/imports/service-import-forwarder.ts";
import { shadowsFor } from "../../broker/imports/stream-imports.ts";
import { sameValue } from "../../config/diff/same-value.ts";
import type { SlotIndex, SubscriptionRef } from "../../wasm/fabric-handles.ts";
import { SharedImports } from "./shared-imports.ts";

export interface ImportingLink {
  readonly slot: SlotIndex;
  readonly account: Account;
  readonly isDialled: boolean;
  send(line: string): void;
  /**
   * Asked on the dialling side: the peer's name for the exporting account, if another link of this
   * server carries all of `subject` between that account and the same peer. Otherwise null.
   */
  exporterAtPeer(exporter: string, subject: string): string | null;
  /** The account's imports have changed. */
  onChanged(): void;
}

export class LinkImports implements Disposable {
  readonly #broker: Broker;
  readonly #link: ImportingLink;
  readonly #shared: SharedImports;
  readonly #watch: Disposable;
  #mappingSources: readonly string[] = [];
  /** The stream imports that this end applies to the link's interest. */
  #streams: readonly StreamImport[] = [];
  #isNegotiationDue = false;
  #isDisposed = false;

  constructor(broker: Broker, link: ImportingLink) {
    this.#broker = broker;
    this.#link = link;
    this.#shared = new SharedImports((line) => link.send(line));
    this.#watch = broker.imports.watch(link.account, () => {
      link.onChanged();
      this.renew();
    });
  }

  [Symbol.dispose](): void {
    this.#isDisposed = true;
    this.#watch[Symbol.dispose]();
  }

  /** Brings the link up to date with the account's definition. */
  renew(): void {
    const { slot, account } = this.#link;
    const { sources } = account.mappings;
    for (const source of new Set([...sources, ...this.#mappingSources])) {
      this.#broker.fabric.links.advertiseMapping(slot, source);
    }
    this.#mappingSources = sources;
    this.negotiate();
  }

  /** Advertises the service imports and mappings in the link's import group, after a rename. */
  advertiseGroup(): void {
    for (const subject of this.#groupSubjects) {
      this.#broker.fabric.links.advertiseMapping(this.#link.slot, subject);
    }
    this.#broker.flushList.want();
  }

  withdrawGroup(name: string): void {
    for (const subject of this.#groupSubjects) {
      this.#link.send(`LS- ${subject} ${name}`);
    }
  }

  get #groupSubjects(): ReadonlySet<string> {
    const imported = this.#broker.imports.services.subjectsOf(this.#link.account);
    return new Set([...imported, ...this.#mappingSources]);
  }

  /**
   * Takes an `IMPORT` line from the peer. Many may arrive together, so they take effect at the end
   * of the turn.
   */
  receive(line: string): void {
    this.#shared.receive(line);
    if (!this.#isNegotiationDue) {
      this.#isNegotiationDue = true;
      this.#broker.internalDelivery.timers.endOfTurn(() => {
        this.#isNegotiationDue = false;
        this.negotiate();
      });
    }
  }

  /** Decides again which imports the peer applies instead of this server. */
  negotiate(): void {
    if (this.#isDisposed) {
      return;
    }
    const { slot, account } = this.#link;
    const streams = account.streamImports.map((one) => ({
      one,
      offer: this.#offerFor("stream", one, one.from),
    }));
    const services = account.importsAndExports.serviceImports.map((one) => ({
      one,
      offer: this.#offerFor("service", one, one.to),
    }));
    this.#shared.offer([...streams, ...services].flatMap(({ offer }) => offer ?? []));
    const isShared = ({ offer }: { readonly offer: string | null }): boolean =>
      offer !== null && this.#shared.isShared(offer);
    const sharedServices = services.filter(isShared).map(({ one }) => importKey("service", one));
    this.#broker.imports.services.setAppliedByPeer(slot, new Set(sharedServices));
    this.#applyStreams(streams.filter((stream) => !isShared(stream)).map(({ one }) => one));
    this.#broker.flushList.want();
  }

  /** Adds the shadow subscriptions for interest that the peer has advertised. */
  addShadows(interest: SubscriptionRef, subject: string): void {
    for (const number of importsByDestination.positions(this.#streams, subject)) {
      const [shadow] = shadowsFor(subject, this.#streams.slice(number, number + 1));
      const exporter = shadow && this.#broker.indexOf(shadow.exporter);
      if (shadow !== undefined && exporter !== undefined) {
        const { show } = shadow;
        this.#broker.fabric.addShadow(interest, exporter, shadow.subject, show, number);
      }
    }
  }

  /** `exported` is the import's subject in the exporting account. */
  #offerFor(kind: ImportKind, one: StreamImport | ServiceImport, exported: string): string | null {
    if (this.#link.isDialled) {
      const exporter = this.#link.exporterAtPeer(one.exporter, exported);
      return exporter === null ? null : importKey(kind, one, exporter);
    }
    const key = importKey(kind, one);
    return this.#shared.wasReceived(key) ? key : null;
  }

  #applyStreams(streams: readonly StreamImport[]): void {
    const keysOf = (all: readonly StreamImport[]): readonly string[] =>
      all.map((one) => importKey("stream", one));
    if (sameValue(keysOf(streams), keysOf(this.#streams))) {
      return;
    }
    // Links that apply every import share the account's list, and so its index.
    const { streamImports } = this.#link.account;
    this.#streams = streams.length === streamImports.length ? streamImports : streams;
    const { fabric } = this.#broker;
    const subscriptions = fabric.subscriptionsOf(this.#link.slot);
    for (const { ref } of subscriptions.filter(({ isShadow }) => isShadow)) {
      fabric.unsubscribe(ref);
    }
    for (const { ref, subject } of subscriptions.filter(({ isShadow }) => !isShadow)) {
      this.addShadows(ref, subject);
    }
  }
}
