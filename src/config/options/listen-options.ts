// Defines the address on which a listener accepts connections, and the valid port numbers.

import type { TlsOptions } from "./tls-options.ts";

export interface ListenOptions {
  readonly host: string;
  /** 0 means any free port, which the configuration file writes as -1. */
  readonly port: number;
}

/** The blocks whose listeners have their own host. */
export type ListenerBlock = "websocket" | "mqtt" | "leafnodes" | "cluster" | "gateway";

const largestPort = 65_535;

/** Describes the valid values in error messages. */
export const portForm: string = `a port from 0 to ${largestPort}, or -1 for a random free port`;

/** Validates a port as the user writes it, where -1 means any free port. */
export function isPort(port: number): boolean {
  return port >= -1 && port <= largestPort;
}

/** What the websocket and mqtt blocks have in common. */
export interface ClientListenerOptions extends ListenOptions {
  readonly tls: TlsOptions | null;
  /**
   * If `user`, `token` or `noAuthUser` is set, these four fields replace the server's settings for
   * this listener's clients.
   */
  readonly user: string | null;
  readonly password: string | null;
  readonly token: string | null;
  readonly noAuthUser: string | null;
  /** 0 selects the server's authentication timeout. */
  readonly authTimeoutMillis: number;
}

export const defaultClientListener: ClientListenerOptions = {
  host: "",
  port: 0,
  tls: null,
  user: null,
  password: null,
  token: null,
  noAuthUser: null,
  authTimeoutMillis: 0,
};

const loopback = /^(?:127\.\d+\.\d+\.\d+|::1|\[::1\]|localhost)$/i;

export function isLoopbackHost(host: string): boolean {
  return loopback.test(host);
}

/** Whether other machines can connect to the listener. */
export function isExposed(listen: ListenOptions | null): boolean {
  return listen !== null && !isLoopbackHost(listen.host);
}
