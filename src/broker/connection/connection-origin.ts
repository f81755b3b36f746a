// How a client came in when it was not by plain TCP, and what it brought along before it said a word.

import type { TlsSession } from "../../ports/tls.ts";
import type { ConnectOptions } from "../../protocol/connect-options.ts";

/** "" is not given. */
export interface OfferedCredentials {
  readonly jwt: string;
  readonly user: string;
  readonly password: string;
  readonly token: string;
}

export interface ConnectionOrigin {
  /** They stand in for what CONNECT leaves out. */
  readonly credentials: OfferedCredentials;
  /** Whom a proxy asked for; "" when nobody told. Log lines show it, nothing trusts it. */
  readonly forwardedAddress: string;
  /** Null: in clear, or by a proxy that ended the encryption. */
  readonly tls: TlsSession | null;
  /** Set for a dashboard session, which uses an in-process pipe but acts for a browser on the network. */
  readonly dashboard?: { requiresSecret(): boolean };
}

export function dashboardOrigin(requiresSecret: () => boolean): ConnectionOrigin {
  const credentials = { jwt: "", user: "", password: "", token: "" };
  return { credentials, forwardedAddress: "", tls: null, dashboard: { requiresSecret } };
}

export function withOffered(
  options: ConnectOptions,
  cameBy: ConnectionOrigin | null,
): ConnectOptions {
  if (cameBy === null) {
    return options;
  }
  const { jwt, user, password, token } = cameBy.credentials;
  return {
    ...options,
    jwt: options.jwt || jwt,
    user: options.user || user,
    password: options.password || password,
    token: options.token || token,
  };
}
