// Describes the changes that a reload makes to client TLS. Certificates are re-read on every reload, so a TLS change is always
// reported when TLS is configured.

import type { Options } from "../options/options.ts";
import { defaultTlsOptions, tlsTimeoutMillis } from "../options/tls-options.ts";
import { formatDuration } from "../syntax/quantity.ts";

/** Returns the log lines. */
export function tlsChangeTexts(old: Options, next: Options): readonly string[] {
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
    [old.allowsNonTls !== next.allowsNonTls, `allow_non_tls = ${next.allowsNonTls}`],
  ];
  return rows.filter(([isChanged]) => isChanged).map(([, text]) => `Reloaded: ${text}`);
}
