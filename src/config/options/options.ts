// Defines `Options`, the typed form of a configuration, and its defaults. Field names include their
// units. Key tables declare the plain fields (see key-table.ts), and the decoders in sections/ fill
// in the rest. Null means "not set" where that differs from every value.

import type { LogSettings } from "../../ports/log.ts";
import type { ClusterOptions } from "./cluster-options.ts";
import type { GatewayOptions } from "./gateway-options.ts";
import type { HttpGatewayOptions } from "./http-gateway-options.ts";
import { defaultJetStreamOptions, type JetStreamOptions } from "./jetstream-options.ts";
import { defaultsOf } from "./key-table.ts";
import type { LeafnodeOptions } from "./leafnode-options.ts";
import type { ListenerBlock, ListenOptions } from "./listen-options.ts";
import type { MqttOptions } from "./mqtt-options.ts";
import { defaultOcspCacheOptions, type OcspCacheOptions } from "./ocsp-options.ts";
import type { OidcIssuerOptions } from "./oidc-options.ts";
import type { OperatorModeOptions } from "./operator-mode-options.ts";
import type { RateLimits, ServerRateLimits } from "./rate-limit-options.ts";
import { type ServerValues, serverKeys } from "./server-options.ts";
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

export interface Options extends ServerValues {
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
  readonly log: LogOptions;
  /** If null, clients connect in plaintext. */
  readonly tls: TlsOptions | null;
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
  /** If null, the monitoring port requires no authentication. */
  readonly httpAuth: HttpLogin | null;
  /** Null if there is no WebSocket listener. */
  readonly websocket: WebsocketOptions | null;
  /** Null if there is no MQTT listener. */
  readonly mqtt: MqttOptions | null;
  /** Null if the HTTP gateway is off. */
  readonly httpGateway: HttpGatewayOptions | null;
  readonly rateLimits?: ServerRateLimits;
  /** The public keys of trusted proxies. */
  readonly trustedProxies: readonly string[];
  readonly authorization: AuthorizationOptions;
  readonly accounts: readonly AccountOptions[];
  /** Mappings of the global account. */
  readonly mappings: readonly MappingOptions[];
  /** If null, accounts are defined in the configuration. */
  readonly operatorMode: OperatorModeOptions | null;
  /** The OpenID Connect issuers whose tokens are accepted. */
  readonly oidc: readonly OidcIssuerOptions[];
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
  /**
   * Advertised to clients and used by cluster-scoped mappings. It may be set without any routes.
   */
  readonly clusterName: string | null;
  /** If null, routes are neither dialled nor accepted. */
  readonly cluster: ClusterOptions | null;
  readonly gateway: GatewayOptions | null;
  readonly leafnodes: LeafnodeOptions | null;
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

export const defaultOptions: Options = {
  ...defaultsOf(serverKeys),
  configFile: null,
  configDigest: "",
  emptySecrets: [],
  hostlessListeners: [],
  client: { host: "0.0.0.0", port: 4222 },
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
  tls: null,
  ocspCache: defaultOcspCacheOptions,
  http: null,
  https: null,
  httpFollowsClientHost: true,
  httpAuth: null,
  websocket: null,
  mqtt: null,
  httpGateway: null,
  trustedProxies: [],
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
  clusterName: null,
  cluster: null,
  gateway: null,
  leafnodes: null,
  jetStream: defaultJetStreamOptions,
};
