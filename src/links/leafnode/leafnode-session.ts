// What both ends of a leaf node's link do: they join it to one account, tell who listens there, hold it to its permissions and
// end it when it is part of a loop. How each proves who it is, the two kinds beside this know.

import type { Account } from "../../accounts/account.ts";
import { isLimitReached } from "../../accounts/limits.ts";
import { makeNonce } from "../../auth/authenticator.ts";
import { byteTextOf, readableText } from "../../base/byte-text.ts";
import type { Admission, AdmittedSession } from "../../broker/admission/admission.ts";
import type { Connection } from "../../broker/connection/connection.ts";
import { type ConnectionRecord, wallNanos } from "../../broker/connection/connection-record.ts";
import type { Requester } from "../../broker/imports/request-info.ts";
import { mappedSubject } from "../../broker/session/mapped-publish.ts";
import type { ConnectionType } from "../../config/options/options.ts";
import type { ClosedReason } from "../../protocol/closed-reason.ts";
import { closedReason } from "../../protocol/closed-reason.ts";
import type { ConnectOptions } from "../../protocol/connect-options.ts";
import { goQuote } from "../../protocol/go-quote.ts";
import { violation } from "../../protocol/violation.ts";
import { isSubset } from "../../subjects/overlap.ts";
import { calloutSubjects } from "../../subjects/reserved.ts";
import { noPermissions, type PermissionsRef, type SlotOptions } from "../../wasm/fabric.ts";
import { importGroupPrefix, type LinkMessage, linkKind } from "../../wasm/links.ts";
import type { LinkInfo } from "../link-info.ts";
import { type LinkDeps, LinkSession, type LinkTiming } from "../link-session.ts";
import { withAccountOfLink } from "./claimed-requester.ts";
import {
  carriesAll,
  denying,
  fabricPermissions,
  type LeafnodePermissions,
  mayCome,
  mayGo,
  unrestricted,
} from "./leafnode-permissions.ts";
import type { Leafnodes } from "./leafnodes.ts";
import { LinkImports } from "./link-imports.ts";
import { isImportLine } from "./shared-imports.ts";
import type { Extension } from "./stream-extension.ts";
import {
  areShared,
  deniedBothWays,
  deniedOutgoing,
  type RemoteStreams,
  type StreamsLinked,
} from "./streams-at-home.ts";

/** Who dialled waits so long before he comes again. */
const loopPauseMillis = 30_000;

/** Answers that find back by a gateway. */
const acrossGateways = "_GR_.>";

/** Servers ask for these whatever their lists say: loops are found, and answers find back, by them. */
const askedByAll = /^(?:\$LDS|_GR_|\$GR)\./;

/** The reference up to 2.15.1 takes these to be allowed by any list: they are dropped, and its link stays. */
const mqttPrefix = "$MQTT.";

const encoder: TextEncoder = new TextEncoder();

export interface LeafnodeDeps extends LinkDeps {
  readonly leafnodes: Leafnodes;
  /** What this server says of itself to leaf nodes and hubs; what concerns one link is filled in. */
  info(): LinkInfo;
  isSystemAccount(account: Account): boolean;
  streamsOf(account: Account): StreamsLinked;
  /** Answers go to other clusters from here. */
  readonly hasGateways: boolean;
  /** The server may have routes, so it may be one of several that are linked to the same hub. */
  readonly isClustered: boolean;
  /** A link of the account stands. */
  joined(session: LeafnodeSession): void;
  left(session: LeafnodeSession): void;
}

/** It stands as one word in lines to routes. */
export function isClusterName(name: string): boolean {
  return !/[ \t\r\n]/.test(name);
}

/** What is known when a link is joined to its account. */
export interface JoiningDetails {
  readonly permissions: LeafnodePermissions;
  readonly headers: boolean;
  readonly protocol: number;
  readonly isIsolated: boolean;
}

export abstract class LeafnodeSession extends LinkSession implements AdmittedSession {
  readonly kind = "leafnode";
  readonly countsAgainst = "maxLeafnodes";
  readonly isOpenToAll = false;
  protected readonly admission: Admission;
  /** The other server's, "" as long as it is not known. */
  remoteCluster = "";
  remoteDomain = "";
  remoteAccount = "";
  /** Null: it does not say. */
  protected hasStreamsBeyond: boolean | null = null;
  protected extension: Extension = "apart";
  /** The other side is our hub. */
  isSpoke = false;
  isIsolated = false;
  permissions: LeafnodePermissions = unrestricted;
  #takesHeaders = false;
  /** The peer announced `midge_imports`. Only the dialling side knows this. */
  protected peerNegotiatesImports = false;
  /** Null until the link is joined to its account. */
  #imports: LinkImports | null = null;
  /** See `LinkOptions.importGroup`. Empty for none. */
  #importGroup = "";
  /** With what is denied in any case. */
  #inForce: LeafnodePermissions = unrestricted;
  protected readonly own: LeafnodeDeps;
  #permissionsRef: PermissionsRef = noPermissions;
  /** As who dialled introduced itself. */
  protected introduction: Partial<Requester> = {};
  #requester: Requester | null = null;
  #requesterRoundTrip = 0;

  constructor(deps: LeafnodeDeps, connection: Connection, isDialled: boolean, timing: LinkTiming) {
    super(deps, connection, isDialled, timing);
    this.own = deps;
    this.isSpoke = isDialled;
    this.admission = deps.broker.admissions.open(this, isDialled ? "" : makeNonce(deps.random));
    this.#openLink();
  }

  get connectionType(): ConnectionType {
    return this.connection.kind === "websocket" ? "LEAFNODE_WS" : "LEAFNODE";
  }

  /** Servers that share one JetStream replicate over their system account, in messages of any size. */
  get isExemptFromServerLimits(): boolean {
    const { account } = this;
    return account !== null && this.own.isSystemAccount(account) && this.extension !== "apart";
  }

  hasRoomIn(account: Account): boolean {
    const count = this.own.leafnodes.countOf(account) + account.leafnodesElsewhere;
    return !isLimitReached(account.limits.maxLeafnodes, count);
  }

  abstract onRefused(reason: ClosedReason, request: ConnectOptions | null): void;

  /** Whether the permissions that were agreed on when the link was established are no longer the right ones. */
  protected abstract hasOutdatedPermissions(account: Account): boolean;

  /** Limits apply at once. Permissions are exchanged only at the start, so the link is closed and the dialling side reconnects. */
  renew(): void {
    const { account } = this;
    if (account === null || !this.isRegistered) {
      return;
    }
    if (this.hasOutdatedPermissions(account)) {
      this.connection.closeFor(closedReason.clientClosed);
    } else {
      this.applySlotOptions(this.#slotOptions(account));
    }
  }

  #slotOptions(account: Account): Partial<SlotOptions> {
    return {
      ...this.admission.slotLimitsIn(account),
      permissions: this.#permissionsRef,
      headers: this.#takesHeaders,
      decidesSubscriptions: account.streamImports.length > 0,
      isSystem: this.own.isSystemAccount(account),
    };
  }

  override record(): ConnectionRecord {
    return { ...super.record(), kind: "Leafnode" };
  }

  /** The slot speaks the link grammar from the beginning. */
  #openLink(): void {
    const { fabric } = this.deps.broker;
    // It stands as one word in lines to routes.
    const name = this.remoteName.replace(/[ \t\r\n]/g, "_");
    fabric.links.open(this.connection.slot, {
      kind: this.isSpoke ? linkKind.hub : linkKind.leaf,
      cluster: byteTextOf(this.remoteCluster === "" ? name : this.remoteCluster),
      namesAccount: false,
      takesOrigin: false,
      isIsolated: this.isIsolated,
      takesTraces: this.takesTraces,
      importGroup: this.#importGroup,
    });
  }

  /** Messages pass from now on, and the other side is told who listens here. */
  protected join(
    account: Account,
    { permissions, headers, protocol, isIsolated }: JoiningDetails,
  ): void {
    const { broker } = this.deps;
    this.isIsolated = isIsolated;
    this.#takesHeaders = headers;
    this.remoteProtocol = protocol;
    this.permissions = permissions;
    // Only a Midge hub always picks the same member of the group; any other would reorder messages.
    if (this.isSpoke && this.own.isClustered && this.peerNegotiatesImports) {
      this.#importGroup = byteTextOf(`${importGroupPrefix}${this.own.info().cluster}`);
    }
    this.#openLink();
    this.account = account;
    this.#compile(account);
    this.register(account, this.#slotOptions(account));
    this.own.leafnodes.join(this);
    this.sendLine(`LS+ ${this.own.leafnodes.loopSubjectOf(account)}`);
    if (this.own.hasGateways) {
      this.sendLine(`LS+ ${acrossGateways}`);
    }
    broker.interests.advertiseToLink(this.connection.slot);
    this.#imports = this.#openImports(account);
    this.#imports.renew();
    this.#renegotiateOthers();
    if (this.isDialled) {
      const beyond = this.remoteAccount === account.name ? "" : byteTextOf(this.remoteAccount);
      broker.fabric.links.nameBeyond(account.index, beyond);
    }
    this.own.joined(this);
  }

  #openImports(account: Account): LinkImports {
    return new LinkImports(this.deps.broker, {
      slot: this.connection.slot,
      account,
      isDialled: this.isDialled,
      send: (line) => this.sendLine(line),
      exporterAtPeer: (exporter, subject) => this.#exporterAtPeer(exporter, subject),
      onChanged: () => this.applySlotOptions(this.#slotOptions(account)),
    });
  }

  /** The other links that this server has dialled to the same cluster. */
  get #siblings(): readonly LeafnodeSession[] {
    const peerOf = ({ remoteCluster, remoteName }: LeafnodeSession): string =>
      remoteCluster || remoteName;
    return [...this.own.leafnodes.dialled].filter(
      (other) => other !== this && peerOf(other) === peerOf(this),
    );
  }

  #exporterAtPeer(exporter: string, subject: string): string | null {
    const link = this.#siblings.find(
      (other) => other.account?.name === exporter && carriesAll(other.#inForce, subject),
    );
    return this.peerNegotiatesImports && link !== undefined ? link.remoteAccount : null;
  }

  /** This link may carry the exporting account of their imports. */
  #renegotiateOthers(): void {
    for (const other of this.isDialled ? this.#siblings : []) {
      other.#imports?.negotiate();
    }
  }

  get #streamsBeyond(): RemoteStreams {
    const { extension } = this;
    return { domain: this.remoteDomain, areThere: this.hasStreamsBeyond, extension };
  }

  /** What the other side must not send of streams, be it that it takes both for one. */
  protected keptBeyond(account: Account): readonly string[] {
    const streams = this.own.streamsOf(account);
    return streams.isSystem ? deniedBothWays(streams, this.#streamsBeyond) : [];
  }

  #compile(account: Account): void {
    const { incoming, outgoing, responses } = this.permissions;
    const streams = this.own.streamsOf(account);
    const beyond = this.#streamsBeyond;
    const both = deniedBothWays(streams, beyond);
    // One's own loop subject is handed up by being denied.
    const loop = this.own.leafnodes.loopSubjectOf(account);
    this.#inForce = {
      responses,
      incoming: this.isSpoke ? denying(incoming, both) : incoming,
      outgoing: denying(outgoing, [...both, ...deniedOutgoing(streams, beyond), loop]),
    };
    this.#permissionsRef = this.deps.broker.fabric.openPermissions(
      fabricPermissions(this.#inForce),
    );
    this.reportStreams(account);
  }

  protected reportStreams(account: Account): void {
    const streams = this.own.streamsOf(account);
    const beyond = this.#streamsBeyond;
    const { isSystem, domain } = streams;
    const isShared = areShared(streams, beyond);
    const [own, other] = [domain, beyond.domain].map(goQuote);
    const cluster = this.remoteCluster === "" ? "" : `/${this.remoteCluster}`;
    const server = `${this.remoteName}${cluster}`;
    if (!isSystem) {
      if (!isShared) {
        this.log("notice", `JetStream using domains: local ${own}, remote ${other}`);
      }
    } else if (isShared) {
      const text = `Extending JetStream domain ${other} as System Account connected from server ${server}`;
      this.log("notice", text);
    } else if (beyond.extension === "coming") {
      this.log("notice", `System account connected from ${server}`);
    } else {
      const isSame = own === other && streams.areHere && beyond.areThere === true;
      this.log("notice", `System account connected from ${server}`);
      if (isSame && streams.maybeShared) {
        const why = "each side manages its own streams independently. Configure different domains";
        this.log("warn", `JetStream domain ${other} not extended, ${why}`);
      } else {
        const why = isSame ? "both sides have streams" : "domains differ";
        this.log("notice", `JetStream not extended, ${why}`);
      }
    }
  }

  /** What the other side says of itself who asks is not believed: it is the link that asks. */
  override get requester(): Requester | null {
    const { account, connection } = this;
    const { roundTripMillis } = connection;
    if (account === null) {
      return null;
    }
    if (this.#requester === null || this.#requesterRoundTrip !== roundTripMillis) {
      this.#requesterRoundTrip = roundTripMillis;
      this.#requester = {
        account: account.name,
        host: connection.host,
        cid: connection.cid,
        rttNanos: Math.max(0, Math.round(roundTripMillis * 1_000_000)),
        startNanos: wallNanos(connection.startWallMillis),
        user: "",
        name: "",
        lang: "",
        version: "",
        ...this.introduction,
        kind: "Leafnode",
        clientType: "",
        server: this.remoteName,
      };
    }
    return this.#requester;
  }

  protected sendLine(line: string): void {
    this.connection.write(encoder.encode(`${line}\r\n`));
  }

  // --- what the other side wants

  protected onLine(line: string): boolean {
    if (this.#imports !== null && isImportLine(line)) {
      this.#imports.receive(line);
      return true;
    }
    const [verb = "", subject = "", queue = "", weight = "1"] = line.trim().split(/[ \t]+/);
    if (!/^LS[+-]$/i.test(verb)) {
      return false;
    }
    if (this.account === null) {
      this.onEarly();
      return true;
    }
    if (subject === this.own.leafnodes.loopSubjectOf(this.account)) {
      this.endLoop(true);
    } else if (this.admission.isAtSubscriptionLimit(this.account)) {
      this.admission.exceed(this.account, violation.tooManySubscriptions);
    } else if (this.#isForbiddenInterest(subject)) {
      this.#violate("Subscription", subject);
    } else if (!this.keptBeyond(this.account).some((kept) => isSubset(subject, kept))) {
      // Otherwise servers that decide about other streams would look as if they could be reached.
      const { index } = this.account;
      const link = this.connection.slot;
      const interest = { link, account: index, subject, queue, cluster: "" };
      const { links } = this.deps.broker.fabric;
      const subscription = links.subscribe({ ...interest, weight: Number(weight) || 1 });
      if (subscription !== 0) {
        this.#imports?.addShadows(subscription, subject);
      }
    }
    return true;
  }

  /** A leaf node knows its permissions, so it must not ask for a denied subject. A wildcard is filtered per message. */
  #isForbiddenInterest(subject: string): boolean {
    const isChecked = !this.isSpoke && !/[*>]/.test(subject) && !askedByAll.test(subject);
    return isChecked && !mayGo(this.#inForce, subject);
  }

  protected override onEarly(): void {
    this.end(violation.authorization);
  }

  /** The system account asks for all others: their requests to streams go that way. */
  protected override sanitized(message: LinkMessage, account: Account): LinkMessage {
    return message.reply === "" || this.own.isSystemAccount(account)
      ? message
      : { ...message, headers: withAccountOfLink(message.headers, account.name) };
  }

  protected override mapped(message: LinkMessage, account: Account): LinkMessage | null {
    const { mappings } = account;
    if (!mappings.maps(message.subject)) {
      return message;
    }
    if (this.#importGroup !== "" && !message.queues.includes(this.#importGroup)) {
      // The hub has chosen another server of this cluster to map the message.
      return null;
    }
    const subject = readableText(message.subject);
    const mapped = mappedSubject(account, subject, this.own.info().cluster);
    if (mapped === null) {
      return null;
    }
    const to = byteTextOf(mapped);
    if (to === message.subject && this.#importGroup === "") {
      return message;
    }
    // The peer has not chosen among the queue groups of the new subject, so all of them get the message.
    const groups = this.deps.broker.fabric.match(account.index, to).map(({ queue }) => queue);
    const queues = [...new Set(groups.filter((queue) => queue !== ""))];
    return { ...message, subject: to, queues, isMappedFromHub: this.isSpoke };
  }

  protected override mayAskFor(subject: string): boolean {
    return mayCome(this.#inForce, subject);
  }

  override mayOnlyAnswer(subject: string): boolean {
    return !this.isSpoke && this.#inForce.responses !== null && !this.mayAskFor(subject);
  }

  protected override onDenied(subject: string): void {
    // A hub has told what it may be sent; a spoke only drops the rest.
    if (!this.isSpoke) {
      this.#violate("Publish", subject);
    }
  }

  #violate(what: "Publish" | "Subscription", subject: string): void {
    const quoted = goQuote(subject);
    if (subject.startsWith(mqttPrefix) || calloutSubjects.some((of) => isSubset(subject, of))) {
      this.log("debug", `${what} Violation on ${quoted}, ignored`);
      return;
    }
    this.log("error", `${what} Violation on ${quoted} - Check other side configuration`);
    this.onRefusing(loopPauseMillis);
    this.endWith(`Permissions Violation for ${what} to ${quoted}`, closedReason.protocolViolation);
  }

  protected endLoop(notifiesPeer: boolean): void {
    this.onRefusing(loopPauseMillis);
    const account = goQuote(this.account?.name ?? "");
    const text = `Loop detected for leafnode account=${account}. Delaying attempt to reconnect for 30s`;
    this.log("error", text);
    if (notifiesPeer) {
      this.endWith(text, closedReason.protocolViolation);
    } else {
      this.connection.closeFor(closedReason.protocolViolation);
    }
  }

  /** There is no sense in coming back sooner. */
  protected onRefusing(_pauseMillis: number): void {
    // Who came in by himself decides that himself.
  }

  protected onError(text: string): void {
    this.log("error", `Leafnode Error '${text}'`);
    if (text.includes("Loop detected")) {
      this.endLoop(false);
    }
  }

  onClosed(_reason: ClosedReason): void {
    if (this.isRegistered) {
      this.#imports?.[Symbol.dispose]();
      this.own.leafnodes.leave(this);
      this.#renegotiateOthers();
      this.own.left(this);
    }
    if (this.#permissionsRef !== noPermissions) {
      this.deps.broker.fabric.closePermissions(this.#permissionsRef);
    }
  }
}
