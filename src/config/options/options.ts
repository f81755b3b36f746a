// The Options type: everything a configuration can say, typed, with units in the names. Decoders in sections/ fill it;
// rooms read the parts they need. Null means "not given" where absence has a meaning of its own.

import type { AuthCalloutOptions } from "./auth-callout-options.ts";
import type { ClusterOptions } from "./cluster-options.ts";
import type { GatewayOptions } from "./gateway-options.ts";
import type { LeafnodeOptions } from "./leafnode-options.ts";
import type { OperatorModeOptions } from "./operator-mode-options.ts";
import type { TlsOptions } from "./tls-options.ts";
import type { WebsocketOptions } from "./websocket-options.ts";

/** What one identity may do. A subject entry of subscribe may carry a queue: "foo q1". Null allow: everything. */
export interface PermissionOptions {
  readonly publish: SubjectLists;
  readonly subscribe: SubjectLists;
  /** allow_responses. max -1 is no limit, millis -1 is no limit. */
  readonly responses: { readonly max: number; readonly millis: number } | null;
}

export interface SubjectLists {
  readonly allow: readonly string[] | null;
  readonly deny: readonly string[];
}

export type ConnectionType =
  | "STANDARD"
  | "WEBSOCKET"
  | "LEAFNODE"
  | "LEAFNODE_WS"
  | "MQTT"
  | "MQTT_WS"
  | "IN_PROCESS";

export interface UserOptions {
  /** Exactly one of name and nkey is given. */
  readonly name: string | null;
  readonly password: string | null;
  readonly nkey: string | null;
  readonly permissions: PermissionOptions | null;
  /** Empty allows every type. */
  readonly allowedConnectionTypes: readonly ConnectionType[];
  /** It may only come through a trusted proxy. */
  readonly needsProxy?: boolean;
}

/** One weighted destination of a mapping. */
export interface MappingDestination {
  readonly destination: string;
  /** 0..100 */
  readonly weight: number;
  /** Only in this cluster; null everywhere. */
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

/** Importers must show an activation: said by a token only, never by a file. */
export interface ActivationRules {
  /** Public keys, of the exporter and of who may sign for it. */
  readonly signers: readonly string[];
  /** By public key of the importer, or `*`: what was issued until that second is void. */
  readonly revocations: Readonly<Record<string, number>>;
}

/** That the exporter allows an import. */
export interface ActivationOptions {
  readonly signer: string;
  readonly importer: string;
  /** In seconds. */
  readonly issuedAt: number;
}

export interface ExportOptions {
  readonly kind: "stream" | "service";
  readonly subject: string;
  /** Accounts that may import; empty is public. */
  readonly accounts: readonly string[];
  /** Position (from 1) of the token that must equal the importing account's name; 0 is none. */
  readonly accountTokenPosition: number;
  readonly responseType: "single" | "stream" | "chunked";
  /** Of a service: how long a response may take; null is the default of two minutes. */
  readonly thresholdMillis: number | null;
  readonly latency: LatencyOptions | null;
  /** Of a service: traces of messages may follow them into the exporting account. */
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
  /** Of a stream: traces of messages may follow them into the importing account. */
  readonly allowTrace: boolean;
  readonly activation?: ActivationOptions;
}

/** Where traces go of messages that carry the mark of a trace from elsewhere (traceparent). */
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
  /** A stream must name its max_bytes. */
  readonly maxBytesRequired: boolean;
}

/** What one account may keep. */
export interface AccountJetStreamOptions extends JetStreamLimitOptions {
  /** In whose name replicas talk to each other. */
  readonly clusterTraffic: "system" | "owner";
  /** Streams of one replica have the limits of "R1" and so on, and those of the account are 0. */
  readonly tiers?: Readonly<Record<string, JetStreamLimitOptions>>;
}

/** Of batches published together. 0 is the default. */
export interface BatchLimitOptions {
  readonly maxInflightPerStream: number;
  readonly maxInflightTotal: number;
  readonly maxMessages: number;
  readonly timeoutMillis: number;
}

/** Zero, and null where it stands, is "not given". */
export interface JetStreamOptions {
  readonly isEnabled: boolean;
  /** The streams live below it. Also said at the top level and by a flag, whether or not streams are wanted. */
  readonly storeDir: string | null;
  /** Nothing is kept on disk, whatever streams ask for. Only a program that embeds the server can say so. */
  readonly isInMemory: boolean;
  /** API requests with unknown fields are refused. */
  readonly isStrict: boolean;
  /** 0: what is acknowledged was synced. Else files are synced that often, after the acknowledgement. */
  readonly syncIntervalMillis: number;
  /** Bytes in memory streams of all accounts; null is three quarters of the machine's memory. */
  readonly maxMemory: number | null;
  /** Bytes in file streams of all accounts; null is three quarters of what is free on the disk. */
  readonly maxStore: number | null;
  readonly domain: string | null;
  /** Whether streams of a cluster belong to the domain of the hub that its servers are leaf nodes of; "" leaves it to them. */
  readonly extensionHint: "" | "will_extend" | "no_extend";
  /** Files are encrypted. */
  readonly key: string | null;
  /** With what they were encrypted before. */
  readonly previousKey: string | null;
  readonly cipher: "chachapoly" | "aes";
  readonly uniqueTag: string;
  /** Of publishes that a stream has not stored yet; beyond it they are refused. */
  readonly maxBufferedBytes: number;
  readonly maxBufferedMessages: number;
  /** API requests that wait. */
  readonly requestQueueLimit: number;
  readonly infoQueueLimit: number;
  readonly maxConcurrentIo: number;
  /** Bytes per second that the scrubber reads. 0 turns off scrubbing and replica comparison. */
  readonly scrubRate: number;
  readonly limits: {
    readonly maxAckPending: number;
    readonly maxHaAssets: number;
    readonly maxRequestBatch: number;
    /** Of a stream, where neither it nor its account says how many; 0 and below are no limit. */
    readonly defaultMaxConsumers: number;
    readonly duplicateWindowMillis: number;
    readonly batch: BatchLimitOptions;
  };
}

export interface AccountOptions {
  readonly name: string;
  readonly nkey: string | null;
  readonly users: readonly UserOptions[];
  readonly exports: readonly ExportOptions[];
  readonly imports: readonly ImportOptions[];
  readonly mappings: readonly MappingOptions[];
  readonly limits: AccountLimits;
  readonly defaultPermissions: PermissionOptions | null;
  readonly messageTrace: MessageTraceOptions | null;
  /** Null: it has no streams. */
  readonly jetStream: AccountJetStreamOptions | null;
  /** As its token calls it, and who signed that; without a token not given. */
  readonly token?: { readonly name: string; readonly issuer: string };
}

export interface AuthorizationOptions {
  readonly user: string | null;
  readonly password: string | null;
  readonly token: string | null;
  readonly users: readonly UserOptions[];
  readonly defaultPermissions: PermissionOptions | null;
  /** 0 is not given. */
  readonly timeoutMillis: number;
  readonly callout: AuthCalloutOptions | null;
  /** Of the one user, or the token. */
  readonly needsProxy?: boolean;
}

export interface HttpLogin {
  readonly user: string;
  /** Plain, or by bcrypt. */
  readonly password: string;
}

export interface ListenOptions {
  readonly host: string;
  /** 0 is any free port; the file says -1 for it. */
  readonly port: number;
}

export interface LogOptions {
  readonly isDebug: boolean;
  readonly isTrace: boolean;
  /** Traces the system account too. */
  readonly isTraceVerbose: boolean;
  /** In trace lines, only the headers of a message, not its payload. */
  readonly traceHeaders: boolean;
  /** 0 is no limit. */
  readonly maxTracedMessageLength: number;
  readonly logTime: boolean;
  readonly logTimeUtc: boolean;
  readonly format: "text" | "json";
  /** Before both syslogs. */
  readonly file: string | null;
  /** An address that parseSyslogAddress takes; before the own machine's. */
  readonly remoteSyslog: string | null;
  readonly syslog: boolean;
  /** Bytes; 0 is no rotation. */
  readonly sizeLimit: number;
  /** How many log files are kept, the current one included; 0 is all. */
  readonly maxFiles: number;
}

export interface Options {
  /** As it was found; null without a file. */
  readonly configFile: string | null;
  /** "sha256:..." of the file's values; "" without a file. */
  readonly configDigest: string;
  /** Null when no client listener is wanted (port 0 does not do that: it means any port). */
  readonly client: ListenOptions;
  readonly clientAdvertise: string | null;
  readonly serverName: string | null;
  readonly serverTags: readonly string[];
  readonly serverMetadata: Readonly<Record<string, string>>;
  readonly log: LogOptions;
  readonly pidFile: string | null;
  readonly portsFileDir: string | null;
  /** Null: clients speak in clear. */
  readonly tls: TlsOptions | null;
  /** Clients may do so all the same. */
  readonly allowsNonTls: boolean;
  readonly http: ListenOptions | null;
  /** The same pages over TLS, with the certificate of `tls`; only one of the two may be. */
  readonly https: ListenOptions | null;
  /** No host was given for http: it is the client listener's, whatever the command line makes of that. */
  readonly httpFollowsClientHost: boolean;
  readonly httpBasePath: string;
  /** Null: the monitoring port asks nobody who they are. */
  readonly httpAuth: HttpLogin | null;
  /** Null without a listener for websockets. */
  readonly websocket: WebsocketOptions | null;
  readonly maxControlLine: number;
  readonly maxPayload: number;
  readonly maxPending: number;
  /** -1 is no limit. */
  readonly maxConnections: number;
  /** Per connection; 0 is no limit. */
  readonly maxSubscriptions: number;
  /** Tokens in the subject of a SUB; 0 is no limit. */
  readonly maxSubscriptionTokens: number;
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
  readonly proxyProtocol: boolean;
  /** Public keys. */
  readonly trustedProxies: readonly string[];
  readonly connectErrorReports: number;
  readonly reconnectErrorReports: number;
  readonly authorization: AuthorizationOptions;
  readonly accounts: readonly AccountOptions[];
  /** Mappings of the global account. */
  readonly mappings: readonly MappingOptions[];
  /** Null: accounts are defined here. */
  readonly operatorMode: OperatorModeOptions | null;
  readonly noAuthUser: string | null;
  readonly systemAccount: string | null;
  readonly noSystemAccount: boolean;
  /** Shown to clients and asked by cluster-scoped mappings; it may be given without routes. */
  readonly clusterName: string | null;
  /** Null: no routes, neither dialled nor taken. */
  readonly cluster: ClusterOptions | null;
  readonly gateway: GatewayOptions | null;
  readonly leafnodes: LeafnodeOptions | null;
  readonly featureFlags: Readonly<Record<string, boolean>>;
  /** By account: the domain whose streams are meant where a request names none. */
  readonly defaultJetStreamDomains: Readonly<Record<string, string>>;
  readonly jetStream: JetStreamOptions;
}

export const noLimits: AccountLimits = {
  maxConnections: -1,
  maxSubscriptions: -1,
  maxPayload: -1,
  maxLeafnodes: -1,
};

/** An account that nothing was said of. */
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
  maxBufferedBytes: 0,
  maxBufferedMessages: 0,
  requestQueueLimit: 0,
  infoQueueLimit: 0,
  maxConcurrentIo: 0,
  scrubRate: 4 * 1024 * 1024,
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
  http: null,
  https: null,
  httpFollowsClientHost: true,
  httpBasePath: "",
  httpAuth: null,
  websocket: null,
  maxControlLine: 4096,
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
  proxyProtocol: false,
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
