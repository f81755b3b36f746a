// Runs an MQTT connection from its authentication on: it finds or creates the client's session,
// dispatches its packets, and on close detaches the session. A will is stored in the session log,
// and published by the server whose entry ends the connection.

import { userKeyOf } from "../../auth/identity.ts";
import { utf8Bytes } from "../../base/text.ts";
import { InputProgress } from "../../broker/connection/input-progress.ts";
import { allowed } from "../../broker/session/publish-inspection.ts";
import { goQuote } from "../../formats/go-quote.ts";
import { closedReason } from "../../protocol/closed-reason.ts";
import { headerBlockOf } from "../message/message.ts";
import { subjectOfTopic } from "../message/topics.ts";
import {
  checkFlags,
  readDisconnect,
  readPublish,
  readResult,
  readSubscribe,
  readUnsubscribe,
} from "../packet/client-packets.ts";
import { packetType, protocolError, type ReasonCode, reasonCode } from "../packet/codes.ts";
import type { PacketReader } from "../packet/packet-reader.ts";
import { property } from "../packet/properties.ts";
import { connack, pingResponse } from "../packet/server-packets.ts";
import { isPublishableWill, type Operation, type Will } from "../store/operations.ts";
import type { SessionStore } from "../store/session-store.ts";
import type { StoredSession } from "../store/stored-session.ts";
import { type ConnectTerms, noClientLimits, serverLimits } from "./connect-terms.ts";
import type { AdmittedClient, ClientLimits, Device, FastPath } from "./device.ts";
import type { ConnectedClient, MqttAccount } from "./mqtt-account.ts";
import { storedExpiry } from "./mqtt-deps.ts";
import { type Outgoing, Publisher } from "./publisher.ts";
import { Receiver } from "./receiver.ts";
import {
  hasOwnName,
  isRestricted,
  loginOf,
  mayTakeOver,
  type SessionOwner,
} from "./session-ownership.ts";

export class AcceptedClient implements Device, ConnectedClient {
  readonly session: AdmittedClient;
  readonly mqttAccount: MqttAccount;
  readonly clientId: string;
  readonly limits: ClientLimits;
  readonly connectedAtMillis: number;
  takeovers = 0;
  stored: StoredSession | null = null;
  readonly login: SessionOwner["login"];
  readonly hasOwnName: boolean;
  /** CONNACK has been sent. */
  isAcknowledged = false;
  /** Null after CONNACK. */
  #terms: ConnectTerms | null;
  #expirySeconds: number;
  #will: Will | null;
  /**
   * The session log has had a session for this connection: a persistent one, or one that only keeps
   * the will.
   */
  #isLogged = false;
  /** The kind of session that the connection had, once it remains only to publish its backlog. */
  #retiredFrom: "clean" | "stored" | null = null;
  #fastPath: FastPath;
  #publisher: Publisher | null = null;
  #receiver: Receiver | null = null;

  constructor(session: AdmittedClient, mqttAccount: MqttAccount, terms: ConnectTerms) {
    this.session = session;
    this.mqttAccount = mqttAccount;
    this.clientId = terms.clientId;
    this.login = loginOf(session.deps.sessions.crypto, session.identity, terms.userName);
    this.hasOwnName = hasOwnName(session.identity, terms.userName, terms.clientId);
    this.limits = terms.limits;
    this.#terms = terms;
    this.#expirySeconds = terms.expirySeconds;
    this.#will = terms.will;
    // The fabric's packets depend on nothing but the message and the protocol version.
    const { topicAliases, maxPacketBytes } = terms.limits;
    const isPlain = topicAliases === 0 && maxPacketBytes === noClientLimits.maxPacketBytes;
    this.#fastPath = isPlain ? "paused" : "never";
    this.connectedAtMillis = Math.round(session.deps.clock.wallMillis());
  }

  get usesLog(): boolean {
    return (
      this.#isLogged ||
      this.#expirySeconds > 0 ||
      (this.#will !== null && this.mqttAccount.store !== null)
    );
  }

  get hasLeft(): boolean {
    return this.session.connection.isEnding;
  }

  get connectionId(): number {
    return this.session.connection.cid;
  }

  watchInput(): InputProgress {
    this.session.readAhead();
    return new InputProgress(this.session.connection);
  }

  get hasEnded(): boolean {
    return this.#retiredFrom !== null || this.session.connection.isClosed;
  }

  get isDisconnected(): boolean {
    return this.session.connection.limited?.isDisconnected === true;
  }

  get publisher(): Publisher {
    this.#publisher ??= new Publisher(this);
    return this.#publisher;
  }

  get receiver(): Receiver {
    this.#receiver ??= new Receiver(this);
    return this.#receiver;
  }

  end(code: ReasonCode, text?: string): void {
    this.session.end(code, text);
  }

  setFastPath(state: FastPath): void {
    const { deps, connection, version } = this.session;
    if (state !== this.#fastPath && this.#fastPath !== "never" && !connection.isClosed) {
      this.#fastPath = state;
      deps.sessions.fabric.mqtt.deliverAs(connection.slot, state === "on" ? version : 0);
    }
  }

  /**
   * The will is dropped, because it could arrive after the first messages of the new connection.
   */
  onMoved(): void {
    this.#will = null;
    this.end(reasonCode.sessionTakenOver);
  }

  // --- connecting

  begin(): void {
    if (this.mqttAccount.store?.writer.isFull) {
      this.end(reasonCode.serverUnavailable);
    } else {
      this.session.wait();
      this.mqttAccount.add(this);
    }
  }

  onOpened(isAvailable: boolean): void {
    const { store } = this.mqttAccount;
    if (!isAvailable) {
      this.end(reasonCode.serverUnavailable);
    } else if (store !== null) {
      this.mqttAccount.afterFormerServer(this.clientId, () => this.#attachIfOwn(store));
    } else if (this.#expirySeconds > 0) {
      this.end(
        reasonCode.serverUnavailable,
        "persistent sessions require JetStream in the account",
      );
    } else if (this.#will?.message.retain) {
      this.end(reasonCode.retainNotSupported, "a retained will requires JetStream in the account");
    } else {
      this.#acknowledge();
    }
  }

  get user(): string {
    return userKeyOf(this.session.identity);
  }

  rejectIfForeign(connected?: SessionOwner): boolean {
    const stored = this.mqttAccount.store?.state.sessions.get(this.clientId);
    const isForeign = !mayTakeOver(this.session, this, stored, connected);
    if (isForeign) {
      this.end(reasonCode.notAuthorized, "the client ID belongs to another user's session");
    }
    return isForeign;
  }

  /**
   * Another server may have just stored a session with this client id, so the log is read to its
   * end first.
   */
  #attachIfOwn(store: SessionStore): void {
    if (!isRestricted(this.session)) {
      this.#attach(store);
      return;
    }
    store.writer.submit({
      operation: null,
      onDone: (isRead) => {
        if (!isRead) {
          this.end(reasonCode.serverUnavailable);
        } else if (!this.session.connection.isClosed && !this.rejectIfForeign()) {
          this.#attach(store);
        }
      },
    });
  }

  /**
   * A clean session is written to the log only if it has a will, or has to end or take over a
   * stored session.
   */
  #attach(store: SessionStore): void {
    const { connection } = this.session;
    const client = this.clientId;
    const cleanStart = this.#terms?.cleanStart ?? true;
    const expirySeconds = this.#expirySeconds;
    const will = this.#permittedWill();
    const operation: Operation =
      cleanStart && expirySeconds === 0 && will === null
        ? { kind: "remove", client }
        : {
            kind: "attach",
            client,
            connection: connection.cid,
            cleanStart,
            expirySeconds,
            will,
            user: this.user,
            login: this.login,
          };
    store.writer.submit({
      operation,
      isNeeded: () =>
        !connection.isClosed && (expirySeconds > 0 || will !== null || store.state.knows(client)),
      onDone: (isStored) => {
        const found = store.state.sessions.get(client);
        this.#isLogged = this.#ownsSession;
        this.stored =
          this.#isLogged && found && (expirySeconds > 0 || found.isResumed) ? found : null;
        if (connection.isClosed) {
          this.#detach(0, null);
        } else if (!isStored) {
          this.end(reasonCode.serverUnavailable);
        } else if (!this.#isLogged && (expirySeconds > 0 || found !== undefined)) {
          this.end(
            reasonCode.serverUnavailable,
            "the session was taken over at once, or the account has too many sessions",
          );
        } else {
          this.#acknowledge();
        }
      },
    });
  }

  get #ownsSession(): boolean {
    const owner = this.mqttAccount.store?.state.sessions.get(this.clientId)?.owner;
    return (
      owner?.server === this.mqttAccount.server && owner.connection === this.session.connection.cid
    );
  }

  /**
   * A client may send its packets and close without waiting for CONNACK. They are read in the turn
   * that writes CONNACK, because its socket answers that with a reset.
   */
  #acknowledge(): void {
    this.session.resume(() => {
      if (!this.session.connection.isClosed) {
        this.#sendConnack();
      }
    });
  }

  #sendConnack(): void {
    const { deps, version, connection, admission, account } = this.session;
    const limits = serverLimits(
      deps,
      admission.slotLimitsIn(account).maxPayload,
      this.mqttAccount.store !== null,
    );
    const packet = connack(
      version,
      reasonCode.success,
      this.stored?.isResumed === true && !this.session.protocol.isLegacy,
      limits + (this.#terms?.overrides ?? ""),
    );
    if (packet === null || packet.length > this.limits.maxPacketBytes) {
      this.end(reasonCode.packetTooLarge, "CONNACK exceeds the client's maximum packet size");
      return;
    }
    this.#terms = null;
    this.isAcknowledged = true;
    deps.broker.rates.continueAfterFormer(connection, this.clientId);
    connection.write(packet);
    if (this.stored !== null && this.stored.subscriptions.size > 0) {
      this.#receiver = new Receiver(this);
    }
    this.onStoredChange();
  }

  onStoredChange(): void {
    const { stored } = this;
    if (this.#isLogged && !this.#ownsSession) {
      const wasAbandoned =
        stored?.owner === null &&
        this.mqttAccount.store?.state.sessions.get(this.clientId) === stored;
      this.end(wasAbandoned ? reasonCode.serverUnavailable : reasonCode.sessionTakenOver);
    } else if (this.isAcknowledged && stored !== null && stored.queue.size > 0) {
      this.receiver.sender.sendQueued();
    }
  }

  // --- packets

  /** Throws PacketError. */
  onPacket(reader: PacketReader): Outgoing | null {
    const { version, connection } = this.session;
    const type = reader.first >> 4;
    if (this.#retiredFrom !== null) {
      return type === packetType.publish ? this.#onRetiredPublish(reader) : null;
    }
    if (type === packetType.publish) {
      return this.#onPublish(reader);
    }
    checkFlags(reader.first, this.session.protocol.isLegacy);
    switch (type) {
      case packetType.pubrel: {
        const packetId = reader.packetId();
        readResult(reader, version);
        return this.publisher.onRelease(packetId);
      }
      case packetType.puback:
      case packetType.pubrec:
      case packetType.pubcomp:
        this.receiver.sender.onAcknowledgement(
          type,
          reader.packetId(),
          readResult(reader, version),
        );
        return null;
      case packetType.subscribe:
        this.receiver.onSubscribe(readSubscribe(reader, version));
        return null;
      case packetType.unsubscribe: {
        const { packetId, filters } = readUnsubscribe(reader, version);
        this.receiver.onUnsubscribe(packetId, filters);
        return null;
      }
      case packetType.pingreq:
        reader.end();
        if (this.#publisher === null) {
          connection.write(pingResponse);
        } else {
          this.#publisher.onPing();
        }
        return null;
      default:
        this.#onDisconnect(reader);
        return null;
    }
  }

  takeDeferred(): Outgoing | null {
    return this.#publisher?.takeDeferred() ?? null;
  }

  #onPublish(reader: PacketReader): Outgoing | null {
    const packet = readPublish(reader, this.session.version);
    const outgoing = this.publisher.onPublish(packet);
    const correlation = packet.properties.text(property.correlationData);
    const reply =
      correlation === null
        ? null
        : subjectOfTopic(packet.properties.text(property.responseTopic) ?? "");
    // A client that responds with the properties of the request names its own topic as the response
    // topic.
    if (correlation !== null && reply !== null && reply !== outgoing?.message.subject) {
      this.receiver.sender.requests.add(reply, correlation);
    }
    return outgoing;
  }

  /**
   * A persistent session sends its QoS 2 messages again on the new connection, and they must not be
   * published twice.
   */
  #onRetiredPublish(reader: PacketReader): Outgoing | null {
    const { version, connection } = this.session;
    const packet = readPublish(reader, version);
    if (this.mqttAccount.isClosing || (packet.qos === 2 && this.#retiredFrom === "stored")) {
      this.publisher.skip(packet);
      connection.limited?.countDropped(1);
      return null;
    }
    return this.publisher.onPublish(packet);
  }

  #onDisconnect(reader: PacketReader): void {
    const { version, deps, connection } = this.session;
    const { code, expirySeconds } = readDisconnect(reader, version);
    if (expirySeconds !== null && expirySeconds > 0 && this.#expirySeconds === 0) {
      throw protocolError("the session expiry interval cannot be raised from 0");
    }
    this.#expirySeconds =
      expirySeconds === null ? this.#expirySeconds : storedExpiry(deps, expirySeconds);
    this.#will = code === reasonCode.success ? null : this.#will;
    connection.closeFor(closedReason.clientClosed);
  }

  /** Applies changed permissions. */
  renew(): void {
    this.#receiver?.subscriptions.renew();
  }

  // --- closing

  onPeerClosed(): void {
    this.#receiver?.subscriptions.leaveGroups();
  }

  /**
   * Gives up the session after a takeover. The connection still publishes the messages that a rate
   * limit has delayed.
   */
  retire(cancelsWill: boolean): void {
    this.#will = cancelsWill ? null : this.#will;
    this.#receiver?.subscriptions.stopReceiving();
    this.onClosed();
    this.#retiredFrom ??= this.stored === null ? "clean" : "stored";
    this.#receiver = null;
    this.stored = null;
  }

  publishWithoutSession(): void {
    this.retire(true);
    this.session.resume();
  }

  onClosed(): void {
    const { mqttAccount } = this;
    if (this.#retiredFrom !== null) {
      return;
    }
    mqttAccount.remove(this);
    const unsent = this.#receiver?.close() ?? 0;
    const will = this.isAcknowledged ? this.#permittedWill() : null;
    // A server that is stopping does not see the outcome of its last entry.
    const isDirect =
      !this.#isLogged || (mqttAccount.flushesWills && !this.#isDelayed(will) && this.#ownsSession);
    this.#detach(unsent, isDirect ? null : will);
    if (will !== null && isDirect) {
      mqttAccount.publishWill(will);
    }
  }

  /** With a will, the session keeps its stored one. */
  #detach(unsent: number, will: Will | null): void {
    const { mqttAccount, clientId: client } = this;
    if (!this.#ownsSession) {
      return;
    }
    const operation: Operation = {
      kind: "detach",
      client,
      connection: this.session.connection.cid,
      expirySeconds: this.#expirySeconds,
      unsent,
      keepsWill: will !== null,
    };
    const onDone = (isStored: boolean): unknown =>
      isStored || will === null || mqttAccount.publishWill(will);
    if (will === null || this.#isDelayed(will)) {
      mqttAccount.store?.writer.submit({ operation, onDone });
    } else {
      mqttAccount.store?.submitForWill(will, client, { operation, onDone });
    }
  }

  #isDelayed(will: Will | null): boolean {
    return will !== null && will.delaySeconds > 0 && this.#expirySeconds > 0;
  }

  /** Returns the will under its mapped subject, or null if the client could not publish it now. */
  #permittedWill(): Will | null {
    const { deps, account, permissionSet, admission, connection } = this.session;
    if (this.#will === null) {
      return null;
    }
    const message = {
      ...this.#will.message,
      lines: deps.sessions.messageIds.apply(this.session, this.#will.message.lines),
      subject: deps.broker.imports.mappedSubject(account, this.#will.message.subject),
    };
    const { subject } = message;
    const headers = utf8Bytes(headerBlockOf(message, 0));
    const publish = { ...message, headers, body: message.payload };
    const permissions = permissionSet?.permissions;
    const isPermitted =
      permissions === undefined ||
      (permissions.mayPublish(subject) &&
        deps.sessions.inspect(account, permissions, publish) === allowed);
    const fits =
      headers.length + message.payload.length <= admission.slotLimitsIn(account).maxPayload;
    if (fits && isPublishableWill(message) && isPermitted) {
      return { ...this.#will, message };
    }
    if (subject !== "") {
      deps.log.error(`${connection.label} - Publish Violation - Will ${goQuote(subject)}`);
    }
    return null;
  }
}
