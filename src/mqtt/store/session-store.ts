// Assembles the storage of one account on one server: the session log with its reader, writer and compaction, and the retained
// messages. It also captures QoS 1 and 2 messages for persistent sessions from publishers that do not write to the log themselves.

import { readableText } from "../../base/byte-text.ts";
import type { InternalClient } from "../../broker/internal-client.ts";
import type { PassingMessage } from "../../broker/message.ts";
import { goQuote } from "../../formats/go-quote.ts";
import type { Host } from "../../ports/host.ts";
import type { SlotIndex } from "../../wasm/fabric.ts";
import type { Message } from "../message/message.ts";
import { isCopy, type RowMessages } from "../message/row-messages.ts";
import { patternsOf } from "../message/topics.ts";
import { LogCompaction } from "./log-compaction.ts";
import { LogReader, type LogReaderDeps } from "./log-reader.ts";
import { LogWriter, type LogWriterDeps, type OnStored, type Submission } from "./log-writer.ts";
import type { Entry, Will } from "./operations.ts";
import { RetainedMessages } from "./retained-messages.ts";
import { serveSessionApi } from "./session-api.ts";
import type { SessionState, StateListener } from "./session-state.ts";
import { SessionTimers } from "./session-timers.ts";
import type { Group } from "./stored-interest.ts";
import { dueAtMillis, type StoredSession } from "./stored-session.ts";

/** Acknowledgements wait this long for another operation, since an entry of their own would delay the next publish by a sync. */
const collectionMillis = 5;
const noGroups: readonly string[] = [];

export interface SessionStoreDeps
  extends Pick<Host, "clock" | "timers">,
    Pick<LogReaderDeps, "streams" | "logId" | "onTrouble" | "warn">,
    Pick<LogWriterDeps, "server" | "serverName" | "isShared" | "onRewound"> {
  readonly client: InternalClient;
  readonly rows: RowMessages;
  /** Whether an MQTT client of this account on this server published the row. */
  isFromOwnClient(row: PassingMessage): boolean;
  /** Returns the callback for a write that the connection's current acknowledgement then waits for. */
  awaitWrite(origin: SlotIndex): OnStored | undefined;
  onChanged(session: StoredSession): void;
  /** The state was loaded again, so no connection's session object is valid any more. */
  onReplaced(): void;
  mayRetain(subject: string): boolean;
  isConnectedHere(client: string): boolean;
  onWill(will: Will): void;
  /** This server has appended to the log. */
  onAppended(): void;
}

/** Collects acknowledgements, and submits them as one operation when the next entry is put together. */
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
  readonly #overflowed: Set<StoredSession> = new Set();
  readonly #collectors: Set<Collector> = new Set();
  readonly #wills: { readonly will: Will; readonly client: string }[] = [];
  /** The wills that wait for a write or a read of the log. */
  readonly #awaitedWills: Set<{ readonly will: Will; readonly client: string }> = new Set();
  #api: Disposable | null = null;
  #isCollectionDue = false;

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

  /** Loads the sessions, and detaches those that were attached to this server before it restarted. */
  load(onLoaded: () => void): void {
    const { client, serverName, isShared } = this.#deps;
    this.reader.catchUp(0, () => {
      this.#adoptState();
      for (const [server, sessions] of this.state.owned) {
        if (!isShared || sessions.values().next().value?.owner?.serverName === serverName) {
          this.writer.submit({ operation: { kind: "abandon", server } });
        }
      }
      this.#api = serveSessionApi({ client, reader: this.reader, writer: this.writer });
      onLoaded();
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
  }

  // --- writing

  /** Returns the value for the header that tells other servers not to capture a message. Null binds it to no subject. */
  markOf(subject: string | null): string {
    // The hash makes the mark void if a service passes the headers on under another subject.
    let hash = 0;
    for (let at = 0; at < (subject?.length ?? 0); at++) {
      hash = Math.imul(hash ^ (subject?.charCodeAt(at) ?? 0), 0x01000193);
    }
    return subject === null ? this.#deps.logId : `${this.#deps.logId}.${(hash >>> 0).toString(36)}`;
  }

  /** Queues a message that the caller no longer changes for the matching persistent sessions. Without any, nothing is written. */
  publish(message: Message, from: string, onDone?: OnStored): void {
    this.writer.submit({
      operation: { kind: "publish", message, from, served: this.servedGroups(message.subject) },
      isNeeded: () => this.state.interest.matches(message.subject),
      onDone,
    });
  }

  /** Returns the shared groups in which only clean sessions are connected. They receive the message instead of a queue. */
  servedGroups(subject: string): readonly string[] {
    const groups = this.state.interest.unattendedGroups(subject);
    if (groups.length === 0) {
      return noGroups;
    }
    return groups
      .filter((group) => this.#deps.client.hasListener(group.subject, group.queue))
      .map(({ queue }) => queue);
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

  onOverflow(session: StoredSession): void {
    this.#overflowed.add(session);
  }

  onDropped(entry: Entry, index: number): void {
    this.writer.onDropped(entry, index);
  }

  onWill(will: Will, writer: string, client: string): void {
    if (writer === this.#deps.server) {
      this.#wills.push({ will, client });
    }
  }

  /**
   * If the client is connecting here, the will precedes its CONNACK. Otherwise this server may have been stalled since it wrote the
   * entry, so it reads the log first, and drops the will of a client that has connected again.
   */
  #publishWill(will: Will, client: string): void {
    const { isShared, isConnectedHere, onWill } = this.#deps;
    if (!isShared || isConnectedHere(client)) {
      onWill(will);
    } else {
      const onDone = (): unknown => this.state.sessions.get(client)?.owner || onWill(will);
      this.submitForWill(will, client, { operation: null, onDone });
    }
  }

  /** Submits a step towards publishing a will. If the server stops before the step completes, `flushWills` publishes it. */
  submitForWill(will: Will, client: string, { operation, onDone }: Submission): void {
    const awaited = { will, client };
    this.#awaitedWills.add(awaited);
    this.writer.submit({
      operation,
      onDone: (isStored) => this.#awaitedWills.delete(awaited) && onDone?.(isStored),
    });
  }

  flushWills(): void {
    const { server, onWill } = this.#deps;
    for (const { will, client } of this.#awaitedWills) {
      if ((this.state.sessions.get(client)?.owner?.server ?? server) === server) {
        onWill(will);
      }
    }
    this.#awaitedWills.clear();
  }

  #onApplied(isOwn: boolean): void {
    for (const session of this.#changed) {
      this.#changed.delete(session);
      if (session.owner === null) {
        this.timers.expect(dueAtMillis(session));
      }
      this.#deps.onChanged(session);
    }
    for (const { client } of this.#overflowed) {
      this.#deps.warn(
        `the queue of session ${goQuote(readableText(client))} is full, and further messages for it are dropped`,
      );
    }
    this.#overflowed.clear();
    for (const { will, client } of this.#wills.splice(0)) {
      this.#publishWill(will, client);
    }
    if (isOwn) {
      this.#deps.onAppended();
      this.#compaction.consider();
    }
  }

  // --- capturing

  /** All servers subscribe in one queue group, so one of them receives each message once, however many filters match. */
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
    const { rows, isFromOwnClient, warn } = this.#deps;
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
      warn(
        "the session log is behind, and messages from NATS publishers to persistent sessions are dropped",
      );
    } else {
      this.publish(rows.keep(message), "", onDone);
    }
  }
}
