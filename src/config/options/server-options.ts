// Declares the top-level keys that each set one option: the server's identity, and the limits and
// timeouts for clients.

import { goQuote } from "../../formats/go-quote.ts";
import { mlDsaAlgorithms } from "../../formats/ml-dsa-nkey.ts";
import { type Diagnostics, WrongType } from "../sections/diagnostics.ts";
import {
  booleanOf,
  choiceOf,
  durationOf,
  entriesOf,
  exactDurationOf,
  integerBetween,
  integerOf,
  sizeOf,
  stringOf,
  stringOrNull,
  stringsOf,
  textsOf,
} from "../sections/expect.ts";
import { wrongValue } from "../sections/wrong-value.ts";
import { formatDuration } from "../syntax/quantity.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import { formatPlain, type Key, type KeyTable, type ValuesOf } from "./key-table.ts";

const largestInt32 = 2 ** 31 - 1;
const largestTokenCount = 255;
const shortestLameDuckMillis = 30_000;

/** An idle server uses about half of this. */
const minMemoryBudget = 64 * 1024 * 1024;

const sizeBelow2Gb = "a size like 8MB, below 2GB";

/** A reload reports the keys in the order of the rows, which is that of nats-server. */
class ServerKeys {
  /** -1 is no limit. */
  readonly maxConnections: Key<number> = {
    names: "max_connections max_conn",
    read: maxConnectionsOf,
    default: 64 * 1024,
    reload: "apply",
    format: formatPlain,
  };
  readonly pingIntervalMillis: Key<number> = {
    names: "ping_interval",
    read: timeoutOf,
    default: 2 * 60 * 1000,
    zeroMeansDefault: true,
    reload: "apply",
    format: formatDuration,
  };
  readonly pingMax: Key<number> = {
    names: "ping_max",
    read: (node) => integerOf(node),
    default: 2,
    zeroMeansDefault: true,
    reload: "apply",
    format: formatPlain,
  };
  readonly maxControlLine: Key<number> = {
    names: "max_control_line",
    read: maxControlLineOf,
    default: 4096,
    zeroMeansDefault: true,
    reload: "apply",
    format: formatPlain,
  };
  /** The limit for a client's CONNECT. With 0, it is derived from the other options. */
  readonly maxConnectLine: Key<number> = {
    names: "max_connect_line",
    read: (node) => integerBetween(node, 0, largestInt32, sizeBelow2Gb),
    default: 0,
    reload: "apply",
    format: formatPlain,
  };
  readonly maxPayload: Key<number> = {
    names: "max_payload",
    read: smallSizeOf,
    default: 1024 * 1024,
    zeroMeansDefault: true,
    reload: "apply",
    format: formatPlain,
    effect: "max-payload",
  };
  readonly writeDeadlineMillis: Key<number> = {
    names: "write_deadline",
    read: timeoutOf,
    default: 10 * 1000,
    zeroMeansDefault: true,
    reload: "apply",
    format: formatDuration,
  };
  readonly lameDuckDurationMillis: Key<number> = {
    names: "lame_duck_duration",
    read: (node) => durationFrom(node, shortestLameDuckMillis, "a duration of at least 30s"),
    default: 2 * 60 * 1000,
    reload: "apply",
    format: formatDuration,
  };
  readonly lameDuckGraceMillis: Key<number> = {
    names: "lame_duck_grace_period",
    read: (node) => durationFrom(node, 0, "a duration that is not negative"),
    default: 10 * 1000,
    zeroMeansDefault: true,
    reload: "apply",
    format: formatDuration,
  };
  readonly connectErrorReports: Key<number> = {
    names: "connect_error_reports",
    read: (node) => integerOf(node),
    default: 3600,
    zeroMeansDefault: true,
    reload: "apply",
    format: formatPlain,
  };
  readonly reconnectErrorReports: Key<number> = {
    names: "reconnect_error_reports",
    read: (node) => integerOf(node),
    default: 1,
    zeroMeansDefault: true,
    reload: "apply",
    format: formatPlain,
  };
  readonly noFastProducerStall: Key<boolean> = {
    names: "no_fast_producer_stall",
    read: booleanOf,
    default: false,
    reload: "custom",
  };
  readonly clientAdvertise: Key<string | null> = {
    names: "client_advertise",
    read: stringOrNull,
    default: null,
    reload: "custom",
  };
  readonly pidFile: Key<string | null> = {
    names: "pid_file pidfile",
    read: stringOrNull,
    default: null,
    reload: "custom",
  };
  readonly portsFileDir: Key<string | null> = {
    names: "ports_file_dir",
    read: stringOrNull,
    default: null,
    reload: "custom",
  };
  readonly serverTags: Key<readonly string[]> = {
    names: "server_tags",
    read: tagsOf,
    default: [],
    reload: "custom",
  };
  readonly serverMetadata: Key<Readonly<Record<string, string>>> = {
    names: "server_metadata",
    read: (node, diagnostics, former) => ({ ...former, ...textsOf(node, diagnostics) }),
    default: {},
    reload: "custom",
  };
  readonly featureFlags: Key<Readonly<Record<string, boolean>>> = {
    names: "feature_flags",
    read: (node, diagnostics, former) => ({ ...former, ...featureFlagsOf(node, diagnostics) }),
    default: {},
    reload: "custom",
  };
  /** Accept plaintext clients even though TLS is configured. */
  readonly allowsNonTls: Key<boolean> = {
    names: "allow_non_tls",
    read: booleanOf,
    default: false,
    reload: "custom",
  };
  readonly noAuthUser: Key<string | null> = {
    names: "no_auth_user",
    read: stringOrNull,
    default: null,
    reload: "custom",
  };
  readonly systemAccount: Key<string | null> = {
    names: "system_account system",
    read: stringOrNull,
    default: null,
    reload: "custom",
  };
  readonly serverName: Key<string | null> = {
    names: "server_name",
    read: serverNameOf,
    default: null,
    reload: "restart",
    restartName: "ServerName",
    format: formatPlain,
  };
  readonly disableSublistCache: Key<boolean> = {
    names: "disable_sublist_cache no_sublist_cache",
    read: disableSublistCacheOf,
    default: false,
    reload: "restart",
    restartName: "NoSublistCache",
    format: formatPlain,
  };
  readonly noHeaderSupport: Key<boolean> = {
    names: "no_header_support",
    read: booleanOf,
    default: false,
    reload: "restart",
    restartName: "NoHeaderSupport",
    format: formatPlain,
  };
  /** Per connection; 0 is no limit. */
  readonly maxSubscriptions: Key<number> = {
    names: "max_subscriptions max_subs",
    read: (node) => integerOf(node),
    default: 0,
    reload: "restart",
    restartName: "MaxSubs",
    format: formatPlain,
  };
  /** Tokens in the subject of a SUB; 0 is no limit. */
  readonly maxSubscriptionTokens: Key<number> = {
    names: "max_sub_tokens max_subscription_tokens",
    read: (node) => integerBetween(node, 1, largestTokenCount),
    default: 0,
    reload: "restart",
    restartName: "MaxSubTokens",
    format: formatPlain,
  };
  readonly noSystemAccount: Key<boolean> = {
    names: "no_system_account no_system no_sys_acc",
    read: booleanOf,
    default: false,
    reload: "restart",
    restartName: "NoSystemAccount",
    format: formatPlain,
  };
  readonly proxyProtocol: Key<boolean> = {
    names: "proxy_protocol",
    read: booleanOf,
    default: false,
    reload: "restart",
    restartName: "ProxyProtocol",
    format: formatPlain,
  };
  readonly httpBasePath: Key<string> = {
    names: "http_base_path",
    read: stringOf,
    default: "",
    reload: "restart",
    restartName: "HTTPBasePath",
    format: formatPlain,
  };
  readonly maxPending: Key<number> = {
    names: "max_pending",
    read: (node) => integerOf(node, "a size like 8MB"),
    default: 64 * 1024 * 1024,
    zeroMeansDefault: true,
    reload: "restart",
    restartName: "MaxPending",
    format: formatPlain,
  };
  readonly writeTimeout: Key<"default" | "close" | "retry"> = {
    names: "write_timeout",
    read: (node) => choiceOf(node, ["default", "close", "retry"]),
    default: "default",
    reload: "restart",
    restartName: "WriteTimeout",
    format: formatPlain,
  };
  /**
   * The memory that the server tries to stay within. Null means the limit of its cgroup, or the
   * memory of the machine.
   */
  readonly memoryBudget: Key<number | null> = {
    names: "memory_budget",
    read: memoryBudgetOf,
    default: null,
    zeroMeansDefault: true,
    reload: "restart",
    restartName: "MemoryBudget",
    format: (bytes) => String(bytes ?? "none"),
  };
  readonly maxClosedClients: Key<number> = {
    names: "max_closed_clients",
    read: (node) => integerOf(node),
    default: 10_000,
    zeroMeansDefault: true,
    reload: "restart",
    restartName: "MaxClosedClients",
    format: formatPlain,
  };
  /**
   * The signature algorithms that keys and JWTs may use, by their JWT names. If it is empty, all
   * are allowed.
   */
  readonly allowedAlgorithms: Key<readonly string[]> = {
    names: "allowed_algorithms",
    read: algorithmsOf,
    default: [],
    reload: "restart",
    restartName: "AllowedAlgorithms",
    format: formatPlain,
  };
  /** Keyed by account: the JetStream domain used for requests that do not name one. */
  readonly defaultJetStreamDomains: Key<Readonly<Record<string, string>>> = {
    names: "default_js_domain",
    read: textsOf,
    default: {},
    reload: "restart",
    restartName: "JsAccDefaultDomain",
    format: formatPlain,
  };
}

export type ServerValues = ValuesOf<ServerKeys>;

export const serverKeys: KeyTable<ServerValues> = new ServerKeys();

function maxConnectionsOf(node: ConfigNode, diagnostics: Diagnostics): number {
  const count = integerOf(node);
  if (count === 0) {
    diagnostics.note(node, "is 0, so no client can connect; remove the key to use the default");
  } else if (count < 0) {
    diagnostics.noEffect(
      node,
      "a negative value is unlimited, whereas nats-server admits no client",
    );
  }
  return count;
}

/**
 * Replaces a negative value, with which nats-server would not serve clients, by 0, which selects
 * the default.
 */
function timeoutOf(node: ConfigNode, diagnostics: Diagnostics): number {
  const millis = durationOf(node, node.key.toLowerCase(), diagnostics);
  if (millis < 0) {
    diagnostics.note(node, "is negative, so the default applies");
  }
  return Math.max(millis, 0);
}

function smallSizeOf(node: ConfigNode): number {
  return integerBetween(node, Number.NEGATIVE_INFINITY, largestInt32, sizeBelow2Gb);
}

function maxControlLineOf(node: ConfigNode, diagnostics: Diagnostics): number {
  const bytes = smallSizeOf(node);
  if (bytes >= 0) {
    return bytes;
  }
  diagnostics.note(
    node,
    "is negative and therefore unlimited, whereas nats-server admits no client",
  );
  return largestInt32;
}

function durationFrom(node: ConfigNode, minMillis: number, takes: string): number {
  const millis = exactDurationOf(node);
  if (millis < minMillis) {
    throw new WrongType(node, wrongValue(node, takes));
  }
  return millis;
}

/** Tags are converted to lower case and deduplicated. */
function tagsOf(node: ConfigNode, _: Diagnostics, former: readonly string[]): readonly string[] {
  const tags = stringsOf(node).map((tag) => tag.trim().toLowerCase());
  return [...new Set([...former, ...tags.filter((tag) => tag !== "")])];
}

function featureFlagsOf(node: ConfigNode, diagnostics: Diagnostics): Record<string, boolean> {
  const flags = entriesOf(node, "a block of boolean flags").map((value) => [
    value.key,
    diagnostics.guard(() => booleanOf(value)),
  ]);
  return Object.fromEntries(flags);
}

function serverNameOf(node: ConfigNode): string | null {
  const name = stringOrNull(node);
  if (name?.includes(" ")) {
    throw new WrongType(node, "server name cannot contain spaces");
  }
  return name;
}

function disableSublistCacheOf(node: ConfigNode, diagnostics: Diagnostics): boolean {
  const isDisabled = booleanOf(node);
  if (isDisabled) {
    diagnostics.noEffect(node, "the match cache has a fixed size and is always on");
  }
  return isDisabled;
}

function memoryBudgetOf(node: ConfigNode): number {
  const bytes = sizeOf(node);
  if (bytes !== 0 && bytes < minMemoryBudget) {
    throw new WrongType(node, wrongValue(node, "a size of at least 64MB"));
  }
  return bytes;
}

/**
 * `ed25519`, the name in JWTs of version 1, implies `ed25519-nkey`. Only those two names ignore
 * case.
 */
function algorithmsOf(node: ConfigNode, diagnostics: Diagnostics): readonly string[] {
  const names = stringsOf(node).map((name) => (/^ed25519/i.test(name) ? name.toLowerCase() : name));
  const known = ["ed25519", "ed25519-nkey", ...mlDsaAlgorithms];
  const unknown = names.find((name) => !known.includes(name));
  if (unknown !== undefined) {
    diagnostics.error(node, `unsupported algorithm ${goQuote(unknown)} in allowed_algorithms`);
  } else if (names.length === 0) {
    diagnostics.error(node, "allowed_algorithms must not be empty");
  }
  const allowed = names.includes("ed25519") ? [...names, "ed25519-nkey"] : names;
  return known.filter((name) => allowed.includes(name));
}
