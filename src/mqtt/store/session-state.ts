// Holds the persistent sessions of one account, and applies the entries of the session log to them. The result depends only on the
// entries, so all servers that follow the log agree.

import { unreachable } from "../../base/assert.ts";
import { DeliveryQueue, deliveryOf, QueueTotals } from "../message/delivery-queue.ts";
import { hasExpired, type Message } from "../message/message.ts";
import type { Terms } from "../message/subscription.ts";
import { interestOf } from "../message/topics.ts";
import type { Entry, Operation, Will } from "./operations.ts";
import { type Group, StoredInterest } from "./stored-interest.ts";
import {
  dueAtMillis,
  expiresAtMillis,
  keepsOnlyWill,
  type SessionFields,
  type StoredSession,
} from "./stored-session.ts";

/** The most persistent sessions of one account. */
export const maxSessions = 1_000_000;
/** The most operations in one entry. Session numbers are derived from the position of an operation in the log. */
export const maxEntryOperations = 8192;
/** A writer is forgotten after this long without an entry, when it can no longer repeat one. */
const writerRetentionMillis = 7 * 24 * 60 * 60 * 1000;
/** Estimates of the size of a session and of a subscription in a snapshot, without their strings. */
const recordBytes = 64;

/** Receives the effects of an entry. It must not change the state. */
export interface StateListener {
  /** The session has more deliveries, has another owner, or has ended. */
  onChanged(session: StoredSession): void;
  /** A message did not fit into the session's queue, and was dropped. */
  onOverflow(session: StoredSession): void;
  /** The message of the operation at this index was dropped for at least one session. */
  onDropped(entry: Entry, index: number): void;
  onGroup(group: Group, exists: boolean): void;
  /** The server that wrote the entry must publish this will. */
  onWill(will: Will, writer: string, client: string): void;
}

export interface Writer {
  readonly number: number;
  readonly atMillis: number;
}

type Of<Kind> = Extract<Operation, { kind: Kind }>;

/**
 * A server that was cut off may store an entry after the client has moved on. The client has repeated these operations by then, and
 * may have reused the packet identifier. Acknowledgements stay valid, because the numbers of deliveries are never reused.
 */
function isFromFormerOwner({ kind }: Operation, { owner }: StoredSession, entry: Entry): boolean {
  return (
    kind !== "due" && kind !== "finish" && kind !== "received" && owner?.server !== entry.server
  );
}

export class SessionState {
  /** By client id. */
  readonly sessions: Map<string, StoredSession> = new Map();
  /** The last entry of each server. */
  readonly writers: Map<string, Writer> = new Map();
  /** The attached sessions of each server. */
  readonly owned: Map<string, Set<StoredSession>> = new Map();
  /** The detached sessions that have a will or an expiry. */
  readonly timed: Set<StoredSession> = new Set();
  readonly totals: QueueTotals = new QueueTotals();
  readonly interest: StoredInterest = new StoredInterest((group, exists) =>
    this.listener?.onGroup(group, exists),
  );
  /** The number of messages that did not fit into a queue, since this state was loaded. */
  dropped = 0;
  /** Null while the log is being loaded. */
  listener: StateListener | null = null;
  readonly #byNumber: Map<number, StoredSession> = new Map();
  #recordBytes = 0;

  /** An estimate of the size of a snapshot. */
  get bytes(): number {
    return this.totals.bytes + this.#recordBytes;
  }

  apply(entry: Entry, sequence: number): void {
    const known = this.writers.get(entry.server);
    if (known !== undefined && entry.number <= known.number) {
      return;
    }
    if (known === undefined) {
      this.#forgetWritersBefore(entry.atMillis - writerRetentionMillis);
    }
    this.writers.set(entry.server, { number: entry.number, atMillis: entry.atMillis });
    for (const [at, operation] of entry.operations.slice(0, maxEntryOperations).entries()) {
      const { dropped } = this;
      if ("session" in operation) {
        const session = this.#byNumber.get(operation.session);
        if (session !== undefined && !isFromFormerOwner(operation, session, entry)) {
          this.#applyTo(session, operation, entry);
        }
      } else {
        this.#applyGeneral(operation, entry, sequence * maxEntryOperations + at);
      }
      if (this.dropped > dropped) {
        this.listener?.onDropped(entry, at);
      }
    }
  }

  #forgetWritersBefore(millis: number): void {
    for (const [server, { atMillis }] of this.writers) {
      if (atMillis < millis) {
        this.writers.delete(server);
      }
    }
  }

  #applyGeneral(
    operation: Exclude<Operation, { session: number }>,
    entry: Entry,
    position: number,
  ): void {
    switch (operation.kind) {
      case "attach":
        this.#attach(operation, entry, position);
        return;
      case "detach":
        this.#detachOwner(operation, entry);
        return;
      case "abandon":
        for (const session of [...(this.owned.get(operation.server) ?? [])]) {
          this.#detach(session, session.queue.end, entry);
        }
        return;
      case "remove":
        this.#end(this.sessions.get(operation.client), entry);
        return;
      case "publish":
        this.#publish(operation.message, operation.from, operation.served, entry);
        return;
      default:
        unreachable(operation);
    }
  }

  #applyTo(
    session: StoredSession,
    operation: Extract<Operation, { session: number }>,
    entry: Entry,
  ): void {
    switch (operation.kind) {
      case "due":
        this.#applyDue(session, entry);
        return;
      case "subscribe":
        this.subscribe(session, operation);
        return;
      case "unsubscribe":
        this.#unsubscribe(session, operation.filter);
        return;
      case "enqueue":
        this.#enqueue(session, operation.message, operation.terms, entry);
        return;
      case "finish":
        for (const number of operation.numbers) {
          session.queue.finish(number);
        }
        this.listener?.onChanged(session);
        return;
      case "received": {
        const delivery = session.queue.at(operation.number);
        if (delivery !== null) {
          delivery.isReleased = true;
        }
        return;
      }
      case "hold":
        this.hold(session, operation.packetId, operation.message);
        return;
      case "release":
        this.#release(session, operation, entry);
        return;
      default:
        unreachable(operation);
    }
  }

  // --- the life of a session

  /** Adds a session, from an entry or a snapshot. `first` is the number of its first delivery. */
  add(fields: SessionFields, first: number): StoredSession {
    const session: StoredSession = {
      ...fields,
      queue: new DeliveryQueue(this.totals, first),
      subscriptions: new Map(),
      held: null,
    };
    this.sessions.set(session.client, session);
    this.#byNumber.set(session.number, session);
    this.#recordBytes += recordBytes + session.client.length;
    this.#list(session);
    return session;
  }

  #attach(
    { client, connection, cleanStart, expirySeconds, will }: Of<"attach">,
    entry: Entry,
    number: number,
  ): void {
    const owner = { server: entry.server, serverName: entry.serverName, connection };
    const former = this.sessions.get(client);
    if (former !== undefined) {
      this.#applyDue(former, entry);
    }
    const session = this.sessions.get(client);
    if (session !== undefined && !cleanStart) {
      this.#unlist(session);
      if (session.will?.delaySeconds === 0 || session.expirySeconds === 0) {
        this.#publishWill(session, entry);
      }
      const isResumed = !keepsOnlyWill(session);
      const unsent = session.owner === null ? session.unsent : session.queue.end;
      Object.assign(session, { owner, isResumed, expirySeconds, will, unsent });
      this.#list(session);
      this.listener?.onChanged(session);
      return;
    }
    this.#end(session, entry);
    if (this.sessions.size < maxSessions) {
      this.add(
        {
          number,
          client,
          owner,
          isResumed: false,
          expirySeconds,
          detachedAtMillis: 0,
          will,
          unsent: 0,
          dropped: 0,
        },
        0,
      );
    }
  }

  #detachOwner(
    { client, connection, expirySeconds, unsent, keepsWill }: Of<"detach">,
    entry: Entry,
  ): void {
    const session = this.sessions.get(client);
    if (session?.owner?.server === entry.server && session.owner.connection === connection) {
      session.expirySeconds = expirySeconds;
      session.will = keepsWill ? session.will : null;
      this.#detach(session, unsent, entry);
    }
  }

  #detach(session: StoredSession, unsent: number, entry: Entry): void {
    this.#unlist(session);
    session.owner = null;
    session.unsent = Math.max(session.unsent, unsent);
    session.detachedAtMillis = entry.atMillis;
    this.#list(session);
    this.listener?.onChanged(session);
    this.#applyDue(session, entry);
  }

  #applyDue(session: StoredSession, entry: Entry): void {
    if (expiresAtMillis(session) <= entry.atMillis) {
      this.#end(session, entry);
    } else if (dueAtMillis(session) <= entry.atMillis) {
      this.#unlist(session);
      this.#publishWill(session, entry);
      this.#list(session);
    }
  }

  #publishWill(session: StoredSession, entry: Entry): void {
    if (session.will !== null) {
      this.listener?.onWill(session.will, entry.server, session.client);
      session.will = null;
    }
  }

  #end(session: StoredSession | undefined, entry: Entry): void {
    if (session === undefined) {
      return;
    }
    this.#publishWill(session, entry);
    this.#unlist(session);
    session.owner = null;
    session.queue.clear();
    for (const filter of session.subscriptions.keys()) {
      this.#unsubscribe(session, filter);
    }
    for (const message of session.held?.values() ?? []) {
      this.totals.count(message, -1);
    }
    this.sessions.delete(session.client);
    this.#byNumber.delete(session.number);
    this.#recordBytes -= recordBytes + session.client.length;
    this.listener?.onChanged(session);
  }

  #list(session: StoredSession): void {
    if (session.owner !== null) {
      const { server } = session.owner;
      this.owned.set(server, (this.owned.get(server) ?? new Set<StoredSession>()).add(session));
    } else if (Number.isFinite(dueAtMillis(session))) {
      this.timed.add(session);
    }
  }

  #unlist(session: StoredSession): void {
    const server = session.owner?.server ?? "";
    const owned = this.owned.get(server);
    if (owned?.delete(session) && owned.size === 0) {
      this.owned.delete(server);
    }
    this.timed.delete(session);
  }

  // --- subscriptions and messages

  subscribe(
    session: StoredSession,
    { filter, options, id }: Pick<Of<"subscribe">, "filter" | "options" | "id">,
  ): void {
    const interest = interestOf(filter);
    if (interest !== null) {
      const subscription = { ...interest, filter, options, id };
      this.#recordBytes += session.subscriptions.has(filter) ? 0 : recordBytes + filter.length;
      session.subscriptions.set(filter, subscription);
      this.interest.add(session, subscription);
    }
  }

  #unsubscribe(session: StoredSession, filter: string): void {
    if (session.subscriptions.delete(filter)) {
      this.#recordBytes -= recordBytes + filter.length;
      this.interest.remove(session, filter);
    }
  }

  hold(session: StoredSession, packetId: number, message: Message): void {
    session.held ??= new Map();
    if (!session.held.has(packetId)) {
      session.held.set(packetId, message);
      this.totals.count(message, 1);
    }
  }

  #release(
    session: StoredSession,
    { packetId, subject, served }: Of<"release">,
    entry: Entry,
  ): void {
    const message = session.held?.get(packetId);
    if (message !== undefined) {
      session.held?.delete(packetId);
      this.totals.count(message, -1);
      if (subject !== "") {
        this.#publish({ ...message, subject }, session.client, served, entry);
      }
    }
  }

  #publish(message: Message, from: string, served: readonly string[], entry: Entry): void {
    if (message.qos > 0) {
      this.interest.select(message, from, served, (session, terms) =>
        this.#enqueue(session, message, terms, entry),
      );
    }
  }

  #enqueue(session: StoredSession, message: Message, terms: Terms, entry: Entry): void {
    if (session.owner === null) {
      dropExpired(session, entry.atMillis);
    }
    if (session.queue.isFull(session.owner !== null)) {
      session.dropped += 1;
      this.dropped += 1;
      this.listener?.onOverflow(session);
    } else if (terms.qos > 0) {
      session.queue.add(deliveryOf(message, terms));
      this.listener?.onChanged(session);
    }
  }
}

/** Removes expired messages from the front of a queue, except those with QoS 2 that the client may have received. */
function dropExpired({ queue, unsent }: StoredSession, nowMillis: number): void {
  for (let oldest = queue.at(queue.first); oldest !== null; oldest = queue.at(queue.first)) {
    if (!hasExpired(oldest.message, nowMillis) || (oldest.qos === 2 && queue.first < unsent)) {
      return;
    }
    queue.finish(queue.first);
  }
}
