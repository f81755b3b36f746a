// Decodes the settings that only the cluster and gateway blocks share: a single login, TLS, pings
// and connection retries.

import { atOnce } from "../../base/gradual.ts";
import type { MeshOptions } from "../options/link-options.ts";
import type { PermissionOptions } from "../options/user-options.ts";
import { type ConfigNode, locationOf } from "../syntax/tree.ts";
import { decodeAuthorization } from "./authorization.ts";
import { type BlockKey, type BlockKeys, field, type Writable } from "./block-keys.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { booleanOf, durationOf, entriesOf, integerOf, stringOrNull } from "./expect.ts";
import { linkKeys } from "./links.ts";
import { decodeLinkTls } from "./tls.ts";

export const meshKeys: BlockKeys<MeshOptions> = {
  ...linkKeys,
  tls: (reading, node, diagnostics) => {
    const link = decodeLinkTls(node, "servers", diagnostics);
    reading.tls = link?.tls ?? null;
    reading.tlsChecksKnownUrls = link?.checksKnownUrls ?? false;
  },
  connect_retries: field("connectRetries", integerOf),
  connect_backoff: field("connectBackoff", booleanOf),
  ping_max: field("pingMax", integerOf),
};

/**
 * Returns a decoder that caps the ping interval at `longestSeconds`, so that a failed server is
 * detected promptly.
 */
export function pingInterval(
  what: "Cluster" | "Gateway",
  links: "routes" | "gateways",
  longestSeconds: number,
): BlockKey<MeshOptions> {
  return (reading, node, diagnostics) => {
    const millis = durationOf(node, "ping_interval", diagnostics);
    const longestMillis = longestSeconds * 1000;
    if (millis > longestMillis) {
      diagnostics.warning(
        `${locationOf(node)}: ${what} 'ping_interval' will reset to ${longestSeconds}s which is the max for ${links}`,
      );
    }
    reading.pingIntervalMillis = Math.min(millis, longestMillis);
  };
}

/** Returns null if the name is empty. */
export function nameOf(
  node: ConfigNode,
  what: "cluster" | "gateway",
  diagnostics: Diagnostics,
): string | null {
  const name = stringOrNull(node);
  if (name?.includes(" ")) {
    diagnostics.error(node, `${what} name cannot contain spaces`);
  }
  return name;
}

/**
 * Decodes the single user and password that all servers share. Returns the permissions given in the
 * block, if any.
 */
export function readLogin(
  reading: Writable<MeshOptions>,
  node: ConfigNode,
  what: "Cluster" | "Gateway",
  diagnostics: Diagnostics,
): PermissionOptions | null {
  const { user, password, token, users, callout, timeoutMillis, defaultPermissions } = atOnce(
    decodeAuthorization(node, diagnostics),
  );
  const refused = [
    users !== null && "allow multiple users",
    token !== null && "support tokens",
    callout !== null && "support callouts",
  ].find((part) => part !== false);
  if (refused !== undefined) {
    diagnostics.error(node, `${what} authorization does not ${refused}`);
    return null;
  }
  if (user === null && password !== null) {
    diagnostics.note(node, "has no user, so it does not restrict access");
  }
  for (const entry of entriesOf(node)) {
    const key = entry.key.toLowerCase();
    if (key === "proxy_required" && booleanOf(entry)) {
      diagnostics.noEffect(entry, "servers do not connect through trusted proxies");
    } else if (what === "Gateway" && key.includes("permission")) {
      diagnostics.noEffect(entry, "gateways have no permissions");
    }
  }
  reading.login = user === null ? null : { user, password: password ?? "" };
  reading.authTimeoutMillis = timeoutMillis;
  return defaultPermissions;
}
