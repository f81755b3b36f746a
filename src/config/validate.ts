// Validates the rules that involve several sections or the command line. They apply to Options from
// any source.

import type { Gradual } from "../base/gradual.ts";
import { goQuote } from "../formats/go-quote.ts";
import { parseOrigin } from "../formats/http-origin.ts";
import {
  algorithmOfNkey,
  decodeXWingNkey,
  isAlgorithmAllowed,
  isNkeyId,
  isSigningNkey,
  mlDsaAlgorithms,
} from "../formats/ml-dsa-nkey.ts";
import { isValidSubject } from "../subjects/subject.ts";
import { ConfigError } from "./config-error.ts";
import type { ClientListenerOptions } from "./options/listen-options.ts";
import type { Options } from "./options/options.ts";
import type { PermissionOptions, UserOptions } from "./options/user-options.ts";
import type { WebsocketOptions } from "./options/websocket-options.ts";
import type { Diagnostics } from "./sections/diagnostics.ts";
import type { Draft } from "./sections/draft.ts";
import { subjectError } from "./sections/permissions.ts";
import { missingCertificate } from "./sections/tls.ts";
import { formatDuration } from "./syntax/quantity.ts";
import {
  advertiseError,
  clusterError,
  defaultDomainsError,
  gatewayError,
  leafnodesError,
} from "./validate-links.ts";

/**
 * Checks that the accounts named in imports and exports exist. Called after all sections have been
 * decoded without errors.
 */
export function* checkImportsAndExports(draft: Draft, diagnostics: Diagnostics): Gradual<void> {
  const node = draft.accountsNode;
  if (node === null) {
    return;
  }
  const names = new Set(draft.accounts.map((account) => account.name));
  for (const account of draft.accounts) {
    for (const exported of account.exports) {
      for (const name of exported.accounts.filter((other) => !names.has(other))) {
        const reason = `${goQuote(name)} account not defined for ${exported.kind} export`;
        diagnostics.error(node, reason, { written: name, known: [...names] });
      }
      if (exported.latency !== null && draft.noSystemAccount) {
        diagnostics.error(
          node,
          `Error adding service latency sampling for ${goQuote(exported.subject)}: system account not setup`,
        );
      }
    }
    for (const imported of account.imports.filter((other) => !names.has(other.account))) {
      diagnostics.error(
        node,
        `${goQuote(imported.account)} account not defined for ${imported.kind} import`,
        { written: imported.account, known: [...names] },
      );
    }
    yield;
  }
}

/**
 * A rule: the keys that it depends on, starting with the one that it reports on, and a check that
 * returns an error or null.
 */
type Rule = readonly [keys: string, errorOf: (options: Options) => string | null];

const rules: readonly Rule[] = [
  ["lame_duck_grace_period lame_duck_duration", lameDuckError],
  ["max_payload max_pending", payloadError],
  ["server_name cluster", namesError],
  ["client_advertise", ({ clientAdvertise }) => advertiseError(clientAdvertise)],
  ["authorization accounts", usersError],
  ["operator trusted_keys resolver accounts authorization", operatorModeError],
  ["authorization accounts", calloutError],
  ["oidc accounts operator trusted_keys", oidcError],
  ["allowed_algorithms authorization proxies", algorithmsError],
  [
    "no_auth_user authorization accounts",
    (options) => noAuthUserError(options, options.noAuthUser),
  ],
  ["leafnodes leaf accounts gateway system_account operator", leafnodesError],
  ["rate_limit accounts operator trusted_keys", rateLimitError],
  ["gateway", gatewayError],
  ["cluster gateway", clusterError],
  ["websocket ws authorization accounts operator oidc", websocketError],
  ["mqtt server_name jetstream cluster gateway leafnodes leaf authorization accounts", mqttError],
  ["http_gateway authorization accounts tls", httpGatewayError],
  ["tls allow_non_tls", clientTlsError],
  ["leafnodes leaf", leafnodeTlsError],
  ["https https_port http http_port tls", pagesError],
  ["default_js_domain accounts operator", defaultDomainsError],
  ["jetstream cluster server_name", jetStreamError],
];

export interface RuleViolation {
  /** The keys of the violated rule, in the same order. */
  readonly keys: readonly string[];
  readonly error: string;
}

/**
 * Yields the violations of all rules except those that depend on a key in `unread`. Call it after
 * the flags have been applied.
 */
export function* errorsIn(
  options: Options,
  unread: ReadonlySet<string> = new Set(),
): Iterable<RuleViolation> {
  for (const [names, errorOf] of rules) {
    const keys = names.split(" ");
    const error = keys.some((key) => unread.has(key)) ? null : errorOf(options);
    if (error !== null) {
      yield { keys, error };
    }
  }
}

/** Throws ConfigError for the first violated rule. */
export function validateOptions(options: Options): void {
  for (const { error } of errorsIn(options)) {
    throw new ConfigError(error);
  }
}

/** A misspelled account name would leave the account without its limit. */
function rateLimitError({ rateLimits, operatorMode, accounts }: Options): string | null {
  const names = Object.keys(rateLimits?.accounts ?? {});
  if (operatorMode !== null) {
    const wrong = names.find((name) => !isNkeyId(name, "account"));
    return wrong === undefined
      ? null
      : `rate_limit names the account ${goQuote(wrong)}, but operator mode needs its public key`;
  }
  const known = new Set(names.length === 0 ? [] : accounts.map(({ name }) => name));
  const unknown = names.find((name) => !known.has(name) && name !== "$G" && name !== "$SYS");
  return unknown === undefined
    ? null
    : `rate_limit names the account ${goQuote(unknown)}, which is not defined`;
}

function algorithmsError({
  allowedAlgorithms,
  authorization,
  trustedProxies,
}: Options): string | null {
  const allowsMlDsa = mlDsaAlgorithms.some((name) => isAlgorithmAllowed(allowedAlgorithms, name));
  if (!allowsMlDsa && decodeXWingNkey(authorization.callout?.xkey ?? "") !== null) {
    return "allowed_algorithms must include an ML-DSA algorithm, because the auth_callout xkey is an X-Wing key";
  }
  const keys = [authorization.callout?.issuer ?? [], trustedProxies].flat();
  const missing = keys
    .map(algorithmOfNkey)
    .find((name) => !isAlgorithmAllowed(allowedAlgorithms, name));
  return missing === undefined
    ? null
    : `allowed_algorithms must include ${missing}, which the auth_callout issuer or a trusted proxy uses`;
}

function lameDuckError(options: Options): string | null {
  const { lameDuckDurationMillis: duration, lameDuckGraceMillis: grace } = options;
  return duration > 0 && grace >= duration
    ? `lame duck grace period (${formatDuration(grace)}) should be strictly lower than lame duck duration (${formatDuration(duration)})`
    : null;
}

function payloadError({ maxPayload, maxPending }: Options): string | null {
  return maxPayload > maxPending
    ? `max_payload (${maxPayload}) cannot be higher than max_pending (${maxPending})`
    : null;
}

function namesError(options: Options): string | null {
  if (options.serverName?.includes(" ")) {
    return "server name cannot contain spaces";
  }
  return options.clusterName?.includes(" ") ? "cluster name cannot contain spaces" : null;
}

function allUsers(options: Options): readonly UserOptions[] {
  return [...options.authorization.users, ...options.accounts.flatMap((account) => account.users)];
}

/**
 * Validates permissions again, because options built in code have not been through the decoders.
 */
function usersError(options: Options): string | null {
  for (const user of allUsers(options)) {
    const error = permissionsError(user.permissions);
    if (error !== null) {
      const who =
        user.nkey === null ? `user ${goQuote(user.name ?? "")}` : `nkey ${goQuote(user.nkey)}`;
      return `invalid permissions for ${who}: ${error}`;
    }
  }
  return null;
}

function permissionsError(permissions: PermissionOptions | null): string | null {
  if (permissions === null) {
    return null;
  }
  const { publish, subscribe } = permissions;
  return (
    listError("publish allow", publish.allow ?? [], false) ??
    listError("publish deny", publish.deny, false) ??
    listError("subscribe allow", subscribe.allow ?? [], true) ??
    listError("subscribe deny", subscribe.deny, true)
  );
}

function listError(what: string, subjects: readonly string[], takesQueues: boolean): string | null {
  for (const subject of subjects) {
    const error = subjectError(subject, takesQueues);
    if (error !== null) {
      return `${what}: ${error}`;
    }
  }
  return null;
}

function noAuthUserError(options: Options, name: string | null): string | null {
  if (name === null) {
    return null;
  }
  const users = allUsers(options);
  if (users.length === 0) {
    return `no_auth_user: "${name}" present, but users/nkeys are not defined`;
  }
  return users.some((user) => user.name === name || user.nkey === name)
    ? null
    : `no_auth_user: "${name}" not present as user or nkey in authorization block or account configuration`;
}

/** Accounts and users are defined either by JWTs or in the configuration, not both. */
function operatorModeError(options: Options): string | null {
  const { operatorMode } = options;
  if (operatorMode === null) {
    return null;
  }
  const { operators, trustedKeys, resolver, preload, pinnedAccounts } = operatorMode;
  const wrongKey = trustedKeys.find((key) => !isSigningNkey(key, "operator"));
  const wrongPin = pinnedAccounts?.find((key) => !isNkeyId(key, "account"));
  if (wrongKey !== undefined) {
    return `trust key ${goQuote(wrongKey)} required to be a valid public operator nkey`;
  }
  if (wrongPin !== undefined) {
    return `pinned account key ${goQuote(wrongPin)} is not a valid public account nkey`;
  }
  if (operators.length === 0 && trustedKeys.length === 0) {
    return "default sentinel requires operators and accounts";
  }
  if (resolver?.kind === "url" && Object.keys(preload).length > 0) {
    return "resolver preloads only available for writeable resolver types MEM/DIR/CACHE_DIR";
  }
  if (options.accounts.length > 0) {
    return "operators do not allow Accounts to be configured directly";
  }
  if (options.authorization.callout !== null) {
    return "operators do not allow authorization callouts to be configured directly";
  }
  return allUsers(options).length > 0
    ? "operators do not allow users to be configured directly"
    : null;
}

/**
 * The callout's accounts must exist, and so must its `auth_users`, which connect without the
 * callout.
 */
function calloutError(options: Options): string | null {
  const { callout, user } = options.authorization;
  if (callout === null || options.operatorMode !== null) {
    return null;
  }
  const accounts = new Set(["$G", "$SYS", ...options.accounts.map(({ name }) => name)]);
  const users = [user, ...allUsers(options).map(({ name, nkey }) => nkey ?? name)];
  const unknownAccount = [callout.account, ...callout.accounts].find((name) => !accounts.has(name));
  if (unknownAccount !== undefined) {
    return `auth_callout account ${goQuote(unknownAccount)} not found in configured accounts`;
  }
  const unknown = callout.users.find((name) => !users.includes(name));
  return unknown === undefined
    ? null
    : `auth_callout user ${goQuote(unknown)} not found in configured users`;
}

/** The rules can name only accounts that the configuration defines. */
function oidcError(options: Options): string | null {
  const { oidc, operatorMode, accounts, systemAccount, noSystemAccount } = options;
  if (oidc.length === 0) {
    return null;
  }
  if (operatorMode !== null) {
    return "oidc is not supported in operator mode, where accounts sign their users: use an auth callout";
  }
  const implied = systemAccount === null && !noSystemAccount ? ["$G", "$SYS"] : ["$G"];
  const names = new Set([...implied, ...accounts.map(({ name }) => name)]);
  const unknown = oidc.flatMap((issuer) => issuer.rules).find(({ account }) => !names.has(account));
  return unknown === undefined
    ? null
    : `oidc rule account ${goQuote(unknown.account)} not found in configured accounts`;
}

function jetStreamError(options: Options): string | null {
  const { isEnabled, domain } = options.jetStream;
  const subject = `$JS.${domain}.API.>`;
  if (domain !== null && !isValidSubject(subject)) {
    return `invalid domain name: derived ${goQuote(subject)} is not a valid subject`;
  }
  if (domain !== null && !/^[^.*>\s\0]+$/.test(domain)) {
    return "invalid domain name: may not contain ., * or >";
  }
  const accounts = new Set([null, "$G", ...options.accounts.map(({ name }) => name)]);
  const stray = options.jetStream.requiredGuarantees.find(({ account }) => !accounts.has(account));
  if (stray !== undefined && options.operatorMode === null) {
    return `required_guarantees account ${goQuote(stray.account ?? "")} not found in configured accounts`;
  }
  if (!isEnabled || options.cluster === null) {
    return null;
  }
  if (options.serverName === null) {
    return "jetstream cluster requires `server_name` to be set";
  }
  return options.clusterName === null
    ? "jetstream cluster requires `cluster.name` to be set"
    : null;
}

const ownHeaders: ReadonlySet<string> = new Set([
  "host",
  "content-length",
  "connection",
  "upgrade",
  "nats-no-masking",
]);

function websocketError(options: Options): string | null {
  const { websocket } = options;
  if (websocket === null) {
    return null;
  }
  if (!websocket.noTls && websocket.tls === null) {
    return 'websocket requires TLS configuration: add a "tls" block to it, or "no_tls: true" for plaintext';
  }
  return (
    originsError(websocket.allowedOrigins) ??
    noAuthUserError(options, websocket.noAuthUser) ??
    listenerLoginError("websocket", websocket, options) ??
    jwtCookieError(websocket, options) ??
    websocketHeadersError(Object.keys(websocket.headers))
  );
}

function httpGatewayError(options: Options): string | null {
  if (options.httpGateway === null) {
    return null;
  }
  const { tls, noAuthUser, allowedOrigins } = options.httpGateway;
  if (tls && (tls.verifiesClients || tls.verifiesIfGiven || tls.pinnedKeys.length > 0)) {
    return "http_gateway cannot verify client certificates";
  }
  if (tls && (tls.certificates.length === 0 || tls.curves.length > 0)) {
    return "the tls block of http_gateway needs a certificate, and takes no curve_preferences";
  }
  if (noAuthUser !== null && options.tls?.verifiesClients) {
    return "http_gateway cannot have a no_auth_user while clients must present certificates";
  }
  if (noAuthUser !== null && options.httpGateway.requiresCredentials) {
    return "http_gateway cannot have both no_auth_user and require_credentials";
  }
  if (options.noHeaderSupport) {
    return "http_gateway cannot be used with no_header_support";
  }
  return originsError(allowedOrigins) ?? noAuthUserError(options, noAuthUser);
}

function mqttError(options: Options): string | null {
  const { mqtt, cluster, gateway, leafnodes } = options;
  if (mqtt === null) {
    return null;
  }
  const isClustered = cluster !== null || gateway !== null;
  return (
    noAuthUserError(options, mqtt.noAuthUser) ??
    (isClustered && options.serverName === null
      ? "mqtt requires server name to be explicitly set"
      : null) ??
    listenerLoginError("mqtt", mqtt, options) ??
    (mqtt.ackWaitMillis < 0 ? "ack wait must be a positive value" : null) ??
    (mqtt.apiTimeoutMillis < 0 ? "JS API timeout must be a positive value" : null) ??
    (!options.jetStream.isEnabled && !isClustered && leafnodes === null
      ? "mqtt requires JetStream to be enabled if running in standalone mode"
      : null)
  );
}

/** Behind a balancer that terminates TLS, a block without a certificate only advertises TLS. */
function clientTlsError({ tls, allowsNonTls }: Options): string | null {
  return tls?.certificates.length === 0 && !allowsNonTls
    ? `${missingCertificate} (if a load balancer terminates TLS, set allow_non_tls: true)`
    : null;
}

function leafnodeTlsError({ leafnodes }: Options): string | null {
  return leafnodes?.listen && leafnodes.tls?.certificates.length === 0
    ? `leafnodes: ${missingCertificate}`
    : null;
}

function pagesError({ http, https, tls }: Options): string | null {
  if (https === null) {
    return null;
  }
  if (http !== null) {
    return `can't specify both HTTP (${http.port}) and HTTPs (${https.port}) ports`;
  }
  if (tls === null || tls.certificates.length === 0) {
    return "TLS cert and key required for HTTPS";
  }
  return tls.curves.length > 0
    ? "curve_preferences is not supported with https: the runtime chooses the curves for HTTPS monitoring"
    : null;
}

function originsError(origins: readonly string[]): string | null {
  for (const text of origins) {
    const origin = parseOrigin(text);
    if (!origin.ok) {
      return `unable to parse allowed origin: ${origin.refusal}`;
    }
    const { scheme, host } = origin.value;
    if (scheme !== "http" && scheme !== "https") {
      return `unable to parse allowed origin ${goQuote(text)}: allowed origins must be absolute URLs with http or https scheme`;
    }
    if (host === "") {
      return `unable to parse allowed origin ${goQuote(text)}: host is required`;
    }
  }
  return null;
}

/** A listener's own user or token cannot be combined with a list of users. */
function listenerLoginError(
  block: string,
  { user, token }: ClientListenerOptions,
  options: Options,
): string | null {
  return (user ?? token) === null || allUsers(options).length === 0
    ? null
    : `${block} authentication ${user === null ? "token" : "username"} not compatible with presence of users/nkeys`;
}

function jwtCookieError(
  websocket: WebsocketOptions,
  { operatorMode, oidc }: Options,
): string | null {
  return websocket.jwtCookie === null || operatorMode !== null || oidc.length > 0
    ? null
    : `trusted operators or trusted keys configuration is required for JWT authentication via cookie ${goQuote(websocket.jwtCookie)}`;
}

function websocketHeadersError(names: readonly string[]): string | null {
  for (const name of names) {
    const plain = name.toLowerCase();
    if (ownHeaders.has(plain)) {
      return `websocket: invalid header ${goQuote(name)} not allowed`;
    }
    if (plain.startsWith("sec-websocket-")) {
      return `websocket: invalid header ${goQuote(name)}, "Sec-WebSocket-" prefix not allowed`;
    }
  }
  return null;
}
