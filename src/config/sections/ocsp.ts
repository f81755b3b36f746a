// Decodes `ocsp_peer` and `ocsp_cache`, and rejects OCSP stapling.

import { goQuote } from "../../formats/go-quote.ts";
import {
  defaultOcspCacheOptions,
  defaultOcspPeerOptions,
  type OcspCacheOptions,
  type OcspPeerOptions,
} from "../options/ocsp-options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import { type BlockKeys, field, readBlock } from "./block-keys.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { booleanOf, secondsOf, stringOf } from "./expect.ts";
import { isOff } from "./unsupported.ts";

interface PeerReading extends OcspPeerOptions {
  readonly isEnabled: boolean;
}

const { responderTimeoutMillis, clockSkewMillis, defaultLifetimeMillis } = defaultOcspPeerOptions;

const peerKeys: BlockKeys<PeerReading> = {
  verify: field("isEnabled", booleanOf),
  ca_timeout: field("responderTimeoutMillis", (node) => millisOf(node) || responderTimeoutMillis),
  allowed_clockskew: field("clockSkewMillis", (node) => millisOf(node) ?? clockSkewMillis),
  cache_ttl_when_next_update_unset: field(
    "defaultLifetimeMillis",
    (node) => millisOf(node) ?? defaultLifetimeMillis,
  ),
  warn_only: field("onlyWarns", booleanOf),
  unknown_is_good: field("allowsUnknown", booleanOf),
  allow_when_ca_unreachable: field("allowsUnreachable", booleanOf),
};

const cacheKeys: BlockKeys<OcspCacheOptions> = {
  type: (reading, node, diagnostics) => {
    const type = stringOf(node).toLowerCase();
    if (type === "local" || type === "none") {
      reading.type = type;
    } else {
      diagnostics.wrongValue(node, '"local" or "none"');
    }
  },
  local_store: field("directory", (node) => stringOf(node) || defaultOcspCacheOptions.directory),
  preserve_revoked: field("preservesRevoked", booleanOf),
  save_interval: field("saveIntervalMillis", (node) => Math.max(1000, millisOf(node) ?? 0)),
};

/** Returns null if the check is disabled. */
export function decodeOcspPeer(node: ConfigNode, diagnostics: Diagnostics): OcspPeerOptions | null {
  if (node.content.kind !== "map") {
    return !isOff(node) && booleanOf(node) ? defaultOcspPeerOptions : null;
  }
  const defaults = { ...defaultOcspPeerOptions, isEnabled: false };
  const { isEnabled, ...options } = readBlock(node, peerKeys, defaults, diagnostics);
  return isEnabled ? options : null;
}

export function decodeOcspCache(node: ConfigNode, diagnostics: Diagnostics): OcspCacheOptions {
  if (node.content.kind !== "map") {
    return { ...defaultOcspCacheOptions, type: !isOff(node) && booleanOf(node) ? "local" : "none" };
  }
  return readBlock(node, cacheKeys, { ...defaultOcspCacheOptions }, diagnostics);
}

/**
 * Stapling is rejected rather than ignored, because it is also how routes and gateways check each
 * other for revocation.
 */
export function refuseStapling(node: ConfigNode, diagnostics: Diagnostics): void {
  if (!isOff(node) && !hasModeNever(node)) {
    diagnostics.error(
      node,
      `${goQuote(node.key)} is not supported: this runtime has no OCSP stapling`,
    );
  }
}

function hasModeNever({ content }: ConfigNode): boolean {
  const entries = content.kind === "map" ? content.entries : [];
  const mode = entries.find(({ key }) => key.toLowerCase() === "mode");
  return mode !== undefined && stringOf(mode).toLowerCase() === "never";
}

/** Returns null for a negative time, which selects the default. */
function millisOf(node: ConfigNode): number | null {
  const seconds = secondsOf(node);
  return seconds < 0 ? null : Math.ceil(seconds * 1000);
}
