// Accepts MQTT connections for the broker, and keeps the MQTT state of each account that uses MQTT.

import type { Account } from "../accounts/account.ts";
import { textOfBytes } from "../base/text.ts";
import type { AccountListener } from "../broker/broker.ts";
import type { ConnectionOrigin } from "../broker/connection/connection-origin.ts";
import { startHandshake } from "../broker/connection/handshake.ts";
import type { TransportSecurity } from "../broker/connection/transport-security.ts";
import type { SessionFactory } from "../broker/session/session.ts";
import { loginTimeoutMillis } from "../config/options/auth-timeout.ts";
import type { Socket, SocketHandlers } from "../ports/network.ts";
import { reservedQueue } from "../subjects/reserved.ts";
import { isValidLiteral } from "../subjects/subject.ts";
import type { PendingOp } from "../wasm/fabric-ops.ts";
import { arrivedMessage } from "./message/message.ts";
import { RowMessages } from "./message/row-messages.ts";
import { internalPrefix } from "./message/topics.ts";
import { reasonCode } from "./packet/codes.ts";
import { FrameBuffer } from "./packet/frame-buffer.ts";
import { LoginOrder } from "./session/login-order.ts";
import { MqttAccount } from "./session/mqtt-account.ts";
import { apiPrefixOf, type MqttServerDeps } from "./session/mqtt-deps.ts";
import { MqttSession, type MqttSessionDeps } from "./session/mqtt-session.ts";
import { StreamAcks } from "./session/stream-acks.ts";
import { keepsOnlyWill } from "./store/stored-session.ts";
import { logStream, retainedPrefix, retainedStream } from "./store/streams.ts";

/**
 * The interval at which accounts are checked for a session log that this server does not follow
 * yet.
 */
const discoveryMillis = 500;

/** The MQTT state of one account on this server. */
export interface MqttAccountStatus {
  readonly account: string;
  readonly connections: number;
  /** The persistent sessions of the whole cluster, and their queues. */
  readonly sessions: number;
  readonly queuedMessages: number;
  readonly queuedBytes: number;
  readonly droppedMessages: number;
}

export class MqttBroker implements AccountListener {
  readonly #deps: MqttSessionDeps;
  readonly #sessions: SessionFactory;
  readonly #mqttAccounts: Map<Account, MqttAccount> = new Map();
  readonly #allAccounts: () => Iterable<Account>;
  readonly #discovery: Disposable;
  readonly #streamAcks: StreamAcks;
  #isStopped = false;

  constructor(
    deps: MqttServerDeps,
    security: TransportSecurity,
    allAccounts: () => Iterable<Account>,
  ) {
    const { broker, clock, timers, log } = deps;
    this.#allAccounts = allAccounts;
    this.#streamAcks = new StreamAcks(deps);
    this.#deps = {
      ...deps,
      sessions: broker.clients.sessionDeps,
      rows: new RowMessages(clock),
      frames: new FrameBuffer(),
      startedMillis: clock.monotonicMillis(),
      awaitWrite: (origin) => {
        const session = broker.connections.at(origin)?.session;
        return session instanceof MqttSession ? session.awaitWrite() : undefined;
      },
      retainedOf: (name) => {
        const account = broker.accountNamed(name);
        return account === null ? undefined : this.#mqttAccounts.get(account)?.retained;
      },
      isLoading: (account) => this.#isLoading(account),
      logins: new LoginOrder(),
      mqttAccountOf: (account) => this.#mqttAccountOf(account),
      authTimeoutMillis: () => {
        const { authTimeoutMillis, tls } = deps.options();
        return (
          authTimeoutMillis || Math.max(broker.limits.authTimeoutMillis, loginTimeoutMillis(0, tls))
        );
      },
    };
    this.#sessions = {
      open: (connection) => new MqttSession(this.#deps, connection),
      handshake: (connection, session) =>
        startHandshake({ clock, log, security }, connection, session, false),
    };
    broker.accountListeners.add(this);
    broker.fabric.setReportsRetained(true);
    broker.clients.onHeaderPublish = (account, subject, op) =>
      this.#retainFromNats(account, subject, op);
    this.#discovery = timers.every(discoveryMillis, () => this.#discover());
    this.#discover();
  }

  accept(socket: Socket, origin: ConnectionOrigin | null = null): SocketHandlers {
    return this.#deps.broker.clients.accept(socket, origin, this.#sessions);
  }

  /**
   * Disconnects all clients. What they leave to be stored is sent to JetStream before this returns.
   */
  stop(): void {
    this.#isStopped = true;
    this.#discovery[Symbol.dispose]();
    for (const mqttAccount of this.#mqttAccounts.values()) {
      mqttAccount.close(reasonCode.serverShuttingDown, true);
    }
    this.#mqttAccounts.clear();
    this.#streamAcks[Symbol.dispose]();
  }

  get mqttAccounts(): MapIterator<MqttAccount> {
    return this.#mqttAccounts.values();
  }

  get isPublishingWills(): boolean {
    return this.mqttAccounts.some(({ store }) => store?.isPublishingWills);
  }

  *status(): Generator<MqttAccountStatus> {
    for (const [{ name }, { clients, store, dropped }] of this.#mqttAccounts) {
      yield {
        account: name,
        connections: clients.size,
        sessions:
          store?.state.sessions
            .values()
            .reduce((sum, one) => sum + Number(!keepsOnlyWill(one)), 0) ?? 0,
        queuedMessages: store?.state.totals.deliveries ?? 0,
        queuedBytes: store?.state.totals.bytes ?? 0,
        droppedMessages: dropped,
      };
    }
  }

  onAccountOpened(): void {
    // Its state is created on first use.
  }

  onAccountClosing(account: Account): void {
    this.#closeMqttAccount(account);
    this.#streamAcks.close(account);
  }

  #closeMqttAccount(account: Account): void {
    const mqttAccount = this.#mqttAccounts.get(account);
    this.#mqttAccounts.delete(account);
    mqttAccount?.close(reasonCode.serverUnavailable, false);
  }

  #mqttAccountOf(account: Account): MqttAccount | null {
    let mqttAccount = this.#mqttAccounts.get(account) ?? null;
    if (mqttAccount === null && !this.#isStopped) {
      mqttAccount = new MqttAccount(this.#deps, account, this.#streamAcks, () =>
        this.#closeMqttAccount(account),
      );
      this.#mqttAccounts.set(account, mqttAccount);
    }
    return mqttAccount;
  }

  /**
   * Sessions expire, and receive messages from NATS publishers, even if no MQTT client has
   * connected to this server yet.
   */
  #discover(): void {
    this.#streamAcks.capturing.indexImports(this.#allAccounts());
    for (const account of this.#allAccounts()) {
      const isKnown = (this.#mqttAccounts.get(account)?.store ?? null) !== null;
      if (!isKnown && this.#servesLog(account)) {
        this.#mqttAccountOf(account)?.open();
      }
    }
  }

  #servesLog(account: Account): boolean {
    const subject = `${apiPrefixOf(this.#deps, account)}.DIRECT.GET.${logStream}`;
    return (
      account.isOpen && this.#deps.broker.fabric.hasListener(account.index, subject, reservedQueue)
    );
  }

  /** The catalog also knows streams that are still recovering, or have no leader. */
  #isLoading(account: Account): boolean {
    if (this.#mqttAccounts.get(account)?.isSettled) {
      return false;
    }
    const hasStreams =
      this.#deps.localStreamOn(account, `${retainedPrefix}a`)?.name === retainedStream ||
      this.#servesLog(account);
    const mqttAccount = hasStreams && account.isOpen ? this.#mqttAccountOf(account) : null;
    mqttAccount?.open();
    return mqttAccount !== null;
  }

  #retainFromNats(account: Account, subject: string, op: PendingOp): void {
    const bodyStart = op.headerStart + op.headerLength;
    const block = textOfBytes(op.bytes.subarray(op.headerStart, bodyStart));
    const payload = op.bytes.subarray(bodyStart, op.headerStart + op.bodyLength);
    // The reply subject is left out: it is usually the inbox of one request, and of no use to later
    // subscribers.
    const message = arrivedMessage(subject, "", block, payload, this.#deps.clock.wallMillis());
    if (message.retain && isValidLiteral(subject) && !subject.startsWith(internalPrefix)) {
      this.#mqttAccountOf(account)?.retain(message);
    }
  }
}
