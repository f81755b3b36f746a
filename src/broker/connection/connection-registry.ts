// Indexes all open connections by ID and by slot, keeping clients separate from links, and keeps a
// ring buffer of recently closed connections.

import type { AuthRefusal } from "../../auth/auth-result.ts";
import { assert } from "../../base/assert.ts";
import type { SlotIndex } from "../../wasm/fabric-handles.ts";
import type { Client } from "../session/client.ts";
import type { Session } from "../session/session.ts";
import type { Connection } from "./connection.ts";
import type { ClosedConnectionRecord, ConnectionRecord } from "./connection-record.ts";

/** Receives client connection events. After a close, the record is the connection's final state. */
export interface ConnectionListener {
  /** The client was authenticated and joined its account. */
  onConnected(record: ConnectionRecord): void;
  /** A client that was reported as connected has closed. */
  onDisconnected(record: ClosedConnectionRecord): void;
  /** The client was rejected and is about to be closed. */
  onAuthenticationFailed(record: ConnectionRecord, reason: string, refusal?: AuthRefusal): void;
  /** A client that was never reported as connected has closed. */
  onRefusedClosed(record: ClosedConnectionRecord): void;
}

/** An open connection and its session. */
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
  /** By account name. An account without clients has no entry. */
  readonly #byAccount: Map<string, Set<OpenClient>> = new Map();
  /** The clients that remain only until a rate limit has admitted their backlog. */
  readonly #disconnected: Set<number> = new Set();
  readonly #links: Set<OpenConnection> = new Set();
  /** A ring buffer. Once it is full, the oldest record is at index `#oldest`. */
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
      this.#addToAccount(opened);
      this.#totalClients += 1;
    } else {
      this.#links.add(opened);
    }
  }

  remove(opened: OpenConnection): void {
    const { cid, slot } = opened.connection;
    this.#open.delete(opened);
    this.#clients.delete(cid);
    if (isClient(opened)) {
      this.#removeFromAccount(opened, opened.session.account.name);
    }
    this.#disconnected.delete(cid);
    this.#links.delete(opened);
    this.#bySlot[slot] = undefined;
  }

  at(slot: SlotIndex): OpenConnection | undefined {
    return this.#bySlot[slot];
  }

  /**
   * Finds a connection of any kind. Clients are looked up by ID; links are few, so they are
   * scanned.
   */
  find(cid: number): OpenConnection | undefined {
    const isMeant = ({ connection }: OpenConnection): boolean => connection.cid === cid;
    return this.#clients.get(cid) ?? this.#links.values().find(isMeant);
  }

  /** Oldest first. */
  get open(): ReadonlySet<OpenConnection> {
    return this.#open;
  }

  /** The connections to other servers, oldest first. */
  get links(): Iterable<OpenConnection> {
    return this.#links;
  }

  get hasLinks(): boolean {
    return this.#links.size > 0;
  }

  /**
   * `Link.backlogMillis` of the slot, or 0 if it is no link or has had no input since that time.
   */
  backlogMillisAt(slot: SlotIndex | "longest", sinceMillis = 0): number {
    if (slot === "longest") {
      return this.#links
        .values()
        .reduce(
          (max, { connection }) =>
            Math.max(max, this.backlogMillisAt(connection.slot, sinceMillis)),
          0,
        );
    }
    const entry = this.#bySlot[slot];
    const session =
      entry && entry.connection.lastInMillis >= sinceMillis ? entry.session : undefined;
    return session !== undefined && "backlogMillis" in session ? session.backlogMillis : 0;
  }

  // --- clients

  findClient(cid: number): OpenClient | undefined {
    return this.#clients.get(cid);
  }

  clientAt(slot: SlotIndex): OpenClient | undefined {
    const opened = this.#bySlot[slot];
    return opened !== undefined && isClient(opened) ? opened : undefined;
  }

  /** Oldest first. */
  get clients(): Iterable<OpenClient> {
    return this.#clients.values();
  }

  /**
   * The clients that the account has when the iteration begins, in the order in which they joined
   * it. May be iterated over several turns, and skips the clients that have left meanwhile.
   */
  *clientsIn(account: string): Iterable<OpenClient> {
    const clients = this.#byAccount.get(account);
    for (const opened of [...(clients ?? [])]) {
      if (clients?.has(opened)) {
        yield opened;
      }
    }
  }

  /** Must be called directly after a client's session has changed its account. */
  onAccountChanged(cid: number, formerAccount: string): void {
    const opened = this.#clients.get(cid);
    if (opened !== undefined && opened.session.account.name !== formerAccount) {
      this.#removeFromAccount(opened, formerAccount);
      this.#addToAccount(opened);
    }
  }

  #addToAccount(opened: OpenClient): void {
    this.#byAccount.getOrInsertComputed(opened.session.account.name, () => new Set()).add(opened);
  }

  #removeFromAccount(opened: OpenClient, account: string): void {
    const clients = this.#byAccount.get(account);
    if (clients?.delete(opened) && clients.size === 0) {
      this.#byAccount.delete(account);
    }
  }

  setDisconnected(cid: number): void {
    this.#disconnected.add(cid);
  }

  /** The clients that count against connection limits, oldest first. */
  connectedClients(): OpenClient[] {
    return [...this.clients].filter(({ connection }) => !this.#disconnected.has(connection.cid));
  }

  /** The number of `connectedClients`. */
  get clientCount(): number {
    return this.#clients.size - this.#disconnected.size;
  }

  /** The number of client connections since startup. */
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
