// Compares the running options with reloaded ones. It lists the changes that a reload can apply,
// and those that need a restart and therefore make the whole reload fail. The caller applies the
// changes.

import { atOnce } from "../../base/gradual.ts";
import { pushAll } from "../../base/lists.ts";
import { authTimeoutMillis } from "../options/auth-timeout.ts";
import { reportedFeatureFlags } from "../options/feature-flags.ts";
import type { ListenOptions } from "../options/listen-options.ts";
import type { MqttOptions } from "../options/mqtt-options.ts";
import type { OperatorModeOptions } from "../options/operator-mode-options.ts";
import type { LogOptions, Options } from "../options/options.ts";
import { defaultTlsOptions, tlsTimeoutMillis } from "../options/tls-options.ts";
import type { WebsocketOptions } from "../options/websocket-options.ts";
import { formatDuration } from "../syntax/quantity.ts";
import {
  type AuthorizationDifferences,
  authorizationDifferences,
} from "./authorization-differences.ts";
import { type JetStreamChange, jetStreamChanges, jetStreamRefusals } from "./jetstream-changes.ts";
import { type LinkChange, linkChanges } from "./link-changes.ts";
import { sameValue } from "./same-value.ts";

/**
 * The new values are in the new options. A change includes the old value only if that is needed to
 * apply it.
 */
export type ConfigChange = JetStreamChange | LinkChange | OwnChange;

type OwnChange = {
  /** The log line, or null if nats-server logs nothing for this change. */
  readonly text: string | null;
} & (
  | { readonly kind: "log"; readonly setting: keyof LogOptions }
  /** Users, credentials or permissions changed, so existing connections must be re-authorized. */
  | { readonly kind: "authorization" }
  /** Account settings other than users changed, or the mappings of the global account did. */
  | { readonly kind: "accounts" }
  | { readonly kind: "pid-file"; readonly old: string | null }
  | { readonly kind: "ports-file-dir"; readonly old: string | null }
  | { readonly kind: SimpleKind }
);

type SimpleKind =
  | "authorization-timeout"
  | "client-advertise"
  | "cluster-name"
  | "connect-error-reports"
  | "fast-producer-stall"
  | "feature-flags"
  | "http-auth"
  | "http-gateway"
  | "http-origins-reduced"
  | "lame-duck"
  | "max-connect-line"
  | "max-connections"
  | "max-control-line"
  | "max-payload"
  | "metadata"
  | "mqtt"
  | "no-auth-user"
  | "operator-mode"
  | "operators"
  | "ping-interval"
  | "ping-max"
  | "rate-limit"
  | "reconnect-error-reports"
  | "tags"
  | "tls"
  | "write-deadline";

export interface ConfigChanges {
  readonly changes: readonly ConfigChange[];
  /**
   * One message for each change that needs a restart. If there are any, no change may be applied.
   */
  readonly unsupported: readonly string[];
}

const defaultSystemAccount = "$SYS";

/**
 * Pass `differences` if it has already been computed, because computing it can take a long time.
 */
export function changesBetween(
  old: Options,
  next: Options,
  differences: AuthorizationDifferences = atOnce(authorizationDifferences(old, next)),
): ConfigChanges {
  const links = linkChanges(old, next);
  return {
    changes: [
      ...logChanges(old.log, next.log),
      ...authorizationChanges(old, next, differences),
      ...tlsChangeTexts(old, next).map((text): ConfigChange => ({ kind: "tls", text })),
      ...numberChanges(old, next),
      ...otherChanges(old, next),
      ...featureFlagChanges(old.featureFlags, next.featureFlags),
      ...mqttChanges(old.mqtt, next.mqtt),
      ...httpGatewayChanges(old, next),
      ...jetStreamChanges(old.jetStream, next.jetStream),
      ...links.changes,
    ],
    unsupported: [...unsupportedChanges(old, next), ...links.unsupported],
  };
}

const logSettings: readonly (readonly [keyof LogOptions, string])[] = [
  ["isTrace", "trace"],
  ["isDebug", "debug"],
  ["isTraceVerbose", "trace_verbose"],
  ["traceHeaders", "trace_headers"],
  ["logTime", "logtime"],
  ["logTimeUtc", "logtime_utc"],
  ["file", "log_file"],
  ["format", "log_format"],
  ["syslog", "syslog"],
  ["remoteSyslog", "remote_syslog"],
  ["maxTracedMessageLength", "max_traced_msg_len"],
];

function logChanges(old: LogOptions, next: LogOptions): readonly ConfigChange[] {
  return logSettings
    .filter(([setting]) => old[setting] !== next[setting])
    .map(([setting, name]) => ({ kind: "log", setting, text: set(name, next[setting] ?? "") }));
}

function authorizationChanges(
  old: Options,
  next: Options,
  differences: AuthorizationDifferences,
): readonly ConfigChange[] {
  const before = old.authorization;
  const after = next.authorization;
  const of = (text: string): ConfigChange => ({
    kind: "authorization",
    text: `Reloaded: authorization ${text}`,
  });
  const changes: ConfigChange[] = [];
  if (differences.keyUsersDiffer) {
    changes.push(of("nkey users"));
  }
  if (differences.namedUsersDiffer) {
    changes.push(of("users"));
  }
  if (differences.accountsDiffer) {
    changes.push({ kind: "accounts", text: "Reloaded: accounts" });
  }
  if (before.user !== after.user) {
    changes.push(of("username"));
  }
  if (before.password !== after.password) {
    changes.push(of("password"));
  }
  if (before.token !== after.token) {
    changes.push(of("token"));
  }
  if (!sameValue(mapsUsers(old), mapsUsers(next))) {
    changes.push(of("by certificate"));
  }
  pushAll(changes, proxyChanges(old.trustedProxies, next.trustedProxies));
  // A callout request contains the server's tags, so its decisions may depend on them.
  const areDecisionsOutdated = after.callout !== null && !hasSameTags(old, next);
  if (areDecisionsOutdated || !sameValue(before.callout, after.callout)) {
    changes.push(of("callout"));
  }
  // A rule without permissions uses the default ones.
  const areDefaultsOutdated =
    next.oidc.length > 0 && !sameValue(before.defaultPermissions, after.defaultPermissions);
  if (areDefaultsOutdated || !sameValue(old.oidc, next.oidc)) {
    changes.push({ kind: "authorization", text: "Reloaded: oidc" });
  }
  const timeoutMillis = authTimeoutMillis(next);
  if (authTimeoutMillis(old) !== timeoutMillis) {
    const text = `Reloaded: authorization timeout = ${timeoutMillis / 1000}`;
    changes.push({ kind: "authorization-timeout", text });
  }
  if (old.noAuthUser !== next.noAuthUser) {
    changes.push({ kind: "no-auth-user", text: set("no_auth_user", next.noAuthUser ?? "") });
  }
  return changes;
}

export function hasSameTags(old: Options, next: Options): boolean {
  return sameValue(old.serverTags.toSorted(), next.serverTags.toSorted());
}

function proxyChanges(old: readonly string[], next: readonly string[]): readonly ConfigChange[] {
  const changed = [
    [old.filter((key) => !next.includes(key)), "removed"],
    [next.filter((key) => !old.includes(key)), "added"],
  ] as const;
  return changed
    .filter(([keys]) => keys.length > 0)
    .map(([keys, what]) => {
      const text = `Reloaded: proxies trusted keys [${keys.map((key) => `"${key}"`).join(" ")}] were ${what}`;
      return { kind: "authorization", text };
    });
}

/** Returns the verify_and_map settings of the listeners that authenticate users. */
function mapsUsers({ tls, websocket, mqtt, leafnodes }: Options): readonly boolean[] {
  return [tls, websocket?.tls, mqtt?.tls, leafnodes?.tls].map((block) => block?.mapsUsers ?? false);
}

const numberSettings = [
  ["max-connections", "maxConnections", "max_connections", String],
  ["ping-interval", "pingIntervalMillis", "ping_interval", formatDuration],
  ["ping-max", "pingMax", "ping_max", String],
  ["max-control-line", "maxControlLine", "max_control_line", String],
  ["max-connect-line", "maxConnectLine", "max_connect_line", String],
  ["max-payload", "maxPayload", "max_payload", String],
  ["write-deadline", "writeDeadlineMillis", "write_deadline", formatDuration],
  ["lame-duck", "lameDuckDurationMillis", "lame_duck_duration", formatDuration],
  ["lame-duck", "lameDuckGraceMillis", "lame_duck_grace_period", formatDuration],
  ["connect-error-reports", "connectErrorReports", "connect_error_reports", String],
  ["reconnect-error-reports", "reconnectErrorReports", "reconnect_error_reports", String],
] as const;

function numberChanges(old: Options, next: Options): readonly ConfigChange[] {
  return numberSettings
    .filter(([, field]) => old[field] !== next[field])
    .map(([kind, field, name, format]) => ({ kind, text: set(name, format(next[field])) }));
}

function featureFlagChanges(
  old: Options["featureFlags"],
  next: Options["featureFlags"],
): readonly ConfigChange[] {
  const before = reportedFeatureFlags(old);
  const texts = Object.entries(reportedFeatureFlags(next))
    .filter(([flag, isOn]) => isOn !== before[flag])
    .map(([flag, isOn]) => set(`feature_flags ${flag}`, isOn));
  const unknown = Object.keys(next).filter((flag) => !Object.hasOwn(before, flag));
  if (unknown.length > 0 && !sameValue(old, next)) {
    texts.push(`Reloaded: feature_flags, unsupported: ${unknown.sort().join(", ")}`);
  }
  return texts.map((text) => ({ kind: "feature-flags", text }));
}

function otherChanges(old: Options, next: Options): readonly ConfigChange[] {
  const changes: ConfigChange[] = [];
  if (old.noFastProducerStall !== next.noFastProducerStall) {
    const not = next.noFastProducerStall ? "not " : "";
    const text = `Reloaded: fast producers will ${not}be stalled`;
    changes.push({ kind: "fast-producer-stall", text });
  }
  if (old.clientAdvertise !== next.clientAdvertise) {
    // nats-server logs "Reload" here instead of "Reloaded".
    const text = `Reload: client_advertise = ${next.clientAdvertise ?? ""}`;
    changes.push({ kind: "client-advertise", text });
  }
  if (!sameValue(old.rateLimits, next.rateLimits)) {
    changes.push({ kind: "rate-limit", text: "Reloaded: rate_limit" });
  }
  if (!sameValue(old.httpAuth, next.httpAuth)) {
    changes.push({ kind: "http-auth", text: "Reloaded: http_auth" });
  }
  // If there is a cluster block, a new name also affects routes, so link-changes.ts reports it
  // instead.
  if (old.clusterName !== next.clusterName && next.cluster === null) {
    changes.push({ kind: "cluster-name", text: "Reloaded: cluster" });
  }
  if (!sameValue(old.operatorMode?.operators, next.operatorMode?.operators)) {
    changes.push({ kind: "operators", text: "Reloaded: trusted operators" });
  }
  if (!sameValue(resolverPart(old.operatorMode), resolverPart(next.operatorMode))) {
    changes.push({ kind: "operator-mode", text: "Reloaded: account resolver" });
  }
  if (old.pidFile !== next.pidFile) {
    const text = next.pidFile === null ? null : set("pid_file", next.pidFile);
    changes.push({ kind: "pid-file", old: old.pidFile, text });
  }
  if (old.portsFileDir !== next.portsFileDir) {
    const text = set("ports_file_dir", next.portsFileDir ?? "");
    changes.push({ kind: "ports-file-dir", old: old.portsFileDir, text });
  }
  if (!hasSameTags(old, next)) {
    changes.push({ kind: "tags", text: "Reloaded: tags" });
  }
  if (!sameValue(old.serverMetadata, next.serverMetadata)) {
    changes.push({ kind: "metadata", text: "Reloaded: metadata" });
  }
  return changes;
}

/**
 * Returns the operator mode options without the operators and without the TLS block's location in
 * the file.
 */
function resolverPart(mode: OperatorModeOptions | null): OperatorModeOptions | null {
  const tls = mode?.resolverTls ?? null;
  return mode && { ...mode, operators: [], resolverTls: tls && { ...tls, location: null } };
}

/**
 * Lists the options that cannot be reloaded, with the names and in the order that nats-server uses.
 */
function fixedOptions(options: Options): readonly (readonly [string, unknown])[] {
  return [
    ["ServerName", options.serverName ?? ""],
    ["Host", options.client.host],
    ["Port", options.client.port],
    ["NoSublistCache", options.disableSublistCache],
    ["NoHeaderSupport", options.noHeaderSupport],
    ["MaxSubs", options.maxSubscriptions],
    ["MaxSubTokens", options.maxSubscriptionTokens],
    ["SystemAccount", options.systemAccount ?? defaultSystemAccount],
    ["NoSystemAccount", options.noSystemAccount],
    ["ProxyProtocol", options.proxyProtocol],
    ["ProxyRequired", options.authorization.needsProxy ?? false],
    ["HTTPHost", (options.http ?? options.https)?.host ?? options.client.host],
    ["HTTPPort", options.http?.port ?? "none"],
    ["HTTPSPort", options.https?.port ?? "none"],
    ["HTTPBasePath", options.httpBasePath],
    ["MaxPending", options.maxPending],
    ["LogSizeLimit", options.log.sizeLimit],
    ["LogMaxFiles", options.log.maxFiles],
    ["WriteTimeout", options.writeTimeout],
    ["MemoryBudget", options.memoryBudget ?? "none"],
    ["MaxClosedClients", options.maxClosedClients],
    ["AllowedAlgorithms", options.allowedAlgorithms],
    ["JsAccDefaultDomain", options.defaultJetStreamDomains],
  ];
}

function unsupportedChanges(old: Options, next: Options): readonly string[] {
  const after = new Map(fixedOptions(next));
  const parts = fixedOptions(old)
    .filter(([name, value]) => !sameValue(value, after.get(name)) && !isFreePort(name, next))
    .map(([name, value]) => {
      const values = `old=${formatSetting(value)}, new=${formatSetting(after.get(name))}`;
      return `config reload not supported for ${name}: ${values}`;
    });
  return [
    ...parts,
    ...blocksThatStay(old, next),
    ...jetStreamRefusals(old.jetStream, next.jetStream),
  ];
}

/** If the new options ask for any free port, the current port satisfies them. */
function isFreePort(name: string, next: Options): boolean {
  return name === "Port" && next.client.port === 0;
}

/**
 * Reports changes to blocks that cannot be reloaded. Their values are omitted because they may
 * contain secrets.
 */
function blocksThatStay(old: Options, next: Options): readonly string[] {
  const fixed = operatorModeOptions(old.operatorMode).flatMap(([name, before], at) => {
    const after = operatorModeOptions(next.operatorMode)[at]?.[1];
    return sameValue(before, after) ? [] : [`config reload not supported for ${name}`];
  });
  const blocks: readonly (readonly [string, ListenOptions | null, ListenOptions | null])[] = [
    ["Websocket", withoutTls(old.websocket), withoutTls(next.websocket)],
    ["HTTPGateway", fixedHttpGatewayPart(old), fixedHttpGatewayPart(next)],
    ["MQTT", fixedMqttPart(old.mqtt), fixedMqttPart(next.mqtt)],
  ];
  return [
    ...fixed,
    ...blocks
      .filter(([, before, after]) => !sameValue(before, after) && !isSameButForPort(before, after))
      .map(([name]) => `config reload not supported for ${name}`),
  ];
}

function operatorModeOptions(
  mode: OperatorModeOptions | null,
): readonly (readonly [string, unknown])[] {
  return [
    // Compare only the count. The code that decodes operator JWTs checks that new ones just renew
    // the same operators.
    ["TrustedOperators", mode?.operators.length ?? 0],
    ["TrustedKeys", mode?.trustedKeys ?? []],
    // The URL of an account server may change.
    ["AccountResolver", mode?.resolver?.kind === "url" ? "url" : (mode?.resolver ?? null)],
  ];
}

/** A reload may change the certificates, but may not turn TLS on or off. */
function withoutTls(websocket: WebsocketOptions | null): ListenOptions | null {
  return websocket && { ...websocket, ...{ tls: websocket.tls !== null } };
}

/**
 * The MQTT settings that a reload may change. Except for those about queues, they apply to new
 * connections.
 */
const mqttSettings = [
  ["ackWaitMillis", "ack_wait", formatDuration],
  ["maxAckPending", "max_ack_pending", String],
  ["streamReplicas", "stream_replicas", String],
  ["inactiveThresholdMillis", "consumer_inactive_threshold", formatDuration],
  ["maxKeepaliveSeconds", "max_keepalive", String],
  ["sessionExpiryMillis", "session_expiry", formatDuration],
  ["maxSessionQueueBytes", "max_session_queue", String],
  ["maxAccountQueueBytes", "max_account_queue", String],
  ["disconnectsOnFullQueue", "disconnect_on_full_queue", (value: number) => String(value > 0)],
] as const;

function mqttChanges(old: MqttOptions | null, next: MqttOptions | null): readonly ConfigChange[] {
  return mqttSettings.flatMap(([field, name, format]) =>
    next === null || old?.[field] === next[field]
      ? []
      : [{ kind: "mqtt", text: set(`MQTT ${name}`, format(Number(next[field]))) }],
  );
}

function fixedMqttPart(mqtt: MqttOptions | null): ListenOptions | null {
  const reloadable = Object.fromEntries(mqttSettings.map(([field]) => [field, 0]));
  return mqtt && { ...mqtt, ...reloadable, ...{ tls: null } };
}

const httpGatewaySettings = [
  ["requiresCredentials", "require_credentials", "authorization"],
  ["trustedProxies", "trusted_proxies", "http-gateway"],
  ["webhookHeaders", "webhook_headers", "http-gateway"],
  ["webhookIdHeaders", "webhook_id_headers", "http-gateway"],
  ["webhookOrigins", "webhook_origins", "http-gateway"],
  ["addressHeader", "address_header", "http-gateway"],
] as const;

function httpGatewayChanges(old: Options, next: Options): readonly ConfigChange[] {
  const [before, after] = [old.httpGateway, next.httpGateway];
  if (before === null || after === null) {
    return [];
  }
  const changes: ConfigChange[] = [];
  if (!sameValue(before.allowedOrigins, after.allowedOrigins)) {
    const isReduced = before.allowedOrigins.some((one) => !after.allowedOrigins.includes(one));
    changes.push({
      kind: isReduced ? "http-origins-reduced" : "http-gateway",
      text: set("http_gateway allowed_origins", after.allowedOrigins),
    });
  }
  for (const [field, key, kind] of httpGatewaySettings) {
    if (!sameValue(before[field], after[field])) {
      changes.push({ kind, text: `Reloaded: http_gateway ${key}` });
    }
  }
  if (before.maxSessions !== after.maxSessions) {
    changes.push({
      kind: "http-gateway",
      text: set("http_gateway max_sessions", after.maxSessions),
    });
  }
  if (before.noAuthUser !== after.noAuthUser) {
    changes.push({
      kind: "no-auth-user",
      text: set("http_gateway no_auth_user", after.noAuthUser ?? ""),
    });
  }
  if (next.tls?.verifiesClients && !old.tls?.verifiesClients) {
    // The gateway's anonymous callers are no longer allowed.
    changes.push({ kind: "authorization", text: null });
  }
  return changes;
}

function fixedHttpGatewayPart({ httpGateway: block }: Options): ListenOptions | null {
  return block && { host: block.host, port: block.port, ...{ tls: block.tls !== null } };
}

function isSameButForPort(before: ListenOptions | null, after: ListenOptions | null): boolean {
  return before !== null && after?.port === 0 && sameValue(before, { ...after, port: before.port });
}

function set(name: string, value: unknown): string {
  return `Reloaded: ${name} = ${String(value)}`;
}

function formatSetting(value: unknown): string {
  if (typeof value !== "object" || value === null) {
    return String(value);
  }
  const pairs = Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1));
  return `map[${pairs.map(([key, entry]) => `${key}:${String(entry)}`).join(" ")}]`;
}

/**
 * Returns the log lines for client TLS. Certificates are re-read on every reload, so a change is
 * always reported when TLS is configured.
 */
function tlsChangeTexts(old: Options, next: Options): readonly string[] {
  const before = old.tls ?? defaultTlsOptions;
  const after = next.tls ?? defaultTlsOptions;
  const isTouched = old.tls !== null || next.tls !== null;
  const timeoutMillis = tlsTimeoutMillis(next.tls);
  const rows: readonly (readonly [boolean, string])[] = [
    [tlsTimeoutMillis(old.tls) !== timeoutMillis, `tls timeout = ${timeoutMillis / 1000}`],
    [isTouched, `tls = ${next.tls === null ? "disabled" : "enabled"}`],
    [
      before.pinnedKeys.join() !== after.pinnedKeys.join(),
      `${after.pinnedKeys.length} pinned_certs`,
    ],
    [
      before.handshakeFirst !== after.handshakeFirst,
      `Client TLS handshake first: ${after.handshakeFirst}`,
    ],
    [
      before.fallbackMillis !== after.fallbackMillis,
      `Client TLS handshake first fallback delay: ${formatDuration(after.fallbackMillis)}`,
    ],
    [!sameValue(old.ocspCache, next.ocspCache), "OCSP peer cache"],
    [old.allowsNonTls !== next.allowsNonTls, `allow_non_tls = ${next.allowsNonTls}`],
  ];
  return rows.filter(([isChanged]) => isChanged).map(([, text]) => `Reloaded: ${text}`);
}
