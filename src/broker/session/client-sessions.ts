// Creates client sessions: it enforces max_connections, maintains their INFO lines, supplies their
// dependencies, and notifies listeners of connects and disconnects.

import type { AccountRegistry } from "../../accounts/account-registry.ts";
import type { Destination } from "../../accounts/destinations.ts";
import { type Authenticator, type LoginRequirements, makeNonce } from "../../auth/authenticator.ts";
import type { Host } from "../../ports/host.ts";
import type { Log } from "../../ports/log.ts";
import type { Socket, SocketHandlers } from "../../ports/network.ts";
import type { ClosedReason } from "../../protocol/closed-reason.ts";
import type { ServerInfo } from "../../protocol/server-info.ts";
import { violation } from "../../protocol/violation.ts";
import { type ConnectionOpener, ignoringHandlers } from "../connection/connection-opener.ts";
import type { ConnectionOrigin } from "../connection/connection-origin.ts";
import { closedRecordOf, wallMicros } from "../connection/connection-record.ts";
import type {
  ConnectionListener,
  ConnectionRegistry,
  OpenClient,
} from "../connection/connection-registry.ts";
import { startHandshake } from "../connection/handshake.ts";
import { openingSlotOptions } from "../connection/slot-options.ts";
import type { TransportSecurity } from "../connection/transport-security.ts";
import type { ImportRouting } from "../imports/import-routing.ts";
import type { Requester, Requesters } from "../imports/request-info.ts";
import { LogThrottle } from "../log-throttle.ts";
import type { MessageTraces } from "../trace/message-trace.ts";
import { ClientSession } from "./client-session.ts";
import { InfoLines } from "./info-lines.ts";
import { MessageIdScopes } from "./message-id-scopes.ts";
import { PermissionSets } from "./permission-sets.ts";
import { inspectPublish, type PublishInspector } from "./publish-inspection.ts";
import { withSender } from "./rollup-sender.ts";
import type { SessionFactory } from "./session.ts";
import type { BrokerLimits, SessionDeps } from "./session-deps.ts";

/** The record of a closed connection omits its subscriptions if there were more than this. */
const maxClosedSubscriptions = 10_000;

/**
 * The parts of the broker that sessions use. They are read on each use, because a reload replaces
 * some of them.
 */
interface SessionBroker
  extends Pick<
    SessionDeps,
    "fabric" | "limits" | "keepalive" | "admissions" | "imports" | "traces"
  > {
  readonly connections: ConnectionRegistry;
  readonly authenticator: Authenticator;
  readonly requesters: Requesters;
}

export interface ClientSessionsDeps extends Pick<Host, "clock" | "random" | "crypto"> {
  readonly log: Log;
  readonly accounts: AccountRegistry;
  /**
   * The INFO fields common to all clients. The broker derives auth_required, headers and
   * max_payload.
   */
  readonly serverInfo: ServerInfo;
  /** The TLS settings of the TCP client listener. */
  readonly security: TransportSecurity;
}

export class ClientSessions {
  readonly #broker: SessionBroker;
  readonly #opener: ConnectionOpener;
  readonly #deps: ClientSessionsDeps;
  readonly #permissionSets: PermissionSets;
  readonly #throttle: LogThrottle;
  readonly #infoLines: InfoLines;
  readonly #websocketInfoLines: InfoLines;
  readonly #sessions: SessionFactory;
  readonly #websocketSessions: SessionFactory;
  readonly #listeners: ConnectionListener[] = [];
  /** The dependencies of TCP clients, for the sessions of another client protocol. */
  readonly sessionDeps: SessionDeps;
  onHeaderPublish: SessionDeps["onHeaderPublish"] | null = null;
  /** Checks the JetStream headers and requests of restricted users. */
  inspector: PublishInspector | null = null;
  /** Whether a stream stores the messages on this subject. */
  isStored: (destination: Destination) => boolean = () => false;
  /** A client has sent a rollup of all messages to a stream on another server. */
  onRemoteRollup: (destination: Destination, sender: Requester) => void = () => undefined;
  #serverInfo: ServerInfo;
  #websocketInfo: ServerInfo;

  constructor(broker: SessionBroker, opener: ConnectionOpener, deps: ClientSessionsDeps) {
    this.#broker = broker;
    this.#opener = opener;
    this.#deps = deps;
    this.#serverInfo = deps.serverInfo;
    this.#websocketInfo = deps.serverInfo;
    this.#permissionSets = new PermissionSets(broker.fabric);
    this.#throttle = new LogThrottle(deps.clock);
    this.#infoLines = new InfoLines(deps.serverInfo, false);
    this.#websocketInfoLines = new InfoLines(deps.serverInfo, false);
    this.sessionDeps = this.#sessionDeps(false);
    this.#sessions = this.#factory(false);
    this.#websocketSessions = this.#factory(true);
    this.applyInfo();
  }

  /** Without `sessions`, the client speaks the NATS protocol. */
  accept(
    socket: Socket,
    origin: ConnectionOrigin | null,
    sessions: SessionFactory = socket.kind === "websocket"
      ? this.#websocketSessions
      : this.#sessions,
  ): SocketHandlers {
    const { limits, connections } = this.#broker;
    const isFull = limits.maxConnections >= 0 && connections.clientCount >= limits.maxConnections;
    const connection = this.#opener.open(socket, sessions, origin);
    if (connection !== null && isFull) {
      if (this.#throttle.allows(violation.maxConnections.text)) {
        this.#deps.log.error(`${connection.label} - ${violation.maxConnections.text}`);
      }
      connection.sendViolation(violation.maxConnections);
    }
    return connection ?? ignoringHandlers;
  }

  // --- connection listeners

  listen(listener: ConnectionListener): void {
    this.#listeners.push(listener);
  }

  /** Called while the slot is still open. Returns a callback to run after the slot is closed. */
  onClosing({ connection, session }: OpenClient, reason: ClosedReason): () => void {
    const { fabric, connections } = this.#broker;
    const last = session.record();
    const hasList = last.subscriptions > 0 && last.subscriptions <= maxClosedSubscriptions;
    const subscriptions = hasList ? fabric.subscriptionsOf(connection.slot) : [];
    const stopMicros = wallMicros(this.#deps.clock.wallMillis());
    const record = closedRecordOf(last, subscriptions, stopMicros, reason);
    return () => {
      connections.keepClosed(record);
      for (const listener of this.#listeners) {
        if (session.isAnnounced) {
          listener.onDisconnected(record);
        } else {
          listener.onRefusedClosed(record);
        }
      }
    };
  }

  // --- INFO

  applyServerInfo(info: ServerInfo, forWebsockets: ServerInfo): void {
    this.#serverInfo = info;
    this.#websocketInfo = forWebsockets;
    this.applyInfo();
  }

  /** Call this after the broker's limits or authenticator may have changed. */
  applyInfo(): void {
    const { limits, authenticator } = this.#broker;
    const { isRequired, isAnnounced } = authenticator.requirementsFor("STANDARD");
    const inForce = {
      headers: !limits.noHeaderSupport,
      maxPayload: limits.maxPayload,
      authRequired: isRequired,
    };
    this.#infoLines.replace({ ...this.#serverInfo, ...inForce }, isAnnounced);
    // WebSocket clients see auth_required even if they could connect without credentials.
    const isAnnouncedThere = isRequired || authenticator.requirementsFor("WEBSOCKET").isRequired;
    this.#websocketInfoLines.replace({ ...this.#websocketInfo, ...inForce }, isAnnouncedThere);
  }

  // --- dependencies of sessions

  #factory(ofWebsockets: boolean): SessionFactory {
    const { accounts } = this.#deps;
    const deps = this.#sessionDeps(ofWebsockets);
    return {
      slotOptions: () => openingSlotOptions(deps, accounts.global),
      open: (connection) => new ClientSession(deps, connection, accounts.global),
      handshake: (connection, session) =>
        startHandshake(this.#deps, connection, session, deps.limits.proxyProtocol),
    };
  }

  #sessionDeps(ofWebsockets: boolean): SessionDeps {
    const { log, random, accounts } = this.#deps;
    const broker = this.#broker;
    return {
      fabric: broker.fabric,
      log,
      keepalive: broker.keepalive,
      infoLines: ofWebsockets ? this.#websocketInfoLines : this.#infoLines,
      permissionSets: this.#permissionSets,
      messageIds: new MessageIdScopes(this.#deps.crypto),
      nameSender: (slot, account, subject, headers) => {
        // Subscribers see the header too, so it is added only for a stream on another server, and
        // not if a client or a leaf node of this server would get it.
        const kinds = broker.fabric
          .match(account.index, subject)
          .flatMap((receiver) => broker.connections.at(receiver.slot)?.session.kind ?? []);
        const isNamed =
          kinds.length > 0 &&
          kinds.every((kind) => kind === "route" || kind === "gateway") &&
          this.isStored({ account, subject });
        const sender = isNamed ? broker.requesters.requesterOf(slot) : null;
        if (sender !== null) {
          this.onRemoteRollup({ account, subject }, sender);
        }
        return withSender(headers, sender, this.#deps.serverInfo.serverName);
      },
      admissions: broker.admissions,
      get limits(): BrokerLimits {
        return broker.limits;
      },
      get login(): LoginRequirements {
        return broker.authenticator.requirementsFor(ofWebsockets ? "WEBSOCKET" : "STANDARD");
      },
      get authTimeoutMillis(): number {
        const { authTimeoutMillis, websocketAuthTimeoutMillis } = broker.limits;
        return (ofWebsockets && websocketAuthTimeoutMillis) || authTimeoutMillis;
      },
      get imports(): ImportRouting {
        return broker.imports;
      },
      get traces(): MessageTraces {
        return broker.traces;
      },
      crypto: this.#deps.crypto,
      makeNonce: () => makeNonce(random),
      isSystemAccount: (account) => accounts.isSystem(account),
      inspect: (account, permissions, publish) =>
        inspectPublish(permissions, publish, account, this.inspector),
      onHeaderPublish: (account, subject, op) => this.onHeaderPublish?.(account, subject, op),
      onAccountChanged: (cid, former) => broker.connections.onAccountChanged(cid, former.name),
      onConnected: (session) => {
        const record = session.record();
        for (const listener of this.#listeners) {
          listener.onConnected(record);
        }
      },
      onAuthenticationFailed: (session, reason, refusal) => {
        const record = session.record();
        for (const listener of this.#listeners) {
          listener.onAuthenticationFailed(record, reason, refusal);
        }
      },
    };
  }
}
