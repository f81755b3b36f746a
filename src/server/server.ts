// Defines the server, which creates and connects its modules, and handles startup, reload, lame duck mode and shutdown.

import { AccountRegistry } from "../accounts/account-registry.ts";
import { makeServerIdentity } from "../auth/server-identity.ts";
import { addressOf, splitAddress } from "../base/address.ts";
import type { Gradual } from "../base/gradual.ts";
import { messageOf } from "../base/server-error.ts";
import { listenError, StartError } from "../base/start-error.ts";
import { Broker } from "../broker/broker.ts";
import type { ConnectionOrigin } from "../broker/connection/connection-origin.ts";
import { brokerLimitsOf } from "../broker/session/session-deps.ts";
import { featureFlagLines } from "../config/options/feature-flags.ts";
import type { Options } from "../config/options/options.ts";
import { apiLevel } from "../jetstream/engine-settings.ts";
import { Cluster, type ConnectUrls } from "../links/cluster.ts";
import { Gateways } from "../links/gateways.ts";
import { requiresHub } from "../links/leafnode/hub-extension.ts";
import type { JetStreamInfo } from "../links/link-info.ts";
import { ClusterName, clusterOfLeafnode } from "../links/route/cluster-name.ts";
import type { Host } from "../ports/host.ts";
import type { Listener, Socket, SocketHandlers } from "../ports/network.ts";
import type { WebsocketListener } from "../ports/websocket.ts";
import { emptyServerInfo, type ServerInfo } from "../protocol/server-info.ts";
import { gitCommit, protocolVersion, runtime, serverVersion } from "../protocol/version.ts";
import type { PeerId } from "../replication/replica-id.ts";
import { CertificateWatch } from "../tls/certificate-watch.ts";
import { ServerTls } from "../tls/server-tls.ts";
import { openWebsocketListener } from "../websocket/websocket-listener.ts";
import { connectUrls } from "./connect-urls.ts";
import { type JetStreamPeers, JetStreamService } from "./jetstream-service.ts";
import { hasReplicas } from "./jetstream-settings.ts";
import { LameDuck } from "./lame-duck.ts";
import { LeafnodeService } from "./leafnode-service.ts";
import { MemoryManager } from "./memory-manager.ts";
import { MonitorPort } from "./monitor-port.ts";
import { openFabric } from "./open-fabric.ts";
import { DiscoveryFiles } from "./ports-file.ts";
import { ReloadQueue } from "./reload-queue.ts";
import { type RunningState, ServerStatus } from "./server-status.ts";
import { systemControls } from "./system-controls.ts";
import { openSystemService, type SystemService } from "./system-service.ts";
import { Tenancy } from "./tenancy.ts";

const seedBytes = 4;

export class Server implements RunningState {
  readonly broker: Broker;
  readonly tenancy: Tenancy;
  readonly accounts: AccountRegistry;
  readonly tls: ServerTls;
  readonly monitor: MonitorPort;
  readonly jetStream: JetStreamService;
  readonly clusterName: ClusterName;
  readonly cluster: Cluster;
  readonly gateways: Gateways;
  readonly files: DiscoveryFiles;
  readonly system: SystemService | null;
  readonly leafnodes: LeafnodeService;
  readonly reloads: ReloadQueue;
  readonly host: Host;
  readonly id: string;
  readonly name: string;
  /** Resolves with the exit code when shutdown is complete. */
  readonly whenStopped: Promise<number>;
  readonly #resolveStopped: (code: number) => void;
  #options: Options;
  #configLoadNanos: bigint;
  #clientListener: Listener | null = null;
  #websocketListener: WebsocketListener | null = null;
  #lameDuck: LameDuck | null = null;
  /** Background tasks that run until shutdown. */
  readonly #maintenance: DisposableStack = new DisposableStack();
  #isStopping = false;

  /** Throws StartError if the configured accounts are invalid. `readOptions` is called on every reload. */
  constructor(options: Options, host: Host, readOptions: (() => Gradual<Options>) | null = null) {
    this.host = host;
    this.#options = options;
    this.#configLoadNanos = host.clock.wallNanos();
    this.reloads = new ReloadQueue(this, readOptions, (next) => {
      this.#options = next;
      this.#configLoadNanos = host.clock.wallNanos();
    });
    this.#maintenance.use(this.reloads);
    const { promise, resolve } = Promise.withResolvers<number>();
    this.whenStopped = promise;
    this.#resolveStopped = resolve;
    const identity = makeServerIdentity(host.random, host.crypto);
    this.id = identity.id;
    this.name = options.serverName ?? this.id;
    this.clusterName = new ClusterName(
      options.clusterName ?? clusterOfLeafnode(options, this.name),
      options.cluster !== null,
      host.random,
    );
    this.tls = new ServerTls(options, host);
    this.tenancy = new Tenancy(options, host, identity, this.tls);
    this.accounts = accountsOf(this.tenancy.withAccounts(options), host);
    this.broker = this.#openBroker();
    this.files = new DiscoveryFiles(host.disk, host.network, host.process);
    this.jetStream = new JetStreamService({
      host,
      broker: this.broker,
      accounts: this.accounts,
      serverName: this.name,
      clusterName: this.clusterName,
      serverId: this.id,
      options: () => this.#options,
      ...jetStreamPeers(this),
      fetchAccount: (name) => this.tenancy.fetch(name),
      onChanged: () => {
        this.renewServerInfo();
        this.cluster.mesh.checkStoreConflicts();
        this.gateways.mesh.checkStoreConflicts();
      },
    });
    this.gateways = new Gateways(this);
    this.cluster = this.#openCluster();
    this.leafnodes = new LeafnodeService(this);
    const view = new ServerStatus({
      host,
      broker: this.broker,
      accounts: this.accounts,
      serverId: this.id,
      serverName: this.name,
      state: this,
    });
    this.monitor = new MonitorPort(this, view);
    this.system = openSystemService({
      host,
      broker: this.broker,
      accounts: this.accounts,
      view,
      controls: systemControls(this),
      requestCounts: () => this.monitor.pages.requestCounts(),
      isLinked: isLinked(options),
      hasReplicas: () => this.jetStream.hasReplicas,
      claimsStore: this.tenancy.claimsStore,
      sharesStreams: (cluster) => this.gateways.mesh.sharesStreams(cluster),
    });
    this.tenancy.join(this);
  }

  // --- state visible to other modules

  get options(): Options {
    return this.#options;
  }

  /** What this server advertises about JetStream to other servers. */
  jetStreamInfo(): JetStreamInfo {
    return jetStreamInfoOf(this);
  }

  /** The addresses at which clients reach this server. */
  ownUrls(): ConnectUrls {
    return ownUrls(this);
  }

  get configLoadNanos(): bigint {
    return this.#configLoadNanos;
  }

  get clientPort(): number {
    return this.#clientListener?.port ?? this.#options.client.port;
  }

  get monitorPort(): number {
    return this.monitor.port;
  }

  get websocketPort(): number {
    return this.#websocketListener?.port ?? this.#options.websocket?.port ?? 0;
  }

  get notReady(): string | null {
    return this.#clientListener === null && !this.isLameDuck
      ? "not accepting client connections"
      : null;
  }

  get isLameDuck(): boolean {
    return this.#lameDuck !== null;
  }

  // --- start

  /**
   * Resolves when the server accepts clients, which is immediately unless streams must be recovered first. Rejects with
   * ServerError if startup fails, leaving nothing open.
   */
  async start(): Promise<void> {
    this.#announce();
    this.#maintenance.use(new MemoryManager(this.host, this.broker.fabric.outboxMemory));
    try {
      this.monitor.start();
      const accounts = this.tenancy.start(this.#options);
      if (accounts !== null) {
        await accounts;
      }
      const recovery = this.jetStream.start();
      if (recovery !== null) {
        await recovery;
      }
      if (this.#isStopping) {
        return;
      }
      this.#startWebsockets();
      this.leafnodes.start();
      this.#startClients();
      this.gateways.start();
      this.#startCluster();
      this.#writeFiles();
    } catch (failure) {
      this.#maintenance.dispose();
      this.#closeListeners();
      await this.jetStream.stop();
      throw failure;
    }
    this.#maintenance.use(new CertificateWatch(this.host, this.tls));
    this.host.log.notice("Server is ready");
  }

  #announce(): void {
    const { log } = this.host;
    const { configFile, configDigest, featureFlags } = this.#options;
    log.notice(`Starting ${this.host.process.executableName}`);
    log.notice(`  Version:  ${serverVersion}`);
    log.notice(`  Git:      [${gitCommit}]`);
    log.debug(`  Runtime:  ${runtime}`);
    if (this.clusterName.text !== "" && clusterOfLeafnode(this.#options, this.name) === null) {
      log.notice(`  Cluster:  ${this.clusterName.text}`);
    }
    log.notice(`  Name:     ${this.name}`);
    log.notice(`  ID:       ${this.id}`);
    for (const line of featureFlagLines(featureFlags)) {
      log.notice(line);
    }
    if (configFile !== null) {
      log.notice(`Using configuration file: ${configFile} (${configDigest})`);
    }
    if (this.broker.authenticator.hasPlainPasswords) {
      log.warn("Plaintext passwords detected, use nkeys or bcrypt");
    }
  }

  #startWebsockets(): void {
    const { websocket: options } = this.#options;
    if (options === null) {
      return;
    }
    const { websockets, log, timers } = this.host;
    const security = this.tls.websockets;
    const accept = (socket: Socket, cameBy: ConnectionOrigin): SocketHandlers =>
      this.broker.accept(socket, cameBy);
    const acceptLeafnode = (socket: Socket): SocketHandlers => this.leafnodes.accept(socket);
    try {
      const maxPayload = (): number => this.#options.maxPayload;
      const parts = {
        websockets,
        log,
        timers,
        security,
        options,
        maxPayload,
        accept,
        acceptLeafnode,
      };
      this.#websocketListener = openWebsocketListener(parts);
    } catch (failure) {
      const message = `Unable to listen for websocket connections: ${messageOf(failure)}`;
      throw listenError(message, failure);
    }
    const address = addressOf(options.host, this.#websocketListener.port);
    log.notice(`Listening for websocket clients on ws${options.tls ? "s" : ""}://${address}`);
    if (options.tls === null) {
      log.warn("Websocket not configured with TLS. DO NOT USE IN PRODUCTION!");
    }
  }

  #startClients(): void {
    const { host, port } = this.#options.client;
    try {
      const accept = (socket: Socket): SocketHandlers => this.broker.accept(socket);
      this.#clientListener = this.host.network.listen({ host, port }, accept);
    } catch (failure) {
      const where = addressOf(host, port);
      const message = `Error listening on port: ${where}, ${JSON.stringify(messageOf(failure))}`;
      throw listenError(message, failure);
    }
    this.applyServerInfo();
    const address = addressOf(host, this.clientPort);
    this.host.log.notice(`Listening for client connections on ${address}`);
    this.tls.announce();
  }

  #startCluster(): void {
    try {
      this.cluster.start();
    } catch (failure) {
      const message = `Error listening on router port: ${this.cluster.port} - ${messageOf(failure)}`;
      throw listenError(message, failure);
    }
  }

  #writeFiles(): void {
    this.writePidFile();
    this.writePortsFile();
  }

  /** Failure to write the pid file is logged and does not stop the server. */
  writePidFile(): void {
    const { pidFile } = this.#options;
    this.files.removePid();
    this.#tolerating("write pid file", () => pidFile !== null && this.files.writePid(pidFile));
  }

  writePortsFile(): void {
    const { portsFileDir } = this.#options;
    this.files.removePorts();
    if (portsFileDir === null || this.#clientListener === null) {
      return;
    }
    const ports = {
      client: this.clientPort,
      monitor: this.monitorPort,
      websocket: this.websocketPort,
      cluster: this.cluster.port,
    };
    this.#tolerating("write ports file", () =>
      this.files.writePorts(portsFileDir, this.#options, ports),
    );
  }

  #tolerating(what: string, action: () => unknown): void {
    try {
      action();
    } catch (failure) {
      this.host.log.error(`Could not ${what}: ${messageOf(failure)}`);
    }
  }

  // --- while running

  reopenLog(): void {
    const { log } = this.host;
    this.#tolerating("re-open the log file", () => {
      const isFile = log.reopen();
      log.notice(isFile ? "File log re-opened" : "File log re-open ignored, not a file logger");
    });
  }

  /** Rebuilds INFO from the current options and the port that the listener is actually bound to. */
  applyServerInfo(): void {
    const info = clientInfoOf(this);
    this.broker.applyServerInfo(info, websocketInfoOf(this, info));
  }

  /**
   * Rebuilds INFO and sends it to connected clients. Skipped during shutdown, so that clients keep the addresses they need to
   * fail over.
   */
  renewServerInfo(): void {
    if (this.#isStopping) {
      return;
    }
    this.applyServerInfo();
    this.broker.sendInfoToAll(false);
  }

  /** Accepts an in-process connection, which does not come through the listener. */
  accept(socket: Socket): SocketHandlers {
    return this.broker.accept(socket);
  }

  lameDuck(): void {
    if (this.#isStopping || this.isLameDuck) {
      return;
    }
    const { log, timers, random } = this.host;
    log.notice("Entering lame duck mode, stop accepting new clients");
    this.system?.events.announceLameDuck();
    const { lameDuckDurationMillis, lameDuckGraceMillis } = this.#options;
    this.#lameDuck = new LameDuck({
      broker: this.broker,
      timers,
      random,
      log,
      durationMillis: lameDuckDurationMillis,
      graceMillis: lameDuckGraceMillis,
      onDone: () => this.#stopNow(),
    });
    this.#closeAllListeners();
    this.cluster.mesh.leave();
    this.applyServerInfo();
    this.#afterJetStream(() => this.#lameDuck?.begin());
  }

  // --- stop

  stop(): Promise<void> {
    this.#stopNow();
    return this.whenStopped.then(() => undefined);
  }

  #stopNow(): void {
    if (this.#isStopping) {
      return;
    }
    this.#isStopping = true;
    this.host.log.notice("Initiating Shutdown...");
    this.#lameDuck?.[Symbol.dispose]();
    this.#maintenance.dispose();
    this.tenancy[Symbol.dispose]();
    this.system?.events.announceShutdown();
    this.#closeListeners();
    this.#afterJetStream(() => this.#stopBroker());
  }

  /** Stops JetStream, then calls `goOn` once its last acknowledgements and final messages have been flushed. */
  #afterJetStream(goOn: () => void): void {
    if (this.jetStream.engine === null) {
      goOn();
      return;
    }
    const { timers } = this.host;
    this.jetStream.stop().then(() => timers.endOfTurn(goOn), goOn);
  }

  #stopBroker(): void {
    const { log, timers } = this.host;
    this.broker.stop();
    this.system?.[Symbol.dispose]();
    this.files.removePid();
    this.files.removePorts();
    // The last writes are flushed at the end of this turn.
    timers.endOfTurn(() => {
      this.#websocketListener?.[Symbol.dispose]();
      log.notice("Server Exiting..");
      this.#resolveStopped(0);
    });
  }

  /** Closes only the client and WebSocket listeners. Established connections stay open. */
  #closeAllListeners(): void {
    this.#clientListener?.stop();
    this.#clientListener = null;
    this.#websocketListener?.stop();
  }

  #closeListeners(): void {
    this.#closeAllListeners();
    this.leafnodes[Symbol.dispose]();
    this.cluster.stop();
    this.gateways[Symbol.dispose]();
    this.monitor[Symbol.dispose]();
  }

  // --- creating the modules

  #openCluster(): Cluster {
    const { host } = this;
    return new Cluster({
      host,
      broker: this.broker,
      accounts: this.accounts,
      name: this.clusterName,
      tls: this.tls,
      options: () => this.#options,
      serverInfo: () => clientInfoOf(this),
      ownUrls: () => ownUrls(this),
      wantAccount: (name) => this.tenancy.want(name),
      leafnodeUrls: () => this.leafnodes.advertisedUrls,
      onServersChanged: () => {
        this.system?.announce();
        this.leafnodes.advertiseUrls();
      },
      onChanged: () => this.renewServerInfo(),
      gateways: this.gateways,
      stores: () => jetStreamInfoOf(this),
    });
  }

  #openBroker(): Broker {
    const { clock, timers, random, log } = this.host;
    const seed = new DataView(random.bytes(seedBytes).buffer).getUint32(0);
    return new Broker({
      fabric: openFabric(this.host, seed),
      clock,
      timers,
      random,
      log,
      limits: brokerLimitsOf(this.#options),
      accounts: this.accounts,
      security: this.tls.clients,
      authenticator: this.tenancy.authenticatorFor(this.#options),
      serverInfo: clientInfoOf(this),
    });
  }
}

/** Whether the configuration links this server to others. */
function isLinked({ cluster, gateway, leafnodes }: Options): boolean {
  return cluster !== null || gateway !== null || leafnodes !== null;
}

function accountsOf(options: Options, { random }: Host): AccountRegistry {
  const built = AccountRegistry.build(options, random);
  if (!built.ok) {
    throw new StartError("accounts", built.refusal.join("\n"));
  }
  return built.value;
}

/** Builds the INFO for clients. It is also called during construction, for the broker, before JetStream and the cluster exist. */
function clientInfoOf(server: Server): ServerInfo {
  const { client, clientAdvertise } = server.options;
  const advertised = clientAdvertise === null ? null : splitAddress(clientAdvertise);
  const engine = (server.jetStream as Server["jetStream"] | undefined)?.engine ?? null;
  const cluster = server.cluster as Server["cluster"] | undefined;
  return {
    ...emptyServerInfo,
    serverId: server.id,
    serverName: server.name,
    version: serverVersion,
    protocol: protocolVersion,
    gitCommit,
    go: runtime,
    host: advertised?.host ?? client.host,
    port: advertised?.port ?? server.clientPort,
    cluster: server.clusterName.text,
    connectUrls: cluster?.connectUrls(server.isLameDuck).clients ?? [],
    ...server.tls.info,
    jetstream: engine !== null,
    domain: engine?.settings.domain ?? "",
    apiLevel,
  };
}

/** Builds the INFO for WebSocket clients. */
function websocketInfoOf(server: Server, info: ServerInfo): ServerInfo {
  const { websocket } = server.options;
  return websocket === null
    ? info
    : {
        ...info,
        ...server.tls.websocketInfo,
        host: websocket.host,
        port: server.websocketPort,
        connectUrls: server.cluster.connectUrls(server.isLameDuck).websockets,
      };
}

/** The client addresses of this server only. */
function ownUrls({ options, host, clientPort, websocketPort }: Server): ConnectUrls {
  const { client, clientAdvertise, websocket } = options;
  const addresses = (): readonly string[] => host.network.interfaceAddresses();
  return {
    clients: connectUrls(clientAdvertise, { ...client, port: clientPort }, addresses),
    websockets:
      websocket === null
        ? []
        : connectUrls(
            websocket.advertise,
            { host: websocket.host, port: websocketPort },
            addresses,
          ),
  };
}

function jetStreamInfoOf({ jetStream }: Server): JetStreamInfo {
  const { engine } = jetStream;
  const { peer, group } = engine?.cluster?.identity ?? { peer: "", group: "" };
  return {
    jetstream: engine !== null,
    hasReplicas: jetStream.hasReplicas,
    peer,
    streamGroup: group,
  };
}

/** Returns all other JetStream servers, given those that are reachable; null if some server is still missing. */
function othersAmong(server: Server, reached: readonly PeerId[]): readonly PeerId[] | null {
  const linked = [...server.cluster.mesh.servers, ...server.gateways.mesh.outbound];
  const isKnown = linked.every(({ info: { peer } }) => peer === "" || isIn(reached, peer));
  return isKnown && unanswered(server).length === 0 ? reached : null;
}

/** Gives JetStream lazy access to the links to other servers, because those are created after it. */
function jetStreamPeers(server: Server): JetStreamPeers {
  // A reload can change the remotes, but must not change whether JetStream is clustered.
  const isBelowHub = requiresHub(server.options, server.accounts);
  return {
    hasReplicas: () => hasReplicas(server.options, server.accounts, isBelowHub),
    mayDecide: (cluster) =>
      cluster === server.clusterName.text || server.gateways.mesh.sharesStreams(cluster),
    others: (reached) => othersAmong(server, reached),
    unanswered: () => unanswered(server),
    hasStreams: (serverName) =>
      [...server.cluster.mesh.servers, ...server.gateways.mesh.outbound].some(
        ({ info }) => info.hasReplicas && info.serverName === serverName,
      ),
    flushLinksTo: (serverName, onFlushed) => flushLinksTo(server, serverName, onFlushed),
    isNear: (peer) => [...server.cluster.mesh.servers].some(({ info }) => info.peer === peer),
  };
}

/** Flushes the links on which interest is advertised to the named server. If there are none, it calls back at once. */
function flushLinksTo(server: Server, serverName: string, onFlushed: () => void): void {
  const { cluster, gateways, leafnodes } = server;
  const links = [
    ...cluster.mesh.routes,
    ...gateways.mesh.inbound,
    ...leafnodes.leafnodes.joined,
  ].filter(({ remoteName }) => remoteName === serverName);
  let left = links.length + 1;
  const countDown = (): void => {
    left -= 1;
    if (left === 0) {
      onFlushed();
    }
  };
  for (const link of links) {
    link.flush(countDown);
  }
  countDown();
}

function isIn(reached: readonly string[], peer: string): boolean {
  return reached.includes(peer);
}

/** Addresses where other servers may be. Bootstrap waits for them, or a partitioned cluster could form its own meta group. */
function unanswered({ cluster, gateways, leafnodes }: Server): readonly string[] {
  return [...cluster.unanswered, ...gateways.mesh.unreached, ...leafnodes.awaitedHubs];
}
