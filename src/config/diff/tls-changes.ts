// What a reload changes in how clients are encrypted. Certificates are read anew by every reload, whatever the configuration
// says, so that is always told.

import type { Options } from "../options/options.ts";
import { defaultTlsOptions, tlsTimeoutMillis } from "../options/tls-options.ts";
import { formatDuration } from "../syntax/quantity.ts";

/** The lines for the log. */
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
