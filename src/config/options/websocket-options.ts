// Defines the options of the websocket block: the listener, the allowed origins and authentication.

import type { TlsOptions } from "./tls-options.ts";

/** Options for NATS over WebSocket. Unless stated otherwise, 0 or null means "not set". */
export interface WebsocketOptions {
  readonly host: string;
  /** 0 is any free port. */
  readonly port: number;
  readonly advertise: string | null;
  /** Explicitly allows running without TLS. It has no effect if `tls` is set. */
  readonly noTls: boolean;
  readonly tls: TlsOptions | null;
  /** A web page may connect only to the scheme, host and port that it was loaded from. */
  readonly sameOrigin: boolean;
  /** The origins whose pages may connect. Empty allows all. */
  readonly allowedOrigins: readonly string[];
  /** 0 selects the listener's default. */
  readonly handshakeTimeoutMillis: number;
  readonly compression: boolean;
  /** If `user`, `token` or `noAuthUser` is set, these four fields replace the server's settings for WebSocket clients. */
  readonly user: string | null;
  readonly password: string | null;
  readonly token: string | null;
  readonly noAuthUser: string | null;
  /** 0 selects the server's authentication timeout. */
  readonly authTimeoutMillis: number;
  /** The names of the cookies that supply credentials missing from CONNECT. */
  readonly jwtCookie: string | null;
  readonly userCookie: string | null;
  readonly passwordCookie: string | null;
  readonly tokenCookie: string | null;
  /** Extra headers for the upgrade response. */
  readonly headers: Readonly<Record<string, string>>;
  /** 0 selects the server's ping interval. */
  readonly pingIntervalMillis: number;
}

export const defaultWebsocketOptions: WebsocketOptions = {
  host: "",
  port: 0,
  advertise: null,
  noTls: false,
  tls: null,
  sameOrigin: false,
  allowedOrigins: [],
  handshakeTimeoutMillis: 0,
  compression: false,
  user: null,
  password: null,
  token: null,
  authTimeoutMillis: 0,
  noAuthUser: null,
  jwtCookie: null,
  userCookie: null,
  passwordCookie: null,
  tokenCookie: null,
  headers: {},
  pingIntervalMillis: 0,
};
