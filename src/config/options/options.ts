// Defines `Options`, the typed form of a configuration, and its defaults. Field names include their
// units. The decoders in sections/ fill it in. Null means "not set" where that differs from every
// value.

import type { GuaranteeRule } from "../../formats/stream-guarantee.ts";
import type { LogSettings } from "../../ports/log.ts";
import type { ClusterOptions } from "./cluster-options.ts";
import type { GatewayOptions } from "./gateway-options.ts";
import type { HttpGatewayOptions } from "./http-gateway-options.ts";
import type { LeafnodeOptions } from "./leafnode-options.ts";
import type { ListenerBlock, ListenOptions } from "./listen-options.ts";
import type { MqttOptions } from "./mqtt-options.ts";
import { defaultOcspCacheOptions, type OcspCacheOptions } from "./ocsp-options.ts";
import type { OidcIssuerOptions } from "./oidc-options.ts";
import type { OperatorModeOptions } from "./operator-mode-options.ts";
import type { RateLimits, ServerRateLimits } from "./rate-limit-options.ts";
import type { TieredStorageOptions } from "./tiered-storage-options.ts";
import type { TlsOptions } from "./tls-options.ts";
import type {
  AuthCalloutOptions,
  EmptySecret,
  PermissionOptions,
  UserOptions,
} from "./user-options.ts";
import type { WebsocketOptions } from "./websocket-options.ts";

/** One weighted destination of a mapping. */
export interface MappingDestination {
  readonly destination: string;
  /** 0..100 */
  readonly weight: number;
  /** The destination applies only in this cluster. If null, it applies everywhere. */
  readonly cluster: string | null;
}

export interface MappingOptions {
  readonly source: string;
  readonly destinations: readonly MappingDestination[];
}

export interface LatencyOptions {
  /** Percent 1..100, or "headers" when the request's headers decide. */
  readonly sampling: number | "headers";
  readonly subject: string;
}

/**
 * The rules for an export that requires an activation JWT. Only an account JWT can set them, not
 * the configuration file.
 */
export interface ActivationRules {
  /** The exporting account's public key and its signing keys. */
  readonly signers: readonly string[];
  /**
   * Keyed by importer public key or `*`. Activations issued up to this Unix time, in seconds, are
   * revoked.
   */
  readonly revocations: Readonly<Record<string, number>>;
}

/** An activation: the exporter's authorization for an import. */
export interface ActivationOptions {
  readonly signer: string;
  readonly importer: string;
  /** Unix time in seconds. */
  readonly issuedAt: number;
}

export interface ExportOptions {
  readonly kind: "stream" | "service";
  readonly subject: string;
  /** The accounts that may import it. Empty means that the export is public. */
  readonly accounts: readonly string[];
  /** Position (from 1) of the token that must equal the importing account's name; 0 is none. */
  readonly accountTokenPosition: number;
  readonly responseType: "single" | "stream" | "chunked";
  /** For a service, the time allowed for a response. Null selects the default of two minutes. */
  readonly thresholdMillis: number | null;
  readonly latency: LatencyOptions | null;
  /** For a service, whether message traces may continue into the exporting account. */
  readonly allowTrace: boolean;
  readonly activationRules?: ActivationRules;
}

export interface ImportOptions {
  readonly kind: "stream" | "service";
  readonly account: string;
  /** The exported subject. */
  readonly subject: string;
  readonly to: string | null;
  readonly prefix: string | null;
  readonly share: boolean;
  /** For a stream import, whether message traces may continue into the importing account. */
  readonly allowTrace: boolean;
  readonly activation?: ActivationOptions;
}

/** The destination of the traces for messages that carry a `traceparent` header. */
export interface MessageTraceOptions {
  readonly destination: string;
  /** Percent 1..100. */
  readonly sampling: number;
}

/** -1 is no limit. */
export interface AccountLimits {
  readonly maxConnections: number;
  readonly maxSubscriptions: number;
  readonly maxPayload: number;
  readonly maxLeafnodes: number;
}

/** -1 is no limit. */
export interface JetStreamLimitOptions {
  readonly maxMemory: number;
  readonly maxStore: number;
  readonly maxStreams: number;
  readonly maxConsumers: number;
  readonly maxAckPending: number;
  readonly memoryMaxStreamBytes: number;
  readonly storeMaxStreamBytes: number;
  /** Every stream must set max_bytes. */
  readonly maxBytesRequired: boolean;
}

/** The JetStream limits and settings of one account. */
export interface AccountJetStreamOptions extends JetStreamLimitOptions {
  /** The limit on the objects of tiered streams. Omitted or -1 is no limit. */
  readonly maxRemoteBytes?: number;
  /** The account used for replication traffic. */
  readonly clusterTraffic: "system" | "owner";
  /**
   * Limits by replication tier: "R1" for streams with one replica, and so on. With tiers, the
   * account-wide limits are 0.
   */
  readonly tiers?: Readonly<Record<string, JetStreamLimitOptions>>;
}

/** Limits for batch publishing. 0 selects the default. */
export interface BatchLimitOptions {
  readonly maxInflightPerStream: number;
  readonly maxInflightTotal: number;
  readonly maxMessages: number;
  readonly timeoutMillis: number;
}

/** Unless stated otherwise, 0 or null means "not set". */
export interface JetStreamOptions {
  readonly isEnabled: boolean;
  /**
   * The storage directory. It can also be set at the top level or by a flag, whether or not
   * JetStream is enabled.
   */
  readonly storeDir: string | null;
  /** Store nothing on disk, even for file streams. Only the embedding API can set this. */
  readonly isInMemory: boolean;
  /** Reject API requests with unknown fields. */
  readonly isStrict: boolean;
  /**
   * If 0, data is synced before it is acknowledged. Otherwise files are synced at this interval,
   * after the acknowledgement.
   */
  readonly syncIntervalMillis: number;
  /**
   * The byte limit for the memory streams of all accounts. Null means three quarters of the
   * machine's memory.
   */
  readonly maxMemory: number | null;
  /**
   * The byte limit for the file streams of all accounts. Null means three quarters of the free disk
   * space.
   */
  readonly maxStore: number | null;
  readonly domain: string | null;
  /**
   * Whether this cluster extends the JetStream domain of the hub that it is a leaf node of. "" lets
   * the servers decide.
   */
  readonly extensionHint: "" | "will_extend" | "no_extend";
  /** The key for encryption at rest. */
  readonly key: string | null;
  /** The previous encryption key, for key rotation. */
  readonly previousKey: string | null;
  readonly cipher: "chachapoly" | "aes";
  readonly uniqueTag: string;
  /**
   * Whether the server transfers and accepts stream leaderships to even out the load in its
   * cluster.
   */
  readonly balancesLeaders: boolean;
  /**
   * The default of replicated streams for acknowledging a message once a quorum has received it.
   */
  readonly cachesWrites: boolean;
  /**
   * Whether info replies repeat the status of Midge's extensions in the configuration's metadata.
   */
  readonly hasStatusInMetadata: boolean;
  readonly requiredGuarantees: readonly GuaranteeRule[];
  /**
   * Limits on the publishes that a stream has received but not yet stored. Further publishes are
   * rejected.
   */
  readonly maxBufferedBytes: number;
  readonly maxBufferedMessages: number;
  /** The limit on queued API requests. */
  readonly requestQueueLimit: number;
  readonly infoQueueLimit: number;
  readonly maxConcurrentIo: number;
  /** Bytes per second that the scrubber reads. 0 turns off scrubbing and replica comparison. */
  readonly scrubRate: number;
  readonly tieredStorage: TieredStorageOptions | null;
  readonly limits: {
    readonly maxAckPending: number;
    readonly maxHaAssets: number;
    readonly maxRequestBatch: number;
    /**
     * The consumer limit of a stream if neither the stream nor its account sets one. 0 or less
     * means no limit.
     */
    readonly defaultMaxConsumers: number;
    readonly duplicateWindowMillis: number;
    readonly batch: BatchLimitOptions;
  };
}

/** The claims of an account JWT that monitoring shows. */
export interface AccountJwtDetails {
  readonly name: string;
  readonly issuer: string;
  readonly tags: readonly string[];
}

export interface AccountOptions {
  readonly name: string;
  readonly nkey: string | null;
  readonly users: readonly UserOptions[];
  readonly exports: readonly ExportOptions[];
  readonly imports: readonly ImportOptions[];
  readonly mappings: readonly MappingOptions[];
  readonly limits: AccountLimits;
  readonly rateLimits?: RateLimits;
  readonly defaultPermissions: PermissionOptions | null;
  readonly messageTrace: MessageTraceOptions | null;
  /** Null if JetStream is not enabled for the account. */
  readonly jetStream: AccountJetStreamOptions | null;
  /** Absent if the account is not defined by a JWT. */
  readonly token?: AccountJwtDetails;
}

export interface AuthorizationOptions {
  readonly user: string | null;
  readonly password: string | null;
  readonly token: string | null;
  readonly users: readonly UserOptions[];
  readonly defaultPermissions: PermissionOptions | null;
  /** 0 means not set. */
  readonly timeoutMillis: number;
  readonly callout: AuthCalloutOptions | null;
  /** The single user or token may connect only through a trusted proxy. */
  readonly needsProxy?: boolean;
}

export interface HttpLogin {
  readonly user: string;
  /** Plaintext or a bcrypt hash. */
  readonly password: string;
}

export interface LogOptions extends LogSettings {
  /** Traces the system account too. */
  readonly isTraceVerbose: boolean;
  /** In trace lines, only the headers of a message, not its payload. */
  readonly traceHeaders: boolean;
  /** 0 is no limit. */
  readonly maxTracedMessageLength: number;
}

export interface Options {
  /** The path of the configuration file, or null if there is none. */
  readonly configFile: string | null;
  /** "sha256:..." of the file's values; "" without a file. */
  readonly configDigest: string;
  /** Set if the configuration file has no values. */
  readonly isConfigEmpty?: true;
  readonly emptySecrets: readonly EmptySecret[];
  /** The listeners whose blocks name no host. */
  readonly hostlessListeners: readonly ListenerBlock[];
  /** The client listen address. Port 0 means any free port. */
  readonly client: ListenOptions;
  readonly clientAdvertise: string | null;
  readonly serverName: string | null;
  readonly serverTags: readonly string[];
  readonly serverMetadata: Readonly<Record<string, string>>;
  readonly log: LogOptions;
  readonly pidFile: string | null;
  readonly portsFileDir: string | null;
  /** If null, clients connect in plaintext. */
  readonly tls: TlsOptions | null;
  /** Accept plaintext clients even though TLS is configured. */
  readonly allowsNonTls: boolean;
  readonly ocspCache: OcspCacheOptions;
  readonly http: ListenOptions | null;
  /**
   * Serves the monitoring endpoints over TLS with the certificate from `tls`. Mutually exclusive
   * with `http`.
   */
  readonly https: ListenOptions | null;
  /**
   * True if no monitoring host was configured, so it follows the client host, including a
   * command-line override.
   */
  readonly httpFollowsClientHost: boolean;
  readonly httpBasePath: string;
  /** If null, the monitoring port requires no authentication. */
  readonly httpAuth: HttpLogin | null;
  /** Null if there is no WebSocket listener. */
  readonly websocket: WebsocketOptions | null;
  /** Null if there is no MQTT listener. */
  readonly mqtt: MqttOptions | null;
  /** Null if the HTTP gateway is off. */
  readonly httpGateway: HttpGatewayOptions | null;
  readonly maxControlLine: number;
  /** The limit for a client's CONNECT. With 0, it is derived from the other options. */
  readonly maxConnectLine: number;
  readonly maxPayload: number;
  readonly maxPending: number;
  /** -1 is no limit. */
  readonly maxConnections: number;
  /** Per connection; 0 is no limit. */
  readonly maxSubscriptions: number;
  /** Tokens in the subject of a SUB; 0 is no limit. */
  readonly maxSubscriptionTokens: number;
  readonly rateLimits?: ServerRateLimits;
  readonly pingIntervalMillis: number;
  readonly pingMax: number;
  readonly writeDeadlineMillis: number;
  readonly writeTimeout: "default" | "close" | "retry";
  readonly lameDuckDurationMillis: number;
  readonly lameDuckGraceMillis: number;
  readonly noHeaderSupport: boolean;
  readonly noFastProducerStall: boolean;
  readonly disableSublistCache: boolean;
  readonly maxClosedClients: number;
  /**
   * The memory that the server tries to stay within. Null means the limit of its cgroup, or the
   * memory of the machine.
   */
  readonly memoryBudget: number | null;
  readonly proxyProtocol: boolean;
  /** The public keys of trusted proxies. */
  /**
   * The signature algorithms that keys and JWTs may use, by their JWT names. If it is empty, all
   * are allowed.
   */
  readonly allowedAlgorithms: readonly string[];
  readonly trustedProxies: readonly string[];
  readonly connectErrorReports: number;
  readonly reconnectErrorReports: number;
  readonly authorization: AuthorizationOptions;
  readonly accounts: readonly AccountOptions[];
  /** Mappings of the global account. */
  readonly mappings: readonly MappingOptions[];
  /** If null, accounts are defined in the configuration. */
  readonly operatorMode: OperatorModeOptions | null;
  /** The OpenID Connect issuers whose tokens are accepted. */
  readonly oidc: readonly OidcIssuerOptions[];
  readonly noAuthUser: string | null;
  /**
   * An additional user of the system account, which changes nothing for other clients. Only a local
   * cluster has one.
   */
  readonly systemLogin?: { readonly user: string; readonly password: string };
  /**
   * Only `midge dev` sets it. The dashboard then logs in by itself, and the monitoring port rejects
   * the pages and host names of other machines.
   */
  readonly isDevelopment?: boolean;
  readonly systemAccount: string | null;
  readonly noSystemAccount: boolean;
  /**
   * Advertised to clients and used by cluster-scoped mappings. It may be set without any routes.
   */
  readonly clusterName: string | null;
  /** If null, routes are neither dialled nor accepted. */
  readonly cluster: ClusterOptions | null;
  readonly gateway: GatewayOptions | null;
  readonly leafnodes: LeafnodeOptions | null;
  readonly featureFlags: Readonly<Record<string, boolean>>;
  /** Keyed by account: the JetStream domain used for requests that do not name one. */
  readonly defaultJetStreamDomains: Readonly<Record<string, string>>;
  readonly jetStream: JetStreamOptions;
}

export const noLimits: AccountLimits = {
  maxConnections: -1,
  maxSubscriptions: -1,
  maxPayload: -1,
  maxLeafnodes: -1,
};

/** Returns an account with default settings. */
export function emptyAccount(name: string): AccountOptions {
  return {
    name,
    nkey: null,
    users: [],
    exports: [],
    imports: [],
    mappings: [],
    limits: noLimits,
    defaultPermissions: null,
    messageTrace: null,
    jetStream: null,
  };
}

export const unlimitedJetStream: AccountJetStreamOptions = {
  maxMemory: -1,
  maxStore: -1,
  maxStreams: -1,
  maxConsumers: -1,
  maxAckPending: -1,
  memoryMaxStreamBytes: -1,
  storeMaxStreamBytes: -1,
  maxBytesRequired: false,
  clusterTraffic: "system",
};

export const defaultJetStreamOptions: JetStreamOptions = {
  isEnabled: false,
  storeDir: null,
  isInMemory: false,
  isStrict: true,
  syncIntervalMillis: 0,
  maxMemory: null,
  maxStore: null,
  domain: null,
  extensionHint: "",
  key: null,
  previousKey: null,
  cipher: "chachapoly",
  uniqueTag: "",
  balancesLeaders: true,
  cachesWrites: false,
  hasStatusInMetadata: true,
  requiredGuarantees: [],
  maxBufferedBytes: 0,
  maxBufferedMessages: 0,
  requestQueueLimit: 0,
  infoQueueLimit: 0,
  maxConcurrentIo: 0,
  scrubRate: 4 * 1024 * 1024,
  tieredStorage: null,
  limits: {
    maxAckPending: 0,
    maxHaAssets: 0,
    maxRequestBatch: 0,
    defaultMaxConsumers: 0,
    duplicateWindowMillis: 0,
    batch: { maxInflightPerStream: 0, maxInflightTotal: 0, maxMessages: 0, timeoutMillis: 0 },
  },
};

export const defaultOptions: Options = {
  configFile: null,
  configDigest: "",
  emptySecrets: [],
  hostlessListeners: [],
  client: { host: "0.0.0.0", port: 4222 },
  clientAdvertise: null,
  serverName: null,
  serverTags: [],
  serverMetadata: {},
  log: {
    isDebug: false,
    isTrace: false,
    isTraceVerbose: false,
    traceHeaders: false,
    maxTracedMessageLength: 0,
    logTime: true,
    logTimeUtc: false,
    format: "text",
    file: null,
    remoteSyslog: null,
    syslog: false,
    sizeLimit: 0,
    maxFiles: 0,
  },
  pidFile: null,
  portsFileDir: null,
  tls: null,
  allowsNonTls: false,
  ocspCache: defaultOcspCacheOptions,
  http: null,
  https: null,
  httpFollowsClientHost: true,
  httpBasePath: "",
  httpAuth: null,
  websocket: null,
  mqtt: null,
  httpGateway: null,
  maxControlLine: 4096,
  maxConnectLine: 0,
  maxPayload: 1024 * 1024,
  maxPending: 64 * 1024 * 1024,
  maxConnections: 64 * 1024,
  maxSubscriptions: 0,
  maxSubscriptionTokens: 0,
  pingIntervalMillis: 2 * 60 * 1000,
  pingMax: 2,
  writeDeadlineMillis: 10 * 1000,
  writeTimeout: "default",
  lameDuckDurationMillis: 2 * 60 * 1000,
  lameDuckGraceMillis: 10 * 1000,
  noHeaderSupport: false,
  noFastProducerStall: false,
  disableSublistCache: false,
  maxClosedClients: 10_000,
  memoryBudget: null,
  proxyProtocol: false,
  allowedAlgorithms: [],
  trustedProxies: [],
  connectErrorReports: 3600,
  reconnectErrorReports: 1,
  authorization: {
    user: null,
    password: null,
    token: null,
    users: [],
    defaultPermissions: null,
    timeoutMillis: 0,
    callout: null,
  },
  accounts: [],
  mappings: [],
  operatorMode: null,
  oidc: [],
  noAuthUser: null,
  systemAccount: null,
  noSystemAccount: false,
  clusterName: null,
  cluster: null,
  gateway: null,
  leafnodes: null,
  featureFlags: {},
  defaultJetStreamDomains: {},
  jetStream: defaultJetStreamOptions,
};
