// Turns accepted or dialled sockets into connections. Each gets a slot in the fabric, a session and
// an entry in the registry. The caller's session factory determines the protocol.

import { type LoadCause, loadKind } from "../../base/load-cause.ts";
import { ServerError } from "../../base/server-error.ts";
import type { Log } from "../../ports/log.ts";
import type { Socket, SocketHandlers } from "../../ports/network.ts";
import type { SlotOptions } from "../../wasm/fabric.ts";
import type { SlotIndex } from "../../wasm/fabric-handles.ts";
import { ProtocolTrace, type TraceLimits } from "../session/protocol-trace.ts";
import type { SessionFactory } from "../session/session.ts";
import { Connection, type ConnectionDeps } from "./connection.ts";
import type { ConnectionOrigin } from "./connection-origin.ts";
import type { ConnectionRegistry, OpenConnection } from "./connection-registry.ts";

/** Handlers for a socket that did not get a connection. */
export const ignoringHandlers: SocketHandlers = {
  data: (): void => undefined,
  drain: (): void => undefined,
  close: (): void => undefined,
};

const loginCause: LoadCause = { kind: loadKind.logins, client: null, stream: null };

export interface OpenerDeps {
  /** Passed to every connection. */
  readonly shared: ConnectionDeps;
  readonly connections: ConnectionRegistry;
  readonly traceLimits: () => TraceLimits;
  /** The default for session factories that supply no slot options. */
  readonly slotOptions: () => SlotOptions;
}

export class ConnectionOpener {
  readonly #deps: OpenerDeps;
  readonly #log: Log;

  constructor(deps: OpenerDeps) {
    this.#deps = deps;
    this.#log = deps.shared.log;
  }

  /**
   * Opens the connection and greets the peer. If the fabric cannot allocate a slot, ends the socket
   * and returns null.
   */
  open(
    socket: Socket,
    sessions: SessionFactory,
    origin: ConnectionOrigin | null = null,
  ): Connection | null {
    return this.#deps.shared.load.charge(loginCause, () => this.#open(socket, sessions, origin));
  }

  #open(
    socket: Socket,
    sessions: SessionFactory,
    origin: ConnectionOrigin | null,
  ): Connection | null {
    const { shared, connections, slotOptions } = this.#deps;
    const slot = this.#openSlot(sessions.slotOptions?.() ?? slotOptions());
    if (slot === null) {
      const from = `${socket.remoteAddress}:${socket.remotePort}`;
      this.#log.error(`${from} - connection rejected: cannot allocate a connection slot`);
      socket.end();
      return null;
    }
    const cid = connections.nextId();
    const connection = new Connection(shared, socket, cid, slot, origin);
    const opened = { connection, session: sessions.open(connection) };
    connections.add(opened);
    const handshake = sessions.handshake?.(connection, opened.session) ?? null;
    connection.begin(opened.session, handshake, this.#traceOf(opened));
    return connection;
  }

  /** Call this after protocol tracing was switched on or off. */
  applyTracing(): void {
    for (const opened of this.#deps.connections.open) {
      opened.connection.trace = this.#traceOf(opened);
    }
  }

  #openSlot(options: SlotOptions): SlotIndex | null {
    try {
      return this.#deps.shared.fabric.openSlot(options);
    } catch (failure) {
      if (failure instanceof ServerError) {
        return null;
      }
      throw failure;
    }
  }

  /**
   * The trace parses only the protocol that the fabric parses, so sessions with their own decoder
   * are not traced.
   */
  #traceOf({ connection, session }: OpenConnection): ProtocolTrace | null {
    const label = (): string => connection.label;
    return this.#log.isTrace && session.decoder === undefined
      ? new ProtocolTrace(this.#log, label, this.#deps.traceLimits)
      : null;
  }
}
