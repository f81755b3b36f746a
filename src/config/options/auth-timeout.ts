// How long a client, or another server, may take to say who it is.

import type { Options } from "./options.ts";
import { type TlsOptions, tlsTimeoutMillis } from "./tls-options.ts";

const defaultMillis = 2000;
const afterHandshakeMillis = 1000;

export function authTimeoutMillis({
  authorization,
  tls,
}: Pick<Options, "authorization" | "tls">): number {
  return loginTimeoutMillis(authorization.timeoutMillis, tls);
}

/** Unless it is given (0 is not), TLS has a part in it: who is slow is slow in both. */
export function loginTimeoutMillis(givenMillis: number, tls: TlsOptions | null): number {
  return (
    givenMillis || (tls === null ? defaultMillis : tlsTimeoutMillis(tls) + afterHandshakeMillis)
  );
}
