// Makes connections of sockets, accepted or dialled, for sessions of every kind: each gets a slot in the fabric, a session
// and a place among the others. What it speaks, who brings the factory knows.

import { ServerError } from "../../base/server-error.ts";
import type { Log } from "../../ports/log.ts";
import type { Socket, SocketHandlers } from "../../ports/network.ts";
import type { SlotIndex, SlotOptions } from "../../wasm/fabric.ts";
import { ProtocolTrace, type TraceLimits } from "../session/protocol-trace.ts";
import type { SessionFactory } from "../session/session.ts";
import { Connection } from "./connection.ts";
import type { ConnectionDeps } from "./connection-deps.ts";
import type { ConnectionOrigin } from "./connection-origin.ts";
import type { ConnectionRegistry, OpenConnection } from "./connection-registry.ts";

/** For a socket that got no connection. */
export const ignoringHandlers: SocketHandlers = {
  data: (): void => undefined,
  drain: (): void => undefined,
  close: (): void => undefined,
};

export interface OpenerDeps {
  /** What each connection is given. */
  readonly shared: ConnectionDeps;
  readonly connections: ConnectionRegistry;
  readonly traceLimits: () => TraceLimits;
  /** For sessions that do not say what their slots may do. */
  readonly slotOptions: () => SlotOptions;
}

export class ConnectionOpener {
  readonly #deps: OpenerDeps;
  readonly #log: Log;

  constructor(deps: OpenerDeps) {
    this.#deps = deps;
    this.#log = deps.shared.log;
  }

  /** Greets the peer. Null when the fabric has no room: the socket is ended. */
  open(
    socket: Socket,
    sessions: SessionFactory,
    cameBy: ConnectionOrigin | null = null,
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
    const connection = new Connection(shared, socket, cid, slot, cameBy);
    const opened = { connection, session: sessions.open(connection) };
    connections.add(opened);
    const handshake = sessions.handshake?.(connection, opened.session) ?? null;
    connection.begin(opened.session, handshake, this.#traceOf(opened));
    return connection;
  }

  /** Tracing was switched on or off. */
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

  /** It reads the lines that the fabric reads; what has another decoder it would not understand. */
  #traceOf({ connection, session }: OpenConnection): ProtocolTrace | null {
    const label = (): string => connection.label;
    return this.#log.isTrace && session.decoder === undefined
      ? new ProtocolTrace(this.#log, label, this.#deps.traceLimits)
      : null;
  }
}
