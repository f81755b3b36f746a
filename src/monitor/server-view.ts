// What the pages show, as one interface. The pages are pure functions of it; where it comes from they do not know.

import type { ImportsAndExports } from "../accounts/imports.ts";
import type { HistogramView } from "../base/histogram.ts";
import type {
  ClosedConnectionRecord,
  ConnectionRecord,
  SubscriptionRecord,
} from "../broker/connection/connection-record.ts";
import type { LeafnodeRemote } from "../config/options/leafnode-options.ts";
import type { MappingOptions, Options } from "../config/options/options.ts";
import type { AssetFailure } from "../jetstream/account/account-deps.ts";
import type {
  ApiAccount,
  ApiConsumer,
  ApiContext,
  ApiStream,
} from "../jetstream/api/api-context.ts";
import type { Stores } from "../jetstream/store/stores.ts";
import type { MissingLink } from "../links/missing-links.ts";
import type { AccountTraffic } from "../system/server-stats.ts";
import type { SystemView } from "../system/system-view.ts";

export interface BuildInfo {
  readonly gitCommit: string;
  /** The runtime and its version. */
  readonly runtime: string;
  readonly protocol: number;
  readonly executableName: string;
}

/** Of the interest graph. */
export interface SublistStats {
  readonly subscriptions: number;
  readonly cachedSubjects: number;
  readonly inserts: number;
  readonly removes: number;
  readonly matches: number;
  readonly cacheHits: number;
  readonly maxFanout: number;
  readonly averageFanout: number;
}

export interface AccountDetail {
  readonly traffic: AccountTraffic;
  readonly isSystem: boolean;
  readonly hasJetStream: boolean;
  readonly updatedNanos: bigint;
  readonly importsAndExports: ImportsAndExports;
  readonly mappings: readonly MappingOptions[];
  /** Of an account that a token defines. */
  readonly token?: { readonly name: string; readonly issuer: string } | undefined;
}

/** JetStream from inside: its accounts with what they have. */
export interface JetStreamView {
  readonly isRecovered: boolean;
  readonly context: ApiContext;
  readonly accounts: Iterable<ApiAccount>;
  readonly failures: readonly AssetFailure[];
  /** How long syncs took, in milliseconds, by which files they were of. */
  readonly syncTimes: readonly (readonly [files: string, times: HistogramView])[];
  readonly stores: Pick<Stores, "status">;
  account(name: string): ApiAccount | null;
  /** Those of its consumers that clients do not see. */
  directConsumersOf(stream: ApiStream): Iterable<ApiConsumer>;
}

/** A connection to another server of the cluster; its name is that server's. */
export interface RouteRecord {
  readonly connection: ConnectionRecord;
  readonly serverId: string;
  /** This server made it, or sees to it that it is made again. */
  readonly isDialled: boolean;
  readonly isConfigured: boolean;
  /** What the other server lets pass, as it says. */
  readonly import: object | null;
  readonly export: object | null;
  readonly compression: string;
}

/** A link to a leaf node, or to a hub of this server; its name is that server's. */
export interface LeafnodeRecord {
  readonly connection: ConnectionRecord;
  /** This server is the leaf node. */
  readonly isSpoke: boolean;
  readonly isIsolated: boolean;
  readonly compression: string;
}

/** What an account wants behind a gateway; texts are byte text. */
export interface AccountInterest {
  readonly name: string;
  readonly subscriptions: readonly SubscriptionRecord[];
}

/** A connection with a server of another cluster. */
export interface GatewayRecord {
  readonly connection: ConnectionRecord;
  readonly cluster: string;
  readonly serverId: string;
  readonly isConfigured: boolean;
  /** Of one account, or of all with "". Who dialled here has no say in it: its accounts have no subscriptions. */
  interest(account: string): readonly AccountInterest[];
}

export interface GatewaysView {
  /** This cluster. */
  readonly name: string;
  readonly host: string;
  readonly port: number;
  /** Messages leave by them. */
  readonly outbound: readonly GatewayRecord[];
  /** Messages come by them. */
  readonly inbound: readonly GatewayRecord[];
  /** Where servers of the cluster are, as far as it is known. */
  urlsOf(cluster: string): readonly string[];
}

export interface ServerView extends SystemView {
  /** Null: there are none. */
  gateways(): GatewaysView | null;
  /** Null: it is off. */
  jetStream(): JetStreamView | null;
  options(): Options;
  readonly software: BuildInfo;
  nowNanos(): bigint;
  configLoadNanos(): bigint;
  isAuthRequired(): boolean;
  /** When what such a listener shows runs out; null without TLS. */
  certificateExpiryMillis(listener: "clients" | "websockets"): number | null;
  /** Where clients are listened for; 0 when they are not. */
  clientPort(): number;
  monitorPort(): number;
  /** Where websockets are listened for; 0 when they are not. */
  websocketPort(): number;
  /** Where routes come in; 0 without a listener. */
  clusterPort(): number;
  /** Where leaf nodes come in; 0 without a listener. */
  leafnodePort(): number;
  connectUrls(): readonly string[];
  /** Why clients cannot be served now; null when they can. */
  notReady(): string | null;
  systemAccount(): string | null;
  accountNames(): readonly string[];
  account(name: string): AccountDetail | undefined;
  openConnections(): Iterable<ConnectionRecord>;
  /** Oldest first. */
  routes(): readonly RouteRecord[];
  /** The same. */
  leafnodes(): readonly LeafnodeRecord[];
  /** Servers and clusters that are known to be up, and that this server has no route or gateway to. */
  missingLinks(): readonly MissingLink[];
  /** Hubs of this leaf node that it has no link to. */
  missedHubs(): readonly LeafnodeRemote[];
  /** Says so when the JWTs of all operators have run out; else null. */
  operatorsExpiry(): string | null;
  closedConnections(): readonly ClosedConnectionRecord[];
  /** What it is subscribed to, or was when it closed; in byte texts. May be walked over several turns. */
  subscriptionsOf(
    connection: ConnectionRecord | ClosedConnectionRecord,
  ): Iterable<SubscriptionRecord>;
  interest(): SublistStats;
}
