// Presents an MQTT connection to the broker as a client. It reads CONNECT, passes the credentials
// to the common admission path, and keeps the slot's options and the connection's deadline up to
// date. AcceptedClient takes over after authentication.

import type { Account } from "../../accounts/account.ts";
import type { AuthRefusal } from "../../auth/auth-result.ts";
import { claimLabel, claimOf, displayUser } from "../../auth/claim.ts";
import type { Identity } from "../../auth/identity.ts";
import { utf8Length } from "../../base/text.ts";
import type { Admission, AdmittedSession } from "../../broker/admission/admission.ts";
import type { Connection } from "../../broker/connection/connection.ts";
import { withOfferedCredentials } from "../../broker/connection/connection-origin.ts";
import {
  type ClientDetails,
  type ConnectionRecord,
  jwtDetailsOf,
  recordOf,
} from "../../broker/connection/connection-record.ts";
import {
  type Metering,
  type OpResult,
  opResult,
} from "../../broker/connection/connection-session.ts";
import type { PublishDetector } from "../../broker/connection/publish-detector.ts";
import { connectedSlotOptions } from "../../broker/connection/slot-options.ts";
import type { PermissionSet } from "../../broker/session/permission-sets.ts";
import { closeWithProtocolError } from "../../broker/session/protocol-errors.ts";
import { decidePublish } from "../../broker/session/publish-decisions.ts";
import { acquirePermissions } from "../../broker/session/subscription-rules.ts";
import type { ConnectionType } from "../../config/options/user-options.ts";
import { goQuote } from "../../formats/go-quote.ts";
import { type ClosedReason, closedReason } from "../../protocol/closed-reason.ts";
import { type ConnectOptions, connectDefaults } from "../../protocol/connect-options.ts";
import { opKind, type PendingOp } from "../../wasm/fabric-ops.ts";
import { headerBlockOf } from "../message/message.ts";
import {
  checkClientType,
  checkFlags,
  type Protocol,
  readConnect,
  readProtocol,
} from "../packet/client-packets.ts";
import {
  PacketError,
  packetType,
  protocolError,
  type ReasonCode,
  reasonCode,
  type Version,
} from "../packet/codes.ts";
import { PacketFraming } from "../packet/packet-framing.ts";
import type { PacketReader } from "../packet/packet-reader.ts";
import { detectPublishPackets } from "../packet/publish-packets.ts";
import { connack, disconnect } from "../packet/server-packets.ts";
import type { OnStored } from "../store/log-writer.ts";
import { AcceptedClient } from "./accepted-client.ts";
import { type ConnectTerms, credentialsOf, termsOfConnect } from "./connect-terms.ts";
import type { AdmittedClient } from "./device.ts";
import type { LoginOrder, PendingLogin } from "./login-order.ts";
import type { MqttAccount } from "./mqtt-account.ts";
import { apiTimeoutMillis, type MqttDeps } from "./mqtt-deps.ts";
import { type PacketHandler, PacketInput } from "./packet-input.ts";
import { maxPublishLineBytes, type Outgoing } from "./publisher.ts";
import { isClientIdAllowed } from "./session-ownership.ts";

/** The largest CONNECT packet. Each of its five strings may have 65,535 bytes. */
export const maxConnectBytes: number = 384 * 1024;
/** A packet may exceed max_payload by this much, for its topic and identifier. */
const packetOverheadBytes = 0xffff + 8;
/** The time allowed for CONNECT if the server requires no authentication. */
const openConnectMillis = 30_000;
/**
 * A client waits for storage for this many times js_api_timeout, because opening the streams takes
 * several requests.
 */
const waitFactor = 3;
/**
 * A longer wait for the rate limit could outlast the client's own timeout, and then take over the
 * session from its next attempt.
 */
const maxWillWaitMillis = 2000;

const slotFlags: ConnectOptions = { ...connectDefaults, verbose: false, pedantic: false };

/**
 * The broker's reasons for closing a connection, with their reason codes. In each direction, the
 * first row that matches applies.
 */
const closeReasons: readonly (readonly [ClosedReason, ReasonCode])[] = [
  [closedReason.protocolViolation, reasonCode.protocolError],
  [closedReason.authenticationViolation, reasonCode.notAuthorized],
  [closedReason.authenticationViolation, reasonCode.badCredentials],
  [closedReason.authenticationViolation, reasonCode.badAuthenticationMethod],
  [closedReason.authenticationTimeout, reasonCode.notAuthorized],
  [closedReason.authenticationExpired, reasonCode.notAuthorized],
  [closedReason.revocation, reasonCode.notAuthorized],
  [closedReason.missingAccount, reasonCode.notAuthorized],
  [closedReason.proxyRequired, reasonCode.notAuthorized],
  [closedReason.proxyNotTrusted, reasonCode.notAuthorized],
  [closedReason.tlsHandshakeError, reasonCode.notAuthorized],
  [closedReason.badClientProtocolVersion, reasonCode.unsupportedVersion],
  [closedReason.staleConnection, reasonCode.keepaliveTimeout],
  [closedReason.duplicateClientId, reasonCode.sessionTakenOver],
  [closedReason.duplicateClientId, reasonCode.connectionRateExceeded],
  [closedReason.maxPayloadExceeded, reasonCode.packetTooLarge],
  [closedReason.maxControlLineExceeded, reasonCode.invalidTopic],
  [closedReason.receiveMaximumExceeded, reasonCode.receiveMaximumExceeded],
  [closedReason.quotaExceeded, reasonCode.quotaExceeded],
  [closedReason.maxConnectionsExceeded, reasonCode.quotaExceeded],
  [closedReason.maxAccountConnectionsExceeded, reasonCode.quotaExceeded],
  [closedReason.maxSubscriptionsExceeded, reasonCode.quotaExceeded],
  [closedReason.serverShutdown, reasonCode.serverShuttingDown],
  [closedReason.storageUnavailable, reasonCode.serverUnavailable],
  [closedReason.loginUnavailable, reasonCode.serverUnavailable],
  [closedReason.kicked, reasonCode.administrativeAction],
];

/** Returns null if the client is not told anything. */
function codeOfReason(reason: ClosedReason): ReasonCode | null {
  return closeReasons.find(([known]) => known === reason)?.[1] ?? null;
}

function reasonOfCode(code: ReasonCode): ClosedReason {
  const isViolation = code === reasonCode.invalidTopic;
  return (
    (isViolation ? null : closeReasons.find(([, known]) => known === code)?.[0]) ??
    closedReason.protocolViolation
  );
}

export interface MqttSessionDeps extends MqttDeps {
  readonly logins: LoginOrder;
  mqttAccountOf(account: Account): MqttAccount | null;
  /** The time allowed for CONNECT and its authentication. */
  authTimeoutMillis(): number;
}

export class MqttSession implements AdmittedClient, AdmittedSession, PacketHandler {
  readonly deps: MqttSessionDeps;
  readonly connection: Connection;
  readonly admission: Admission;
  readonly decoder: PacketInput;
  account: Account;
  permissionSet: PermissionSet | null = null;
  protocol: Protocol = { version: 4, isLegacy: false, isBridge: false };
  mqttClient = "";
  isAnnounced = false;
  maxPacketBytes: number = maxConnectBytes;
  /** CONNECT has been read far enough to respond to it. */
  #hasVersion = false;
  #accepted: AcceptedClient | null = null;
  /**
   * Set while the session cannot begin, because its will has not been counted against the rate
   * limits.
   */
  #pending: { readonly accepted: AcceptedClient; readonly willBytes: number } | null = null;
  /** Set from CONNECT until it is this connection's turn to have its client id. */
  #login: PendingLogin | null = null;
  /** The client has closed this connection, or has opened its next one. */
  #isGivenUp = false;
  #refusedUser = "";
  /** The server generated the client id. */
  #isIdAssigned = false;
  #keepaliveMillis = 0;
  #waits = 0;
  #framing: PacketFraming | null = null;
  #closeCode: ReasonCode | null = null;

  constructor(deps: MqttSessionDeps, connection: Connection) {
    this.deps = deps;
    this.connection = connection;
    this.account = deps.broker.globalAccount;
    this.admission = deps.sessions.admissions.open(this, "");
    this.decoder = new PacketInput(this, deps.sessions.fabric);
    this.account.addConnection();
  }

  get kind(): "mqtt" {
    return "mqtt";
  }

  get version(): Version {
    return this.protocol.version;
  }

  get countsAgainst(): "maxConnections" {
    return "maxConnections";
  }

  get isOpenToAll(): boolean {
    return false;
  }

  get hasEcho(): boolean {
    return true;
  }

  get connectionType(): ConnectionType {
    return this.connection.kind === "websocket" ? "MQTT_WS" : "MQTT";
  }

  get identity(): Identity | null {
    return this.admission.identity;
  }

  get details(): ClientDetails {
    const user = this.identity?.user ?? this.#refusedUser;
    return {
      name: "",
      language: "",
      version: "",
      user,
      account: this.account.name,
      token: jwtDetailsOf(this.identity),
    };
  }

  record(): ConnectionRecord {
    const counters = this.deps.sessions.fabric.slotCounters(this.connection.slot);
    return {
      ...recordOf(this.connection, this.details, counters),
      type: "mqtt",
      mqttClient: this.mqttClient,
    };
  }

  get logSuffix(): string {
    const claim = this.identity === null ? "" : claimLabel(this.identity.claim);
    const parts = [this.mqttClient, claim && `${this.account.name}/${claim}`];
    return parts.map((part) => (part === "" ? "" : ` - ${goQuote(part.slice(0, 256))}`)).join("");
  }

  sendInfo(): boolean {
    return false;
  }

  greet(): void {
    // The client speaks first.
  }

  metering(): Metering {
    this.#framing = this.#newFraming();
    return { decoder: this.decoder, framing: this.#framing };
  }

  /**
   * After unread input, the next packet cannot be found. Such a client is nearly always in the
   * middle of a publish.
   */
  detectPublishes(): PublishDetector {
    const isPersistent = (this.#accepted?.stored ?? null) !== null;
    return this.decoder.hasUnread
      ? (): boolean => true
      : detectPublishPackets(this.#newFraming(), isPersistent);
  }

  #newFraming(): PacketFraming {
    return new PacketFraming(
      () => this.maxPacketBytes,
      () => this.#keepaliveMillis,
    );
  }

  // --- deadlines

  awaitPeer(): void {
    const { isRequired } = this.deps.broker.authenticator.requirementsFor(this.connectionType);
    const millis = this.deps.authTimeoutMillis();
    this.admission.startDeadline(isRequired ? millis : Math.max(millis, openConnectMillis));
  }

  get isWaiting(): boolean {
    return this.#waits > 0;
  }

  get readsAhead(): boolean {
    return this.#isGivenUp && this.#accepted?.isAcknowledged === false && !this.#accepted.hasEnded;
  }

  readAhead(): void {
    const wasReading = this.readsAhead;
    this.#isGivenUp = true;
    if (this.readsAhead && !wasReading) {
      this.deps.timers.endOfTurn(() => this.connection.resumeInput());
    }
  }

  wait(): void {
    this.#waits += 1;
    if (!this.connection.isClosed) {
      this.connection.dueAfter(waitFactor * apiTimeoutMillis(this.deps));
    }
  }

  resume(first?: () => void): void {
    const { connection } = this;
    // The caller may be inside another connection's input, which the fabric must finish first.
    if (first !== undefined) {
      // The wait lasts until `first` has run, because a connection that was put off may be resumed
      // earlier in the turn.
      this.deps.timers.endOfTurn(() => {
        first();
        if (this.#endWait()) {
          connection.resumeInput();
        }
      });
    } else if (this.#endWait()) {
      this.deps.timers.endOfTurn(() => connection.resumeInput());
    }
  }

  /** Returns whether packets may be read again. */
  #endWait(): boolean {
    const { connection } = this;
    this.#waits -= 1;
    const mayRead = this.#waits === 0 && !connection.isClosed;
    if (mayRead) {
      connection.lastInMillis = this.deps.clock.monotonicMillis();
      this.#watchKeepalive(this.#keepaliveMillis);
    }
    return mayRead;
  }

  #watchKeepalive(millis: number): void {
    if (this.#keepaliveMillis > 0) {
      this.connection.dueAfter(millis);
    }
  }

  onDue(nowMillis: number): void {
    const { connection } = this;
    const leftMillis = connection.lastInMillis + this.#keepaliveMillis - nowMillis;
    if (this.#pending !== null) {
      this.end(reasonCode.quotaExceeded, "the rate limit does not allow another will");
    } else if (this.#accepted === null) {
      if (this.admission.isPeerLate(nowMillis)) {
        connection.closeFor(closedReason.authenticationTimeout);
      }
    } else if (this.isWaiting) {
      this.#accepted.mqttAccount.warn(
        "clients are disconnected because JetStream does not respond",
      );
      this.end(reasonCode.serverUnavailable);
    } else if (
      this.#keepaliveMillis === 0 ||
      leftMillis > 0 ||
      connection.isSuspended ||
      connection.limited?.hasBacklog
    ) {
      this.#watchKeepalive(leftMillis > 0 ? leftMillis : this.#keepaliveMillis);
    } else {
      this.end(reasonCode.keepaliveTimeout);
    }
  }

  // --- packets

  checkType(first: number): void {
    if (this.#accepted !== null) {
      checkClientType(first >> 4);
    } else if (first >> 4 !== packetType.connect) {
      const isHttp = first === "G".charCodeAt(0);
      throw protocolError(
        isHttp
          ? "MQTT clients over websocket must connect to the Websocket port, not the MQTT port"
          : `the first packet should be a CONNECT, got packet type ${first >> 4}`,
      );
    }
  }

  onPacket(reader: PacketReader): Outgoing | null {
    if (this.#accepted !== null) {
      return this.#accepted.onPacket(reader);
    }
    checkFlags(reader.first);
    const protocol = readProtocol(reader);
    this.#hasVersion = true;
    if (protocol === null) {
      throw new PacketError(reasonCode.unsupportedVersion, "unacceptable protocol version");
    }
    this.protocol = protocol;
    const connect = readConnect(reader, protocol.version);
    const terms = termsOfConnect(this.deps, protocol.version, connect);
    this.mqttClient = terms.clientId;
    this.#isIdAssigned = connect.clientId === "";
    this.deps.sessions.keepalive.onConnect(this.connection);
    this.#waits += 1;
    this.#login = this.deps.logins.begin(terms.clientId, terms.userName);
    this.admission.authenticate(
      withOfferedCredentials(credentialsOf(connect), this.connection.origin),
      (identity) => this.#join(identity, terms),
    );
    return null;
  }

  onPublished(outgoing: Outgoing, subject: string | null): void {
    this.#accepted?.publisher.onPublished(outgoing, subject);
  }

  takeDeferred(): Outgoing | null {
    return this.#accepted?.takeDeferred() ?? null;
  }

  awaitWrite(): OnStored | undefined {
    return this.#accepted?.publisher.awaitWrite();
  }

  decide(op: PendingOp): OpResult {
    const { sessions } = this.deps;
    if (op.kind === opKind.error) {
      closeWithProtocolError(
        sessions,
        this.connection,
        op,
        this.admission.slotLimitsIn(this.account).maxPayload,
      );
      return opResult.stop;
    }
    this.decoder.subject = decidePublish(sessions, this, op);
    return opResult.resume;
  }

  // --- admission

  #join(identity: Identity, terms: ConnectTerms): void {
    const account = this.admission.admit(identity);
    if (account === null || this.#rejectIfWrongId(identity)) {
      return;
    }
    const mqttAccount = this.deps.mqttAccountOf(account);
    if (mqttAccount === null) {
      this.end(reasonCode.serverUnavailable);
      return;
    }
    const formerAccount = this.account;
    formerAccount.removeConnection();
    account.addConnection();
    this.account = account;
    this.deps.sessions.onAccountChanged(this.connection.cid, formerAccount);
    this.renew(true);
    this.isAnnounced = true;
    this.deps.sessions.onConnected(this);
    this.#keepaliveMillis = terms.keepaliveSeconds * 1500;
    this.#waits -= 1;
    if (this.connection.isClosed) {
      return;
    }
    const accepted = new AcceptedClient(this, mqttAccount, terms);
    if (terms.will !== null && this.connection.limited?.throttle.isLimited === true) {
      const { message } = terms.will;
      const willBytes = utf8Length(headerBlockOf(message, 0)) + message.payload.length;
      this.#pending = { accepted, willBytes };
      this.connection.dueAfter(maxWillWaitMillis);
    } else {
      this.#begin(accepted);
    }
  }

  /**
   * A will counts as a message now, because no connection is left to slow down when it is
   * published.
   */
  waitsToBegin(): boolean {
    if (this.#pending === null) {
      return false;
    }
    const { accepted, willBytes } = this.#pending;
    if (this.connection.limited?.suspendsFor(willBytes)) {
      return true;
    }
    this.#pending = null;
    this.#begin(accepted);
    return this.connection.isClosed;
  }

  get hasEarlierLogin(): boolean {
    return this.#login?.isFirst() === false;
  }

  endLogin(): void {
    this.#login?.end();
    this.#login = null;
  }

  #rejectIfWrongId(identity: Identity): boolean {
    const isWrong = !this.#isIdAssigned && !isClientIdAllowed(identity, this.mqttClient);
    if (isWrong) {
      this.end(
        reasonCode.invalidClientId,
        "the client ID does not match the rule's mqtt_client_id",
      );
    }
    return isWrong;
  }

  #begin(accepted: AcceptedClient): void {
    this.#accepted = accepted;
    accepted.begin();
  }

  isBelowConnectionLimit(account: Account): boolean {
    return account.mayConnect;
  }

  onRefused(reason: ClosedReason, request: ConnectOptions | null, refusal?: AuthRefusal): void {
    this.#refusedUser = request === null ? "" : displayUser(claimOf(request));
    this.deps.sessions.onAuthenticationFailed(this, reason, refusal);
  }

  renew(isChanged: boolean): void {
    const { sessions } = this.deps;
    const { account, identity } = this;
    if (identity === null || this.#rejectIfWrongId(identity)) {
      return;
    }
    const former = this.permissionSet;
    const permissionSet = isChanged ? acquirePermissions(sessions, account, identity) : former;
    const limits = this.admission.slotLimitsIn(account);
    const options = connectedSlotOptions(sessions, {
      account,
      limits,
      permissionSet,
      options: slotFlags,
      reportsFirstPing: false,
    });
    this.permissionSet = permissionSet;
    this.maxPacketBytes = limits.maxPayload + packetOverheadBytes;
    sessions.fabric.setSlotOptions(this.connection.slot, {
      ...options,
      headers: true,
      maxControlLine: maxPublishLineBytes,
    });
    if (permissionSet !== former) {
      this.#accepted?.renew();
    }
    if (isChanged) {
      sessions.permissionSets.release(former);
    }
  }

  // --- closing

  end(code: ReasonCode, text?: string): void {
    const { connection } = this;
    if (!connection.isClosed) {
      if (text !== undefined) {
        this.deps.log.error(`${connection.label} - ${text}`);
      }
      this.#closeCode = code;
      const isTakenOver = code === reasonCode.sessionTakenOver && connection.limited?.hasBacklog;
      if (isTakenOver && connection.disconnectKeepingInput(reasonOfCode(code))) {
        this.#accepted?.retire(this.#framing?.cancelsWill === true);
      } else {
        connection.closeFor(reasonOfCode(code));
      }
    }
  }

  closingPacket(reason: ClosedReason): Uint8Array | null {
    const code = this.#closeCode ?? codeOfReason(reason);
    if (code === null || !this.#hasVersion) {
      return null;
    }
    if (this.#accepted?.isAcknowledged) {
      // DISCONNECT and CONNACK do not have the same reason codes.
      return this.version === 5
        ? disconnect(code === reasonCode.serverUnavailable ? reasonCode.serverBusy : code)
        : null;
    }
    const isForDisconnect =
      code === reasonCode.serverShuttingDown ||
      code === reasonCode.sessionTakenOver ||
      code === reasonCode.administrativeAction;
    return connack(this.version, isForDisconnect ? reasonCode.serverUnavailable : code);
  }

  onPeerClosed(): void {
    this.admission.onPeerClosed(this.deps.authTimeoutMillis());
    this.#accepted?.onPeerClosed();
    this.readAhead();
  }

  onClosed(): void {
    this.endLogin();
    this.#accepted?.onClosed();
    this.account.removeConnection();
    this.deps.sessions.permissionSets.release(this.permissionSet);
    this.permissionSet = null;
  }
}
