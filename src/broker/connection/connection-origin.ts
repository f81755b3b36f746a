// Describes how a client connected if not by plain TCP, and any credentials that its transport
// supplied before CONNECT.

import type { TlsSession } from "../../ports/tls-session.ts";
import type { ConnectOptions } from "../../protocol/connect-options.ts";

/** "" means not supplied. */
export interface OfferedCredentials {
  readonly jwt: string;
  readonly user: string;
  readonly password: string;
  readonly token: string;
}

export interface ConnectionOrigin {
  /** Used for the fields that CONNECT omits. */
  readonly credentials: OfferedCredentials;
  /** The client address reported by a proxy, or "". It is only logged and never trusted. */
  readonly forwardedAddress: string;
  /** Null for plaintext, or if a proxy terminated TLS. */
  readonly tls: TlsSession | null;
  /**
   * Set for a dashboard session, which uses an in-process pipe but acts for a browser on the
   * network.
   */
  readonly dashboard?: { requiresSecret(): boolean };
  /** Like `dashboard`, but for a caller of the HTTP gateway. */
  readonly httpGateway?: { requiresSecret(): boolean };
}

const plainOrigin: ConnectionOrigin = {
  credentials: { jwt: "", user: "", password: "", token: "" },
  forwardedAddress: "",
  tls: null,
};

export function dashboardOrigin(requiresSecret: () => boolean): ConnectionOrigin {
  return { ...plainOrigin, dashboard: { requiresSecret } };
}

export function httpGatewayOrigin(requiresSecret: () => boolean): ConnectionOrigin {
  return { ...plainOrigin, httpGateway: { requiresSecret } };
}

export function withOfferedCredentials(
  options: ConnectOptions,
  origin: ConnectionOrigin | null,
): ConnectOptions {
  if (origin === null) {
    return options;
  }
  const { jwt, user, password, token } = origin.credentials;
  return {
    ...options,
    jwt: options.jwt || jwt,
    user: options.user || user,
    password: options.password || password,
    token: options.token || token,
  };
}
