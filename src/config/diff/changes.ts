// Compares the running options with reloaded ones. It lists the changes that a reload can apply,
// and those that need a restart and therefore make the whole reload fail. The caller applies the
// changes.

import { atOnce } from "../../base/gradual.ts";
import { pushAll } from "../../base/lists.ts";
import { authTimeoutMillis } from "../options/auth-timeout.ts";
import { reportedFeatureFlags } from "../options/feature-flags.ts";
import { httpGatewayKeys } from "../options/http-gateway-options.ts";
import { formatPlain } from "../options/key-table.ts";
import type { ListenOptions } from "../options/listen-options.ts";
import { type MqttOptions, mqttKeys } from "../options/mqtt-options.ts";
import type { OperatorModeOptions } from "../options/operator-mode-options.ts";
import type { LogOptions, Options } from "../options/options.ts";
import { serverKeys } from "../options/server-options.ts";
import { defaultTlsOptions, tlsTimeoutMillis } from "../options/tls-options.ts";
import type { WebsocketOptions } from "../options/websocket-options.ts";
import { formatDuration } from "../syntax/quantity.ts";
import {
  type AuthorizationDifferences,
  authorizationDifferences,
} from "./authorization-differences.ts";
import { type JetStreamChange, jetStreamChanges, jetStreamRefusals } from "./jetstream-changes.ts";
import { fixedPartOf, type KeyChange, keyChanges, keyRefusals, refusalOf } from "./key-changes.ts";
import { type LinkChange, linkChanges } from "./link-changes.ts";
import { sameValue } from "./same-value.ts";

/**
 * The new values are in the new options. A change includes the old value only if that is needed to
 * apply it.
 */
export type ConfigChange = JetStreamChange | KeyChange | LinkChange | OwnChange;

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
  | "feature-flags"
  | "http-origins-reduced"
  | "metadata"
  | "no-auth-user"
  | "operator-mode"
  | "operators"
  | "tags"
  | "tls";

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
      ...keyChanges(serverKeys, old, next),
      ...otherChanges(old, next),
      ...featureFlagChanges(old.featureFlags, next.featureFlags),
      ...(old.mqtt && next.mqtt ? keyChanges(mqttKeys, old.mqtt, next.mqtt, "MQTT ") : []),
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
    changes.push({ kind: "setting", text });
  }
  if (old.clientAdvertise !== next.clientAdvertise) {
    // nats-server logs "Reload" here instead of "Reloaded".
    const text = `Reload: client_advertise = ${next.clientAdvertise ?? ""}`;
    changes.push({ kind: "client-advertise", text });
  }
  if (!sameValue(old.rateLimits, next.rateLimits)) {
    changes.push({ kind: "setting", text: "Reloaded: rate_limit" });
  }
  if (!sameValue(old.httpAuth, next.httpAuth)) {
    changes.push({ kind: "setting", text: "Reloaded: http_auth" });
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

/** Lists the options that cannot be reloaded and that no row of `serverKeys` compares. */
function fixedOptions(options: Options): readonly (readonly [string, unknown])[] {
  return [
    ["Host", options.client.host],
    ["Port", options.client.port],
    ["SystemAccount", options.systemAccount ?? defaultSystemAccount],
    ["ProxyRequired", options.authorization.needsProxy ?? false],
    ["HTTPHost", (options.http ?? options.https)?.host ?? options.client.host],
    ["HTTPPort", options.http?.port ?? "none"],
    ["HTTPSPort", options.https?.port ?? "none"],
    ["LogSizeLimit", options.log.sizeLimit],
    ["LogMaxFiles", options.log.maxFiles],
  ];
}

/**
 * The order in which nats-server reports `fixedOptions` and the rows between them. The other rows
 * follow in the order of their table.
 */
const refusalOrder: readonly string[] = [
  ...["ServerName", "Host", "Port", "NoSublistCache", "NoHeaderSupport", "MaxSubs", "MaxSubTokens"],
  ...["SystemAccount", "NoSystemAccount", "ProxyProtocol", "ProxyRequired", "HTTPHost", "HTTPPort"],
  ...["HTTPSPort", "HTTPBasePath", "MaxPending", "LogSizeLimit", "LogMaxFiles"],
];

function unsupportedChanges(old: Options, next: Options): readonly string[] {
  const after = new Map(fixedOptions(next));
  const fixed = fixedOptions(old)
    .filter(([name, value]) => !sameValue(value, after.get(name)) && !isFreePort(name, next))
    .map(([name, value]) => refusalOf(name, value, after.get(name), formatPlain));
  const rank = (name: string): number =>
    refusalOrder.includes(name) ? refusalOrder.indexOf(name) : refusalOrder.length;
  return [
    ...[...fixed, ...keyRefusals(serverKeys, old, next)]
      .sort((one, other) => rank(one.name) - rank(other.name))
      .map(({ text }) => text),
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

function fixedMqttPart(mqtt: MqttOptions | null): ListenOptions | null {
  return mqtt && { ...fixedPartOf(mqttKeys, mqtt), ...{ tls: null } };
}

function httpGatewayChanges(old: Options, next: Options): readonly ConfigChange[] {
  const [before, after] = [old.httpGateway, next.httpGateway];
  if (before === null || after === null) {
    return [];
  }
  const changes: ConfigChange[] = [];
  if (!sameValue(before.allowedOrigins, after.allowedOrigins)) {
    const isReduced = before.allowedOrigins.some((one) => !after.allowedOrigins.includes(one));
    changes.push({
      kind: isReduced ? "http-origins-reduced" : "setting",
      text: set("http_gateway allowed_origins", after.allowedOrigins),
    });
  }
  pushAll(changes, keyChanges(httpGatewayKeys, before, after, "http_gateway "));
  if (next.tls?.verifiesClients && !old.tls?.verifiesClients) {
    // The gateway's anonymous callers are no longer allowed.
    changes.push({ kind: "authorization", text: null });
  }
  return changes;
}

function fixedHttpGatewayPart({ httpGateway: block }: Options): ListenOptions | null {
  const rest = { tls: block?.tls !== null, isForLocalPages: false };
  return block && { ...fixedPartOf(httpGatewayKeys, block), ...rest };
}

function isSameButForPort(before: ListenOptions | null, after: ListenOptions | null): boolean {
  return before !== null && after?.port === 0 && sameValue(before, { ...after, port: before.port });
}

function set(name: string, value: unknown): string {
  return `Reloaded: ${name} = ${String(value)}`;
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
