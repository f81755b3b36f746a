// All open connections by id and by slot, whatever is spoken over them; those of clients apart, with a ring of the clients
// that left lately. It keeps and finds; it judges nothing.

import { assert } from "../../base/assert.ts";
import type { SlotIndex } from "../../wasm/fabric.ts";
import type { Client } from "../session/client.ts";
import type { Session } from "../session/session.ts";
import type { Connection } from "./connection.ts";
import type { ClosedConnectionRecord, ConnectionRecord } from "./connection-record.ts";

/** Who wants to know of clients. The record is the connection's last word when it ended. */
export interface ConnectionListener {
  /** It was authenticated and counts in its account. */
  onConnected(record: ConnectionRecord): void;
  /** It was connected, and has ended. */
  onDisconnected(record: ClosedConnectionRecord): void;
  /** It was refused and is about to be closed. */
  onAuthenticationFailed(record: ConnectionRecord, reason: string): void;
  /** It was never connected, and has ended. */
  onRefusedClosed(record: ClosedConnectionRecord): void;
}

/** An open connection with what is spoken over it. */
export interface OpenConnection {
  readonly connection: Connection;
  readonly session: Session;
}

export interface OpenClient extends OpenConnection {
  readonly session: Client;
}

function isClient(opened: OpenConnection): opened is OpenClient {
  return opened.session.kind === "client" || opened.session.kind === "mqtt";
}

export class ConnectionRegistry {
  readonly #open: Set<OpenConnection> = new Set();
  readonly #bySlot: (OpenConnection | undefined)[] = [];
  readonly #clients: Map<number, OpenClient> = new Map();
  readonly #links: Set<OpenConnection> = new Set();
  /** A ring: once full, the oldest stands at #oldest. */
  #closed: ClosedConnectionRecord[] = [];
  #oldest = 0;
  #maxClosedConnections: number;
  #totalClients = 0;
  #lastId = 0;

  constructor(maxClosedConnections: number) {
    this.#maxClosedConnections = maxClosedConnections;
  }

  nextId(): number {
    this.#lastId += 1;
    return this.#lastId;
  }

  add(opened: OpenConnection): void {
    const { cid, slot } = opened.connection;
    assert(this.#bySlot[slot] === undefined, "the slot already has a connection");
    this.#open.add(opened);
    this.#bySlot[slot] = opened;
    if (isClient(opened)) {
      this.#clients.set(cid, opened);
      this.#totalClients += 1;
    } else {
      this.#links.add(opened);
    }
  }

  remove(opened: OpenConnection): void {
    const { cid, slot } = opened.connection;
    this.#open.delete(opened);
    this.#clients.delete(cid);
    this.#links.delete(opened);
    this.#bySlot[slot] = undefined;
  }

  at(slot: SlotIndex): OpenConnection | undefined {
    return this.#bySlot[slot];
  }

  /** Whatever is spoken over it. Those of clients are found at once; of the others there are few. */
  find(cid: number): OpenConnection | undefined {
    const isMeant = ({ connection }: OpenConnection): boolean => connection.cid === cid;
    return this.#clients.get(cid) ?? this.#links.values().find(isMeant);
  }

  /** In the order they came. */
  get open(): Iterable<OpenConnection> {
    return this.#open;
  }

  get openCount(): number {
    return this.#open.size;
  }

  /** Those of other servers, in the order they came. */
  get links(): Iterable<OpenConnection> {
    return this.#links;
  }

  // --- clients

  findClient(cid: number): OpenClient | undefined {
    return this.#clients.get(cid);
  }

  clientAt(slot: SlotIndex): OpenClient | undefined {
    const opened = this.#bySlot[slot];
    return opened !== undefined && isClient(opened) ? opened : undefined;
  }

  /** In the order they came. */
  get clients(): Iterable<OpenClient> {
    return this.#clients.values();
  }

  get clientCount(): number {
    return this.#clients.size;
  }

  /** All that ever were. */
  get totalClients(): number {
    return this.#totalClients;
  }

  keepClosed(record: ClosedConnectionRecord): void {
    if (this.#maxClosedConnections <= 0) {
      return;
    }
    if (this.#closed.length < this.#maxClosedConnections) {
      this.#closed.push(record);
    } else {
      this.#closed[this.#oldest] = record;
      this.#oldest = (this.#oldest + 1) % this.#maxClosedConnections;
    }
  }

  set maxClosedConnections(max: number) {
    const kept = this.closed();
    this.#maxClosedConnections = max;
    this.#closed = max > 0 ? kept.slice(-max) : [];
    this.#oldest = 0;
  }

  /** Oldest first. */
  closed(): ClosedConnectionRecord[] {
    return [...this.#closed.slice(this.#oldest), ...this.#closed.slice(0, this.#oldest)];
  }
}
