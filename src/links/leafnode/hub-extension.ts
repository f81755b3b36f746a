// Reads from a leaf node's configuration whether it may extend the JetStream of its hub, and which
// hubs it waits for before bootstrapping its own meta group. stream-extension.ts evaluates
// individual links.

import type { AccountRegistry } from "../../accounts/account-registry.ts";
import type { LeafnodeRemote } from "../../config/options/leafnode-options.ts";
import type { Options } from "../../config/options/options.ts";
import { hostAndPort } from "../../formats/address.ts";
import { isSubset } from "../../subjects/overlap.ts";
import type { Extension } from "./stream-extension.ts";

/**
 * Without `will_extend`, a hub that has never responded is waited for only this long, because its
 * domain may differ anyway.
 */
const hubTimeoutMillis = 10_000;

type Accounts = Pick<AccountRegistry, "system">;

/**
 * Whether this server's own configuration allows it to share a JetStream with a leaf node or hub.
 */
export function allowsExtension({ jetStream, defaultJetStreamDomains }: Options): boolean {
  const isDefaultElsewhere = Object.values(defaultJetStreamDomains).includes("");
  return jetStream.extensionHint !== "no_extend" && !isDefaultElsewhere;
}

/**
 * The remotes that link the system account. Denying imports of `$NRG.>`, nats-server's Raft
 * traffic, opts out of extension.
 */
export function systemRemotes(options: Options, { system }: Accounts): readonly LeafnodeRemote[] {
  const remotes = allowsExtension(options) ? (options.leafnodes?.remotes ?? []) : [];
  return remotes.filter(
    ({ account, denyImports }) =>
      account === system?.name && !denyImports.some((denied) => isSubset("$NRG.>", denied)),
  );
}

/**
 * A standalone server joins its hub's JetStream cluster only if it is configured with
 * `will_extend`.
 */
export function requiresHub(options: Options, accounts: Accounts): boolean {
  const isWanted = options.jetStream.extensionHint === "will_extend";
  return isWanted && systemRemotes(options, accounts).length > 0;
}

export function haveSameHub(one: LeafnodeRemote, other: LeafnodeRemote): boolean {
  const addresses = new Set(one.urls.map(hostAndPort));
  return other.urls.some((url) => addresses.has(hostAndPort(url)));
}

/** Whether this hub prevents bootstrapping a local meta group for now. */
export function isWaitedFor(extension: Extension, options: Options, sinceMillis: number): boolean {
  const keepsWaiting =
    options.jetStream.extensionHint === "will_extend" || sinceMillis < hubTimeoutMillis;
  return extension === "unknown" ? keepsWaiting : extension !== "apart";
}

/**
 * Whether a server without streams may end up in this hub's meta group. A server with a domain is
 * presumed to be separate until the hub responds, so that it works offline.
 */
export function mayJoin(extension: Extension, { jetStream }: Options): boolean {
  const isPresumed = (jetStream.domain ?? "") === "" || jetStream.extensionHint === "will_extend";
  return extension === "unknown" ? isPresumed : extension !== "apart";
}
