// Provides the read-only view of the running server used by monitoring endpoints, system events and
// system requests. Values are collected from the server's modules on demand.

import type { Account } from "../accounts/account.ts";
import type { Authenticator } from "../auth/authenticator.ts";
import type { AccountLoadFailure } from "../auth/jwt/account-resolver.ts";
import type { IssuerStatus } from "../auth/oidc/issuer-keys.ts";
import type { Gradual } from "../base/gradual.ts";
import type { LoadWindow } from "../base/load-history.ts";
import type { MemoryStatus } from "../base/memory-budget.ts";
import type { RejectionSeries } from "../base/recent-rejections.ts";
import type { SchedulerStatus } from "../base/scheduler.ts";
import type {
  ClosedConnectionRecord,
  ConnectionRecord,
  SubscriptionRecord,
} from "../broker/connection/connection-record.ts";
import type { OpenClient } from "../broker/connection/connection-registry.ts";
import { noTraffic, withTraffic } from "../broker/connection/link-share.ts";
import type { RateLimiterStatus } from "../broker/rate/rate-limiter.ts";
import { reportedFeatureFlags } from "../config/options/feature-flags.ts";
import type { LeafnodeRemote } from "../config/options/leafnode-options.ts";
import type { MappingOptions, Options } from "../config/options/options.ts";
import { domainMappings } from "../jetstream/public/api-routing.ts";
import { apiLevel } from "../jetstream/public/settings.ts";
import type { GatewaySession } from "../links/gateway/gateway-session.ts";
import type { Gateways } from "../links/gateways.ts";
import type { MissingLink } from "../links/missing-links.ts";
import type {
  AccountDetail,
  AccountInterest,
  BuildInfo,
  DefinitionsDelay,
  GatewayRecord,
  GatewaysView,
  HttpGatewayStatus,
  JetStreamView,
  LeafnodeRecord,
  MqttStatus,
  RouteRecord,
  RuntimeMemory,
  ServerView,
  TlsListener,
} from "../monitor/server-view.ts";
import type { DiskSpace } from "../ports/disk.ts";
import type { OcspCacheStats } from "../ports/ocsp.ts";
import type { ServerOnlyCertificate } from "../ports/tls.ts";
import { buildVersion, gitCommit, protocolVersion, serverVersion } from "../protocol/version.ts";
import type { JetStreamStats } from "../system/jetstream-stats.ts";
import type {
  AccountTraffic,
  InterestStats,
  LinkGroup,
  ProcessStats,
  RequesterDetails,
  ServerIdentity,
  Traffic,
  TrafficStats,
} from "../system/server-stats.ts";
import type { GatewayStatus } from "../system/system-view.ts";
import type { InterestStatistics, SubjectRun, SubscriptionPage } from "../wasm/fabric.ts";
import type { AccountIndex, SlotIndex, SubscriptionDetail } from "../wasm/fabric-handles.ts";
import { type LinkKind, linkKind } from "../wasm/fabric-links.ts";
import type { AccountSource } from "./account-source.ts";
import type { JetStreamService } from "./jetstream-service.ts";
import type { Links } from "./link-services.ts";
import type { MqttService } from "./mqtt-service.ts";
import { type OpenListener, openListeners } from "./open-listeners.ts";
import type { ReloadOutcome } from "./reload.ts";
import type { ServerParts } from "./service.ts";

/** Number of a connection's subscriptions that are read in one batch. */
const listBatchSize = 256;
const firstPage: SubscriptionPage = { after: null, listed: 0, max: listBatchSize };

/** `last` is null if no page follows. */
type ReadPage<Item> = (
  slot: SlotIndex,
  page: SubscriptionPage,
) => { readonly items: readonly Item[]; readonly last: SubscriptionDetail | null };

/** Server state that changes at run time, and so is read again on every use. */
export interface RunningState extends ServerParts {
  readonly reloads: { readonly last: ReloadOutcome | null };
  readonly configLoadNanos: bigint;
  readonly clientPort: number;
  readonly monitorPort: number;
  readonly websocketPort: number;
  readonly httpGateway: { readonly stats: HttpGatewayStatus | null };
  readonly mqtt: Pick<MqttService, "port" | "broker">;
  readonly notReady: string | null;
  readonly isLameDuck: boolean;
  readonly links: Links | null;
  readonly jetStream: JetStreamService;
  readonly definitions: { readonly delays: readonly DefinitionsDelay[] } | null;
  readonly accountSource: Pick<
    AccountSource,
    "pinnedFailures" | "operatorsExpiry" | "oidcIssuers" | "loadFailures" | "jwtStatusOf"
  >;
}

const linkKinds: Readonly<Record<LinkGroup, readonly LinkKind[]>> = {
  gateways: [linkKind.gateway],
  routes: [linkKind.route],
  leafs: [linkKind.leaf, linkKind.hub],
};

export class ServerStatus implements ServerView {
  readonly startNanos: bigint;
  readonly software: BuildInfo;
  readonly #from: RunningState;
  /** Finding them reads every user, so the result is kept until a reload. */
  #open: {
    readonly options: Options;
    readonly authenticator: Authenticator;
    readonly listeners: readonly OpenListener[];
  } | null = null;

  constructor(from: RunningState) {
    this.#from = from;
    this.startNanos = from.host.clock.wallNanos();
    this.software = {
      midgeVersion: buildVersion(from.host.process),
      gitCommit: gitCommit(from.host.process),
      runtime: from.host.process.runtime,
      protocol: protocolVersion,
      executableName: from.host.process.executableName,
    };
  }

  identity(): ServerIdentity {
    const { options } = this.#from;
    return {
      id: this.#from.id,
      name: this.#from.name,
      host: options.client.host,
      version: serverVersion,
      cluster: this.#from.clusterName.text,
      domain: this.#from.jetStream.engine?.settings.domain ?? "",
      tags: options.serverTags,
      metadata: options.serverMetadata,
      featureFlags: reportedFeatureFlags(options.featureFlags),
    };
  }

  options(): Options {
    return this.#from.options;
  }

  lastReload(): ReloadOutcome | null {
    return this.#from.reloads.last;
  }

  load(): LoadWindow {
    return this.#from.host.timers.scheduler.load.window();
  }

  jobs(): SchedulerStatus {
    return this.#from.host.timers.scheduler.status;
  }

  nowNanos(): bigint {
    return this.#from.host.clock.wallNanos();
  }

  configLoadNanos(): bigint {
    return this.#from.configLoadNanos;
  }

  isAuthRequired(): boolean {
    return this.#from.broker.authenticator.requirementsFor("STANDARD").isRequired;
  }

  openListeners(): readonly OpenListener[] {
    const { options, broker, host } = this.#from;
    const { authenticator } = broker;
    if (this.#open?.options !== options || this.#open.authenticator !== authenticator) {
      const listeners = [...openListeners(options, authenticator, host.crypto)];
      this.#open = { options, authenticator, listeners };
    }
    return this.#open.listeners;
  }

  ocspCacheStats(): OcspCacheStats | null {
    return this.#from.tls.revocation.cacheStats;
  }

  certificateExpiryMillis(listener: TlsListener): number | null {
    return this.#from.tls[listener].expiresAtMillis;
  }

  serverOnlyCertificates(): readonly ServerOnlyCertificate[] {
    return this.#from.tls.serverOnlyCertificates;
  }

  clientPort(): number {
    return this.#from.clientPort;
  }

  monitorPort(): number {
    return this.#from.monitorPort;
  }

  mqtt(): MqttStatus {
    const { port, broker } = this.#from.mqtt;
    return { port, accounts: [...(broker?.status() ?? [])] };
  }

  httpGateway(): HttpGatewayStatus | null {
    return this.#from.httpGateway.stats;
  }

  websocketPort(): number {
    return this.#from.websocketPort;
  }

  clusterPort(): number {
    return this.#from.links?.cluster.port ?? 0;
  }

  leafnodePort(): number {
    return this.#from.links?.leafnodes.port ?? 0;
  }

  connectUrls(): readonly string[] {
    const { links, isLameDuck } = this.#from;
    return links?.cluster.connectUrls(isLameDuck).clients ?? [];
  }

  isLameDuck(): boolean {
    return this.#from.isLameDuck;
  }

  notReady(): string | null {
    return this.#from.notReady;
  }

  process(): ProcessStats {
    const { process } = this.#from.host;
    return {
      residentBytes: process.residentBytes(),
      cores: process.cores,
      cpuPercent: process.cpuPercent(),
      cpuSeconds: process.cpuSeconds(),
    };
  }

  traffic(): TrafficStats {
    const { broker, accounts } = this.#from;
    const totals = broker.fabric.totals();
    let activeAccounts = 0;
    for (const account of accounts.all) {
      activeAccounts += account.connections > 0 ? 1 : 0;
    }
    return {
      ...broker.status(),
      activeAccounts,
      subscriptions: totals.subscriptions,
      received: { messages: totals.inMessages, bytes: totals.inBytes },
      sent: { messages: totals.outMessages, bytes: totals.outBytes },
      pinnedFailures: this.#from.accountSource.pinnedFailures,
    };
  }

  gateways(): GatewaysView | null {
    const gateways = this.#from.links?.gateways;
    return gateways === undefined || gateways.port === 0
      ? null
      : gatewayStatus(gateways, (gateway, account, isDetailed) =>
          this.#interestOf(gateway, account, isDetailed),
        );
  }

  *#interestOf(
    gateway: GatewaySession,
    wanted: string,
    isDetailed: boolean,
  ): Gradual<readonly AccountInterest[]> {
    const { broker } = this.#from;
    if (!gateway.isDialled) {
      const names = this.accountNames().filter((name) => wanted === "" || name === wanted);
      return names.map((name) => new CollectedInterest(name));
    }
    const only = broker.indexOf(wanted);
    const byAccount = new Map<AccountIndex, CollectedInterest>();
    const add = (account: AccountIndex): CollectedInterest =>
      new CollectedInterest(broker.nameOf(account) ?? "");
    const read: ReadPage<SubscriptionDetail | SubjectRun> = isDetailed
      ? this.#readSubscriptions
      : this.#readRuns;
    for (const page of this.#pagesOf(gateway.connection.cid, read)) {
      for (const one of page) {
        if (wanted === "" || one.account === only) {
          byAccount.getOrInsertComputed(one.account, add).add(one);
        }
      }
      yield;
    }
    return [...byAccount.values()];
  }

  gatewayConnections(): readonly GatewayStatus[] {
    const { outbound = [], inbound = [] } = this.#from.links?.gateways.mesh ?? {};
    return outbound.map((gateway) => ({
      cluster: gateway.cluster,
      outbound: gateway.record(),
      inbound: inbound
        .filter(({ cluster }) => cluster === gateway.cluster)
        .map((other) => other.record()),
    }));
  }

  routeConnections(): readonly ConnectionRecord[] {
    return [...this.#from.broker.connections.links]
      .filter(({ session }) => session.kind === "route")
      .map(({ session }) => session.record());
  }

  jetStream(): JetStreamView | null {
    return this.#from.jetStream.engine;
  }

  hasJetStream(): boolean {
    return this.#from.jetStream.engine !== null;
  }

  jetStreamStats(): JetStreamStats | null {
    const { jetStream, options } = this.#from;
    const { engine, storeDirectory } = jetStream;
    if (engine === null) {
      return null;
    }
    const { settings, resources, counts } = engine;
    const configured = options.jetStream;
    return {
      maxMemory: settings.maxMemory,
      maxStore: settings.maxStore,
      storeDirectory,
      syncIntervalMillis: configured.syncIntervalMillis,
      domain: settings.domain,
      uniqueTag: configured.uniqueTag,
      isStrict: settings.isStrict,
      isDynamic: !configured.maxMemory || !configured.maxStore,
      memory: resources.used.memory,
      storage: resources.used.file,
      reservedMemory: resources.reserved.memory,
      reservedStorage: resources.reserved.file,
      // Counted lazily: there may be very many accounts, and these stats are requested for every
      // event.
      get accounts(): number {
        let count = 0;
        for (const account of engine.accounts) {
          count += account.isEnabled ? 1 : 0;
        }
        return count;
      },
      replicated: engine.cluster?.groupCount ?? 0,
      get metaGroup(): object | null {
        return engine.cluster?.meta() ?? null;
      },
      diskWaits: engine.stores.status.waits,
      api: { level: apiLevel, ...counts },
      limits: configured.limits,
    };
  }

  systemAccount(): string | null {
    return this.#from.accounts.system?.name ?? null;
  }

  accountNames(): readonly string[] {
    return [...this.#from.accounts.all].map(({ name }) => name);
  }

  accountTraffic(name: string): AccountTraffic | undefined {
    const { broker, accounts, links } = this.#from;
    const account = accounts.find(name);
    if (!account?.isOpen) {
      return undefined;
    }
    const counters = broker.fabric.accountCounters(account.index);
    return {
      name,
      nameTag: account.options.token?.name || name,
      connections: account.connections,
      leafnodes: links?.leafnodes.leafnodes.countOf(account) ?? 0,
      subscriptions: counters.subscriptions,
      received: { messages: counters.inMessages, bytes: counters.inBytes },
      sent: { messages: counters.outMessages, bytes: counters.outBytes },
      slowConsumers: broker.slowConsumersIn(name),
      carriedBy: links === null ? undefined : (group) => this.#carriedBy(account, group),
    };
  }

  #carriedBy(account: Account, group: LinkGroup): Traffic {
    let traffic = noTraffic;
    // A response that is written over several turns may outlive the account.
    for (const kind of account.isOpen ? linkKinds[group] : []) {
      traffic = withTraffic(traffic, this.#from.broker.fabric.linkCounters(account.index, kind));
    }
    return traffic;
  }

  account(name: string): AccountDetail | undefined {
    const traffic = this.accountTraffic(name);
    const account = this.#from.accounts.find(name);
    const jwt = this.#from.accountSource.jwtStatusOf(name);
    return traffic && account
      ? {
          traffic,
          isSystem: this.#from.accounts.isSystem(account),
          hasJetStream: this.#from.jetStream.engine?.account(name)?.isEnabled ?? false,
          updatedNanos: this.#from.configLoadNanos,
          ...jwt,
          lacksImports: account.lacksImports,
          importsAndExports: account.importsAndExports,
          mappings: [...account.options.mappings, ...this.#domainMappings(account)],
          token: account.options.token,
        }
      : undefined;
  }

  /** JetStream domain subjects work like mappings and are reported as mappings. */
  #domainMappings(account: Account): readonly MappingOptions[] {
    const { accounts, jetStream } = this.#from;
    const domain = jetStream.engine?.settings.domain ?? "";
    return domainMappings(domain, accounts.isSystem(account)).map(({ source, destination }) => ({
      source,
      destinations: [{ destination, weight: 100, cluster: null }],
    }));
  }

  *openConnections(cids?: readonly number[]): Iterable<ConnectionRecord> {
    const { connections } = this.#from.broker;
    const clients = cids?.flatMap((cid) => connections.findClient(cid) ?? []);
    for (const { session } of clients ?? connections.clients) {
      yield session.record();
    }
  }

  *openConnectionsIn(name: string): Iterable<ConnectionRecord> {
    for (const { session } of this.#from.broker.connections.clientsIn(name)) {
      yield session.record();
    }
  }

  routedServerChanges(): number {
    return this.#from.links?.cluster.serverChanges ?? 0;
  }

  routes(): readonly RouteRecord[] {
    const mesh = this.#from.links?.cluster.mesh;
    if (mesh === undefined) {
      return [];
    }
    return mesh.routes.map((route) => ({
      connection: route.record(),
      serverId: route.info.serverId,
      listener: route.info.ip || `${route.record().address} ${route.info.port}`,
      isSilent: this.#from.broker.silentPeers.has(route.connection),
      peer: route.info.peer,
      isRefusedCopy: route.info.isRefusedCopy,
      isDialled: mesh.solicitationOf(route.info.serverId) !== null,
      isConfigured: mesh.solicitationOf(route.info.serverId) === "configured",
      import: route.info.import,
      export: route.info.export,
      compression: route.compression?.agreed ?? "off",
    }));
  }

  *leafnodes(account = ""): Iterable<LeafnodeRecord> {
    const { accounts, links } = this.#from;
    const all = links?.leafnodes.leafnodes;
    const sessions = account === "" ? all?.joined : all?.of(accounts.find(account) ?? null);
    // The iterator skips a link that has left meanwhile, whose slot is closed.
    for (const session of sessions ?? []) {
      yield {
        connection: session.record(),
        isSpoke: session.isSpoke,
        isIsolated: session.isIsolated,
        compression: session.compression?.agreed ?? "off",
      };
    }
  }

  leafnodeCount(): number {
    return this.#from.links?.leafnodes.leafnodes.count ?? 0;
  }

  operatorsExpiry(): string | null {
    return this.#from.accountSource.operatorsExpiry;
  }

  accountLoadFailures(): readonly AccountLoadFailure[] {
    return this.#from.accountSource.loadFailures;
  }

  missingLinks(): readonly MissingLink[] {
    const { links } = this.#from;
    return links === null ? [] : [...links.cluster.mesh.missing, ...links.gateways.mesh.missing];
  }

  unresolvedRoutes(): readonly string[] {
    return this.#from.links?.cluster.unresolved ?? [];
  }

  unsupportedPeers(): ReturnType<ServerView["unsupportedPeers"]> {
    return this.#from.links?.unsupported ?? { names: [], isOutnumbered: false };
  }

  peerIdentities(): ReturnType<ServerView["peerIdentities"]> {
    return (
      this.#from.links?.identities ?? {
        duplicates: [],
        foreignServers: [],
        rivalClusters: [],
        withdrawal: null,
        obstacle: null,
      }
    );
  }

  spaceOutage(): "full" | "resuming" | null {
    return this.#from.jetStream.spaceOutage;
  }

  storeSpace(): DiskSpace | null {
    return this.#from.jetStream.storeSpace;
  }

  definitionsDelay(): DefinitionsDelay | null {
    return this.#from.definitions?.delays[0] ?? null;
  }

  missedHubs(): readonly LeafnodeRemote[] {
    return this.#from.links?.leafnodes.missedHubs ?? [];
  }

  hubsWithoutJetStream(): readonly string[] {
    return this.#from.links?.leafnodes.hubsWithoutJetStream ?? [];
  }

  oidcIssuers(): readonly IssuerStatus[] {
    return this.#from.accountSource.oidcIssuers;
  }

  throttling(): RateLimiterStatus {
    return this.#from.broker.rates.status();
  }

  runtimeMemory(): RuntimeMemory {
    const { host, broker } = this.#from;
    return {
      heapBytes: host.process.heapBytes?.() ?? 0,
      wasmBytes: broker.fabric.bytesInUse(),
      wasmPeakBytes: broker.fabric.memoryStatistics().arenaBytes,
    };
  }

  memory(): MemoryStatus {
    return this.#from.broker.memory.status();
  }

  rejections(): readonly RejectionSeries[] {
    return this.#from.broker.rejections.current();
  }

  closedConnections(): readonly ClosedConnectionRecord[] {
    return this.#from.broker.connections.closed();
  }

  subscriptionsOf(
    connection: ConnectionRecord | ClosedConnectionRecord,
  ): Iterable<SubscriptionRecord> {
    if ("subscriptionList" in connection) {
      return connection.subscriptionList;
    }
    const { connections } = this.#from.broker;
    return this.#listOf(connection, (slot, page) => {
      const { items, last } = this.#readSubscriptions(slot, page);
      const isClient = connections.clientAt(slot) !== undefined;
      return { items: isClient ? items : items.map((one) => this.#remoteInterest(one)), last };
    });
  }

  subjectLinesOf(connection: ConnectionRecord | ClosedConnectionRecord): Iterable<string> {
    return "subscriptionList" in connection
      ? connection.subscriptionList.map(({ subject }) => subject)
      : this.#listOf(connection, this.#readSubjectLines);
  }

  readonly #readSubscriptions: ReadPage<SubscriptionDetail> = (slot, page) => {
    const items = this.#from.broker.fabric.subscriptionsOf(slot, page);
    return { items, last: items[page.max - 1] ?? null };
  };

  readonly #readRuns: ReadPage<SubjectRun> = (slot, page) => {
    const { runs, last } = this.#from.broker.fabric.subjectsOf(slot, page);
    return { items: runs, last };
  };

  readonly #readSubjectLines: ReadPage<string> = (slot, page) => {
    const { runs, last } = this.#from.broker.fabric.subjectsOf(slot, page);
    return { items: runs.map(subjectsOfRun), last };
  };

  #listOf<Item>({ id, subscriptions }: ConnectionRecord, read: ReadPage<Item>): Iterable<Item> {
    const client = this.#from.broker.connections.findClient(id);
    // Most clients have a few subscriptions, for which a generator would cost more than the list.
    if (client !== undefined && subscriptions < listBatchSize) {
      const { items, last } = read(client.connection.slot, firstPage);
      if (last === null) {
        return items;
      }
    }
    return { [Symbol.iterator]: () => this.#itemsOf(id, read) };
  }

  *#itemsOf<Item>(id: number, read: ReadPage<Item>): Generator<Item> {
    for (const items of this.#pagesOf(id, read)) {
      yield* items;
    }
  }

  *#pagesOf<Item>(id: number, read: ReadPage<Item>): Generator<readonly Item[]> {
    const { connections } = this.#from.broker;
    let page = firstPage;
    // The connection may close between batches, so it is looked up again each time.
    for (let opened = connections.find(id); opened; opened = connections.find(id)) {
      const { items, last } = read(opened.connection.slot, page);
      yield items;
      if (last === null) {
        return;
      }
      page = { after: last, listed: page.listed + page.max, max: listBatchSize };
    }
  }

  /**
   * A queue group's weight on a link is not a message limit. Route interest has no sid, so tools
   * identify it by the words of its RS+ line.
   */
  #remoteInterest(detail: SubscriptionDetail): SubscriptionRecord {
    const { broker } = this.#from;
    const session = broker.connections.at(detail.slot)?.session;
    if (session?.kind !== "route") {
      return detail.max === 0 ? detail : { ...detail, max: 0 };
    }
    const { account, subject, queue } = detail;
    const isOwn = session.account !== null;
    const name = isOwn ? "" : (broker.nameOf(account) ?? "");
    return { ...detail, max: 0, sid: `R ${name && `${name} `}${subject}${queue && ` ${queue}`}` };
  }

  interest(): InterestStatistics {
    return this.#from.broker.fabric.interestStatistics();
  }

  matching(account: string, subject: string): readonly InterestStats[] {
    const { broker } = this.#from;
    const index = broker.indexOf(account);
    return index === undefined
      ? []
      : broker.fabric.match(index, subject).map((detail) => this.#interestStats(detail));
  }

  *interestIn(account: string, limit: number): Generator<InterestStats> {
    const { broker } = this.#from;
    const index = broker.indexOf(account);
    if (index !== undefined) {
      // The search ends early only when it has reached its limit.
      const max = Math.min(limit, broker.fabric.accountCounters(index).subscriptions);
      for (const detail of broker.fabric.subscriptionsIn(index, max)) {
        yield this.#interestStats(detail);
      }
    }
  }

  requester(slot: SlotIndex): RequesterDetails | undefined {
    return this.#requesterDetails(this.#from.broker.connections.clientAt(slot));
  }

  requesterOf(connectionId: number): RequesterDetails | undefined {
    return this.#requesterDetails(this.#from.broker.connections.findClient(connectionId));
  }

  #requesterDetails(opened: OpenClient | undefined): RequesterDetails | undefined {
    if (opened === undefined) {
      return undefined;
    }
    const { details, identity } = opened.session;
    const token = identity?.token ?? null;
    const untilMillis = identity?.expiresAtMillis ?? 0;
    const left = untilMillis === 0 ? 0 : untilMillis - this.#from.host.clock.wallMillis();
    return {
      user: details.user,
      permissions: identity?.permissions ?? null,
      userName: token?.user.name ?? "",
      accountName: token?.accountName ?? "",
      secondsLeft: Math.max(0, Math.floor(left / 1000)),
    };
  }

  #interestStats(detail: SubscriptionDetail): InterestStats {
    const { broker } = this.#from;
    const opened = broker.connections.at(detail.slot);
    return {
      subject: detail.subject,
      queue: detail.queue,
      sid: detail.sid,
      delivered: detail.delivered,
      // For the interest of another server, the fabric keeps the weight of a queue group here.
      max: broker.connections.clientAt(detail.slot) === undefined ? 0 : detail.max,
      account: opened?.session.account?.name ?? broker.nameOf(detail.account) ?? "",
      connectionId: opened?.connection.cid ?? 0,
    };
  }
}

function subjectsOfRun({ subjects }: SubjectRun): string {
  return subjects;
}

class CollectedInterest implements AccountInterest {
  readonly name: string;
  readonly subjectLines: string[] = [];
  readonly subscriptions: SubscriptionRecord[] = [];
  count = 0;
  queueCount = 0;

  constructor(name: string) {
    this.name = name;
  }

  add(found: SubscriptionDetail | SubjectRun): void {
    if ("subjects" in found) {
      this.subjectLines.push(found.subjects);
      this.count += found.count;
      this.queueCount += found.queueCount;
    } else {
      this.subscriptions.push(found);
      this.count += 1;
      this.queueCount += found.queue === "" ? 0 : 1;
    }
  }
}

/**
 * Collects gateway status for monitoring: the inbound and outbound connections, and each account's
 * remote interest.
 */
function gatewayStatus(
  gateways: Gateways,
  interestOf: (
    gateway: GatewaySession,
    account: string,
    isDetailed: boolean,
  ) => Gradual<readonly AccountInterest[]>,
): GatewaysView {
  const { mesh, port, host, name } = gateways;
  const recordOf = (gateway: GatewaySession): GatewayRecord => ({
    connection: gateway.record(),
    systemConnection: gateway.systemRecord,
    cluster: gateway.cluster,
    serverId: gateway.info.serverId,
    isConfigured: gateway.isDialled && mesh.clusterNamed(gateway.cluster)?.isConfigured === true,
    interest: (account, isDetailed) => interestOf(gateway, account, isDetailed),
  });
  return {
    name,
    host,
    port,
    outbound: mesh.outbound.map(recordOf),
    inbound: mesh.inbound.map(recordOf),
    urlsOf: (cluster) => mesh.clusterNamed(cluster)?.urls ?? [],
  };
}
