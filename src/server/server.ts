// Defines the server, which creates and connects its modules, lists its services, and takes them
// through startup, lame duck mode and shutdown.

import { AccountRegistry } from "../accounts/account-registry.ts";
import { makeServerIdentity } from "../auth/server-identity.ts";
import { atOnce, type Gradual } from "../base/gradual.ts";
import { newNuid } from "../base/ids.ts";
import { MemoryBudget } from "../base/memory-budget.ts";
import { messageOf } from "../base/server-error.ts";
import { StartError } from "../base/start-error.ts";
import { Broker } from "../broker/broker.ts";
import { LameDuck } from "../broker/lame-duck.ts";
import { LogThrottle } from "../broker/log-throttle.ts";
import { MemoryManager } from "../broker/memory-manager.ts";
import { MemoryWatch } from "../broker/memory-watch.ts";
import { brokerLimitsOf } from "../broker/session/session-deps.ts";
import { featureFlagLines } from "../config/options/feature-flags.ts";
import type { Options } from "../config/options/options.ts";
import type { AccountDefinitions } from "../definitions/definition.ts";
import type { Cluster } from "../links/cluster.ts";
import type { Gateways } from "../links/gateways.ts";
import type { LeafnodeService } from "../links/leafnode-service.ts";
import type { PeerIdentities } from "../links/peer-identities.ts";
import { ClusterName, clusterOfLeafnode } from "../links/route/cluster-name.ts";
import type { Host } from "../ports/host.ts";
import type { Socket, SocketHandlers } from "../ports/network.ts";
import { closedReason } from "../protocol/closed-reason.ts";
import type { JetStreamInfo } from "../protocol/server-info.ts";
import { gitCommit, serverVersion } from "../protocol/version.ts";
import { ClusterClock } from "../replication/cluster-clock.ts";
import { CertificateWatch } from "../tls/certificate-watch.ts";
import { ServerTls } from "../tls/server-tls.ts";
import { FabricFull } from "../wasm/fabric.ts";
import { WasmFabric } from "../wasm/wasm-fabric.ts";
import { AccountSource } from "./account-source.ts";
import { ClientInfoService } from "./client-info.ts";
import { TcpClients, WebsocketClients } from "./client-listeners.ts";
import type { DefinitionsService } from "./definitions-service.ts";
import { DiscoveryFiles } from "./discovery-files.ts";
import type { HoldingService } from "./holding-service.ts";
import { HttpGatewayService } from "./http-gateway-service.ts";
import { ImportService } from "./import-service.ts";
import { jetStreamPeers, relayedReplies } from "./jetstream-peers.ts";
import { JetStreamService } from "./jetstream-service.ts";
import type { Links } from "./link-services.ts";
import { loadLinkServices } from "./links-on-demand.ts";
import { MonitorPort } from "./monitor-port.ts";
import { MqttService } from "./mqtt-service.ts";
import { loadDefinitionsService } from "./on-demand.ts";
import { refuseEmptySecrets } from "./open-listeners.ts";
import { installPublishChecks } from "./publish-checks.ts";
import { ReloadQueue, reload } from "./reload.ts";
import { SaturationLog } from "./saturation-log.ts";
import { type RunningState, ServerStatus } from "./server-status.ts";
import { backgroundTask, optionalService, type Pending, Services } from "./service.ts";
import { finishInput, maxStarvedStopMillis, writeBacklogs } from "./shutdown-waits.ts";
import { openSystemService, type SystemService } from "./system-service.ts";

const seedBytes = 4;
/**
 * The runtime and the smaller WASM modules reserve between 4 and 5 GiB. The rest is a margin for
 * the heap.
 */
const runtimeAddressBytes = 8 * 2 ** 30;

export class Server implements RunningState {
  readonly broker: Broker;
  readonly accountSource: AccountSource;
  readonly accounts: AccountRegistry;
  readonly tls: ServerTls;
  readonly monitor: MonitorPort;
  readonly jetStream: JetStreamService;
  readonly clusterName: ClusterName;
  readonly clientInfo: ClientInfoService = new ClientInfoService(this);
  readonly system: SystemService | null;
  readonly mqtt: MqttService = new MqttService(this);
  readonly httpGateway: HttpGatewayService = new HttpGatewayService(this);
  readonly definitions: DefinitionsService | null;
  readonly reloads: ReloadQueue;
  readonly services: Services;
  readonly host: Host;
  /** The clock of JetStream and MQTT. */
  readonly clusterClock: ClusterClock;
  readonly id: string;
  readonly name: string;
  /** Resolves with the exit code when shutdown is complete. */
  readonly whenStopped: Promise<number>;
  /** The monotonic time until which a lack of CPU time may prolong the waits of the stop. */
  latestInputMillis = 0;
  readonly #resolveStopped: (code: number) => void;
  readonly #tcpClients: TcpClients = new TcpClients(this);
  readonly #websocketClients: WebsocketClients = new WebsocketClients(this);
  #links: Links | null = null;
  #hasStartedHolding = false;
  #options: Options;
  #configLoadNanos: bigint;
  #lameDuck: LameDuck | null = null;
  #lameDuckEndMillis: number = Number.POSITIVE_INFINITY;
  #isStopping = false;

  /**
   * Throws StartError if the configured accounts are invalid, or the definitions cannot be used.
   * `readOptions` is called on every reload.
   */
  constructor(
    options: Options,
    host: Host,
    readOptions: (() => Gradual<Options>) | null = null,
    definitions: AccountDefinitions | null = null,
  ) {
    this.host = host;
    this.clusterClock = new ClusterClock(host.clock);
    this.#options = options;
    this.#configLoadNanos = host.clock.wallNanos();
    this.reloads = new ReloadQueue(
      host,
      () => this.#reload(readOptions),
      () => this.broker.admissions.whenRechecked(),
    );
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
    this.accountSource = new AccountSource(options, host, identity, this.tls);
    this.accounts = accountsOf(this.accountSource.withAccounts(options), host);
    this.broker = this.#openBroker();
    atOnce(refuseEmptySecrets(options, this.broker.authenticator, host.crypto));
    this.jetStream = this.#openJetStream();
    if (hasLinks(options)) {
      this.#openLinks();
    }
    this.broker.imports.services.gate = relayedReplies(this);
    const view = new ServerStatus(this);
    this.monitor = new MonitorPort(this, view);
    this.system = openSystemService({
      host,
      broker: this.broker,
      accounts: this.accounts,
      view,
      reload: () => this.reloads.add(),
      requestCounts: () => this.monitor.requestCounts(),
      hasReplicas: () => this.jetStream.hasReplicas,
      claimsStore: this.accountSource.claimsStore,
      keepsOwnStreams: (cluster) => this.gateways.mesh.keepsOwnStreams(cluster),
    });
    this.tls.revocation.onEvent = (event) => this.system?.events.announceAdvisory(event);
    this.accountSource.join(this);
    this.definitions =
      definitions && new (loadDefinitionsService().DefinitionsService)(this, definitions);
    this.services = this.#listServices(view);
  }

  /**
   * Lists the services in the order in which they start, each with the stage of the shutdown in
   * which it stops.
   */
  #listServices(view: ServerStatus): Services {
    const { host, broker, tls } = this;
    return new Services([
      [this.reloads, "background"],
      [
        backgroundTask(() => new MemoryManager(host, broker.fabric.outboxMemory, broker.memory)),
        "background",
      ],
      [backgroundTask(() => new MemoryWatch(host, broker.memory)), "background"],
      [backgroundTask(() => watchDescriptors(host, broker)), "background"],
      [backgroundTask(() => new SaturationLog(host, view)), "background"],
      [this.monitor, "monitoring"],
      [this.system ?? {}, "system"],
      [this.accountSource, "system"],
      [tls.revocation, "storage"],
      [{ start: () => this.#startHolding(), close: () => this.#links?.holding.close() }, "storage"],
      [new ImportService(this), "storage"],
      [this.jetStream, "storage"],
      [this.definitions ?? {}, "background"],
      [this.clientInfo, "cluster"],
      [this.mqtt, "clients"],
      [this.#websocketClients, "clients"],
      [optionalService(() => this.#links?.leafnodes), "leafnodes"],
      [this.#tcpClients, "clients"],
      [optionalService(() => this.#links?.gatewayService), "cluster"],
      [optionalService(() => this.#links?.routeService), "cluster"],
      [this.httpGateway, "clients"],
      [new DiscoveryFiles(this), "storage"],
      [backgroundTask(() => new CertificateWatch(host, tls)), "background"],
    ]);
  }

  // --- state visible to other modules

  get options(): Options {
    return this.#options;
  }

  /**
   * Null on a server that has never needed links. Reading one of the five parts below loads and
   * creates them.
   */
  get links(): Links | null {
    return this.#links;
  }

  get cluster(): Cluster {
    return this.#openLinks().cluster;
  }

  get gateways(): Gateways {
    return this.#openLinks().gateways;
  }

  get leafnodes(): LeafnodeService {
    return this.#openLinks().leafnodes;
  }

  get identities(): PeerIdentities {
    return this.#openLinks().identities;
  }

  get holding(): HoldingService {
    return this.#openLinks().holding;
  }

  /** What this server advertises about JetStream to other servers. */
  jetStreamInfo(): JetStreamInfo {
    const { engine, hasReplicas } = this.jetStream;
    const identity = engine?.cluster?.identity;
    return {
      jetstream: engine !== null,
      hasReplicas,
      peer: identity?.peer ?? "",
      streamGroup: identity?.group ?? "",
      isGroupEmpty: identity?.isGroupEmpty === true,
      dissolvedGroups: identity?.dissolvedGroups ?? [],
      isRefusedCopy: engine === null && (this.#links?.identities.withdrawal ?? null) !== null,
      holdsMessages: this.accounts.system !== null,
    };
  }

  get configLoadNanos(): bigint {
    return this.#configLoadNanos;
  }

  get clientPort(): number {
    return this.#tcpClients.port;
  }

  get isListening(): boolean {
    return this.#tcpClients.isListening;
  }

  get monitorPort(): number {
    return this.monitor.port;
  }

  get websocketPort(): number {
    return this.#websocketClients.port;
  }

  /** A stopping server keeps its listeners open while it finishes its input. */
  get notReady(): string | null {
    return this.#isStopping ? "the server is shutting down" : this.services.status().notReady;
  }

  get isLameDuck(): boolean {
    return this.#lameDuck !== null;
  }

  get isStopping(): boolean {
    return this.#isStopping;
  }

  // --- start

  /**
   * Resolves when the server accepts clients, which is immediately unless streams must be recovered
   * first. Rejects with ServerError if startup fails, leaving nothing open.
   */
  async start(): Promise<void> {
    this.#announce();
    try {
      for (const service of this.services.inStartOrder) {
        // Without pending work there is no await, so that such a server starts synchronously.
        const pending = service.start?.() ?? null;
        if (pending !== null) {
          await pending;
        }
        if (this.#isStopping) {
          return;
        }
      }
    } catch (failure) {
      await this.services.stop();
      throw failure;
    }
    this.jetStream.confirmStart();
    this.host.log.notice("Server is ready");
  }

  #announce(): void {
    const { log } = this.host;
    const { configFile, configDigest, featureFlags } = this.#options;
    log.notice(`Starting ${this.host.process.executableName}`);
    log.notice(`  Version:  ${serverVersion}`);
    log.notice(`  Git:      [${gitCommit(this.host.process)}]`);
    log.debug(`  Runtime:  ${this.host.process.runtime}`);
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

  // --- while running

  #reload(readOptions: (() => Gradual<Options>) | null): Gradual<void> {
    if (readOptions === null) {
      throw new StartError("reload", "there is no configuration file to reload");
    }
    return reload(this, readOptions, (next) => {
      // The links are created with the former options, so that they apply this reload like any
      // other.
      if (hasLinks(next)) {
        this.#openLinks();
      }
      this.#options = next;
      this.#configLoadNanos = this.host.clock.wallNanos();
    });
  }

  reopenLog(): void {
    const { log } = this.host;
    try {
      const isFile = log.reopen();
      log.notice(isFile ? "File log re-opened" : "File log re-open ignored, not a file logger");
    } catch (failure) {
      log.error(`Could not re-open the log file: ${messageOf(failure)}`);
    }
  }

  /** Accepts an in-process connection, which does not come through the listener. */
  accept(socket: Socket): SocketHandlers {
    return this.broker.accept(socket);
  }

  lameDuck(): void {
    if (this.#isStopping || this.isLameDuck) {
      return;
    }
    const { clock, log, timers, random } = this.host;
    log.notice("Entering lame duck mode, stop accepting new clients");
    const { lameDuckDurationMillis, lameDuckGraceMillis } = this.#options;
    this.#lameDuckEndMillis = clock.monotonicMillis() + lameDuckDurationMillis;
    this.#lameDuck = new LameDuck({
      broker: this.broker,
      timers,
      random,
      log,
      durationMillis: lameDuckDurationMillis,
      graceMillis: lameDuckGraceMillis,
      disconnect: (client) =>
        this.#after(finishInput(this, [client], this.#starvedEndMillis()), () =>
          this.#links?.drain.isWanted
            ? this.#links.drain.disconnect(client)
            : client.connection.closeFor(closedReason.serverShutdown),
        ),
      onDone: () => this.#stopNow(),
    });
    this.#after(this.services.drain(), () => this.#lameDuck?.begin());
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
    this.latestInputMillis = this.#starvedEndMillis();
    const finishing = finishInput(this, this.broker.connections.open, this.latestInputMillis);
    this.#after(finishing, () => this.#stopServices());
  }

  /** A supervisor allows little time beyond the duration of lame duck mode. */
  #starvedEndMillis(): number {
    const nowMillis = this.host.clock.monotonicMillis();
    return Math.min(nowMillis + maxStarvedStopMillis, this.#lameDuckEndMillis);
  }

  #stopServices(): void {
    // HTTP requests need JetStream to finish, or to remove the chunks of an interrupted upload.
    this.#after(this.#links?.drain.isWanted ? this.#leave() : this.httpGateway.leave(), () =>
      this.#after(this.services.stop(), () =>
        this.#after(this.#links?.drain.flushLinks() ?? null, () => this.#closeConnections()),
      ),
    );
  }

  async #leave(): Promise<void> {
    await this.services.leave();
    await this.#links?.drain.disconnectAll();
  }

  /**
   * Calls `next` when the pending work is done and the messages that it sent, such as
   * acknowledgements, have been flushed.
   */
  #after(pending: Pending, next: () => void): void {
    if (pending === null) {
      next();
    } else {
      pending.then(() => this.host.timers.endOfTurn(next), next);
    }
  }

  /** No input is processed from here on, so the backlogs cannot grow. */
  #closeConnections(): void {
    this.#links?.drain[Symbol.dispose]();
    this.broker.closeAll(closedReason.serverShutdown);
    this.#after(writeBacklogs(this), () => this.#stopBroker());
  }

  #stopBroker(): void {
    const { log, timers } = this.host;
    this.broker.stop();
    this.services.close();
    // The last writes are flushed at the end of this turn.
    timers.endOfTurn(() => {
      log.notice("Server Exiting..");
      this.#resolveStopped(0);
    });
  }

  // --- creating the modules

  #openLinks(): Links {
    if (this.#links === null) {
      this.#links = new (loadLinkServices().Links)(this, () => this.#onJetStreamChanged());
      if (this.#hasStartedHolding) {
        this.#links.holding.start();
      }
    }
    return this.#links;
  }

  #startHolding(): void {
    this.#hasStartedHolding = true;
    this.broker.memory.report("held_messages", () => this.#links?.holding.holding.heldBytes ?? 0);
    this.#links?.holding.start();
  }

  #openJetStream(): JetStreamService {
    return new JetStreamService({
      host: withClock(this.host, this.clusterClock),
      broker: this.broker,
      accounts: this.accounts,
      serverName: this.name,
      clusterName: this.clusterName,
      serverId: this.id,
      options: () => this.#options,
      holding: () => this.holding.holding,
      isAcknowledgedElsewhere: (account, subject) =>
        this.#links?.holding.holding.acknowledges(account, subject) ?? false,
      ...jetStreamPeers(this),
      fetchAccount: (name) => this.accountSource.fetch(name),
      onChanged: () => this.#onJetStreamChanged(),
      onGroupChanged: () => this.#links?.leafnodes.onGroupChanged(),
    });
  }

  #onJetStreamChanged(): void {
    if (this.jetStream.engine === null && this.jetStream.pausedPeer === null) {
      this.clusterClock.reset();
    }
    this.clientInfo.broadcast();
    this.#links?.onJetStreamChanged();
  }

  #openBroker(): Broker {
    const seed = new DataView(this.host.random.bytes(seedBytes).buffer).getUint32(0);
    const broker = new Broker({
      ...this.host,
      fabric: openFabric(this.host, seed),
      memoryBudget: new MemoryBudget(
        Math.min(
          this.#options.memoryBudget ?? Number.POSITIVE_INFINITY,
          this.host.process.memoryBytes,
        ),
      ),
      limits: brokerLimitsOf(this.#options),
      accounts: this.accounts,
      security: this.tls.clients,
      authenticator: this.accountSource.authenticatorFor(this.#options),
      serverInfo: this.clientInfo.current(),
    });
    installPublishChecks(broker, this.host.log, {
      accounts: this.accounts,
      newName: () => newNuid(this.host.random),
      isStored: (destination) => this.jetStream.acknowledges(destination),
      subjectsOfStream: ({ name }, stream) =>
        this.jetStream.engine?.configNamed(name, stream)?.subjects ?? null,
    });
    return broker;
  }
}

function hasLinks({ cluster, gateway, leafnodes }: Options): boolean {
  return cluster !== null || gateway !== null || leafnodes !== null;
}

function watchDescriptors({ network, clock, log }: Host, { rejections }: Broker): Disposable {
  const throttle = new LogThrottle(clock);
  const onRejected = (limit: number): void => {
    rejections.note("descriptors");
    const text = `Rejecting connections, the process is out of file descriptors: the limit is ${limit} (ulimit -n, LimitNOFILE= in systemd)`;
    if (throttle.allows(text)) {
      log.error(text);
    }
  };
  return network.watchDescriptors?.(onRejected) ?? new DisposableStack();
}

function accountsOf(options: Options, { random }: Host): AccountRegistry {
  const built = AccountRegistry.build(options, random);
  if (!built.ok) {
    throw new StartError("accounts", built.refusal.join("\n"));
  }
  return built.value;
}

/**
 * Retries once after a garbage collection, because the WASM memories of stopped servers may still
 * occupy the address space.
 */
function openFabric(host: Host, seed: number): WasmFabric {
  const { fabricModule, fabricBytes, memory } = host;
  for (let isRetry = false; ; isRetry = true) {
    try {
      return new WasmFabric(fabricModule, seed, fabricBytes, memory.copy);
    } catch (failure) {
      if (!(failure instanceof FabricFull)) {
        throw failure;
      }
      if (isRetry) {
        throw addressSpaceError(host, failure);
      }
      memory.collect();
    }
  }
}

/** Explains the failure if the process has a limit on its address space. */
function addressSpaceError({ process, fabricBytes }: Host, failure: FabricFull): FabricFull {
  const limit = process.addressSpaceLimit?.() ?? null;
  if (limit === null) {
    return failure;
  }
  const gib = (bytes: number): string => `${Number((bytes / 2 ** 30).toFixed(1))} GiB`;
  const text = `the address space is limited to ${gib(limit)} (ulimit -v, LimitAS= in systemd), but the process needs ${gib(fabricBytes + runtimeAddressBytes)} with one server, which reserves ${gib(fabricBytes)}. Reserved address space uses no memory: raise or remove the limit, and limit memory with a cgroup instead`;
  return new FabricFull(failure.code, text, failure);
}

/** A copy would lack the ports that the host creates on first use, because they are getters. */
function withClock(host: Host, clock: ClusterClock): Host {
  return new Proxy(host, { get: (_, key) => (key === "clock" ? clock : Reflect.get(host, key)) });
}
