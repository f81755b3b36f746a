// Defines the options of the websocket block: the listener, the allowed origins and authentication.

import { type ClientListenerOptions, defaultClientListener } from "./listen-options.ts";

/** Options for NATS over WebSocket. Unless stated otherwise, 0 or null means "not set". */
export interface WebsocketOptions extends ClientListenerOptions {
  readonly advertise: string | null;
  /** Explicitly allows running without TLS. It has no effect if `tls` is set. */
  readonly noTls: boolean;
  /** A web page may connect only to the scheme, host and port that it was loaded from. */
  readonly sameOrigin: boolean;
  /** The origins whose pages may connect. Empty allows all. */
  readonly allowedOrigins: readonly string[];
  /** Only `midge dev` sets it. It allows the origins of this machine, and rejects foreign hosts. */
  readonly isForLocalPages?: boolean;
  /** 0 selects the listener's default. */
  readonly handshakeTimeoutMillis: number;
  readonly compression: boolean;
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
  ...defaultClientListener,
  advertise: null,
  noTls: false,
  sameOrigin: false,
  allowedOrigins: [],
  handshakeTimeoutMillis: 0,
  compression: false,
  jwtCookie: null,
  userCookie: null,
  passwordCookie: null,
  tokenCookie: null,
  headers: {},
  pingIntervalMillis: 0,
};
