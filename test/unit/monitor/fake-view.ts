// Implements a fake server view for the monitoring endpoints, with plain fields that a test sets.

import type { Gradual } from "../../../src/base/gradual.ts";
import type { LoadWindow } from "../../../src/base/load-history.ts";
import { LoadMeter } from "../../../src/base/load-meter.ts";
import { MemoryBudget, type MemoryStatus } from "../../../src/base/memory-budget.ts";
import type { SchedulerStatus } from "../../../src/base/scheduler.ts";
import { microsOfNanos } from "../../../src/base/time-units.ts";
import type {
  ClosedConnectionRecord,
  ConnectionRecord,
  SubscriptionRecord,
} from "../../../src/broker/connection/connection-record.ts";
import type { LeafnodeRemote } from "../../../src/config/options/leafnode-options.ts";
import { defaultOptions, type Options } from "../../../src/config/options/options.ts";
import { noStats } from "../../../src/monitor/pages/subsz.ts";
import type {
  AccountDetail,
  BuildInfo,
  GatewaysView,
  JetStreamView,
  LeafnodeRecord,
  RouteRecord,
  RuntimeMemory,
  ServerView,
} from "../../../src/monitor/server-view.ts";
import type { JetStreamStats } from "../../../src/system/jetstream-stats.ts";
import type {
  AccountTraffic,
  InterestStats,
  ProcessStats,
  RequesterDetails,
  ServerIdentity,
  TrafficStats,
} from "../../../src/system/server-stats.ts";
import type { InterestStatistics } from "../../../src/wasm/fabric.ts";

export const second: bigint = 1_000_000_000n;
/** 2026-11-22T23:32:20Z */
export const started: bigint = 1_795_390_340n * second;
export const nowText = "2026-11-22T23:33:50.5Z";
const now = started + 90n * second + second / 2n;

export class FakeView implements ServerView {
  settings: Options = defaultOptions;
  who: ServerIdentity = {
    id: "NID",
    name: "eyes",
    host: "127.0.0.1",
    version: "2.14.0",
    cluster: "",
    domain: "",
    tags: [],
    metadata: {},
    featureFlags: {},
  };
  numbers: TrafficStats = {
    connections: 2,
    totalConnections: 9,
    activeAccounts: 1,
    subscriptions: 12,
    received: { messages: 3, bytes: 30 },
    sent: { messages: 4, bytes: 40 },
    slowConsumers: 0,
    staleConnections: 0,
    stalledClients: 0,
  };
  open: readonly ConnectionRecord[] = [];
  closed: readonly ClosedConnectionRecord[] = [];
  /** By connection. */
  readonly subscriptions: Map<number, readonly SubscriptionRecord[]> = new Map();
  readonly accounts: Map<string, AccountDetail> = new Map();
  /** By account. */
  readonly interests: Map<string, readonly InterestStats[]> = new Map();
  figures: InterestStatistics = noStats;
  problem: string | null = null;
  gatewaysShown: GatewaysView | null = null;
  missed: readonly LeafnodeRemote[] = [];
  urls: readonly string[] = [];
  system: string | null = null;
  isAuthWanted = false;
  percent = 1.5;

  readonly startNanos: bigint = started;
  readonly software: BuildInfo = {
    midgeVersion: "1.1.0",
    gitCommit: "midge",
    runtime: "bun1.4.5",
    protocol: 1,
    executableName: "midge",
  };

  jetStreamStatus: JetStreamStats | null = null;
  streams: JetStreamView | null = null;

  jetStream(): JetStreamView | null {
    return this.streams;
  }

  hasJetStream(): boolean {
    return this.jetStreamStatus !== null;
  }

  jetStreamStats(): JetStreamStats | null {
    return this.jetStreamStatus;
  }

  identity(): ServerIdentity {
    return this.who;
  }

  options(): Options {
    return this.settings;
  }

  process(): ProcessStats {
    return { residentBytes: 1_000_000, cores: 2, cpuPercent: this.percent, cpuSeconds: 12.5 };
  }

  operatorsExpiry(): string | null {
    return null;
  }

  openListeners(): [] {
    return [];
  }

  throttling(): ReturnType<ServerView["throttling"]> {
    return {
      throttledConnections: 0,
      throttledMillis: 0,
      rejectedMessages: 0,
      droppedMessages: 0,
      sharedBudgets: 0,
    };
  }

  accountLoadFailures(): [] {
    return [];
  }

  oidcIssuers(): [] {
    return [];
  }

  runtimeMemory(): RuntimeMemory {
    return { heapBytes: 7000, wasmBytes: 300, wasmPeakBytes: 500 };
  }

  memory(): MemoryStatus {
    return new MemoryBudget(2 ** 30).status();
  }

  rejections(): [] {
    return [];
  }

  unresolvedRoutes(): [] {
    return [];
  }

  unsupportedPeers(): ReturnType<ServerView["unsupportedPeers"]> {
    return { names: [], isOutnumbered: false };
  }

  peerIdentities(): ReturnType<ServerView["peerIdentities"]> {
    return {
      duplicates: [],
      foreignServers: [],
      rivalClusters: [],
      obstacle: null,
      withdrawal: null,
    };
  }

  spaceOutage(): null {
    return null;
  }

  storeSpace(): null {
    return null;
  }

  missingLinks(): [] {
    return [];
  }

  definitionsDelay(): null {
    return null;
  }

  missedHubs(): readonly LeafnodeRemote[] {
    return this.missed;
  }

  hubsWithoutJetStream(): readonly string[] {
    return [];
  }

  gateways(): GatewaysView | null {
    return this.gatewaysShown;
  }

  gatewayConnections(): readonly [] {
    return [];
  }

  routeConnections(): readonly [] {
    return [];
  }

  traffic(): TrafficStats {
    return this.numbers;
  }

  readonly meter: LoadMeter = new LoadMeter();

  lastReload(): null {
    return null;
  }

  load(): LoadWindow {
    return this.meter.window();
  }

  jobs(): SchedulerStatus {
    return { jobs: 3, oldest: { name: "search", ageMillis: 1500 } };
  }

  nowNanos(): bigint {
    return now;
  }

  configLoadNanos(): bigint {
    return started;
  }

  ocspCacheStats(): null {
    return null;
  }

  certificateExpiryMillis(): number | null {
    return null;
  }

  serverOnlyCertificates(): readonly never[] {
    return [];
  }

  isAuthRequired(): boolean {
    return this.isAuthWanted;
  }

  clientPort(): number {
    return 4222;
  }

  monitorPort(): number {
    return 8222;
  }

  mqtt(): ReturnType<ServerView["mqtt"]> {
    return { port: 0, accounts: [] };
  }

  httpGateway(): null {
    return null;
  }

  websocketPort(): number {
    return 8080;
  }

  clusterPort(): number {
    return 6222;
  }

  leafnodePort(): number {
    return 7422;
  }

  connectUrls(): readonly string[] {
    return this.urls;
  }

  isLameDuck(): boolean {
    return false;
  }

  notReady(): string | null {
    return this.problem;
  }

  systemAccount(): string | null {
    return this.system;
  }

  accountNames(): readonly string[] {
    return [...this.accounts.keys()];
  }

  account(name: string): AccountDetail | undefined {
    return this.accounts.get(name);
  }

  accountTraffic(name: string): AccountTraffic | undefined {
    return this.accounts.get(name)?.traffic;
  }

  requester(): RequesterDetails | undefined {
    return undefined;
  }

  requesterOf(): RequesterDetails | undefined {
    return undefined;
  }

  matching(account: string, subject: string): readonly InterestStats[] {
    return (this.interests.get(account) ?? []).filter((one) => one.subject === subject);
  }

  interestIn(account: string, limit: number): readonly InterestStats[] {
    return (this.interests.get(account) ?? []).slice(0, limit);
  }

  routeRecords: readonly RouteRecord[] = [];
  leafnodeRecords: readonly LeafnodeRecord[] = [];

  leafnodes(account = ""): readonly LeafnodeRecord[] {
    return this.leafnodeRecords.filter(({ connection }) =>
      ["", connection.account].includes(account),
    );
  }

  leafnodeCount(): number {
    return this.leafnodeRecords.length;
  }

  routedServerChanges(): number {
    return this.routes().length;
  }

  routes(): readonly RouteRecord[] {
    return this.routeRecords;
  }

  openConnections(): Iterable<ConnectionRecord> {
    return this.open;
  }

  openConnectionsIn(account: string): Iterable<ConnectionRecord> {
    return this.open.filter((connection) => connection.account === account);
  }

  closedConnections(): readonly ClosedConnectionRecord[] {
    return this.closed;
  }

  subscriptionsOf(
    connection: ConnectionRecord | ClosedConnectionRecord,
  ): readonly SubscriptionRecord[] {
    return "subscriptionList" in connection
      ? connection.subscriptionList
      : (this.subscriptions.get(connection.id) ?? []);
  }

  subjectLinesOf(connection: ConnectionRecord | ClosedConnectionRecord): readonly string[] {
    return this.subscriptionsOf(connection).map(({ subject }) => subject);
  }

  interest(): InterestStatistics {
    return this.figures;
  }

  addAccount(name: string, numbers: Partial<AccountTraffic> = {}): void {
    const traffic = {
      name,
      nameTag: name,
      connections: 0,
      leafnodes: 0,
      subscriptions: 0,
      received: { messages: 0, bytes: 0 },
      sent: { messages: 0, bytes: 0 },
      slowConsumers: 0,
      ...numbers,
    };
    this.accounts.set(name, {
      traffic,
      isSystem: name === this.system,
      hasJetStream: false,
      updatedNanos: started,
      importsAndExports: {
        name,
        streamExports: [],
        serviceExports: [],
        streamImports: [],
        serviceImports: [],
      },
      mappings: [],
    });
  }
}

/** A connection that was opened `id` seconds after the server started. */
export function connectionOf(
  id: number,
  changes: Partial<ConnectionRecord> = {},
): ConnectionRecord {
  return {
    id,
    type: "nats",
    address: "127.0.0.1",
    port: 4000 + id,
    startMicros: microsOfNanos(started + BigInt(id) * second),
    lastActivityMicros: microsOfNanos(started + 80n * second),
    rttNanos: 0,
    pendingBytes: 0,
    received: { messages: 0, bytes: 0 },
    sent: { messages: 0, bytes: 0 },
    stalls: 0,
    subscriptions: 0,
    name: "",
    language: "",
    version: "",
    user: "",
    account: "$G",
    mqttClient: "",
    tls: null,
    ...changes,
  };
}

export function closedOf(
  id: number,
  changes: Partial<ClosedConnectionRecord> = {},
): ClosedConnectionRecord {
  return {
    ...connectionOf(id),
    stopMicros: microsOfNanos(started + 85n * second),
    reason: "Client Closed",
    subscriptionList: [],
    ...changes,
  };
}

export function* noInterest(): Gradual<[]> {
  yield;
  return [];
}

export function subscriptionOf(subject: string, sid: string, queue = ""): SubscriptionRecord {
  return { subject, queue, sid, delivered: 0, max: 0 };
}
