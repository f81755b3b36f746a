// Defines the interface through which the monitoring endpoints read the server's state. The
// endpoints are pure functions of it.

import type { ImportsAndExports } from "../accounts/imports.ts";
import type { AccountJwtStatus, AccountLoadFailure } from "../auth/jwt/account-resolver.ts";
import type { IssuerStatus } from "../auth/oidc/issuer-keys.ts";
import type { Gradual } from "../base/gradual.ts";
import type { HistogramView } from "../base/histogram.ts";
import type { LoadWindow } from "../base/load-history.ts";
import type { MemoryStatus } from "../base/memory-budget.ts";
import type { RejectionSeries } from "../base/recent-rejections.ts";
import type { SchedulerStatus } from "../base/scheduler.ts";
import type {
  ClosedConnectionRecord,
  ConnectionRecord,
  SubscriptionRecord,
} from "../broker/connection/connection-record.ts";
import type { RateLimiterStatus } from "../broker/rate/rate-limiter.ts";
import type { LeafnodeRemote } from "../config/options/leafnode-options.ts";
import type { AccountJwtDetails, MappingOptions, Options } from "../config/options/options.ts";
import type {
  ApiAccount,
  ApiConsumer,
  ApiContext,
  ApiStream,
  AssetFailure,
} from "../jetstream/public/status.ts";
import type { Stores } from "../jetstream/public/stores.ts";
import type { MissingLink } from "../links/missing-links.ts";
import type { PeerIdentities } from "../links/peer-identities.ts";
import type { UnsupportedPeers } from "../links/unsupported-peers.ts";
import type { MqttAccountStatus } from "../mqtt/mqtt-broker.ts";
import type { DiskSpace } from "../ports/disk.ts";
import type { OcspCacheStats } from "../ports/ocsp.ts";
import type { ServerOnlyCertificate } from "../ports/tls.ts";
import type { AccountTraffic } from "../system/server-stats.ts";
import type { SystemView } from "../system/system-view.ts";
import type { InterestStatistics } from "../wasm/fabric.ts";

export interface MqttStatus {
  /** 0 without a listener. */
  readonly port: number;
  readonly accounts: readonly MqttAccountStatus[];
}

export interface BuildInfo {
  /** With the commit, if that is known. */
  readonly midgeVersion: string;
  readonly gitCommit: string;
  /** The runtime and its version. */
  readonly runtime: string;
  readonly protocol: number;
  readonly executableName: string;
}

export interface AccountDetail extends Partial<AccountJwtStatus> {
  readonly traffic: AccountTraffic;
  readonly isSystem: boolean;
  readonly hasJetStream: boolean;
  readonly updatedNanos: bigint;
  readonly lacksImports?: boolean;
  readonly importsAndExports: ImportsAndExports;
  readonly mappings: readonly MappingOptions[];
  /** Set for an account defined by a JWT. */
  readonly token?: AccountJwtDetails | undefined;
}

/** Read access to the JetStream engine and its accounts. */
export interface JetStreamView {
  readonly isRecovered: boolean;
  readonly context: ApiContext;
  readonly accounts: Iterable<ApiAccount>;
  readonly failures: readonly AssetFailure[];
  /** Sync durations in milliseconds, by kind of file. */
  readonly syncTimes: readonly (readonly [files: string, times: HistogramView])[];
  readonly stores: Pick<Stores, "status">;
  readonly resources: { readonly remote: { readonly bytes: number } };
  account(name: string): ApiAccount | null;
  /** The stream's direct consumers, which are hidden from clients. */
  directConsumersOf(stream: ApiStream): Iterable<ApiConsumer>;
}

/**
 * A connection to another server of the cluster. The connection's name is the remote server's name.
 */
export interface RouteRecord {
  readonly connection: ConnectionRecord;
  readonly serverId: string;
  /** The remote server's route listener, which stays the same when it restarts. */
  readonly listener?: string;
  /** The remote server has stopped answering. */
  readonly isSilent?: boolean;
  /** The JetStream peer ID that it had when it connected, or "". */
  readonly peer?: string;
  /** The remote server runs without JetStream, because its store is a copy of another server's. */
  readonly isRefusedCopy?: boolean;
  /** Whether this server dialled the route, or is responsible for redialling it. */
  readonly isDialled: boolean;
  readonly isConfigured: boolean;
  /** The route permissions advertised by the remote server. */
  readonly import: object | null;
  readonly export: object | null;
  readonly compression: string;
}

/**
 * A connection to a leaf node or to one of this server's hubs. The connection's name is the remote
 * server's name.
 */
export interface LeafnodeRecord {
  readonly connection: ConnectionRecord;
  /** This server is the leaf node. */
  readonly isSpoke: boolean;
  readonly isIsolated: boolean;
  readonly compression: string;
}

/** An account's interest in a remote cluster. */
export interface AccountInterest {
  readonly name: string;
  readonly count: number;
  /** How many of the subscriptions are in a queue group. */
  readonly queueCount: number;
  /** As in `ServerView.subjectLinesOf`. Empty if details were requested. */
  readonly subjectLines: readonly string[];
  /** Empty unless details were requested. */
  readonly subscriptions: readonly SubscriptionRecord[];
}

/** A connection with a server of another cluster. */
export interface GatewayRecord {
  readonly connection: ConnectionRecord;
  /** The second connection, for the system account. The counters of `connection` include it. */
  readonly systemConnection?: ConnectionRecord | undefined;
  readonly cluster: string;
  readonly serverId: string;
  readonly isConfigured: boolean;
  /**
   * Interest of one account, or of all with "". Inbound connections carry no interest, so their
   * accounts list no subscriptions.
   */
  interest(account: string, isDetailed: boolean): Gradual<readonly AccountInterest[]>;
}

export interface GatewaysView {
  /** The name of this cluster. */
  readonly name: string;
  readonly host: string;
  readonly port: number;
  /** Connections on which messages are sent. */
  readonly outbound: readonly GatewayRecord[];
  /** Connections on which messages are received. */
  readonly inbound: readonly GatewayRecord[];
  /** The known addresses of that cluster's servers. */
  urlsOf(cluster: string): readonly string[];
}

export type TlsListener =
  "clients" | "websockets" | "routes" | "gateways" | "leafnodes" | "mqtt" | "httpGateway";

/** Why a member of a cluster has not created its definitions yet. */
export interface DefinitionsDelay {
  readonly problem: string;
  readonly advice: string;
}

export interface ServerView extends SystemView {
  /** Null if gateways are not enabled. */
  gateways(): GatewaysView | null;
  /** Null if JetStream is disabled. */
  jetStream(): JetStreamView | null;
  options(): Options;
  readonly software: BuildInfo;
  nowNanos(): bigint;
  jobs(): SchedulerStatus;
  load(): LoadWindow;
  /** Null until the first reload has ended. `error` is null if that reload is in effect. */
  lastReload(): { readonly endNanos: bigint; readonly error: string | null } | null;
  configLoadNanos(): bigint;
  isAuthRequired(): boolean;
  /** When the listener's certificate expires; null without TLS. */
  certificateExpiryMillis(listener: TlsListener): number | null;
  serverOnlyCertificates(): readonly ServerOnlyCertificate[];
  /** Null unless OCSP responses are cached. */
  ocspCacheStats(): OcspCacheStats | null;
  /** The client port; 0 without a listener. */
  clientPort(): number;
  monitorPort(): number;
  /** The WebSocket port; 0 without a listener. */
  websocketPort(): number;
  /** Null if the HTTP gateway is off. */
  httpGateway(): HttpGatewayStatus | null;
  mqtt(): MqttStatus;
  /** The route port; 0 without a listener. */
  clusterPort(): number;
  /** The leaf node port; 0 without a listener. */
  leafnodePort(): number;
  connectUrls(): readonly string[];
  /** Why clients cannot be served now; null when they can. */
  notReady(): string | null;
  isLameDuck(): boolean;
  systemAccount(): string | null;
  accountNames(): readonly string[];
  account(name: string): AccountDetail | undefined;
  /** All clients, or those with these connection ids. */
  openConnections(cids?: readonly number[]): Iterable<ConnectionRecord>;
  /** The clients of one account. May be iterated over several turns. */
  openConnectionsIn(account: string): Iterable<ConnectionRecord>;
  /** Oldest first. */
  routes(): readonly RouteRecord[];
  /** Changes whenever a server gains its first route or loses its last. */
  routedServerChanges(): number;
  /** Those of one account, or of all for "", oldest first. May be iterated over several turns. */
  leafnodes(account?: string): Iterable<LeafnodeRecord>;
  leafnodeCount(): number;
  /**
   * Servers and clusters that are known to be up, and that this server has no route or gateway to.
   */
  missingLinks(): readonly MissingLink[];
  /** The host names in `cluster.routes` whose latest lookup failed. */
  unresolvedRoutes(): readonly string[];
  /** The servers that are refused because of their release. */
  unsupportedPeers(): Pick<UnsupportedPeers, "names" | "isOutnumbered">;
  peerIdentities(): Pick<
    PeerIdentities,
    "duplicates" | "foreignServers" | "rivalClusters" | "obstacle" | "withdrawal"
  >;
  /**
   * The volume of the store, even if JetStream has stopped. Null without a store, or if it cannot
   * be measured.
   */
  storeSpace(): DiskSpace | null;
  /**
   * Whether JetStream is waiting for space on a full disk, or restarting because there is space
   * again.
   */
  spaceOutage(): "full" | "resuming" | null;
  /** Configured leaf node remotes that are not connected. */
  missedHubs(): readonly LeafnodeRemote[];
  /**
   * The connected hub servers that have no JetStream, although this server should extend theirs.
   */
  hubsWithoutJetStream(): readonly string[];
  /** Null unless the creation of this server's definitions is delayed. */
  definitionsDelay(): DefinitionsDelay | null;
  /** An error message if all operator JWTs have expired; otherwise null. */
  operatorsExpiry(): string | null;
  accountLoadFailures(): readonly AccountLoadFailure[];
  /**
   * The listeners that admit a peer from the network without a secret. `peer` is its kind, such as
   * "MQTT client".
   */
  openListeners(): readonly { readonly peer: string; readonly host: string }[];
  memory(): MemoryStatus;
  runtimeMemory(): RuntimeMemory;
  /** The recent rejections of clients and leaf nodes. Those of JetStream are kept by account. */
  rejections(): readonly RejectionSeries[];
  throttling(): RateLimiterStatus;
  oidcIssuers(): readonly IssuerStatus[];
  closedConnections(): readonly ClosedConnectionRecord[];
  /**
   * The connection's subscriptions, or those it had when it closed. May be iterated over several
   * turns.
   */
  subscriptionsOf(
    connection: ConnectionRecord | ClosedConnectionRecord,
  ): Iterable<SubscriptionRecord>;
  /** The subjects of `subscriptionsOf`. Each line has one or more, with a space between them. */
  subjectLinesOf(connection: ConnectionRecord | ClosedConnectionRecord): Iterable<string>;
  interest(): InterestStatistics;
}

export interface HttpGatewayStatus {
  readonly sessions: number;
  readonly eventStreams: number;
  /** The number of responses by status. */
  readonly responses: ReadonlyMap<number, number>;
}

export interface RuntimeMemory {
  readonly heapBytes: number;
  /** The bytes that are allocated in the fabric's arena, and its high-water mark. */
  readonly wasmBytes: number;
  readonly wasmPeakBytes: number;
}
