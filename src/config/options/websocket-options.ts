// Declares the keys of the websocket block, apart from those that it shares with the mqtt block.

import {
  booleanOf,
  durationOf,
  secondsOf,
  stringOrNull,
  stringsOf,
  textsOf,
} from "../sections/expect.ts";
import { defaultsOf, type InnerKey, type InnerKeyTable, type ValuesOf } from "./key-table.ts";
import { type ClientListenerOptions, defaultClientListener } from "./listen-options.ts";

/** Unless stated otherwise, 0 or null means "not set". All of these keys need a restart. */
class WebsocketKeys {
  readonly advertise: InnerKey<string | null> = {
    names: "advertise",
    read: stringOrNull,
    default: null,
  };
  /** Explicitly allows running without TLS. It has no effect if `tls` is set. */
  readonly noTls: InnerKey<boolean> = { names: "no_tls", read: booleanOf, default: false };
  /** A web page may connect only to the scheme, host and port that it was loaded from. */
  readonly sameOrigin: InnerKey<boolean> = {
    names: "same_origin",
    read: booleanOf,
    default: false,
  };
  /** The origins whose pages may connect. Empty allows all. */
  readonly allowedOrigins: InnerKey<readonly string[]> = {
    names: "allowed_origins allowed_origin allow_origins allow_origin origins origin",
    read: stringsOf,
    default: [],
  };
  /** 0 selects the listener's default. */
  readonly handshakeTimeoutMillis: InnerKey<number> = {
    names: "handshake_timeout",
    read: (node) => secondsOf(node) * 1000,
    default: 0,
  };
  readonly compression: InnerKey<boolean> = {
    names: "compress compression",
    read: booleanOf,
    default: false,
  };
  /** The names of the cookies that supply credentials missing from CONNECT. */
  readonly jwtCookie: InnerKey<string | null> = {
    names: "jwt_cookie",
    read: stringOrNull,
    default: null,
  };
  readonly userCookie: InnerKey<string | null> = {
    names: "user_cookie",
    read: stringOrNull,
    default: null,
  };
  readonly passwordCookie: InnerKey<string | null> = {
    names: "pass_cookie",
    read: stringOrNull,
    default: null,
  };
  readonly tokenCookie: InnerKey<string | null> = {
    names: "token_cookie",
    read: stringOrNull,
    default: null,
  };
  /** Extra headers for the upgrade response. */
  readonly headers: InnerKey<Readonly<Record<string, string>>> = {
    names: "headers",
    read: textsOf,
    default: {},
  };
  /** 0 selects the server's ping interval. */
  readonly pingIntervalMillis: InnerKey<number> = {
    names: "ping_interval",
    read: (node, diagnostics) => durationOf(node, "ping_interval", diagnostics),
    default: 0,
  };
}

export interface WebsocketOptions extends ClientListenerOptions, ValuesOf<WebsocketKeys> {
  /** Only `midge dev` sets it. It allows the origins of this machine, and rejects foreign hosts. */
  readonly isForLocalPages?: boolean;
}

export const websocketKeys: InnerKeyTable<ValuesOf<WebsocketKeys>> = new WebsocketKeys();

export const defaultWebsocketOptions: WebsocketOptions = {
  ...defaultClientListener,
  ...defaultsOf(websocketKeys),
};
