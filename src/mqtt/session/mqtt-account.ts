// Keeps the MQTT state of one account on this server: its connected clients, and its storage, which
// is opened on first use.

import type { Account } from "../../accounts/account.ts";
import { utf8Bytes } from "../../base/text.ts";
import type { InputProgress } from "../../broker/connection/input-progress.ts";
import type { InternalClient } from "../../broker/internal-client.ts";
import { LogThrottle } from "../../broker/log-throttle.ts";
import { goQuote } from "../../formats/go-quote.ts";
import { productVersion } from "../../protocol/version.ts";
import { QueueTotals } from "../message/delivery-queue.ts";
import { arrivedMessage, headerBlockOf, keptMessage, type Message } from "../message/message.ts";
import { withDeathTime } from "../message/sparkplug.ts";
import { type ReasonCode, reasonCode } from "../packet/codes.ts";
import { InheritedSessions } from "../store/inherited-sessions.ts";
import type { Will } from "../store/operations.ts";
import { type Notice, PeerNotices } from "../store/peer-notices.ts";
import type { RetainedMessages, WillCheck } from "../store/retained-messages.ts";
import { SessionStore } from "../store/session-store.ts";
import { tickMillis } from "../store/session-timers.ts";
import type { StoredSession } from "../store/stored-session.ts";
import { retryMillis, StreamClient } from "../store/stream-client.ts";
import type { OrderedLogin } from "./login-order.ts";
import {
  apiPrefixOf,
  apiTimeoutMillis,
  configuredExpiry,
  type MqttDeps,
  queueLimitsOf,
  uniqueId,
} from "./mqtt-deps.ts";
import { NatsServerPeers } from "./nats-server-peers.ts";
import type { SessionOwner } from "./session-ownership.ts";
import { SharedGroups } from "./shared-groups.ts";
import type { StreamAcks } from "./stream-acks.ts";
import { StreamLookup } from "./stream-lookup.ts";
import { Takeovers } from "./takeovers.ts";

/** The most retained messages from NATS publishers that wait for the streams to be opened. */
export const maxEarlyRetained = 1024;
/**
 * A client id is rejected when it has displaced its own connection this many times, each within
 * `flapMillis`.
 */
export const maxQuickTakeovers = 10;
const flapMillis = 1000;
/** The topics below $SYS/broker/ are computed no more often than this. */
const statsMillis = 1000;

/** A connection that has sent CONNECT. */
export interface ConnectedClient extends SessionOwner {
  readonly clientId: string;
  readonly session: OrderedLogin;
  readonly connectedAtMillis: number;
  /**
   * How many connections with this client id were displaced in quick succession before this one.
   */
  takeovers: number;
  /** Null for a clean session, and until the session has been attached. */
  readonly stored: StoredSession | null;
  /** The session log has, or will have, a session for this connection. */
  readonly usesLog: boolean;
  /** The client has closed its connection, which remains for its input. */
  readonly hasLeft: boolean;
  /** Rises with the time at which the connection was accepted. */
  readonly connectionId: number;
  /** Observes the input that the client has sent so far. */
  watchInput(): InputProgress;
  /** Publishes the messages of a client that has left, without giving it the session. */
  publishWithoutSession(): void;
  /** Disconnects the client and returns true if its client id belongs to another user. */
  rejectIfForeign(connected?: SessionOwner): boolean;
  /** The client has disconnected, and remains only until a rate limit has admitted its backlog. */
  readonly isDisconnected: boolean;
  /** Called when the storage has been opened, or cannot be. */
  onOpened(isAvailable: boolean): void;
  onStoredChange(): void;
  /**
   * The client has connected to another server, and the session log does not know this connection.
   */
  onMoved(): void;
  end(code: ReasonCode): void;
}

/** A new connection waits this long if the one that it replaces is on another server. */
const remoteTakeoverDelayMillis = 100;

export class MqttAccount implements Disposable {
  /** The identity of this object in the session log. */
  readonly server: string;
  /** By client id. */
  readonly clients: Map<string, ConnectedClient> = new Map();
  /** The queues of clean sessions. */
  readonly totals: QueueTotals = new QueueTotals();
  /** Null until it has been loaded, and in an account without JetStream. */
  store: SessionStore | null = null;
  /** Is set when the session log has been read, which is before `store` is. */
  retained: RetainedMessages | undefined;
  /** The session log has been read, or has turned out to be unavailable for a lasting reason. */
  isSettled = false;
  isClosing = false;
  /**
   * The server is closing, and no other server will take over the wills that remain in the session
   * log.
   */
  flushesWills = false;
  /** Null on a server without links. */
  readonly natsServers: NatsServerPeers | null;
  readonly streamAcks: StreamAcks;
  readonly groups: SharedGroups;
  readonly #deps: MqttDeps;
  readonly #account: Account;
  readonly #client: InternalClient;
  readonly #streams: StreamClient;
  readonly #lookup: StreamLookup;
  readonly #throttle: LogThrottle;
  readonly #owned: DisposableStack = new DisposableStack();
  readonly #onReset: () => void;
  readonly #waiting: Set<ConnectedClient> = new Set();
  readonly #takeovers: Takeovers<ConnectedClient>;
  readonly #earlyRetained: Message[] = [];
  #notices: PeerNotices | null = null;
  /** The number of messages that this server has dropped outside the session log. */
  #lost = 0;
  #stats: { readonly atMillis: number; readonly messages: readonly Message[] } | null = null;

  /**
   * `onReset` is called when the streams were deleted or replaced. The caller then disposes of this
   * object.
   */
  constructor(deps: MqttDeps, account: Account, streamAcks: StreamAcks, onReset: () => void) {
    const { timers, clock, broker } = deps;
    this.#deps = deps;
    this.#account = account;
    this.#onReset = onReset;
    this.streamAcks = streamAcks;
    this.server = uniqueId(deps);
    this.#client = broker.internalClient(account);
    this.natsServers = deps.isLinked ? new NatsServerPeers(this.#client, clock) : null;
    this.#throttle = new LogThrottle(clock);
    const streamDeps = {
      client: this.#client,
      clock,
      timers,
      id: this.server,
      timeoutMillis: apiTimeoutMillis(deps),
    };
    this.#streams = this.#owned.use(
      new StreamClient({ ...streamDeps, apiPrefix: apiPrefixOf(deps, account) }),
    );
    this.#lookup = new StreamLookup(deps, this.#streams, {
      lacksJetStream: () => deps.lacksJetStream(account),
      onOpened: (logId) => this.#load(logId),
      onDisabled: () => this.#onWithoutJetStream(),
      onFailed: (reason, isTemporary) => this.#onOpenFailed(reason, isTemporary),
      onReplaced: () => this.#reset(),
    });
    this.#takeovers = new Takeovers({
      clock,
      timers: this.#streams,
      connectedClient: (clientId) => this.clients.get(clientId),
      maxDelayMillis: () => apiTimeoutMillis(deps),
      onTurn: (client: ConnectedClient) => this.#register(client),
    });
    this.groups = this.#owned.use(
      new SharedGroups({
        timers,
        client: this.#client,
        streams: this.#streams,
        server: this.server,
        totals: this.totals,
        limits: () => queueLimitsOf(deps),
        store: () => this.store,
        onDropped: (queue) =>
          this.onLost(
            `no member of shared group ${goQuote(queue)} can take a message, so it is dropped`,
          ),
      }),
    );
  }

  /**
   * Disconnects the clients, and sends what remains to be stored if `isStoring`. This server can no
   * longer find out whether a client has reconnected elsewhere, so it leaves unfinished wills to
   * the other servers that follow the log, as a failed server does.
   */
  close(code: ReasonCode, isStoring: boolean): void {
    this.isClosing = true;
    this.flushesWills = !(isStoring && this.#notices?.leave());
    for (const client of [...this.#takeovers.clients, ...this.clients.values()]) {
      client.end(code);
    }
    if (this.flushesWills) {
      this.store?.flushWills();
    }
    this.groups.flush();
    if (isStoring) {
      this.#deps.broker.router.route();
      this.store?.writer.flush();
    }
    this[Symbol.dispose]();
  }

  [Symbol.dispose](): void {
    this.#notices?.[Symbol.dispose]();
    this.#owned.dispose();
  }

  get dropped(): number {
    return (this.store?.state.dropped ?? 0) + this.#lost;
  }

  /** Counts and logs a message that this server has dropped. */
  onLost(text: string): void {
    this.#lost += 1;
    this.warn(text);
  }

  // --- clients

  /** Registers a client in place of any other with its id, and calls its `onOpened`. */
  add(client: ConnectedClient): void {
    this.#takeovers.add(client);
  }

  #register(client: ConnectedClient): void {
    const former = this.clients.get(client.clientId);
    client.session.endLogin();
    if (client.rejectIfForeign(former)) {
      return;
    }
    // The device's next connection has not waited, because it has another user or ran out of time.
    if (client.hasLeft && former !== undefined && former.connectionId > client.connectionId) {
      client.publishWithoutSession();
      return;
    }
    if (
      former?.isDisconnected === false &&
      client.connectedAtMillis - former.connectedAtMillis < flapMillis
    ) {
      client.takeovers = former.takeovers + 1;
    }
    if (client.takeovers > maxQuickTakeovers) {
      const id = goQuote(client.clientId);
      this.warn(`client ID ${id} keeps replacing its own connection`);
      client.end(reasonCode.connectionRateExceeded);
      return;
    }
    former?.end(reasonCode.sessionTakenOver);
    this.clients.set(client.clientId, client);
    this.#waiting.add(client);
    if (this.store === null) {
      this.open();
    } else {
      this.#admitWaiting(true);
    }
  }

  remove(client: ConnectedClient): void {
    this.#takeovers.remove(client);
    this.#waiting.delete(client);
    if (this.clients.get(client.clientId) === client) {
      this.clients.delete(client.clientId);
    }
  }

  /**
   * Gives another server time to store that the client has disconnected there. A takeover before
   * that would publish its will.
   */
  afterFormerServer(clientId: string, action: () => void): void {
    const session = this.store?.state.sessions.get(clientId);
    if (session?.will && session.owner !== null && session.owner.server !== this.server) {
      this.#streams.after(remoteTakeoverDelayMillis, action);
    } else {
      action();
    }
  }

  #admitWaiting(isAvailable: boolean): void {
    this.isSettled = true;
    for (const client of this.#waiting) {
      this.#waiting.delete(client);
      if (isAvailable) {
        this.#notices?.announce({ client: client.clientId, atMillis: client.connectedAtMillis });
      }
      client.onOpened(isAvailable);
    }
  }

  /**
   * The session log settles which of two connections that it knows stays. Otherwise the later
   * CONNECT wins.
   */
  #onNotice({ server, applied, arrivals }: Notice): void {
    this.store?.timers.onHeartbeat(server);
    this.store?.writer.follow(applied);
    for (const { client, atMillis } of arrivals) {
      const own = this.clients.get(client);
      if (
        own !== undefined &&
        !own.usesLog &&
        (own.connectedAtMillis - atMillis || (this.server < server ? -1 : 1)) < 0
      ) {
        own.onMoved();
      }
    }
  }

  // --- opening the storage

  /**
   * Finds or creates the streams and loads the sessions. Once they are open, it checks that they
   * are still the same.
   */
  open(): void {
    this.#lookup.open();
  }

  #onWithoutJetStream(): void {
    this.#earlyRetained.length = 0;
    this.#exchangeNotices("none");
    this.#admitWaiting(true);
  }

  #onOpenFailed(reason: string, isTemporary: boolean): void {
    this.warn(`unable to open ${reason}`);
    if (!isTemporary) {
      this.#admitWaiting(false);
    } else if (this.#waiting.size > 0) {
      this.#streams.after(retryMillis, () => this.open());
    }
  }

  #reset(): void {
    this.warn("the session log was deleted or replaced, so all clients are disconnected");
    this.#onReset();
  }

  #load(logId: string): void {
    const deps = this.#deps;
    this.streamAcks.open(this.#account).remote?.refresh();
    const store = new SessionStore({
      ...deps,
      client: this.#client,
      streams: this.#streams,
      logId,
      server: this.server,
      isShared: deps.isLinked,
      isFromOwnClient: ({ origin }) => {
        const session = deps.broker.connections.at(origin)?.session;
        return session?.kind === "mqtt" && session.account === this.#account;
      },
      onChanged: (session) => this.clients.get(session.client)?.onStoredChange(),
      onReplaced: () => {
        for (const client of [...this.clients.values()]) {
          if (client.stored === null) {
            client.onStoredChange();
          } else {
            client.end(reasonCode.serverUnavailable);
          }
        }
      },
      mayRetain: (subject) =>
        !deps.hasStreamsOnHub(this.#account) || deps.mayReachHub(this.#account, subject),
      isConnectedHere: (client) => this.clients.has(client),
      onWill: (will, onDone, check) => this.publishWill(will, onDone, check),
      entryLimits: () => queueLimitsOf(deps),
      configuredExpiry: () => configuredExpiry(deps),
      takeTurn: (queue, persistentMembers) => this.groups.takeTurn(queue, persistentMembers),
      mayIgnoreRows: (queue) => this.groups.mayIgnoreRows(queue),
      onMembers: (queue) => this.groups.reviewMarker(queue),
      onPassed: (message, queue) => this.groups.pass(message, queue),
      onLost: (text) => this.onLost(text),
      onAppended: () => this.#notices?.announce(),
      onTrouble: () => this.open(),
      onRewound: () => this.#streams.soon(() => this.#reset()),
      warn: (text) => this.warn(text),
    });
    this.#owned.use(store);
    const onLoaded = (): void => {
      this.store = store;
      this.#exchangeNotices(logId);
      this.#owned.use(deps.timers.every(tickMillis, () => this.#tick(store)));
      for (const message of this.#earlyRetained.splice(0)) {
        this.retain(message);
      }
      this.#admitWaiting(true);
    };
    store.load(() => {
      this.retained = store.retained;
      this.isSettled = true;
      this.#afterImporters(store.formerWillSubjects, () => {
        store.detachFormer();
        if (deps.hasImportedStore) {
          this.#inherit(store, onLoaded);
        } else {
          onLoaded();
        }
      });
    });
  }

  /**
   * Whether a message would miss the sessions of another account, because this server has not
   * loaded them yet.
   */
  reachesLoadingAccount(subject: string): boolean {
    return this.streamAcks.capturing.mayReach(this.#account, subject, this.#deps.isLoading);
  }

  /** This account's clients wait meanwhile, so the wait for other accounts is limited. */
  #afterImporters(subjects: readonly string[], action: () => void): void {
    const { clock } = this.#deps;
    const deadline = clock.monotonicMillis() + apiTimeoutMillis(this.#deps);
    const check = (): void =>
      clock.monotonicMillis() < deadline && subjects.some((one) => this.reachesLoadingAccount(one))
        ? this.#streams.after(retryMillis, check)
        : action();
    check();
  }

  #inherit(store: SessionStore, onDone: () => void): void {
    const { clock, log } = this.#deps;
    const sessions = new InheritedSessions({
      streams: this.#streams,
      store,
      clock,
      notice: (text) => log.notice(`MQTT in account ${goQuote(this.#account.name)}: ${text}`),
      warn: (text) => this.warn(text),
    });
    void sessions.copy().then(() => this.#streams.soon(onDone));
  }

  #exchangeNotices(logId: string): void {
    const applied = (): number => this.store?.reader.applied ?? 0;
    const deps = {
      client: this.#client,
      streams: this.#streams,
      logId,
      server: this.server,
      applied,
    };
    this.#notices?.[Symbol.dispose]();
    this.#notices = this.#deps.isLinked
      ? new PeerNotices({ ...deps, onNotice: (notice) => this.#onNotice(notice) })
      : null;
    if (this.#deps.isLinked) {
      this.groups.link(logId);
    }
  }

  #tick(store: SessionStore): void {
    store.timers.tick();
    this.#lookup.grow();
    if (!store.state.activeServers.has(this.server)) {
      return;
    }
    const owned = store.state.owned.get(this.server) ?? [];
    this.#notices?.announce();
    // A session stays attached without a connection if JetStream rejected the entry that detached
    // it.
    for (const { client, owner, expirySeconds, queue } of store.writer.isIdle ? owned : []) {
      if (!this.clients.has(client)) {
        const connection = owner?.connection ?? 0;
        store.writer.submit({
          operation: {
            kind: "detach",
            client,
            connection,
            expirySeconds,
            unsent: queue.end,
            keepsWill: false,
          },
        });
      }
    }
  }

  // --- messages without a connection

  /**
   * The topics below $SYS/broker/, with Mosquitto's names and the values of this account on this
   * server.
   */
  get stats(): readonly Message[] {
    const { clock, broker, startedMillis } = this.#deps;
    const atMillis = clock.monotonicMillis();
    if (this.#stats !== null && atMillis - this.#stats.atMillis < statsMillis) {
      return this.#stats.messages;
    }
    const state = this.store?.state;
    const counters = broker.fabric.accountCounters(this.#account.index);
    const attached = state?.owned.values().reduce((sum, { size }) => sum + size, 0) ?? 0;
    const disconnected = (state?.sessions.size ?? 0) - attached;
    const messages = Object.entries({
      version: `midge version ${productVersion}`,
      uptime: `${Math.floor((atMillis - startedMillis) / 1000)} seconds`,
      "clients.connected": this.clients.size,
      "clients.disconnected": disconnected,
      "clients.total": this.clients.size + disconnected,
      "subscriptions.count": counters.subscriptions,
      "messages.received": counters.inMessages,
      "messages.sent": counters.outMessages,
      "bytes.received": counters.inBytes,
      "bytes.sent": counters.outBytes,
      "store.messages.count": state?.totals.deliveries ?? 0,
      "store.messages.bytes": state?.totals.bytes ?? 0,
      "publish.messages.dropped": this.dropped,
    }).map(([name, value]) =>
      arrivedMessage(`$SYS.broker.${name}`, "", "", utf8Bytes(String(value)), 0),
    );
    this.#stats = { atMillis, messages };
    return messages;
  }

  /** Retains a message whose publisher gets no acknowledgement. */
  retain(message: Message): void {
    if (this.store !== null) {
      this.store.retained.store(message, () => undefined);
    } else if (this.#earlyRetained.length < maxEarlyRetained) {
      this.#earlyRetained.push(keptMessage(message));
      this.open();
    } else {
      this.warn("unable to store retained message: the streams are not open");
    }
  }

  /** Publishes a will that has been mapped and authorized. */
  publishWill({ message, expirySeconds }: Will, onDone?: () => void, check?: WillCheck): void {
    const now = Math.round(this.#deps.clock.wallMillis());
    this.publish(
      withDeathTime(
        { ...message, expiresAtMillis: expirySeconds === null ? 0 : now + expirySeconds * 1000 },
        now,
      ),
      onDone,
      check,
    );
  }

  /**
   * Publishes on behalf of the server. Persistent sessions get the message as they do from a NATS
   * publisher.
   */
  publish(message: Message, onDone: () => void = () => undefined, check?: WillCheck): void {
    const headers = utf8Bytes(headerBlockOf(message, this.#deps.clock.wallMillis()));
    this.#client.publish(message.subject, message.payload, { reply: message.reply, headers });
    if (message.qos > 0) {
      this.natsServers?.forward(message);
    }
    if (message.retain && this.store !== null) {
      this.store.retained.store(message, onDone, check);
    } else {
      onDone();
    }
  }

  warn(text: string): void {
    if (this.#throttle.allows(text)) {
      this.#deps.log.warn(`MQTT in account ${goQuote(this.#account.name)}: ${text}`);
    }
  }
}
