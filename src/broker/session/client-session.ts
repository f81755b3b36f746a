// Implements the client protocol for one connection: INFO, CONNECT, the SUBs that need a decision,
// and protocol errors. The fabric handles publishing and delivery, and the session's Admission
// handles authentication and limits.

import type { Account } from "../../accounts/account.ts";
import type { Permissions } from "../../accounts/permissions.ts";
import type { AuthRefusal } from "../../auth/auth-result.ts";
import { claimLabel, claimOf, claimText, displayUser } from "../../auth/claim.ts";
import type { Identity } from "../../auth/identity.ts";
import type { ConnectionType } from "../../config/options/user-options.ts";
import { goQuote } from "../../formats/go-quote.ts";
import { parseJsonObject } from "../../formats/json-fields.ts";
import { type ClosedReason, closedReason } from "../../protocol/closed-reason.ts";
import {
  type ConnectOptions,
  clientLabel,
  connectDefaults,
  connectError,
  decodeConnect,
  namesCredentials,
  protocolWithInfo,
  withoutSecrets,
} from "../../protocol/connect-options.ts";
import { revokedSubscriptionViolation, violation } from "../../protocol/violation.ts";
import { isValidSubject } from "../../subjects/subject.ts";
import type { SubscriptionDetail } from "../../wasm/fabric-handles.ts";
import { opKind, type PendingOp } from "../../wasm/fabric-ops.ts";
import type { Admission, AdmittedSession } from "../admission/admission.ts";
import type { Connection } from "../connection/connection.ts";
import { withOfferedCredentials } from "../connection/connection-origin.ts";
import {
  type ClientDetails,
  type ConnectionRecord,
  jwtDetailsOf,
  recordOf,
} from "../connection/connection-record.ts";
import { type Metering, type OpResult, opResult } from "../connection/connection-session.ts";
import { detectPublishLines, type PublishDetector } from "../connection/publish-detector.ts";
import { connectedSlotOptions } from "../connection/slot-options.ts";
import { ClientFraming } from "../rate/client-framing.ts";
import type { Client } from "./client.ts";
import type { PersonalInfo } from "./info-lines.ts";
import type { PermissionSet } from "./permission-sets.ts";
import { closeWithProtocolError } from "./protocol-errors.ts";
import { decidePublish, textOf, traceTooLarge } from "./publish-decisions.ts";
import type { SessionDeps } from "./session-deps.ts";
import { acquirePermissions, denials, maySubscribe } from "./subscription-rules.ts";

const connectionTypes: Readonly<Record<Connection["kind"], ConnectionType>> = {
  tcp: "STANDARD",
  "in-process": "IN_PROCESS",
  websocket: "WEBSOCKET",
};
const okLine: Uint8Array = new TextEncoder().encode("+OK\r\n");

export class ClientSession implements Client, AdmittedSession {
  readonly kind = "client";
  readonly connection: Connection;
  readonly countsAgainst = "maxConnections";
  readonly admission: Admission;
  readonly #deps: SessionDeps;
  #account: Account;
  #permissionSet: PermissionSet | null = null;
  /** The CONNECT options, with secrets removed. */
  #options: ConnectOptions = connectDefaults;
  /** The user that a rejected client claimed to be. */
  #refusedUser = "";
  #isOpenToAll: boolean;
  /**
   * The client accepts asynchronous INFO: its protocol version allows that, and it has been sent
   * the first PONG.
   */
  #takesInfo = false;
  /** Whether the connection listeners were notified of this client. */
  #isAnnounced = false;

  constructor(deps: SessionDeps, connection: Connection, account: Account) {
    this.#deps = deps;
    this.connection = connection;
    this.#account = account;
    const { needsNonce, isRequired } = deps.login;
    this.admission = deps.admissions.open(this, needsNonce ? deps.makeNonce() : "");
    this.#isOpenToAll = !isRequired;
    account.addConnection();
    this.#debug("Client connection created");
  }

  get account(): Account {
    return this.#account;
  }

  get identity(): Identity | null {
    return this.admission.identity;
  }

  get permissionSet(): PermissionSet | null {
    return this.#permissionSet;
  }

  get hasEcho(): boolean {
    return this.#options.echo;
  }

  get acceptsNoResponders(): boolean {
    return this.#options.noResponders;
  }

  get isVerbose(): boolean {
    return this.#options.verbose;
  }

  get isOpenToAll(): boolean {
    return this.#isOpenToAll && this.admission.state === "greeted";
  }

  get isAnnounced(): boolean {
    return this.#isAnnounced;
  }

  get details(): ClientDetails {
    return {
      name: this.#options.name,
      language: this.#options.lang,
      version: this.#options.version,
      user: this.identity?.user ?? this.#refusedUser,
      account: this.#account.name,
      token: jwtDetailsOf(this.identity),
      proxy: this.admission.proxy,
    };
  }

  record(): ConnectionRecord {
    const counters = this.#deps.fabric.slotCounters(this.connection.slot);
    return recordOf(this.connection, this.details, counters);
  }

  get logSuffix(): string {
    const { identity } = this;
    if (identity === null) {
      return "";
    }
    const program = clientLabel(this.#options);
    const claim = claimLabel(identity.claim);
    const user = claim === "" ? "" : ` - ${goQuote(`${this.#account.name}/${claim}`)}`;
    return `${program === "" ? "" : ` - ${goQuote(program)}`}${user}`;
  }

  // --- calls from the connection

  greet(): void {
    const { limits } = this.#deps;
    const { kind, host } = this.connection;
    this.connection.write(
      this.#deps.infoLines.greeting({
        clientId: this.connection.cid,
        clientIp: limits.proxyProtocol && kind === "tcp" ? "" : host,
        nonce: this.admission.nonce,
        tls: this.connection.isTlsFirst ? "required" : this.#advertisedTls,
      }),
    );
  }

  metering(): Metering {
    const framing = new ClientFraming(() => ({
      maxPayload: this.#maxPayload,
      maxControlLine: this.#deps.limits.maxControlLine,
    }));
    return { decoder: this.#deps.fabric, framing };
  }

  detectPublishes(): PublishDetector {
    return detectPublishLines();
  }

  awaitPeer(): void {
    if (this.#deps.login.isRequired) {
      this.admission.startDeadline(this.#deps.authTimeoutMillis);
    } else {
      this.#deps.keepalive.onAccepted(this.connection);
      this.admission.limitRate();
    }
  }

  decide(op: PendingOp): OpResult {
    switch (op.kind) {
      case opKind.connect:
        return this.#connect(op.bytes.subarray(op.bodyStart, op.bodyStart + op.bodyLength));
      case opKind.early:
        return this.#beginWithoutConnect();
      case opKind.pong:
        this.#deps.keepalive.onPong(this.connection);
        return opResult.resume;
      case opKind.firstPing:
        return opResult.resumeAndReport;
      case opKind.subscribe:
        decideSubscription(this.#deps, this, op);
        return opResult.resume;
      case opKind.invalidSubject:
        this.connection.sendViolation(violation.invalidSubject);
        return opResult.resume;
      case opKind.tooManySubscriptions:
        this.admission.exceed(this.#account, violation.tooManySubscriptions);
        return opResult.resume;
      case opKind.publishDenied:
      case opKind.replyDenied:
      case opKind.mapped:
      case opKind.traced:
        this.#publish(op);
        return opResult.resume;
      case opKind.ignored:
        return this.#passOver(op);
      case opKind.error:
        traceTooLarge(this.#deps, this, op);
        closeWithProtocolError(this.#deps, this.connection, op, this.#maxPayload);
        return opResult.stop;
      default:
        return opResult.resume;
    }
  }

  /** After the first PONG is written, sends the INFO that describes the client's own connection. */
  afterResume(): void {
    if (!this.#takesInfo && !this.connection.isClosed) {
      this.#takesInfo = true;
      const { infoLines } = this.#deps;
      const isSystem = this.#deps.isSystemAccount(this.#account);
      this.connection.write(
        infoLines.connected(this.#personal, this.#maxPayload, this.#account.name, isSystem),
      );
    }
  }

  onDue(nowMillis: number): void {
    const { state } = this.admission;
    if (state === "judging" || (state === "greeted" && this.#deps.login.isRequired)) {
      if (this.admission.isPeerLate(nowMillis)) {
        this.#debug(violation.authenticationTimeout.text);
        this.connection.sendViolation(violation.authenticationTimeout);
      }
    } else {
      this.#deps.keepalive.onDue(this.connection, nowMillis);
    }
  }

  /** Messages for a queue group must go to the members that can still receive them. */
  onPeerClosed(): void {
    this.admission.onPeerClosed(this.#deps.authTimeoutMillis);
    this.#dropSubscriptions();
  }

  onClosed(_reason: ClosedReason): void {
    this.#account.removeConnection();
    this.#deps.permissionSets.release(this.#permissionSet);
    this.#permissionSet = null;
  }

  #publish(op: PendingOp): void {
    const subject = decidePublish(this.#deps, this, op);
    if (subject !== null && op.kind === opKind.traced) {
      this.#deps.onHeaderPublish(this.#account, subject, op);
    }
  }

  // --- authentication

  #connect(json: Uint8Array): OpResult {
    const { connection, admission, identity } = this;
    if (connection.limited?.isDisconnected) {
      // The backlog of a disconnected client is accounted to its login.
      connection.closeFor(closedReason.clientClosed);
      return opResult.stop;
    }
    const hasJoined = admission.state === "joined";
    if (!hasJoined) {
      this.#deps.keepalive.onConnect(connection);
    }
    if (json.length > this.#deps.limits.maxConnectLine) {
      this.#error(violation.maxControlLine.text);
      connection.sendViolation(violation.maxControlLine);
      return opResult.stop;
    }
    const decoded = decodeConnect(json, this.#options);
    if (!decoded.ok) {
      this.#error(decoded.refusal);
      connection.sendViolation(violation.badArguments);
      return opResult.stop;
    }
    const options = withOfferedCredentials(decoded.value, connection.origin);
    if (hasJoined) {
      this.#dropSubscriptions();
    }
    if (hasJoined && !namesCredentials(options) && identity !== null) {
      this.#begin(identity, options);
    } else {
      admission.authenticate(options, (found) => this.#begin(found, options));
    }
    const isPending = admission.state === "judging" && !connection.isClosed;
    return isPending || connection.isClosed ? opResult.stop : opResult.resume;
  }

  #beginWithoutConnect(): OpResult {
    const { admission, connection } = this;
    if (admission.isAskedWithoutConnect) {
      this.#deps.keepalive.onConnect(connection);
      admission.authenticate(this.#options, (found) => this.#join(found));
      return admission.state === "joined" && !connection.isClosed ? opResult.resume : opResult.stop;
    }
    const identity = this.admission.authenticateWithoutConnect();
    if (identity === null) {
      return opResult.stop;
    }
    this.#deps.keepalive.onConnect(this.connection);
    return this.#join(identity) ? opResult.resume : opResult.stop;
  }

  #begin(identity: Identity, options: ConnectOptions): void {
    this.#options = withoutSecrets(options);
    if (!this.#join(identity)) {
      return;
    }
    const error = connectError(options, !this.#deps.limits.noHeaderSupport);
    if (error !== null) {
      this.#error(error === violation.authorization ? "authentication error" : error.text);
      this.connection.sendViolation(error);
    } else if (options.verbose) {
      this.connection.write(okLine);
    }
  }

  /**
   * Moves the client to the account of the identity. False means that the connection was closed.
   */
  #join(identity: Identity): boolean {
    const account = this.admission.admit(identity);
    if (account === null) {
      return false;
    }
    const formerAccount = this.#account;
    if (account !== formerAccount) {
      formerAccount.removeConnection();
      account.addConnection();
      this.#account = account;
      this.#deps.onAccountChanged(this.connection.cid, formerAccount);
    }
    const former = this.#permissionSet;
    this.#permissionSet = acquirePermissions(this.#deps, this.#account, identity);
    this.#applySlotOptions();
    this.#deps.permissionSets.release(former);
    this.#deps.keepalive.onJoined(this.connection);
    this.#isAnnounced = true;
    this.#deps.onConnected(this);
    return !this.connection.isClosed;
  }

  get connectionType(): ConnectionType {
    const { kind, origin } = this.connection;
    return origin?.dashboard || origin?.httpGateway ? "STANDARD" : connectionTypes[kind];
  }

  isBelowConnectionLimit(account: Account): boolean {
    return account.mayConnect;
  }

  onRefused(reason: ClosedReason, request: ConnectOptions | null, refusal?: AuthRefusal): void {
    if (request !== null) {
      this.#refusedUser = displayUser(claimOf(request));
      this.#options = withoutSecrets(request);
    }
    this.#deps.onAuthenticationFailed(this, reason, refusal);
  }

  // --- slot options

  #applySlotOptions(): void {
    this.#deps.fabric.setSlotOptions(
      this.connection.slot,
      connectedSlotOptions(this.#deps, {
        account: this.#account,
        limits: this.admission.slotLimitsIn(this.#account),
        permissionSet: this.#permissionSet,
        options: this.#options,
        reportsFirstPing: !this.#takesInfo && this.#options.protocol >= protocolWithInfo,
      }),
    );
  }

  get #maxPayload(): number {
    return this.admission.slotLimitsIn(this.#account).maxPayload;
  }

  #dropSubscriptions(): void {
    const { fabric } = this.#deps;
    for (const subscription of fabric.subscriptionsOf(this.connection.slot)) {
      if (!subscription.isShadow) {
        fabric.unsubscribe(subscription.ref);
      }
    }
  }

  // --- calls from the broker

  sendInfo(isLameDuck: boolean): boolean {
    if (!this.#takesInfo) {
      return false;
    }
    const { infoLines } = this.#deps;
    this.connection.write(
      isLameDuck
        ? infoLines.lameDuck(this.#personal, this.#maxPayload)
        : infoLines.update(this.#personal, this.#maxPayload),
    );
    return true;
  }

  renew(isChanged: boolean): void {
    const { identity } = this;
    const former = this.#permissionSet;
    if (isChanged) {
      this.#permissionSet = acquirePermissions(this.#deps, this.#account, identity);
    }
    this.#isOpenToAll = !this.#deps.login.isRequired;
    if (identity !== null || this.#isOpenToAll) {
      this.#applySlotOptions();
    }
    if (isChanged) {
      recheckSubscriptions(this.#deps, this, former);
      this.#deps.permissionSets.release(former);
    }
  }

  get #personal(): PersonalInfo {
    const { cid, host } = this.connection;
    return { clientId: cid, clientIp: host, nonce: "", tls: this.#advertisedTls };
  }

  get #advertisedTls(): "configured" | "none" {
    return this.connection.kind === "in-process" ? "none" : "configured";
  }

  // --- violations

  /**
   * Handles +OK, INFO and -ERR from a client. +OK is ignored, INFO must be valid JSON, and -ERR
   * closes the connection.
   */
  #passOver(op: PendingOp): OpResult {
    const text = textOf(op, op.bodyStart, op.bodyLength).trim();
    if (text === "" || parseJsonObject(text).ok) {
      return opResult.resume;
    }
    this.#error(`Client Error ${text}`);
    this.connection.closeFor(closedReason.parseError);
    return opResult.stop;
  }

  #error(text: string): void {
    this.#deps.log.error(`${this.connection.label} - ${text}`);
  }

  #debug(text: string): void {
    if (this.#deps.log.isDebug) {
      this.#deps.log.debug(`${this.connection.label} - ${text}`);
    }
  }
}

function decideSubscription(deps: SessionDeps, session: ClientSession, op: PendingOp): void {
  const { connection, account } = session;
  const { fabric, imports } = deps;
  const subject = textOf(op, op.subjectStart, op.subjectLength);
  const queue = textOf(op, op.queueStart, op.queueLength);
  const sid = textOf(op, op.sidStart, op.sidLength);
  if (!maySubscribe(deps, session, subject, queue, sid)) {
    return;
  }
  const { slot } = connection;
  if (fabric.findSubscription(slot, sid) !== 0) {
    accept(session);
    return;
  }
  if (!isValidSubject(subject)) {
    connection.sendViolation(violation.invalidSubject);
    return;
  }
  const permissions = session.permissionSet?.permissions;
  const subscription = fabric.subscribe({
    slot,
    account: account.index,
    subject,
    queue,
    sid,
    ...denials(permissions, subject, queue),
  });
  if (subscription === 0) {
    session.admission.exceed(session.account, violation.tooManySubscriptions);
    return;
  }
  if (imports.hasStreamImports(account.index)) {
    imports.addShadows(subscription, account.index, subject);
  }
  accept(session);
}

/** After a reload, removes the subscriptions that are no longer allowed and notifies the client. */
function recheckSubscriptions(
  deps: SessionDeps,
  session: ClientSession,
  former: PermissionSet | null,
): void {
  const permissions = session.permissionSet?.permissions;
  if (permissions === undefined || session.permissionSet === former) {
    return;
  }
  const { fabric } = deps;
  for (const subscription of fabric.subscriptionsOf(session.connection.slot)) {
    const { subject, queue } = subscription;
    if (subscription.isShadow) {
      continue;
    }
    if (!permissions.maySubscribe(subject, queue)) {
      fabric.unsubscribe(subscription.ref);
      revoke(deps, session, subject, queue, subscription.sid);
    } else if (hasOtherDenials(permissions, former?.permissions, subject, queue)) {
      const filter = denials(permissions, subject, queue);
      replaceDenyFilter(deps, subscription, filter);
    }
  }
}

/**
 * Whether an existing subscription must be re-created because its deny filter, which is fixed at
 * creation, has changed.
 */
function hasOtherDenials(
  permissions: Permissions,
  former: Permissions | undefined,
  subject: string,
  queue: string,
): boolean {
  const needed = permissions.needsDenyFilter(subject, queue);
  const before = former?.needsDenyFilter(subject, queue) ?? false;
  const ofQueue = permissions.deniedToQueue(queue).join(" ");
  const ofQueueBefore = former?.deniedToQueue(queue).join(" ") ?? "";
  return (needed && !before) || ofQueue !== ofQueueBefore;
}

function revoke(
  deps: SessionDeps,
  session: ClientSession,
  subject: string,
  queue: string,
  sid: string,
): void {
  session.connection.sendViolation(revokedSubscriptionViolation(subject, queue, sid));
  const queueText = queue === "" ? "" : ` using queue ${goQuote(queue)}`;
  const user = session.identity === null ? 'User "N/A"' : claimText(session.identity.claim);
  deps.log.notice(
    `Removed sub ${goQuote(subject)}${queueText} (sid ${goQuote(sid)}) for ${user} - not authorized`,
  );
}

/**
 * Re-creates a subscription with a new deny filter. It keeps its count of delivered messages and
 * its auto-unsubscribe limit.
 */
function replaceDenyFilter(
  deps: SessionDeps,
  subscription: SubscriptionDetail,
  filter: ReturnType<typeof denials>,
): void {
  const { slot, account, subject, queue, sid, ref, delivered, max } = subscription;
  deps.fabric.unsubscribe(ref);
  const made = deps.fabric.subscribe({ slot, account, subject, queue, sid, ...filter });
  if (made === 0) {
    return;
  }
  deps.fabric.setDeliveryCount(made, delivered, max);
  if (deps.imports.hasStreamImports(account)) {
    deps.imports.addShadows(made, account, subject);
  }
}

function accept(session: ClientSession): void {
  if (session.isVerbose) {
    session.connection.write(okLine);
  }
}
