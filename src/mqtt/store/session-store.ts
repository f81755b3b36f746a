// Assembles the storage of one account on one server: the session log with its reader, writer and
// compaction, and the retained messages. It also captures QoS 1 and 2 messages for persistent
// sessions from publishers that do not write to the log themselves.

import { fnvOfCodeUnits } from "../../base/fnv.ts";
import { bytesAsLatin1 } from "../../base/latin1-text.ts";
import type { InternalClient } from "../../broker/internal-client.ts";
import type { PassingMessage } from "../../broker/message.ts";
import { goQuote } from "../../formats/go-quote.ts";
import type { Host } from "../../ports/host.ts";
import type { SlotIndex } from "../../wasm/fabric-handles.ts";
import type { Message } from "../message/message.ts";
import { isCopy, type RowMessages } from "../message/row-messages.ts";
import { patternsOf } from "../message/topics.ts";
import { LogCompaction } from "./log-compaction.ts";
import { LogReader, type LogReaderDeps } from "./log-reader.ts";
import { LogWriter, type LogWriterDeps, type OnStored, type Submission } from "./log-writer.ts";
import type { Entry, GroupTurns, Will } from "./operations.ts";
import { RetainedMessages, type WillCheck } from "./retained-messages.ts";
import { serveSessionApi } from "./session-api.ts";
import type { SessionState, StateListener } from "./session-state.ts";
import { SessionTimers } from "./session-timers.ts";
import type { Group } from "./stored-interest.ts";
import type { StoredSession } from "./stored-session.ts";

/**
 * Acknowledgements wait this long for another operation, since an entry of their own would delay
 * the next publish by a sync.
 */
const collectionMillis = 5;
const noTurns: GroupTurns = { served: [] };
/** The drops of this interval are logged as one line. */
const dropReportMillis = 5000;

interface AssignedWill {
  readonly will: Will;
  readonly client: string;
  readonly isPending: boolean;
}

export interface SessionStoreDeps
  extends Pick<Host, "clock" | "timers" | "memory">,
    Pick<LogReaderDeps, "streams" | "logId" | "onTrouble" | "warn">,
    Pick<
      LogWriterDeps,
      "server" | "serverName" | "isShared" | "onRewound" | "entryLimits" | "configuredExpiry"
    > {
  readonly client: InternalClient;
  readonly rows: RowMessages;
  /** Whether an MQTT client of this account on this server published the row. */
  isFromOwnClient(row: PassingMessage): boolean;
  /**
   * Returns the callback for a write that the connection's current acknowledgement then waits for.
   */
  awaitWrite(origin: SlotIndex): OnStored | undefined;
  onChanged(session: StoredSession): void;
  /** The state was loaded again, so no connection's session object is valid any more. */
  onReplaced(): void;
  mayRetain(subject: string): boolean;
  isConnectedHere(client: string): boolean;
  /** `onDone` is called when the will has been published and, if it is retained, stored. */
  onWill(will: Will, onDone?: () => void, check?: WillCheck): void;
  /** Returns whether the next message of a shared group goes to a clean member. */
  takeTurn(queue: string, persistentMembers: number): boolean;
  /** Whether the fabric may select a member of the group that ignores a QoS 1 or 2 message. */
  mayIgnoreRows(queue: string): boolean;
  onMembers(queue: string): void;
  onPassed(message: Message, queue: string): void;
  /** This server has dropped a message before it reached the log. */
  onLost(text: string): void;
  /** This server has appended to the log. */
  onAppended(): void;
}

/**
 * Collects acknowledgements, and submits them as one operation when the next entry is put together.
 */
export interface Collector {
  submitCollected(): void;
}

export class SessionStore implements StateListener, Disposable {
  readonly reader: LogReader;
  readonly writer: LogWriter;
  readonly timers: SessionTimers;
  readonly retained: RetainedMessages;
  readonly #deps: SessionStoreDeps;
  readonly #compaction: LogCompaction;
  readonly #captures: Map<Group, readonly Disposable[]> = new Map();
  readonly #changed: Set<StoredSession> = new Set();
  /** The number of dropped messages that have not been logged yet, by client id. */
  readonly #overflowed: Map<string, number> = new Map();
  readonly #passed: { readonly message: Message; readonly queue: string }[] = [];
  readonly #collectors: Set<Collector> = new Set();
  readonly #wills: AssignedWill[] = [];
  /** The clients whose pending wills have been published, but not yet confirmed. */
  readonly #unconfirmed: Set<string> = new Set();
  /** The wills that wait for a write or a read of the log. */
  readonly #awaitedWills: Set<{ readonly will: Will; readonly client: string }> = new Set();
  #api: Disposable | null = null;
  #isCollectionDue = false;
  #isReportDue = false;

  constructor(deps: SessionStoreDeps) {
    const { warn } = deps;
    this.#deps = deps;
    const reader = new LogReader({
      ...deps,
      onReplaced: () => this.#onReplaced(),
      onChunk: () => this.#compaction.postpone(),
    });
    const writer = new LogWriter({
      ...deps,
      reader,
      beforeEntry: () => this.#collect(),
      onApplied: (isOwn) => this.#onApplied(isOwn),
      makeSpace: (onDone) => this.#compaction.makeSpace(onDone),
      onRejected: (description) => warn(`unable to store sessions: ${description}`),
    });
    this.reader = reader;
    this.writer = writer;
    this.#compaction = new LogCompaction({
      ...deps,
      reader,
      onWritten: (sequence) => writer.follow(sequence),
    });
    this.timers = new SessionTimers({ ...deps, reader, writer });
    this.retained = new RetainedMessages({
      ...deps,
      onRejected: (description) => warn(`unable to store retained message: ${description}`),
    });
  }

  get state(): SessionState {
    return this.reader.state;
  }

  /** Loads the sessions, and begins to capture their messages. */
  load(onLoaded: () => void): void {
    const { client } = this.#deps;
    this.reader.catchUp(0, () => {
      this.#adoptState();
      this.#api = serveSessionApi({ client, reader: this.reader, writer: this.writer });
      onLoaded();
    });
  }

  /** The subjects of the wills that `detachFormer` may publish. */
  get formerWillSubjects(): string[] {
    const { owned, pendingWills } = this.state;
    const servers = this.#formerServers;
    const sessions = servers.flatMap((server) => [...(owned.get(server) ?? [])]);
    const pending = [...pendingWills.values()].filter(({ server }) => servers.includes(server));
    return [...sessions, ...pending].flatMap(({ will }) => will?.message.subject ?? []);
  }

  /** Detaches the sessions that were attached to this server before it restarted. */
  detachFormer(): void {
    for (const server of this.#formerServers) {
      this.writer.submit({ operation: { kind: "abandon", server } });
    }
  }

  get #formerServers(): string[] {
    const { server: own, serverName, isShared } = this.#deps;
    return [...this.state.activeServers].filter((server) => {
      const [session] = this.state.owned.get(server) ?? [];
      return server !== own && (!isShared || session?.owner?.serverName === serverName);
    });
  }

  [Symbol.dispose](): void {
    this.#api?.[Symbol.dispose]();
    this.timers[Symbol.dispose]();
    this.#endCaptures();
  }

  #onReplaced(): void {
    if (this.#api !== null) {
      this.#adoptState();
      this.#deps.onReplaced();
    }
  }

  #adoptState(): void {
    this.#endCaptures();
    this.state.listener = this;
    for (const group of this.state.interest.groups) {
      this.onGroup(group, true);
    }
    this.timers.expectAll();
    // A snapshot may include an entry of this server whose effects it has not seen.
    for (const [client, { server, will }] of this.state.pendingWills) {
      if (server === this.#deps.server && !this.#unconfirmed.has(client)) {
        this.onWill(will, server, client, true);
      }
    }
  }

  // --- writing

  /**
   * Returns the value for the header that tells other servers not to capture a message. Null binds
   * it to no subject.
   */
  markOf(subject: string | null): string {
    // The hash makes the mark void if a service passes the headers on under another subject.
    const hash = fnvOfCodeUnits(bytesAsLatin1(subject ?? ""), 0);
    return subject === null ? this.#deps.logId : `${this.#deps.logId}.${hash.toString(36)}`;
  }

  /**
   * Queues a message that the caller no longer changes for the matching persistent sessions.
   * Without any, nothing is written.
   */
  publish(message: Message, from: string, onDone?: OnStored): void {
    const { served, passed } = this.takeTurns(message.subject);
    this.writer.submit({
      operation: { kind: "publish", message, from, served, passed },
      isNeeded: () => this.state.interest.matches(message.subject),
      onDone,
    });
  }

  /**
   * Decides for one message in which shared groups a clean member receives it instead of a queue.
   */
  takeTurns(subject: string): GroupTurns {
    const groups = this.state.interest.sharedGroups(subject);
    if (groups.length === 0) {
      return noTurns;
    }
    const served: string[] = [];
    const passed: string[] = [];
    for (const { subject: pattern, queue, members } of groups) {
      const connected = members.keys().reduce((sum, { owner }) => sum + Number(owner !== null), 0);
      if (
        connected === 0 &&
        this.#deps.client.hasListener(pattern, queue) &&
        !this.#deps.mayIgnoreRows(queue)
      ) {
        served.push(queue);
      } else if (connected > 0 && this.#deps.takeTurn(queue, connected)) {
        passed.push(queue);
      }
    }
    return { served, passed };
  }

  /**
   * Queues a message for one persistent member of a shared group. Returns false if the group has
   * none.
   */
  queueForGroup(message: Message, group: string): boolean {
    if (!this.state.interest.sharedGroups(message.subject).some(({ queue }) => queue === group)) {
      return false;
    }
    const onDone = (isStored: boolean): unknown =>
      isStored ||
      this.#deps.onLost("a message of a shared group could not be queued for another member");
    if (this.writer.isFull) {
      onDone(false);
    } else {
      this.writer.submit({
        operation: { kind: "publish", message, from: "", ...noTurns, group },
        onDone,
      });
    }
    return true;
  }

  collectFrom(collector: Collector): void {
    this.#collectors.add(collector);
    if (!this.#isCollectionDue) {
      this.#isCollectionDue = true;
      this.#deps.streams.after(collectionMillis, () => {
        this.#isCollectionDue = false;
        if (this.#collectors.size > 0) {
          this.writer.wake();
        }
      });
    }
  }

  #collect(): void {
    for (const collector of this.#collectors) {
      collector.submitCollected();
    }
    this.#collectors.clear();
  }

  // --- the effects of entries

  onChanged(session: StoredSession): void {
    this.#changed.add(session);
  }

  onMembers(queue: string): void {
    this.#deps.onMembers(queue);
  }

  onOverflow({ client }: StoredSession): void {
    this.#overflowed.set(client, (this.#overflowed.get(client) ?? 0) + 1);
  }

  #reportDrops(): void {
    this.#isReportDue = this.#overflowed.size > 0;
    if (!this.#isReportDue) {
      return;
    }
    const [client] = this.#overflowed
      .entries()
      .reduce((most, next) => (next[1] > most[1] ? next : most));
    const total = this.#overflowed.values().reduce((sum, one) => sum + one, 0);
    const others = this.#overflowed.size - 1;
    this.#deps.warn(
      `the queue of session ${goQuote(client)} is full${others > 0 ? `, and so are ${others} more` : ""}; dropped messages: ${total}`,
    );
    this.#overflowed.clear();
    this.#deps.streams.after(dropReportMillis, () => this.#reportDrops());
  }

  onPassed(message: Message, queue: string, writer: string): void {
    if (writer === this.#deps.server) {
      this.#passed.push({ message, queue });
    }
  }

  onDropped(entry: Entry, index: number): void {
    this.writer.onDropped(entry, index);
  }

  onWill(will: Will, writer: string, client: string, isPending: boolean): void {
    if (writer === this.#deps.server) {
      this.#wills.push({ will, client, isPending });
    }
  }

  /**
   * If the client is connecting here, the will precedes its CONNACK. Otherwise this server may have
   * been stalled since it wrote the entry, so it reads the log first, and drops the will if the
   * client has connected again or another server has taken it over.
   */
  #publishWill({ will, client, isPending }: AssignedWill): void {
    const { server, isShared, isConnectedHere, onWill } = this.#deps;
    const hasMoved = (): boolean =>
      (this.state.sessions.get(client)?.owner?.server ?? server) !== server;
    const isAssigned = (): boolean => this.state.pendingWills.get(client)?.server === server;
    const onPublished = (): void => {
      if (this.#unconfirmed.delete(client)) {
        this.#confirmWill(client);
      }
    };
    // The client may connect to another server while the retained copy is on its way.
    const renew: WillCheck["renew"] = (onChecked) =>
      this.writer.submit({
        operation: null,
        onDone: () => onChecked(isPending ? isAssigned() : !hasMoved()),
      });
    const publish = (): void => {
      if (isPending) {
        this.#unconfirmed.add(client);
      }
      // A connection that this server has not read of yet began after its last applied entry.
      const knownMillis = this.state.writers.get(server)?.atMillis ?? 0;
      onWill(will, onPublished, isShared ? { knownMillis, renew } : undefined);
    };
    // The local connection may be one that the client has given up, because its CONNACK was late.
    if (!isShared || (isConnectedHere(client) && !hasMoved())) {
      publish();
    } else {
      this.submitForWill(will, client, {
        operation: null,
        onDone: () => {
          if (isPending ? isAssigned() : !this.state.sessions.get(client)?.owner) {
            publish();
          }
        },
      });
    }
  }

  /**
   * No connection has the id 0, so this operation changes nothing else.
   */
  #confirmWill(client: string): void {
    this.writer.submit({
      operation: {
        kind: "detach",
        client,
        connection: 0,
        expirySeconds: 0,
        unsent: 0,
        keepsWill: false,
      },
    });
  }

  /**
   * Submits a step towards publishing a will. If the server stops before the step completes,
   * another server or `flushWills` publishes it.
   */
  submitForWill(will: Will, client: string, { operation, onDone }: Submission): void {
    const awaited = { will, client };
    this.#awaitedWills.add(awaited);
    this.writer.submit({
      operation,
      onDone: (isStored) => this.#awaitedWills.delete(awaited) && onDone?.(isStored),
    });
  }

  /** Whether a will waits for the log, or for its retained copy to be stored. */
  get isPublishingWills(): boolean {
    return this.#awaitedWills.size > 0 || this.#unconfirmed.size > 0;
  }

  /**
   * Publishes the unfinished wills without checking whether their clients have connected to another
   * server.
   */
  flushWills(): void {
    const { server, onWill } = this.#deps;
    this.retained.flushWills();
    for (const { will, client } of this.#awaitedWills) {
      if ((this.state.sessions.get(client)?.owner?.server ?? server) === server) {
        onWill(will);
      }
      this.#unconfirmed.add(client);
    }
    this.#awaitedWills.clear();
    for (const client of this.#unconfirmed) {
      this.#confirmWill(client);
    }
    this.#unconfirmed.clear();
  }

  #onApplied(isOwn: boolean): void {
    for (const session of this.#changed) {
      this.#changed.delete(session);
      if (session.owner === null) {
        this.timers.expect(session);
      }
      this.#deps.onChanged(session);
    }
    if (!this.#isReportDue) {
      this.#reportDrops();
    }
    for (const { message, queue } of this.#passed.splice(0)) {
      this.#deps.onPassed(message, queue);
    }
    for (const assigned of this.#wills.splice(0)) {
      this.#publishWill(assigned);
    }
    if (isOwn) {
      this.#deps.onAppended();
    }
    if (isOwn || this.reader.needsSnapshot) {
      this.#compaction.consider();
    }
  }

  // --- capturing

  /**
   * All servers subscribe in one queue group, so one of them receives each message once, however
   * many filters match.
   */
  onGroup(group: Group, exists: boolean): void {
    const { client, logId } = this.#deps;
    if (exists) {
      this.#captures.set(
        group,
        patternsOf(group.subject).map((pattern) =>
          client.subscribe(pattern, this, `_midge_mqtt_${logId}`),
        ),
      );
      return;
    }
    for (const subscription of this.#captures.get(group) ?? []) {
      subscription[Symbol.dispose]();
    }
    this.#captures.delete(group);
  }

  #endCaptures(): void {
    for (const group of this.#captures.keys()) {
      this.onGroup(group, false);
    }
  }

  deliver(row: PassingMessage): void {
    const { rows, isFromOwnClient, onLost } = this.#deps;
    if (row.headerLength === 0 || isFromOwnClient(row) || isCopy(row)) {
      return;
    }
    const message = rows.read(row);
    if (
      message.qos === 0 ||
      message.log === this.markOf(null) ||
      message.log === this.markOf(message.subject)
    ) {
      return;
    }
    const onDone = this.#deps.awaitWrite(row.origin);
    if (this.writer.isFull) {
      onDone?.(false);
      onLost(
        "the session log is behind, and messages from NATS publishers to persistent sessions are dropped",
      );
    } else {
      this.publish(rows.keep(message), "", onDone);
    }
  }
}
