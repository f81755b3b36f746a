// Implements the session of a leaf node that connected to this server: it is sent INFO,
// authenticated by its CONNECT, and then sent its permissions. It is the spoke and this server is
// the hub, unless its CONNECT says otherwise.

import type { Account } from "../../accounts/account.ts";
import { denyingMqttCopies } from "../../accounts/mqtt-copies.ts";
import { Permissions } from "../../accounts/permissions.ts";
import type { AuthRefusal } from "../../auth/auth-result.ts";
import { claimOf, displayUser } from "../../auth/claim.ts";
import type { Identity } from "../../auth/identity.ts";
import type { Connection } from "../../broker/connection/connection.ts";
import type { ConnectionRecord } from "../../broker/connection/connection-record.ts";
import { jwtDetailsOf } from "../../broker/connection/connection-record.ts";
import { sameValue } from "../../config/diff/same-value.ts";
import type { PermissionOptions, SubjectLists } from "../../config/options/user-options.ts";
import { goQuote } from "../../formats/go-quote.ts";
import { type ClosedReason, closedReason } from "../../protocol/closed-reason.ts";
import { type ConnectOptions, connectDefaults } from "../../protocol/connect-options.ts";
import type { LinkInfo } from "../../protocol/server-info.ts";
import { type ClosingViolation, violation } from "../../protocol/violation.ts";
import { mqttLogStream, mqttRetainedStream } from "../../subjects/reserved.ts";
import type { LinkConnect } from "../link-connect.ts";
import type { LinkTiming } from "../link-session.ts";
import { areRivalGroups } from "../store-conflict.ts";
import { denying, permissionsOfUser, subjectListsForInfo } from "./leafnode-permissions.ts";
import { isClusterName, type LeafnodeDeps, LeafnodeSession } from "./leafnode-session.ts";
import type { Extension } from "./stream-extension.ts";

/** The interest of a server that reads the MQTT log, or takes part in shared groups. */
const ofMqttStorage = /^\$MQTT\.(?:reply\.[^.*>]+\.\*|share\.[^*>]+)$/;

export interface AcceptedDeps extends LeafnodeDeps {
  /** "" accepts any version. */
  readonly minVersion: string;
  /** Called when authentication fails. */
  refused(record: ConnectionRecord, reason: ClosedReason, refusal?: AuthRefusal): void;
}

const form = /^v?(\d+)\.(\d+)\.(\d+)/;

export class AcceptedLeafnode extends LeafnodeSession {
  readonly #deps: AcceptedDeps;
  /** The permissions that the leaf node was sent. */
  #advertised: PermissionOptions | null = null;
  /** The same, compiled for the first message that needs inspection. */
  #user: Permissions | null = null;
  /** The outgoing lists without the denials of MQTT copies. Null unless those are in force. */
  #withMqttCopies: SubjectLists | null = null;
  #hasSentInfo = false;
  /** The meta group in the CONNECT of a system account's link. */
  #leafGroup = "";

  constructor(deps: AcceptedDeps, connection: Connection, timing: LinkTiming) {
    super(deps, connection, false, timing);
    this.#deps = deps;
  }

  greet(): void {
    this.log("notice", "Leafnode connection created");
    this.#sendInfo({ nonce: this.admission.nonce });
  }

  #sendInfo(more: Partial<LinkInfo>): void {
    const compression = this.compression?.advertisedMode ?? "off";
    this.sendInfo({ ...this.#deps.info(), clientId: this.connection.cid, compression, ...more });
  }

  override record(): ConnectionRecord {
    const { identity, proxy } = this.admission;
    const { user = "", version = "" } = this.introduction;
    return { ...super.record(), user, version, token: jwtDetailsOf(identity), proxy };
  }

  /** Call this after the content of this server's INFO has changed. */
  resendInfo(more: Partial<LinkInfo> = {}): void {
    this.#sendInfo({ remoteAccount: this.account?.name ?? "", ...more });
  }

  /**
   * One INFO may precede CONNECT, to negotiate compression. A hub that dials sends further ones.
   */
  protected onInfo(info: LinkInfo): void {
    if (this.isRegistered) {
      this.takeHubAliases(info);
      return;
    }
    if (this.#hasSentInfo) {
      this.onEarly();
      return;
    }
    this.#hasSentInfo = true;
    this.turnsToCompression(info, () => this.#sendInfo({ nonce: this.admission.nonce }));
  }

  protected onConnect(connect: LinkConnect): void {
    if (this.isRegistered || this.admission.state === "judging") {
      this.end(violation.unknownOperation);
      return;
    }
    this.admission.authenticate(credentialsOf(connect), (identity) =>
      this.#onAuthenticated(identity, connect),
    );
  }

  protected override startLoginDeadline(millis: number): void {
    this.admission.startDeadline(millis);
  }

  override onDue(nowMillis: number): void {
    if (this.isRegistered || this.admission.isPeerLate(nowMillis)) {
      super.onDue(nowMillis);
    }
  }

  onRefused(reason: ClosedReason, request: ConnectOptions | null, refusal?: AuthRefusal): void {
    const claimed = request && { name: request.name, user: displayUser(claimOf(request)) };
    this.#deps.refused({ ...this.record(), ...claimed }, reason, refusal);
  }

  #onAuthenticated(identity: Identity, connect: LinkConnect): void {
    const server = { serverId: connect.serverId, serverName: connect.name };
    if (!this.#deps.unsupported.admits(this, server)) {
      return;
    }
    const error = this.#errorOf(connect);
    if (error === null) {
      const account = this.admission.admit(identity);
      if (account !== null) {
        this.#enter(account, identity, connect);
      }
      return;
    }
    this.log("error", error.text);
    const account = this.#deps.broker.accountNamed(identity.account);
    if (error.reason === closedReason.minimumVersionRequired && account !== null) {
      this.#sendAcceptedInfo(account, identity);
    }
    this.end(error);
  }

  #errorOf({ lang, cluster, gateway, version }: LinkConnect): ClosingViolation | null {
    const refusal = (text: string, reason: ClosedReason): ClosingViolation => ({
      text,
      closes: true,
      isSent: true,
      reason,
    });
    const { minVersion, info } = this.#deps;
    if (lang !== "") {
      return violation.leafnodePort;
    }
    if (!isClusterName(cluster)) {
      return refusal("cluster name cannot contain spaces", closedReason.protocolViolation);
    }
    if (cluster !== "" && cluster === info().cluster) {
      return refusal("remote leafnode has same cluster name", closedReason.clusterNamesIdentical);
    }
    if (gateway !== "") {
      const text = `Rejecting connection from gateway ${goQuote(gateway)} on the leafnode port`;
      return refusal(text, closedReason.wrongGateway);
    }
    if (minVersion !== "" && isOlder(version, minVersion)) {
      const text = `connection rejected since minimum version required is ${goQuote(minVersion)}`;
      return refusal(text, closedReason.minimumVersionRequired);
    }
    return null;
  }

  /** Confirms the leaf node's CONNECT and sends it its permissions. */
  #sendAcceptedInfo(account: Account, { permissions }: Identity): void {
    this.#advertised = permissions;
    const { incoming, outgoing, responses } = permissionsOfUser(permissions);
    this.#sendInfo({
      responses: responses && { ...responses },
      import: subjectListsForInfo(outgoing),
      export: subjectListsForInfo(denying(incoming, this.keptBeyond(account))),
      remoteAccount: account.name,
      isSystemAccount: this.#deps.isSystemAccount(account),
      connectInfo: true,
    });
  }

  protected hasOutdatedPermissions(): boolean {
    return !sameValue(this.#advertised, this.admission.identity?.permissions);
  }

  protected override get restrictedUser(): Permissions | null {
    if (this.permissions.isInspected && this.#advertised !== null) {
      this.#user ??= new Permissions(this.#advertised);
    }
    return this.#user;
  }

  /**
   * A leaf node that keeps its MQTT sessions in the hub's JetStream needs the copies of all
   * messages. They include the replies to other servers' reads of both MQTT streams, so it must be
   * permitted to read both.
   */
  protected override beforeInterest(account: Account, subject: string): void {
    const outgoing = this.#withMqttCopies;
    if (
      outgoing !== null &&
      ofMqttStorage.test(subject) &&
      this.mayRead(account, mqttLogStream) &&
      this.mayRead(account, mqttRetainedStream)
    ) {
      this.#withMqttCopies = null;
      this.changePermissions(account, { ...this.permissions, outgoing });
    }
  }

  get hasRivalGroup(): boolean {
    return this.#leafGroup !== "" && areRivalGroups(this.#leafGroup, this.#deps.info().streamGroup);
  }

  #extensionBy(connect: LinkConnect): Extension {
    const { hasReplicas, streamGroup, domain } = this.#deps.info();
    if (!hasReplicas || domain !== connect.domain) {
      return "apart";
    }
    if (streamGroup === "") {
      return "coming";
    }
    return streamGroup === connect.streamGroup ? "extended" : "apart";
  }

  #enter(account: Account, identity: Identity, connect: LinkConnect): void {
    this.remoteName = connect.name;
    this.remoteId = connect.serverId;
    this.remoteCluster = connect.cluster;
    this.remoteDomain = connect.domain;
    // For other accounts, `jetstream` only reflects what the configuration allows. nats-server
    // never sets it for the system account.
    this.hasRemoteStreams = (this.#deps.isSystemAccount(account) && connect.jetstream) || null;
    this.extension = this.#extensionBy(connect);
    this.#leafGroup = this.#deps.isSystemAccount(account) ? connect.streamGroup : "";
    this.remoteAccount = connect.remoteAccount;
    this.isSpoke = connect.isHub;
    this.isMovable = connect.movesLinks;
    this.takesHolds = connect.takesHolds && !connect.isHub;
    this.introduction = {
      name: connect.name,
      version: connect.version,
      user: identity.user,
      identity,
    };
    const ofUser = permissionsOfUser(identity.permissions);
    const { outgoing, responses } = ofUser;
    const hashed = { own: connect.remoteAccount, remote: account.name };
    const unwanted = this.#deps.withHashes(connect.denyPublish, hashed);
    const withoutCopies = denyingMqttCopies(outgoing);
    this.#withMqttCopies = withoutCopies === outgoing ? null : denying(outgoing, unwanted);
    this.account = account;
    const twin = this.#deps.leafnodes.twinOf(this);
    this.#sendAcceptedInfo(account, identity);
    this.join(account, {
      permissions: {
        ...ofUser,
        outgoing: denying(withoutCopies, unwanted),
        responses: this.isSpoke ? null : responses,
      },
      headers: connect.headers,
      protocol: connect.protocol,
      isIsolated: connect.isIsolated,
    });
    if (twin !== null) {
      const reason = closedReason.duplicateRemoteLeafnodeConnection;
      twin.endWith(reason, reason);
      this.log("warn", "Replacing connection from same server");
    }
  }
}

function credentialsOf(connect: LinkConnect): ConnectOptions {
  const { user, password, token, nkey, jwt, signature, proxySignature, name, version } = connect;
  return {
    ...connectDefaults,
    user,
    password,
    token,
    nkey,
    jwt,
    signature,
    proxySignature,
    name,
    version,
  };
}

/** Compares server versions. A malformed version is older than any valid one. */
function isOlder(version: string, than: string): boolean {
  const [one, other] = [version, than].map((text) => form.exec(text)?.slice(1).map(Number) ?? []);
  for (let part = 0; part < 3; part++) {
    const difference = (one?.[part] ?? -1) - (other?.[part] ?? -1);
    if (difference !== 0) {
      return difference < 0;
    }
  }
  return false;
}
