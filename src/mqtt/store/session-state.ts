// Keeps the persistent sessions of one account, and applies the entries of the session log to them.
// The result depends only on the entries, so all servers that follow the log agree.

import { unreachable } from "../../base/assert.ts";
import { utf8Length } from "../../base/text.ts";
import {
  type Delivery,
  DeliveryQueue,
  defaultQueueLimits,
  deliveryOf,
  QueueTotals,
} from "../message/delivery-queue.ts";
import { hasExpired, type Message } from "../message/message.ts";
import { type Terms, termsOf } from "../message/subscription.ts";
import { type Interest, interestOf } from "../message/topics.ts";
import {
  type Entry,
  type GroupTurns,
  type Operation,
  unsetExpiry,
  type Will,
} from "./operations.ts";
import { QueueSpace } from "./queue-space.ts";
import { type Group, StoredInterest } from "./stored-interest.ts";
import {
  dueAtMillis,
  expiresAtMillis,
  keepsOnlyWill,
  type SessionFields,
  type StoredSession,
} from "./stored-session.ts";
import { TextRecovery } from "./text-recovery.ts";

/** The most persistent sessions of one account. */
export const maxSessions = 1_000_000;
/**
 * The most operations in one entry. Session numbers are derived from the position of an operation
 * in the log.
 */
export const maxEntryOperations = 8192;
/** A writer is forgotten after this long without an entry, when it can no longer repeat one. */
const writerRetentionMillis = 7 * 24 * 60 * 60 * 1000;
/**
 * Estimates of the size of a session and of a subscription in a snapshot, without their strings.
 */
const recordBytes = 64;

/** Receives the effects of an entry. It must not change the state. */
export interface StateListener {
  /** The session has more deliveries, has another owner, or has ended. */
  onChanged(session: StoredSession): void;
  /** A message did not fit into the session's queue, or was evicted from it. */
  onOverflow(session: StoredSession): void;
  /** The message of the operation at this index was dropped for at least one session. */
  onDropped(entry: Entry, index: number): void;
  onGroup(group: Group, exists: boolean): void;
  /** A persistent member of this shared group has joined, left, connected or disconnected. */
  onMembers(queue: string): void;
  /**
   * The server that wrote the entry must publish this will and, if it `isPending`, confirm that.
   */
  onWill(will: Will, writer: string, client: string, isPending: boolean): void;
  /** The server that wrote the entry must pass this message to a member of the shared group. */
  onPassed(message: Message, queue: string, writer: string): void;
}

/**
 * A will that a server has to publish. If that server stops before it confirms the will, another
 * one takes over.
 */
export interface PendingWill {
  readonly server: string;
  readonly will: Will;
}

export interface Writer {
  readonly number: number;
  readonly atMillis: number;
}

type Of<Kind> = Extract<Operation, { kind: Kind }>;

/**
 * A server that was cut off may store an entry after the client has moved on. The client has
 * repeated these operations by then, and may have reused the packet identifier. Acknowledgements
 * stay valid, because the numbers of deliveries are never reused.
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
  /** The detached sessions to which the default expiry applies. */
  readonly withDefaultExpiry: Set<StoredSession> = new Set();
  /** By client id. */
  readonly pendingWills: Map<string, PendingWill> = new Map();
  readonly totals: QueueTotals = new QueueTotals();
  readonly interest: StoredInterest = new StoredInterest((group, exists) =>
    this.listener?.onGroup(group, exists),
  );
  readonly recovery: TextRecovery = new TextRecovery(this.interest);
  /**
   * The number of messages that did not fit into a queue or were evicted, since this state was
   * loaded.
   */
  dropped = 0;
  /** The number of invalid operations and snapshot records that have not been logged yet. */
  skipped = 0;
  /** Null while the log is being loaded. */
  listener: StateListener | null = null;
  readonly #byNumber: Map<number, StoredSession> = new Map();
  readonly #space: QueueSpace = new QueueSpace(this.totals, (session) => this.#drop(session));
  #recordBytes = 0;
  /** The message of the current operation did not fit into a queue. */
  #isRefused = false;
  /** The wills of the current operation stay pending until they are confirmed. */
  #keepsWills = false;

  /** The servers whose failure requires an `abandon` operation. */
  get activeServers(): ReadonlySet<string> {
    const servers = new Set(this.owned.keys());
    for (const { server } of this.pendingWills.values()) {
      servers.add(server);
    }
    return servers;
  }

  /**
   * Whether a new connection with this client id changes the state, even if it stores nothing
   * itself.
   */
  knows(client: string): boolean {
    return this.sessions.has(client) || this.pendingWills.has(client);
  }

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
    this.#space.beginEntry();
    this.skipped += Math.max(0, entry.operations.length - maxEntryOperations);
    let at = 0;
    for (const operation of entry.operations.slice(0, maxEntryOperations)) {
      this.#isRefused = false;
      // Another server must not repeat a will after the client has connected again.
      this.#keepsWills =
        entry.limits !== undefined && operation.kind !== "attach" && operation.kind !== "remove";
      if ("session" in operation) {
        const session = this.#byNumber.get(operation.session);
        if (session !== undefined && !isFromFormerOwner(operation, session, entry)) {
          this.#applyTo(session, operation, entry);
        }
      } else {
        this.#applyGeneral(operation, entry, sequence * maxEntryOperations + at);
      }
      if (this.#isRefused) {
        this.listener?.onDropped(entry, at);
      }
      at += 1;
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
        this.pendingWills.delete(operation.client);
        this.#attach(operation, entry, position);
        return;
      case "detach":
        this.#detachOwner(operation, entry);
        return;
      case "abandon":
        this.#abandon(operation.server, entry);
        return;
      case "remove":
        this.pendingWills.delete(operation.client);
        this.#end(this.sessions.get(operation.client), entry);
        return;
      case "publish":
        if (entry.hasExactText) {
          this.#applyPublish(operation, entry);
        } else {
          this.recovery.publish(operation, entry.server, (one) => this.#applyPublish(one, entry));
        }
        return;
      default:
        unreachable(operation);
    }
  }

  #applyPublish(operation: Of<"publish">, entry: Entry): void {
    if (operation.group === undefined) {
      this.#publish(operation.message, operation.from, operation, entry);
    } else {
      this.#enqueueForGroup(operation.message, operation.group, entry);
    }
  }

  #deliveryNumber(session: StoredSession, number: number, entry: Entry): number {
    return entry.hasExactText
      ? number
      : this.recovery.deliveryNumber(session, number, entry.server);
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
        this.#beginMessage(entry);
        this.#enqueue(session, operation.message, operation.terms, entry);
        return;
      case "finish":
        for (const number of operation.numbers) {
          session.queue.finish(this.#deliveryNumber(session, number, entry));
        }
        this.listener?.onChanged(session);
        return;
      case "received": {
        const delivery = session.queue.at(this.#deliveryNumber(session, operation.number, entry));
        if (delivery !== null) {
          delivery.isReleased = true;
        }
        return;
      }
      case "hold":
        this.addUnreleased(session, operation.packetId, operation.message);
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
      unreleased: null,
    };
    this.sessions.set(session.client, session);
    this.#byNumber.set(session.number, session);
    this.#recordBytes += recordBytes + utf8Length(session.client);
    this.#list(session);
    return session;
  }

  #attach(
    { client, connection, cleanStart, expirySeconds, will, user, login }: Of<"attach">,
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
      Object.assign(session, { owner, isResumed, expirySeconds, will, unsent, user, login });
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
          user,
          login,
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
    if (!keepsWill && this.pendingWills.get(client)?.server === entry.server) {
      this.pendingWills.delete(client);
    }
    if (session?.owner?.server === entry.server && session.owner.connection === connection) {
      session.expirySeconds = expirySeconds;
      session.will = keepsWill ? session.will : null;
      this.#detach(session, unsent, entry);
    }
  }

  #abandon(server: string, entry: Entry): void {
    for (const [client, pending] of [...this.pendingWills]) {
      if (pending.server === server) {
        this.pendingWills.delete(client);
        this.#assignWill(pending.will, client, entry);
      }
    }
    // The order decides which members get the messages of the sessions that end.
    const owned = [...(this.owned.get(server) ?? [])];
    for (const session of owned.sort((one, other) => one.number - other.number)) {
      this.#detach(session, session.queue.end, entry);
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
    if (expiresAtMillis(session, entry.defaultExpirySeconds) <= entry.atMillis) {
      this.#end(session, entry);
    } else if (dueAtMillis(session) <= entry.atMillis) {
      this.#unlist(session);
      this.#publishWill(session, entry);
      this.#list(session);
    }
  }

  #publishWill(session: StoredSession, entry: Entry): void {
    if (session.will !== null) {
      this.#assignWill(session.will, session.client, entry);
      session.will = null;
    }
  }

  #assignWill(will: Will, client: string, { server }: Entry): void {
    if (this.#keepsWills) {
      this.pendingWills.set(client, { server, will });
    }
    this.listener?.onWill(will, server, client, this.#keepsWills);
  }

  #end(session: StoredSession | undefined, entry: Entry): void {
    if (session === undefined) {
      return;
    }
    this.#publishWill(session, entry);
    this.#unlist(session);
    const left = session.queue.transferable(
      session.owner === null ? session.unsent : session.queue.end,
    );
    session.owner = null;
    session.queue.clear();
    this.#space.onEnded(session);
    for (const filter of session.subscriptions.keys()) {
      this.#unsubscribe(session, filter);
    }
    for (const message of session.unreleased?.values() ?? []) {
      this.totals.count(message, -1);
    }
    this.sessions.delete(session.client);
    this.#byNumber.delete(session.number);
    this.#recordBytes -= recordBytes + utf8Length(session.client);
    this.listener?.onChanged(session);
    for (const { message, queue } of left) {
      this.#handOver(message, queue, entry);
    }
  }

  /**
   * A connected persistent member takes the message within the entry. Otherwise the writer looks
   * for a clean member first.
   */
  #handOver(message: Message, queue: string, entry: Entry): void {
    const [member] = this.interest.nextMember(message.subject, queue) ?? [];
    if (entry.limits !== undefined && member?.owner) {
      this.#enqueueForGroup(message, queue, entry);
    } else {
      this.listener?.onPassed(message, queue, entry.server);
    }
  }

  #onMember({ queue }: Interest): void {
    if (queue !== "") {
      this.listener?.onMembers(queue);
    }
  }

  #list(session: StoredSession): void {
    for (const subscription of session.subscriptions.values()) {
      this.#onMember(subscription);
    }
    if (session.owner !== null) {
      const { server } = session.owner;
      this.owned.set(server, (this.owned.get(server) ?? new Set<StoredSession>()).add(session));
      return;
    }
    if (Number.isFinite(dueAtMillis(session))) {
      this.timed.add(session);
    }
    if (session.expirySeconds === unsetExpiry) {
      this.withDefaultExpiry.add(session);
    }
  }

  #unlist(session: StoredSession): void {
    const server = session.owner?.server ?? "";
    const owned = this.owned.get(server);
    if (owned?.delete(session) && owned.size === 0) {
      this.owned.delete(server);
    }
    this.timed.delete(session);
    this.withDefaultExpiry.delete(session);
  }

  // --- subscriptions and messages

  subscribe(
    session: StoredSession,
    { filter, options, id }: Pick<Of<"subscribe">, "filter" | "options" | "id">,
  ): void {
    const interest = interestOf(filter);
    if (interest !== null) {
      const subscription = { ...interest, filter, options, id };
      this.#recordBytes += session.subscriptions.has(filter) ? 0 : recordBytes + utf8Length(filter);
      session.subscriptions.set(filter, subscription);
      this.interest.add(session, subscription);
      this.#onMember(subscription);
    } else {
      this.skipped += 1;
    }
  }

  #unsubscribe(session: StoredSession, filter: string): void {
    const subscription = session.subscriptions.get(filter);
    if (subscription !== undefined) {
      session.subscriptions.delete(filter);
      this.#recordBytes -= recordBytes + utf8Length(filter);
      this.interest.remove(session, filter);
      this.#onMember(subscription);
    }
  }

  addUnreleased(session: StoredSession, packetId: number, message: Message): void {
    session.unreleased ??= new Map();
    if (!session.unreleased.has(packetId)) {
      session.unreleased.set(packetId, message);
      this.totals.count(message, 1);
    }
  }

  #release(session: StoredSession, operation: Of<"release">, entry: Entry): void {
    const { packetId, subject } = operation;
    const message = session.unreleased?.get(packetId);
    if (message !== undefined) {
      session.unreleased?.delete(packetId);
      this.totals.count(message, -1);
      if (subject !== "") {
        this.#publish({ ...message, subject }, session.client, operation, entry);
      }
    }
  }

  #publish(message: Message, from: string, turns: GroupTurns, entry: Entry): void {
    if (message.qos === 0) {
      return;
    }
    const valid = entry.limits === undefined ? { served: turns.served } : turns;
    this.#beginMessage(entry);
    this.interest.select(message, from, valid, (session, terms) =>
      this.#enqueue(session, message, terms, entry),
    );
    for (const queue of valid.passed ?? []) {
      this.listener?.onPassed(message, queue, entry.server);
    }
  }

  #enqueueForGroup(message: Message, queue: string, entry: Entry): void {
    const member = this.interest.nextMember(message.subject, queue);
    if (member !== null) {
      this.#beginMessage(entry);
      this.#enqueue(member[0], message, termsOf(message, member[1]), entry);
    }
  }

  #beginMessage({ limits }: Entry): void {
    if (limits !== undefined) {
      this.#space.beginMessage(limits);
    }
  }

  #enqueue(session: StoredSession, message: Message, terms: Terms, entry: Entry): void {
    if (session.owner === null) {
      dropExpired(session, entry.atMillis);
    }
    const isFull =
      entry.limits === undefined
        ? session.queue.isFull(defaultQueueLimits, session.owner !== null)
        : this.#space.isFull(session);
    if (isFull) {
      this.#isRefused = true;
      this.#drop(session);
    } else if (terms.qos > 0) {
      this.append(session, deliveryOf(message, terms));
      this.listener?.onChanged(session);
    }
  }

  /** Adds a delivery, from an entry or a snapshot, whatever the limits. */
  append(session: StoredSession, delivery: Delivery | null): void {
    session.queue.add(delivery);
    this.#space.onGrown(session);
  }

  #drop(session: StoredSession): void {
    session.dropped += 1;
    this.dropped += 1;
    this.listener?.onOverflow(session);
  }
}

/**
 * Removes expired messages from the front of a queue, except those with QoS 2 that the client may
 * have received.
 */
function dropExpired({ queue, unsent }: StoredSession, nowMillis: number): void {
  for (let oldest = queue.at(queue.first); oldest !== null; oldest = queue.at(queue.first)) {
    if (!hasExpired(oldest.message, nowMillis) || (oldest.qos === 2 && queue.first < unsent)) {
      return;
    }
    queue.finish(queue.first);
  }
}
