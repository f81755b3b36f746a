// Implements what both ends of a leaf node link share: binding it to one account, advertising
// interest, enforcing permissions and detecting loops. The subclasses AcceptedLeafnode and
// DialledLeafnode implement the handshake.

import { type Account, mappedSubject } from "../../accounts/account.ts";
import { aliasedKeys, type BucketAlias } from "../../accounts/bucket-subjects.ts";
import { isLimitReached } from "../../accounts/limits.ts";
import { denyingMqttCopies } from "../../accounts/mqtt-copies.ts";
import type { Permissions } from "../../accounts/permissions.ts";
import type { AuthRefusal } from "../../auth/auth-result.ts";
import { makeNonce } from "../../auth/authenticator.ts";
import { concatBytes, utf8Text } from "../../base/bytes.ts";
import { utf8Bytes } from "../../base/text.ts";
import { trim } from "../../base/trim.ts";
import type { Admission, AdmittedSession } from "../../broker/admission/admission.ts";
import type { Connection } from "../../broker/connection/connection.ts";
import { type ConnectionRecord, wallNanos } from "../../broker/connection/connection-record.ts";
import {
  detectPublishLines,
  type PublishDetector,
} from "../../broker/connection/publish-detector.ts";
import { type Requester, requestInfoHeader } from "../../broker/imports/request-info.ts";
import type { HashedAccounts } from "../../config/account-hashes.ts";
import { sameValue } from "../../config/diff/same-value.ts";
import type { ConnectionType, SubjectLists } from "../../config/options/user-options.ts";
import { goJson } from "../../formats/go-json.ts";
import { goQuote } from "../../formats/go-quote.ts";
import { type JsonObject, parseJsonObject } from "../../formats/json-fields.ts";
import { type ClosedReason, closedReason } from "../../protocol/closed-reason.ts";
import type { ConnectOptions } from "../../protocol/connect-options.ts";
import type { LinkInfo } from "../../protocol/server-info.ts";
import { violation } from "../../protocol/violation.ts";
import { isSubset } from "../../subjects/overlap.ts";
import { calloutSubjects, mqttRetainedPrefix } from "../../subjects/reserved.ts";
import type { SlotOptions } from "../../wasm/fabric.ts";
import {
  noPermissions,
  noSlot,
  type PermissionsRef,
  type SlotIndex,
} from "../../wasm/fabric-handles.ts";
import { type LinkMessage, type LinkOptions, linkKind } from "../../wasm/fabric-links.ts";
import { labelField } from "../../wasm/field-guard.ts";
import { type LinkDeps, LinkSession, type LinkTiming, type MoveStep } from "../link-session.ts";
import type { UnsupportedPeers } from "../unsupported-peers.ts";
import { type BucketAliases, decodeAliases, encodeAliases } from "./bucket-aliases.ts";
import {
  areShared,
  deniedBothWays,
  deniedOutgoing,
  type RemoteStreams,
  type StreamsLinked,
} from "./jetstream-subjects.ts";
import {
  allowsAll,
  allowsIncoming,
  allowsOutgoing,
  carriesAll,
  denying,
  fabricPermissions,
  type LeafnodePermissions,
  unrestricted,
} from "./leafnode-permissions.ts";
import type { Leafnodes } from "./leafnodes.ts";
import { LinkImports } from "./link-imports.ts";
import { inspectLinkMessage } from "./link-inspection.ts";
import { isImportLine } from "./shared-imports.ts";
import type { Extension } from "./stream-extension.ts";

/**
 * The dialling side waits this long before reconnecting after a loop or a permissions violation.
 */
const loopPauseMillis = 30_000;

/** Replies that are routed back through a gateway. */
const acrossGateways = "_GR_.>";

/** Servers subscribe to these regardless of permissions, for loop detection and gateway replies. */
const alwaysAllowed = /^(?:\$LDS|_GR_|\$GR)\./;

/** Responses through a gateway or a service import need no permission. */
const routedResponse = /^_G?R_\./;

/**
 * nats-server up to 2.15.1 treats these subjects as always allowed, so a violation is dropped
 * without closing the link.
 */
const mqttPrefix = "$MQTT.";

/** Followed by a notice about held messages, in hexadecimal. */
const noticeVerb = "NOTICE ";
/** A hub does not hold the messages of a stream whose subjects need a longer notice. */
const maxNoticeBytes = 8 * 1024;

export interface LeafnodeDeps extends LinkDeps {
  readonly leafnodes: Leafnodes<LeafnodeSession>;
  readonly bucketAliases: BucketAliases;
  readonly unsupported: UnsupportedPeers;
  /**
   * The INFO that this server sends to leaf nodes and hubs. The session adds the per-link fields.
   */
  info(): LinkInfo;
  isSystemAccount(account: Account): boolean;
  streamsOf(account: Account): StreamsLinked;
  /** Whether this server has gateways, and so may route replies to other clusters. */
  readonly hasGateways: boolean;
  /** The server may have routes, so it may be one of several that are linked to the same hub. */
  readonly isClustered: boolean;
  /** The current name of the queue group that this server shares with its routed peers. */
  importGroup(): string;
  /** Called when a link has joined its account. */
  joined(session: LeafnodeSession): void;
  left(session: LeafnodeSession, reason: ClosedReason): void;
  /** Whether all links of this server are isolated from each other. */
  readonly isolatesInterest: () => boolean;
  /** Resolves `{{account-hash()}}` and its variants in a remote's deny list. */
  withHashes(subjects: readonly string[], accounts: HashedAccounts): readonly string[];
}

const key: Uint8Array = utf8Bytes(`${requestInfoHeader}:`);
const lineFeed = 0x0a;
/**
 * The fields of a longer header are discarded, because re-encoding could make it several times as
 * long.
 */
const maxClaimBytes = 32 * 1024;

/** A cluster name must be a single word, because it appears in route protocol lines. */
export function isClusterName(name: string): boolean {
  return !/[ \t\r\n]/.test(name);
}

/** The negotiated properties of a link when it joins its account. */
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
  /** The peer's cluster name, or "" until it is known. */
  remoteCluster = "";
  remoteDomain = "";
  remoteAccount = "";
  /** Whether the peer has JetStream. Null if it does not say. */
  protected hasRemoteStreams: boolean | null = null;
  extension: Extension = "apart";
  /** The peer is this server's hub. */
  isSpoke = false;
  isIsolated = false;
  permissions: LeafnodePermissions = unrestricted;
  /** The subjects that the peer, as this server's hub, leads into a bucket. */
  hubAliases: readonly BucketAlias[] = [];
  /** Whether the peer, as this server's hub, has ever advertised aliases, even an empty list. */
  isBucketHub = false;
  #advertisedAliases: JsonObject | null = null;
  #takesHeaders = false;
  /** The peer announced `midge_imports`. Only the dialling side knows this. */
  protected peerNegotiatesImports = false;
  /**
   * Both ends announced `midge_holds`, so the hub can hold messages for the streams of the leaf
   * node.
   */
  protected takesHolds = false;
  /** Null until the link is joined to its account. */
  #imports: LinkImports | null = null;
  /** See `LinkOptions.importGroup`. Empty for none. */
  #importGroup = "";
  /** `permissions` plus the denials that always apply. */
  #inForce: LeafnodePermissions = unrestricted;
  protected readonly own: LeafnodeDeps;
  #permissionsRef: PermissionsRef = noPermissions;
  /** The details from the dialling side's CONNECT. */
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

  /**
   * Servers that share one JetStream replicate over their system account, in messages of any size.
   */
  get isExemptFromServerLimits(): boolean {
    const { account } = this;
    return account !== null && this.own.isSystemAccount(account) && this.extension !== "apart";
  }

  /** Whether only their different meta groups keep the two ends from sharing a JetStream. */
  abstract get hasRivalGroup(): boolean;

  get takesMoves(): boolean {
    return this.takesHolds && this.extension === "extended";
  }

  override get waitsForMoves(): boolean {
    return this.isRegistered && !(this.isSpoke || this.isMoving || this.isExchangingInterest);
  }

  /** A hub cannot move to another server, so it gets its backlog whatever it sends. */
  detectPublishes(): PublishDetector | null {
    return this.isDialled ? null : detectPublishLines();
  }

  get leafCluster(): string {
    return this.isIsolated ? "" : this.linkOptions.cluster;
  }

  get isSendingInterest(): boolean {
    const { isClosed, slot } = this.connection;
    return !isClosed && this.deps.broker.interests.isStarting(slot);
  }

  get isMidgeHub(): boolean {
    return this.isSpoke && this.isMovable;
  }

  override get keepsInterestInMove(): boolean {
    return this.isSpoke || !this.own.isClustered;
  }

  /**
   * Whether the leaf node needs `allow_responses` to reach an inbox. That permits a response only
   * on the link of its request.
   */
  get needsLinkOfRequest(): boolean {
    const { responses, incoming, outgoing } = this.#inForce;
    return responses !== null && !allowsAll(this.isSpoke ? outgoing : incoming, "_INBOX.>");
  }

  override get keepsMessagesInMove(): boolean {
    return this.isSpoke && !this.needsLinkOfRequest;
  }

  protected override onMoveStep(step: MoveStep): void {
    this.own.leafnodes.onMoveStep?.(this, step);
  }

  divertAll(to: SlotIndex | null): void {
    this.deps.broker.fabric.links.divert(this.connection.slot, null, to ?? noSlot);
  }

  /** The fabric applies no permissions to what it keeps for a closed link. */
  carrierOf(subject: string): Connection | null {
    return routedResponse.test(subject) || this.maySend(subject) ? this.connection : null;
  }

  isBelowConnectionLimit(account: Account): boolean {
    const count = this.own.leafnodes.countOf(account) + account.remoteLeafnodes;
    return !isLimitReached(account.limits.maxLeafnodes, count);
  }

  abstract onRefused(
    reason: ClosedReason,
    request: ConnectOptions | null,
    refusal?: AuthRefusal,
  ): void;

  /**
   * Whether the permissions that were agreed on when the link was established are no longer the
   * right ones.
   */
  protected abstract hasOutdatedPermissions(account: Account): boolean;

  /**
   * Limits apply at once. Permissions are exchanged only at the start, so the link is closed and
   * the dialling side reconnects.
   */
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
      isBucketHub: this.isBucketHub,
    };
  }

  override record(): ConnectionRecord {
    return { ...super.record(), kind: "Leafnode" };
  }

  /** The slot parses the link protocol from the start. */
  #openLink(): void {
    this.deps.broker.fabric.links.open(this.connection.slot, this.linkOptions);
  }

  get linkOptions(): LinkOptions {
    return {
      kind: this.isSpoke ? linkKind.hub : linkKind.leaf,
      cluster: this.remoteCluster === "" ? labelField(this.remoteName) : this.remoteCluster,
      namesAccount: false,
      takesOrigin: false,
      isIsolated: this.isIsolated,
      takesTraces: this.takesTraces,
      takesHolds: this.takesHolds,
      takesMoves: this.takesMoves,
      importGroup: this.#importGroup,
    };
  }

  /**
   * Binds the link to its account. From now on messages flow and local interest is advertised to
   * the peer.
   */
  protected join(
    account: Account,
    { permissions, headers, protocol, isIsolated }: JoiningDetails,
  ): void {
    const { broker } = this.deps;
    this.isIsolated = isIsolated || this.own.isolatesInterest();
    this.#takesHeaders = headers;
    this.remoteProtocol = protocol;
    this.permissions = permissions;
    // Only a Midge hub always picks the same member of the group; any other would reorder messages.
    if (this.isSpoke && this.own.isClustered && this.peerNegotiatesImports) {
      this.#importGroup = this.own.importGroup();
    }
    // The hub's MQTT storage sends copies of all messages, whatever the link's deny lists are.
    if (this.isSpoke) {
      broker.fabric.hideMqttSubjects(account.index);
    }
    this.#openLink();
    this.account = account;
    this.#compile(account);
    this.reportStreams(account);
    this.register(account, this.#slotOptions(account));
    this.own.leafnodes.join(this);
    this.advertiseAliases();
    this.sendLine(`LS+ ${this.own.leafnodes.loopSubjectOf(account)}`);
    if (this.own.hasGateways) {
      this.sendLine(`LS+ ${acrossGateways}`);
    }
    broker.interests.advertiseToLink(this.connection.slot);
    this.#imports = this.#openImports(account);
    this.#imports.renew();
    this.#renegotiateOthers();
    if (this.isDialled) {
      const remote = this.remoteAccount === account.name ? "" : this.remoteAccount;
      broker.fabric.links.setRemoteAccountName(account.index, remote);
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

  /**
   * Moves the link into the server's current import group. The hub has sent the messages in flight
   * for the old group. If the new group has other members, they got these messages too. If it
   * `isNew`, this server must still apply them, until a PONG shows that the hub knows the new name.
   */
  followImportGroup(isNew: boolean): void {
    const [imports, name] = [this.#imports, this.own.importGroup()];
    if (imports === null || this.#importGroup === "" || this.connection.isClosed) {
      return;
    }
    const { links } = this.deps.broker.fabric;
    const former = this.#importGroup;
    links.nameImportGroup(this.connection.slot, name);
    imports.advertiseGroup();
    if (isNew) {
      links.nameImportGroup(this.connection.slot, former);
      this.flush(() => {
        this.followImportGroup(false);
        if (name !== this.#importGroup) {
          imports.withdrawGroup(name);
        }
      });
    } else if (name !== former) {
      this.#importGroup = name;
      imports.withdrawGroup(former);
    }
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

  /** This link may carry the exporting account of an import on one of the sibling links. */
  #renegotiateOthers(): void {
    for (const other of this.isDialled ? this.#siblings : []) {
      other.#imports?.negotiate();
    }
  }

  get #remoteStreams(): RemoteStreams {
    const { extension } = this;
    return { domain: this.remoteDomain, areThere: this.hasRemoteStreams, extension };
  }

  /**
   * The JetStream subjects that the peer must not send, even if it assumes that both sides share a
   * JetStream.
   */
  protected keptBeyond(account: Account): readonly string[] {
    const streams = this.own.streamsOf(account);
    return streams.isSystem ? deniedBothWays(streams, this.#remoteStreams) : [];
  }

  #compile(account: Account): void {
    const streams = this.own.streamsOf(account);
    // A spoke with its own MQTT storage exchanges none of it with the hub.
    const extend = (lists: SubjectLists): SubjectLists =>
      this.isSpoke && streams.storesMqtt && !areShared(streams, this.#remoteStreams)
        ? denyingMqttCopies(lists)
        : lists;
    const [incoming, outgoing] = [
      extend(this.permissions.incoming),
      extend(this.permissions.outgoing),
    ];
    const remote = this.#remoteStreams;
    const both = deniedBothWays(streams, remote);
    // Denying the server's own loop subject makes the fabric pass interest in it to `onLine`.
    const loop = this.own.leafnodes.loopSubjectOf(account);
    // The peer's stream would otherwise store the retained MQTT messages of denied subjects.
    const retained = streams.areHere ? outgoing.deny.map((one) => mqttRetainedPrefix + one) : [];
    this.#inForce = {
      ...this.permissions,
      incoming: this.isSpoke ? denying(incoming, both) : incoming,
      outgoing: denying(outgoing, [...both, ...deniedOutgoing(streams, remote), ...retained, loop]),
    };
    this.#permissionsRef = this.deps.broker.fabric.openPermissions(
      fabricPermissions(this.#inForce),
    );
  }

  /** Replaces the permissions of a link that has joined its account. */
  protected changePermissions(account: Account, permissions: LeafnodePermissions): void {
    const former = this.#permissionsRef;
    this.permissions = permissions;
    this.#compile(account);
    this.applySlotOptions(this.#slotOptions(account));
    this.deps.broker.fabric.closePermissions(former);
  }

  /** Whether the peer may read this stream of the account through the JetStream API. */
  protected mayRead(account: Account, stream: string): boolean {
    const streams = this.own.streamsOf(account);
    const { domain, areThere } = streams;
    const crosses = domain !== "" || areThere || areShared(streams, this.#remoteStreams);
    const prefix = domain === "" ? "$JS.API" : `$JS.${domain}.API`;
    return crosses && allowsIncoming(this.#inForce, `${prefix}.DIRECT.GET.${stream}`);
  }

  protected reportStreams(account: Account): void {
    const streams = this.own.streamsOf(account);
    const remote = this.#remoteStreams;
    const { isSystem, domain } = streams;
    const isShared = areShared(streams, remote);
    const [own, other] = [domain, remote.domain].map(goQuote);
    const cluster = this.remoteCluster === "" ? "" : `/${this.remoteCluster}`;
    const server = `${this.remoteName}${cluster}`;
    if (!isSystem) {
      if (!isShared) {
        this.log("notice", `JetStream using domains: local ${own}, remote ${other}`);
      }
    } else if (isShared) {
      const text = `Extending JetStream domain ${other} as System Account connected from server ${server}`;
      this.log("notice", text);
    } else if (remote.extension === "coming") {
      this.log("notice", `System account connected from ${server}`);
    } else {
      const isSame = own === other && streams.areHere && remote.areThere === true;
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

  /** Whether this server dialled the link and reached nats-server. */
  get isHubNatsServer(): boolean {
    return false;
  }

  /**
   * The link itself is reported as the requester, because the peer's claims about the requester are
   * not trusted.
   */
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
    this.connection.write(utf8Bytes(`${line}\r\n`));
  }

  sendNotice(notice: Uint8Array): boolean {
    const maySend = this.takesHolds && notice.length <= maxNoticeBytes && !this.connection.isClosed;
    if (maySend) {
      this.sendLine(noticeVerb + notice.toHex());
    }
    return maySend;
  }

  #takeNotice(hex: string): boolean {
    const isValid =
      hex.length % 2 === 0 && hex.length <= 2 * maxNoticeBytes && !/[^0-9a-f]/.test(hex);
    if (isValid) {
      this.movesStreams ||= this.isMoving;
      this.own.leafnodes.onNotice?.(this, Uint8Array.fromHex(hex));
    }
    return isValid;
  }

  // --- the subjects that a hub leads into buckets

  protected abstract resendInfo(more: Partial<LinkInfo>): void;

  /** nats-server gets none, because it limits the length of INFO and would not use them. */
  advertiseAliases(): void {
    if (this.account === null || this.isSpoke || !this.isMovable || this.connection.isClosed) {
      return;
    }
    const found = this.own.bucketAliases.of(this.account);
    const { json, isComplete } = encodeAliases(found.aliases, this.#inForce.incoming);
    if (!(found.isComplete && isComplete)) {
      const what = "Too many mappings and imports to advertise all that lead into buckets";
      this.log("warn", `${what}: responders on the leaf node can be made to reply into the others`);
    }
    const advertised = this.#advertisedAliases;
    if (advertised === null ? found.hasBuckets : !sameValue(json, advertised)) {
      this.#advertisedAliases = json;
      this.resendInfo({ bucketAliases: json });
    }
  }

  protected takeHubAliases({ bucketAliases }: LinkInfo): void {
    if (this.account !== null && this.isSpoke && bucketAliases !== null) {
      this.hubAliases = decodeAliases(bucketAliases, this.#inForce.outgoing);
      this.isBucketHub = true;
      this.applySlotOptions(this.#slotOptions(this.account));
      this.own.bucketAliases.onHubChanged(this.account);
    }
  }

  keysAtHub(subject: string): readonly string[] {
    const keys = aliasedKeys(this.hubAliases, subject);
    return keys.length > 0 && this.maySend(subject) ? keys : [];
  }

  #dropAliases(account: Account): void {
    if (this.hubAliases.length > 0) {
      this.own.bucketAliases.onHubChanged(account);
    }
    if (this.own.leafnodes.countOf(account) === 0) {
      this.own.bucketAliases.forget(account);
    }
  }

  // --- the peer's interest

  protected onLine(line: string): boolean {
    if (this.#imports !== null && isImportLine(line)) {
      this.#imports.receive(line);
      return true;
    }
    if (this.takesHolds && this.isRegistered && line.startsWith(noticeVerb)) {
      return this.#takeNotice(line.slice(noticeVerb.length));
    }
    const [verb = "", subject = "", queue = "", weight = "1"] = trim(line, " \t\r").split(/[ \t]+/);
    if (!/^LS[+-]$/i.test(verb)) {
      return false;
    }
    if (this.account === null) {
      this.onEarly();
      return true;
    }
    this.beforeInterest(this.account, subject);
    if (subject === this.own.leafnodes.loopSubjectOf(this.account)) {
      this.endLoop(true);
    } else if (this.admission.isAtSubscriptionLimit(this.account)) {
      this.admission.exceed(this.account, violation.tooManySubscriptions);
    } else if (this.#isForbiddenInterest(subject)) {
      this.#violate("Subscription", subject);
    } else if (!this.keptBeyond(this.account).some((kept) => isSubset(subject, kept))) {
      // Interest in denied JetStream subjects is ignored, or the servers of another meta group
      // would appear reachable.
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

  /** Is called before the permissions are applied to interest that the fabric has not accepted. */
  protected beforeInterest(_account: Account, _subject: string): void {
    // Only a hub changes the permissions of a link.
  }

  /**
   * A leaf node knows its permissions, so it must not ask for a denied subject. A wildcard is
   * filtered per message.
   */
  #isForbiddenInterest(subject: string): boolean {
    const isChecked = !this.isSpoke && !/[*>]/.test(subject) && !alwaysAllowed.test(subject);
    return isChecked && !allowsOutgoing(this.#inForce, subject);
  }

  protected override onEarly(): void {
    this.end(violation.authorization);
  }

  /** The link's user, if the rules that protect buckets apply to it. */
  protected get restrictedUser(): Permissions | null {
    return null;
  }

  protected override inspected(message: LinkMessage, account: Account): LinkMessage | null {
    const { inspector } = this.deps.broker.clients;
    const { maxPayload } = this.admission.slotLimitsIn(account);
    const link = { inspector, account, user: this.restrictedUser, maxPayload };
    const result = inspectLinkMessage(link, message);
    if (!result.ok) {
      this.log("error", result.refusal);
    }
    return result.ok ? result.value : null;
  }

  /**
   * The system account is exempt, because it relays the JetStream requests of all other accounts.
   */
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
    const { subject } = message;
    const mapped = mappedSubject(account, subject, this.own.info().cluster);
    if (mapped === null) {
      return null;
    }
    if (mapped === message.subject && this.#importGroup === "") {
      return message;
    }
    // The peer has not chosen among the queue groups of the new subject, so all of them get the
    // message.
    const groups = this.deps.broker.fabric.match(account.index, mapped).map(({ queue }) => queue);
    const queues = [...new Set(groups.filter((queue) => queue !== ""))];
    return { ...message, subject: mapped, queues, isMappedFromHub: this.isSpoke };
  }

  /** Whether the permissions of the link let a message on this subject go to the peer. */
  maySend(subject: string): boolean {
    return allowsOutgoing(this.#inForce, subject);
  }

  maySendAll(pattern: string): boolean {
    return allowsAll(this.#inForce.outgoing, pattern);
  }

  protected override mayAskFor(subject: string): boolean {
    return allowsIncoming(this.#inForce, subject);
  }

  override mayOnlyRespond(subject: string): boolean {
    return !this.isSpoke && this.#inForce.responses !== null && !this.mayAskFor(subject);
  }

  protected override onDenied(subject: string): void {
    // A hub has advertised what it may be sent, so it treats this as a violation. A spoke only
    // drops the message.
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

  /** Sets the minimum delay before reconnecting. */
  protected onRefusing(_pauseMillis: number): void {
    // On an accepted link, the peer decides when to reconnect.
  }

  protected onError(text: string): void {
    this.log("error", `Leafnode Error '${text}'`);
    if (text.includes("Loop detected")) {
      this.endLoop(false);
    }
  }

  onClosed(reason: ClosedReason): void {
    if (this.isRegistered) {
      this.#imports?.[Symbol.dispose]();
      this.own.leafnodes.leave(this);
      if (this.account !== null) {
        this.#dropAliases(this.account);
      }
      this.#renegotiateOthers();
      this.own.left(this, reason);
    }
    if (this.#permissionsRef !== noPermissions) {
      this.deps.broker.fabric.closePermissions(this.#permissionsRef);
    }
  }
}

/**
 * Rewrites the Nats-Request-Info header received over a leaf node link, so that the peer can claim
 * only the link's own account. The caller decides which links need this. Returns the block with at
 * most one Nats-Request-Info line, which names this account. A bare line feed also ends a line, as
 * it does for some clients.
 */
export function withAccountOfLink(block: Uint8Array, account: string): Uint8Array {
  const kept: Uint8Array[] = [];
  let from = 0;
  for (let start = block.indexOf(lineFeed) + 1; start > 0;) {
    const next = block.indexOf(lineFeed, start) + 1;
    if (key.every((byte, offset) => block[start + offset] === byte)) {
      const end = next === 0 ? block.length : next;
      kept.push(block.subarray(from, start));
      if (from === 0) {
        const info = { ...claimed(block.subarray(start + key.length, end)), acc: account };
        kept.push(utf8Bytes(`${requestInfoHeader}: ${goJson(info)}\r\n`));
      }
      from = end;
    }
    start = next;
  }
  return from === 0 ? block : concatBytes([...kept.filter(hasBytes), block.subarray(from)]);
}

function hasBytes({ length }: Uint8Array): boolean {
  return length > 0;
}

/**
 * Drops other spellings of `acc`, because some parsers ignore case. Also drops nested values:
 * servers send none, and they could be too deep to encode.
 */
function claimed(value: Uint8Array): JsonObject {
  const parsed = value.length > maxClaimBytes ? null : parseJsonObject(utf8Text(value));
  const fields = Object.entries(parsed?.ok ? parsed.value : {});
  return Object.fromEntries(
    fields.filter(([name, one]) => (name === "acc" || !/^acc$/i.test(name)) && isFlat(one)),
  );
}

function isFlat(value: unknown): boolean {
  return Array.isArray(value)
    ? value.every((one) => typeof one === "string")
    : typeof value !== "object";
}
