// Computes how long a client or another server may take to authenticate.

import type { Options } from "./options.ts";
import { type TlsOptions, tlsTimeoutMillis } from "./tls-options.ts";

const defaultMillis = 2000;
const afterHandshakeMillis = 1000;
/**
 * How long a login may wait for the server, which then asks the peer to retry. The authentication
 * timeout limits only the wait for the peer's CONNECT.
 */
export const maxLoginQueueMillis = 30_000;

export function authTimeoutMillis({
  authorization,
  tls,
}: Pick<Options, "authorization" | "tls">): number {
  return loginTimeoutMillis(authorization.timeoutMillis, tls);
}

/**
 * Returns the configured timeout. If that is 0 (not set), returns a default that includes the TLS
 * handshake timeout.
 */
export function loginTimeoutMillis(givenMillis: number, tls: TlsOptions | null): number {
  return (
    givenMillis || (tls === null ? defaultMillis : tlsTimeoutMillis(tls) + afterHandshakeMillis)
  );
}
