// Dials a second connection beside an outbound gateway, to the same server, and sends the system
// account's messages over it, so that Raft frames do not wait behind client data. The gateway still
// carries all interest. When either closes, so does the other.

import type { Socket, SocketHandlers } from "../../ports/network.ts";
import { type ClosedReason, closedReason } from "../../protocol/closed-reason.ts";
import type { LinkInfo } from "../../protocol/server-info.ts";
import type { AccountIndex } from "../../wasm/fabric-handles.ts";
import { Dialler, type DiallerDeps, type DialUrl, slowRetryMillis } from "../dialler.ts";
import type { LinkConnect } from "../link-connect.ts";
import type { GatewaySession } from "./gateway-session.ts";

const dialTimeoutMillis = 10_000;
/**
 * A new gateway waits for the second connection for this long, plus `maxWaitSetups` times the
 * duration of its own handshake.
 */
const maxWaitMillis = 500;
const maxWaitSetups = 4;

export interface SystemGatewayDeps extends DiallerDeps {
  readonly account: AccountIndex;
  readonly url: DialUrl;
  open(socket: Socket, onOpened: (session: GatewaySession) => void): SocketHandlers;
}

export class SystemGateway implements Disposable {
  readonly #deps: SystemGatewayDeps;
  readonly #gateway: GatewaySession;
  readonly #dialler: Dialler;
  #session: GatewaySession | null = null;
  /** Set while the gateway's input is suspended. */
  #wait: Disposable | null = null;

  constructor(deps: SystemGatewayDeps, gateway: GatewaySession) {
    this.#deps = deps;
    this.#gateway = gateway;
    this.#dialler = new Dialler(deps, {
      addresses: () => [{ ...deps.url, ip: gateway.connection.host }],
      dialTimeoutMillis,
      maxWaitMillis: () => slowRetryMillis,
      open: (socket) => this.#open(socket),
      failed: () => this.#endWait(),
    });
    this.#dialler.dial();
  }

  /**
   * Call this while the gateway's first INFO is being handled. The gateway then learns no interest
   * until the second connection is ready, so that the messages of the system account do not change
   * connections and overtake each other.
   */
  suspendGateway(): void {
    const { clock, timers } = this.#deps;
    const { connection } = this.#gateway;
    const setupMillis = Math.ceil(clock.monotonicMillis() - connection.startMillis);
    connection.suspendInput();
    this.#wait = timers.after(maxWaitMillis + maxWaitSetups * setupMillis, () => this.#endWait());
  }

  #endWait(): void {
    if (this.#wait !== null) {
      this.#wait[Symbol.dispose]();
      this.#wait = null;
      // The fabric may be in the middle of another connection's input.
      this.#deps.timers.endOfTurn(() => this.#gateway.connection.resumeInput());
    }
  }

  #open(socket: Socket): SocketHandlers {
    const handlers = this.#deps.open(socket, (session) => {
      this.#session = session;
    });
    if (this.#session === null) {
      this.#dialler.redial();
    }
    return handlers;
  }

  /** Handles the first INFO of the second connection. */
  join(session: GatewaySession, info: LinkInfo, connect: LinkConnect): void {
    const gateway = this.#gateway;
    if (info.serverId !== gateway.info.serverId) {
      // A load balancer has chosen another server.
      session.connection.closeFor(closedReason.clientClosed);
      return;
    }
    session.pairWith(gateway);
    session.enter(info, { ...connect, isSystemGateway: true });
    gateway.divertSystem({ account: this.#deps.account, connection: session.connection });
    this.#endWait();
  }

  /**
   * Called when either connection has closed. Replicas notice lost frames only if the gateway's
   * interest disappears too.
   */
  left(closed: GatewaySession, reason: ClosedReason): void {
    const { connection } = this.#gateway;
    const session = this.#session;
    this.#session = null;
    if (closed === this.#gateway) {
      this[Symbol.dispose]();
      session?.connection.closeFor(closedReason.clientClosed);
      if (reason === closedReason.staleConnection) {
        // Unsent frames must not arrive after those of the next connection.
        session?.connection.socket.terminate();
      }
    } else if (!closed.isRegistered) {
      this.#dialler.redial();
    } else if (!connection.isClosed) {
      this.#gateway.divertSystem(null);
      connection.closeFor(closedReason.clientClosed);
    }
  }

  /** Stops dialling. */
  [Symbol.dispose](): void {
    this.#dialler[Symbol.dispose]();
    this.#endWait();
  }
}
