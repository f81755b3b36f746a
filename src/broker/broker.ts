// The broker accepts connections, opens accounts in the fabric (the WASM core), and wires together
// and stops the components of core NATS. Sessions implement the protocols; connections and the
// fabric move the bytes.

import type { Account } from "../accounts/account.ts";
import type { AccountChanges, AccountRegistry } from "../accounts/account-registry.ts";
import { destinationsFrom } from "../accounts/destinations.ts";
import type { Authenticator } from "../auth/authenticator.ts";
import { assert } from "../base/assert.ts";
import { MemoryBudget } from "../base/memory-budget.ts";
import { RecentRejections } from "../base/recent-rejections.ts";
import type { JobQueue } from "../base/scheduler.ts";
import type { Clock } from "../ports/clock.ts";
import type { Socket, SocketHandlers } from "../ports/network.ts";
import type { Timers } from "../ports/timers.ts";
import { accountField } from "../protocol/account-field.ts";
import { type ClosedReason, causeOfClose, closedReason } from "../protocol/closed-reason.ts";
import type { ServerInfo } from "../protocol/server-info.ts";
import type { Fabric } from "../wasm/fabric.ts";
import type { AccountIndex, SlotIndex } from "../wasm/fabric-handles.ts";
import { Admissions } from "./admission/admissions.ts";
import { ClosingBacklogs } from "./connection/closing-backlogs.ts";
import { ClosingSlots } from "./connection/closing-slots.ts";
import type { Connection, ConnectionDeps } from "./connection/connection.ts";
import { logClosing } from "./connection/connection-label.ts";
import { ConnectionOpener, ignoringHandlers } from "./connection/connection-opener.ts";
import type { ConnectionOrigin } from "./connection/connection-origin.ts";
import { closedRecordOf, wallMicros } from "./connection/connection-record.ts";
import { type ConnectionListener, ConnectionRegistry } from "./connection/connection-registry.ts";
import { DeadlineWheel } from "./connection/deadline-wheel.ts";
import { FlushList } from "./connection/flush-list.ts";
import { InputPauses } from "./connection/input-pauses.ts";
import { Keepalive } from "./connection/keepalive.ts";
import { Lingering } from "./connection/lingering.ts";
import { type LinkShare, LinkShares } from "./connection/link-share.ts";
import type { PacingReceiver } from "./connection/pacing-report.ts";
import { SilentPeers } from "./connection/silent-peers.ts";
import { linkSlotOptions } from "./connection/slot-options.ts";
import { SlowConsumers, slowConsumerError } from "./connection/slow-consumer.ts";
import type { StallLimits } from "./connection/stall-rule.ts";
import { AccountImports } from "./imports/account-imports.ts";
import { InterestFeed } from "./interest-feed.ts";
import { type InternalClient, InternalClients, type InternalDelivery } from "./internal-client.ts";
import { RateLimiter } from "./rate/rate-limiter.ts";
import { rejectedFieldLogger } from "./rejected-fields.ts";
import { closeExcessClients, renewAccounts, renewAuthentication } from "./reloading.ts";
import { Router } from "./router.ts";
import { ClientSessions, type ClientSessionsDeps } from "./session/client-sessions.ts";
import { SlotRequesters } from "./session/requesters.ts";
import type { SessionFactory } from "./session/session.ts";
import type { BrokerLimits } from "./session/session-deps.ts";
import { MessageTraces } from "./trace/message-trace.ts";
import { connectionKind } from "./trace/trace-record.ts";

/** The resolution of connection deadlines. */
const wheelTickMillis = 25;

export interface BrokerDeps extends ClientSessionsDeps {
  readonly fabric: Fabric;
  readonly timers: Timers;
  readonly limits: BrokerLimits;
  readonly authenticator: Authenticator;
  /** If omitted, memory is unlimited. */
  readonly memoryBudget?: MemoryBudget;
  /** The size of the fabric's memory. */
  readonly fabricBytes?: number;
}

/** Is notified when accounts are opened and closed in the fabric. */
export interface AccountListener {
  onAccountOpened?(account: Account): void;
  /** All clients of the account are closed. Any other subscriptions in it must be removed now. */
  onAccountClosing(account: Account): void;
}

export interface BrokerStatus {
  readonly connections: number;
  readonly totalConnections: number;
  readonly slowConsumers: number;
  readonly staleConnections: number;
  /** The traffic, slow consumers and stale connections of links to other servers. */
  readonly ofLinks: LinkShare;
  /** The number of times a publisher was stalled. */
  readonly stalledClients: number;
  readonly pacingReceivers: readonly PacingReceiver[];
}

interface TraceDeps {
  readonly internalDelivery: InternalDelivery;
  readonly clock: Clock;
  readonly accounts: AccountRegistry;
  readonly connections: ConnectionRegistry;
  readonly imports: AccountImports;
}

export class Broker {
  readonly fabric: Fabric;
  readonly memory: MemoryBudget;
  readonly router: Router;
  readonly connections: ConnectionRegistry;
  readonly admissions: Admissions;
  readonly rates: RateLimiter;
  readonly clients: ClientSessions;
  readonly keepalive: Keepalive;
  readonly flushList: FlushList;
  readonly slowConsumers: SlowConsumers;
  readonly closingSlots: ClosingSlots;
  readonly closingBacklogs: ClosingBacklogs;
  readonly inputPauses: InputPauses;
  readonly silentPeers: SilentPeers;
  readonly requesters: SlotRequesters;
  readonly interests: InterestFeed;
  readonly internalDelivery: InternalDelivery;
  readonly imports: AccountImports;
  readonly internals: InternalClients;
  readonly traces: MessageTraces;
  readonly rejections: RecentRejections;
  readonly accountListeners: Set<AccountListener> = new Set();
  readonly #deps: BrokerDeps;
  /** Shared by reference, so that every component sees a change of the cluster name. */
  readonly #names: { readonly server: string; cluster: string; alternates: readonly string[] };
  readonly #publishing: JobQueue;
  readonly #lingering: Lingering;
  readonly #wheel: DeadlineWheel<Connection>;
  readonly #opener: ConnectionOpener;
  readonly #accountByIndex: Map<AccountIndex, Account> = new Map();
  readonly #linkShares: LinkShares;
  readonly #slowByAccount: Map<string, number> = new Map();
  #limits: BrokerLimits;
  #authenticator: Authenticator;
  #slowConsumers = 0;
  #stalls = 0;

  constructor(deps: BrokerDeps) {
    const { fabric, clock, timers, random, log, limits, accounts } = deps;
    this.#deps = deps;
    this.#limits = limits;
    this.#authenticator = deps.authenticator;
    this.fabric = fabric;
    this.memory = deps.memoryBudget ?? new MemoryBudget();
    this.rejections = new RecentRejections(clock);
    this.router = new Router(fabric, timers.scheduler.load);
    this.connections = new ConnectionRegistry(limits.maxClosedClients);
    this.#publishing = timers.scheduler.publishing;
    this.inputPauses = new InputPauses(
      (slot) => this.connections.at(slot)?.session,
      this.#publishing,
    );
    this.rates = this.#openRateLimiter();
    this.admissions = this.#openAdmissions();
    this.#lingering = new Lingering(clock, timers);
    const writeDeadlineMillis = (): number => this.#limits.writeDeadlineMillis;
    this.closingBacklogs = new ClosingBacklogs({ fabric, clock, timers, log, writeDeadlineMillis });
    const longWork = timers.scheduler.connections;
    this.closingSlots = new ClosingSlots(fabric, longWork);
    this.#wheel = new DeadlineWheel(clock, timers, wheelTickMillis, longWork, (connection, now) =>
      connection.onDue(now),
    );
    this.keepalive = new Keepalive({ fabric, clock, random, log, wheel: this.#wheel }, limits);
    this.requesters = new SlotRequesters(this.connections, this.keepalive);
    this.#linkShares = new LinkShares(fabric);
    fabric.guard.onRejected = rejectedFieldLogger(clock, log);
    this.silentPeers = new SilentPeers(fabric, log);
    this.slowConsumers = this.#openSlowConsumers(limits);
    this.flushList = this.#openFlushList();
    const wantFlush = (): void => this.flushList.wantFlush();
    const whenWritable = writableWatch(this.connections, this.slowConsumers, timers);
    const interests = new InterestFeed(
      fabric,
      () => this.flushList.want(),
      whenWritable,
      timers.scheduler,
    );
    this.interests = interests;
    this.flushList.beforeFlush((isEnd) => {
      if (isEnd) {
        interests.turnEnded();
      }
    });
    const inside = { router: this.router, timers, random, interests, wantFlush, whenWritable };
    const views = { ...this.#peerView, writeOrder: this.flushList };
    this.internalDelivery = { fabric, ...inside, ...views, internalReceivers: new Map() };
    this.#opener = new ConnectionOpener({
      shared: this.#connectionDeps(),
      connections: this.connections,
      traceLimits: () => this.#limits,
      slotOptions: () => linkSlotOptions(deps.accounts.global),
    });
    this.clients = new ClientSessions(this, this.#opener, deps);
    for (const account of deps.accounts.all) {
      this.openAccount(account);
    }
    const { requesters, internalDelivery } = this;
    const { serverName, cluster } = deps.serverInfo;
    this.#names = { server: serverName, cluster, alternates: [] };
    const names = this.#names;
    this.imports = new AccountImports(
      { ...internalDelivery, clock, requesters, names },
      deps.accounts,
    );
    this.imports.openAll();
    this.internals = new InternalClients(internalDelivery, (index, subject) =>
      this.imports.internalShadows(index, subject),
    );
    const { connections, imports } = this;
    this.traces = openTraces({ internalDelivery, clock, accounts, connections, imports });
  }

  #openFlushList(): FlushList {
    const { fabric, timers } = this.#deps;
    return new FlushList({
      fabric,
      router: this.router,
      timers,
      targetOf: (slot) => this.connections.at(slot)?.connection,
      afterFlush: () => this.slowConsumers.releaseReady(),
      onFlushed: () => this.slowConsumers.enforceBudget(),
    });
  }

  // --- connections

  /**
   * Greets a new client socket and returns its handlers. Never throws because of external input.
   */
  accept(socket: Socket, origin: ConnectionOrigin | null = null): SocketHandlers {
    return this.clients.accept(socket, origin);
  }

  /** Like `accept`, for an accepted or dialled socket that uses another protocol. */
  open(socket: Socket, sessions: SessionFactory): SocketHandlers {
    return this.#opener.open(socket, sessions) ?? ignoringHandlers;
  }

  /** Registers a listener for client connection events. */
  listen(listener: ConnectionListener): void {
    this.clients.listen(listener);
  }

  /** False when there is no such client or leaf node. */
  kick(cid: number): boolean {
    const found = this.connections.find(cid);
    const opened = found?.session.kind === "leafnode" ? found : this.connections.findClient(cid);
    opened?.connection.closeFor(closedReason.kicked);
    return opened !== undefined;
  }

  /** Sends a lame duck INFO to one client. Returns an error message, or null on success. */
  sendLameDuck(cid: number): string | null {
    const opened = this.connections.findClient(cid);
    if (opened === undefined) {
      return "no such client id";
    }
    return opened.session.sendInfo(true)
      ? null
      : "client does not support Lame Duck Mode or is not ready to receive the notification";
  }

  /** Sends the current INFO, or a lame duck INFO, to all clients that accept asynchronous INFO. */
  sendInfoToAll(isLameDuck: boolean): void {
    for (const { session } of this.connections.clients) {
      session.sendInfo(isLameDuck);
    }
  }

  closeAll(reason: ClosedReason): void {
    for (const { connection } of [...this.connections.open]) {
      connection.closeFor(reason);
    }
  }

  /** Closes every connection and cancels every timer. The fabric cannot be used afterwards. */
  stop(): void {
    this.closeAll(closedReason.serverShutdown);
    this.flushList.flushNow();
    this.admissions[Symbol.dispose]();
    this.rates[Symbol.dispose]();
    this.#wheel.stop();
    this.imports.stop();
    this.slowConsumers.stop();
    this.#lingering.stop();
    this.closingBacklogs.stop();
  }

  // --- accounts

  /** Looks up an account by the name that links use. Null if it is unknown on this server. */
  accountNamed(name: string): Account | null {
    return this.#deps.accounts.find(name);
  }

  get accountsRevision(): number {
    return this.#deps.accounts.revision;
  }

  indexOf(name: string): AccountIndex | undefined {
    const account = this.#deps.accounts.find(name);
    return account?.isOpen ? account.index : undefined;
  }

  nameOf(index: AccountIndex): string | undefined {
    return this.#accountByIndex.get(index)?.name;
  }

  /** The account of clients that belong to no other account. */
  get globalAccount(): Account {
    return this.#deps.accounts.global;
  }

  openAccount(account: Account): void {
    const index = this.fabric.openAccount();
    account.open(index);
    this.fabric.links.nameAccount(index, accountField(account.name));
    this.#accountByIndex.set(index, account);
    for (const listener of this.accountListeners) {
      listener.onAccountOpened?.(account);
    }
  }

  /** All connections and subscriptions of the account must already be closed. */
  closeAccount(account: Account): void {
    const { index } = account;
    for (const listener of this.accountListeners) {
      listener.onAccountClosing(account);
    }
    this.internals.close(index);
    this.#accountByIndex.delete(index);
    this.closingSlots.finish();
    this.fabric.closeAccount(index);
    account.close();
  }

  /** The client through which the server itself publishes and subscribes in an account. */
  internalClient(account: Account): InternalClient {
    return this.internals.of(account.index);
  }

  // --- runtime reconfiguration

  get limits(): BrokerLimits {
    return this.#limits;
  }

  get authenticator(): Authenticator {
    return this.#authenticator;
  }

  applyLimits(limits: BrokerLimits): void {
    this.#limits = limits;
    this.slowConsumers.applyLimits(limits);
    this.keepalive.applyLimits(limits);
    this.connections.maxClosedConnections = limits.maxClosedClients;
    this.clients.applyInfo();
    this.admissions.renewSlots();
    closeExcessClients(this);
  }

  /**
   * Applies reloaded users and accounts. `changes` have already been committed to the account
   * registry.
   */
  applyAuthentication(authenticator: Authenticator, changes: AccountChanges | null): void {
    const former = this.#authenticator;
    this.#authenticator = authenticator;
    this.clients.applyInfo();
    renewAuthentication(this, former, changes);
    this.flushList.want();
  }

  /** Applies accounts that the registry added, changed or removed at run time. */
  applyAccounts(changes: AccountChanges): void {
    renewAccounts(this, changes);
    this.flushList.want();
  }

  /** The JWTs of these accounts were replaced, or have expired. */
  applyJwts(accounts: ReadonlySet<Account>): void {
    this.admissions.review(this.#authenticator, accounts);
    this.admissions.closeOverLimit(accounts);
    this.flushList.want();
  }

  /** Does not notify clients; call `sendInfoToAll` for that. */
  applyServerInfo(info: ServerInfo, forWebsockets: ServerInfo = info): void {
    this.#names.cluster = info.cluster;
    this.clients.applyServerInfo(info, forWebsockets);
  }

  get alternates(): readonly string[] {
    return this.#names.alternates;
  }

  /**
   * Sets the other clusters, nearest first. Services receive this list in the Nats-Request-Info
   * header.
   */
  applyAlternates(clusters: readonly string[]): void {
    this.#names.alternates = clusters;
  }

  /** Call this after protocol tracing was switched on or off. */
  applyTracing(): void {
    this.#opener.applyTracing();
  }

  slowConsumersIn(account: string): number {
    return this.#slowByAccount.get(account) ?? 0;
  }

  status(): BrokerStatus {
    const { connections } = this;
    const shares = this.#linkShares;
    const { route, gateway, leafnode } = shares.stale;
    return {
      connections: this.connections.clientCount,
      totalConnections: this.connections.totalClients,
      slowConsumers: this.#slowConsumers,
      staleConnections: this.keepalive.staleConnections + route + gateway + leafnode,
      ofLinks: shares.of(connections.links),
      stalledClients: this.#stalls,
      pacingReceivers: this.slowConsumers.pacing.receivers,
    };
  }

  // --- dependencies of connections

  get #peerView(): Pick<
    InternalDelivery,
    | "serverId"
    | "linkBacklogMillis"
    | "connectionIdAt"
    | "sourceAt"
    | "routePeerAt"
    | "liveServers"
    | "probeIfQuiet"
  > {
    return {
      serverId: this.#deps.serverInfo.serverId,
      connectionIdAt: (slot) => this.connections.at(slot)?.connection.cid ?? 0,
      liveServers: () => [
        this.#deps.serverInfo.serverName,
        ...[...this.connections.links].flatMap(({ session, connection }) =>
          session.kind === "route" && !this.silentPeers.has(connection) ? session.remoteName : [],
        ),
      ],
      sourceAt: (slot) => {
        const session = this.connections.at(slot)?.session;
        if (session?.kind === "leafnode") {
          return session.isSpoke ? "hub" : session.kind;
        }
        return session?.kind === "route" || session?.kind === "gateway" ? session.kind : "local";
      },
      routePeerAt: (slot) => {
        const session = this.connections.at(slot)?.session;
        return session?.kind === "route" ? (session.info?.serverId ?? null) : null;
      },
      probeIfQuiet: (slot) => {
        const session = this.connections.at(slot)?.session;
        return (
          session !== undefined && "probeIfQuiet" in session && session.probeIfQuiet?.() === true
        );
      },
      linkBacklogMillis: (slot, sinceMillis) => this.connections.backlogMillisAt(slot, sinceMillis),
    };
  }

  #isSystemRoute(slot: SlotIndex): boolean {
    const session = this.connections.at(slot)?.session;
    if (session?.isSystemGateway === true) {
      return true;
    }
    return (
      session?.kind === "route" &&
      session.account !== null &&
      this.#deps.accounts.isSystem(session.account)
    );
  }

  #openRateLimiter(): RateLimiter {
    const { fabric, clock, timers, log, accounts } = this.#deps;
    return new RateLimiter({
      random: this.#deps.random,
      destinationsOf: (account, published) =>
        account.mappings
          .destinationsOf(published)
          .flatMap((subject) => destinationsFrom(accounts, { account, subject }) ?? []),
      internalClient: (account) => this.internalClient(account),
      sendTrace: (account, subject, destination) =>
        this.traces.survey(account, subject, destination),
      mayPublish: (slot, subject) =>
        this.connections.clientAt(slot)?.session.permissionSet?.permissions.mayPublish(subject) !==
        false,
      log,
      isClient: (slot) => this.connections.clientAt(slot) !== undefined,
      onDisconnected: (cid) => this.connections.setDisconnected(cid),
      fabric,
      clock,
      timers,
      publishing: this.#publishing,
      serverLimits: () => this.#limits.rateLimits,
      isSystemAccount: (account) => accounts.isSystem(account),
      onThrottled: (account) => this.rejections.note("rateLimit", account),
    });
  }

  #openAdmissions(): Admissions {
    return new Admissions({
      ...this.#deps,
      rates: this.rates,
      authenticator: () => this.#authenticator,
      serverLimits: () => this.#limits,
      accountNamed: (name) => this.accountNamed(name),
    });
  }

  #openSlowConsumers(limits: StallLimits): SlowConsumers {
    const { fabric, clock, timers, log } = this.#deps;
    return new SlowConsumers(
      {
        fabric,
        clock,
        timers,
        log,
        router: this.router,
        memory: this.memory,
        fabricBytes: this.#deps.fabricBytes ?? Number.POSITIVE_INFINITY,
        receiverAt: (slot) => this.connections.at(slot)?.connection,
        isSystemRoute: (slot) => this.#isSystemRoute(slot),
      },
      limits,
    );
  }

  #connectionDeps(): ConnectionDeps {
    const { fabric, clock, log } = this.#deps;
    return {
      fabric,
      clock,
      log,
      router: this.router,
      load: this.#deps.timers.scheduler.load,
      serverId: this.#deps.serverInfo.serverId,
      flushList: this.flushList,
      slowConsumers: this.slowConsumers,
      lingering: this.#lingering,
      inputPauses: this.inputPauses,
      closingSlots: this.closingSlots,
      closingBacklogs: this.closingBacklogs,
      wheel: this.#wheel,
      rejections: this.rejections,
      publishing: this.#publishing,
      connectionOf: (slot) => this.connections.at(slot)?.connection,
      onClosing: (connection, reason) => this.#onClosing(connection, reason),
      onSlowConsumer: (connection, reason) => this.#onSlowConsumer(connection, reason),
      onStall: () => {
        this.#stalls += 1;
      },
    };
  }

  #onClosing(connection: Connection, reason: ClosedReason): () => void {
    const { log } = this.#deps;
    const opened = this.connections.at(connection.slot);
    assert(opened !== undefined, "the closing connection is not registered");
    logClosing(log, opened, reason);
    // The dashboard tells its user about a failed login.
    if (!connection.origin?.dashboard) {
      this.rejections.note(causeOfClose[reason] ?? null, this.admissions.accountOf(connection.cid));
    }
    this.admissions.close(connection.cid);
    this.rates.onClosing(connection, reason);
    this.#linkShares.noteClosing(opened, reason);
    this.imports.onSlotClosing(connection.slot);
    this.requesters.forget(connection.slot);
    this.interests.forgetLink(connection.slot);
    const client = this.connections.clientAt(connection.slot);
    if (opened.session.kind === "leafnode") {
      const stopMicros = wallMicros(this.#deps.clock.wallMillis());
      this.connections.keepClosed(closedRecordOf(opened.session.record(), [], stopMicros, reason));
    }
    const onClientClosed = client && this.clients.onClosing(client, reason);
    return () => {
      this.connections.remove(opened);
      onClientClosed?.();
    };
  }

  #onSlowConsumer(connection: Connection, reason: ClosedReason): void {
    this.#slowConsumers += 1;
    const opened = this.connections.at(connection.slot);
    if (opened !== undefined) {
      this.#linkShares.noteSlow(opened);
    }
    const account = opened?.session.account?.name ?? "";
    this.#slowByAccount.set(account, (this.#slowByAccount.get(account) ?? 0) + 1);
    const limits = { ...this.#limits, ...connection.writeLimits };
    const what = slowConsumerError(
      reason,
      limits,
      this.fabric.pendingBytes(connection.slot),
      this.slowConsumers.isShedding,
    );
    this.#deps.log.notice(`${connection.label} - Slow Consumer Detected: ${what}`);
  }
}

/**
 * Returns a function that calls `onWritable` once, when the slot has space, stops making progress
 * or is closed.
 */
function writableWatch(
  connections: ConnectionRegistry,
  slowConsumers: SlowConsumers,
  timers: Timers,
): (slot: SlotIndex, onWritable: () => void) => void {
  return (slot, onWritable) => {
    const receiver = connections.at(slot)?.connection;
    receiver?.flush();
    if (
      receiver === undefined ||
      !slowConsumers.mustWait(receiver, "indirect", { resumeInput: onWritable })
    ) {
      timers.endOfTurn(onWritable);
    }
  };
}

/** Connects message tracing to the imports and connections of one broker. */
function openTraces(deps: TraceDeps): MessageTraces {
  const { internalDelivery, clock, accounts, connections, imports } = deps;
  const { fabric, random } = internalDelivery;
  return new MessageTraces(internalDelivery, {
    clock,
    deps: {
      fabric,
      random,
      receiverAt: (slot) => {
        const opened = connections.clientAt(slot);
        if (opened === undefined) {
          return null;
        }
        const { connection, session } = opened;
        const { name, account } = session.details;
        const { permissionSet, hasEcho } = session;
        const { cid } = connection;
        const traced = { kind: connectionKind.client, cid, name, account };
        return { connection: traced, permissionSet, hasEcho };
      },
      linkAt: (slot) => {
        const session = connections.at(slot)?.session;
        return session !== undefined && "remoteName" in session ? session : null;
      },
      hasLinks: () => connections.hasLinks,
      shadowOf: (detail, exporter) => imports.shadowOf(detail, exporter),
      internalReceiverAt: (subscription) =>
        internalDelivery.internalReceivers?.get(subscription) ?? null,
      forwarderAt: (account, subscription) => imports.services.forwarderAt(account, subscription),
    },
    routeTraced: (trace) => imports.services.routeTraced(trace),
    isSystemAccount: (account) => accounts.isSystem(account),
  });
}
