// What the configuration of a leaf node says about extending the JetStream of its hub, and whom it waits for before it decides about
// streams by itself. How a link is judged, src/links/leafnode/stream-extension.ts knows.

import type { AccountRegistry } from "../../accounts/account-registry.ts";
import type { LeafnodeRemote } from "../../config/options/leafnode-options.ts";
import { hostAndPort } from "../../config/options/link-url.ts";
import type { Options } from "../../config/options/options.ts";
import { isSubset } from "../../subjects/overlap.ts";
import type { Extension } from "./stream-extension.ts";

/** Without `will_extend` a hub that has never answered is waited for so long: its domain may be another one anyway. */
const hubTimeoutMillis = 10_000;

type Accounts = Pick<AccountRegistry, "system">;

/** Whether it may be one JetStream with a leaf node or a hub, as far as keys of its own have a say. */
export function allowsExtension({ jetStream, defaultJetStreamDomains }: Options): boolean {
  const isDefaultElsewhere = Object.values(defaultJetStreamDomains).includes("");
  return jetStream.extensionHint !== "no_extend" && !isDefaultElsewhere;
}

/** Those that link the system account. Who does not want to hear what servers of the reference agree by wants no extension. */
export function systemRemotes(options: Options, { system }: Accounts): readonly LeafnodeRemote[] {
  const remotes = allowsExtension(options) ? (options.leafnodes?.remotes ?? []) : [];
  return remotes.filter(
    ({ account, denyImports }) =>
      account === system?.name && !denyImports.some((denied) => isSubset("$NRG.>", denied)),
  );
}

/** A server that is in no cluster takes part in that of its hub only when it is told to. */
export function requiresHub(options: Options, accounts: Accounts): boolean {
  const isWanted = options.jetStream.extensionHint === "will_extend";
  return isWanted && systemRemotes(options, accounts).length > 0;
}

export function haveSameHub(one: LeafnodeRemote, other: LeafnodeRemote): boolean {
  const addresses = new Set(one.urls.map(hostAndPort));
  return other.urls.some((url) => addresses.has(hostAndPort(url)));
}

/** Whether no group may be founded here because of this hub. */
export function isWaitedFor(extension: Extension, options: Options, sinceMillis: number): boolean {
  const keepsWaiting =
    options.jetStream.extensionHint === "will_extend" || sinceMillis < hubTimeoutMillis;
  return extension === "unknown" ? keepsWaiting : extension !== "apart";
}
