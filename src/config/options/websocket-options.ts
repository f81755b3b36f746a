// What a configuration says of websockets: a listener, which pages may connect, and how clients say who they are there.

import type { TlsOptions } from "./tls-options.ts";

/** NATS inside websocket frames. A null or 0 is "not given" where it has a meaning of its own. */
export interface WebsocketOptions {
  readonly host: string;
  /** 0 is any free port. */
  readonly port: number;
  readonly advertise: string | null;
  /** Without encryption, knowingly; it counts only where `tls` is null. */
  readonly noTls: boolean;
  readonly tls: TlsOptions | null;
  /** A page may connect only to the host and port it was loaded from. */
  readonly sameOrigin: boolean;
  /** Pages of these origins may connect; empty is all. */
  readonly allowedOrigins: readonly string[];
  /** 0 is no limit. */
  readonly handshakeTimeoutMillis: number;
  readonly compression: boolean;
  /** If user, token or noAuthUser is given, these four stand in place of the server's own for these clients. */
  readonly user: string | null;
  readonly password: string | null;
  readonly token: string | null;
  readonly noAuthUser: string | null;
  /** 0 is the server's. */
  readonly authTimeoutMillis: number;
  /** Names of cookies that carry what CONNECT leaves out. */
  readonly jwtCookie: string | null;
  readonly userCookie: string | null;
  readonly passwordCookie: string | null;
  readonly tokenCookie: string | null;
  /** Of the response to an upgrade. */
  readonly headers: Readonly<Record<string, string>>;
  /** 0 is the server's. */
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
