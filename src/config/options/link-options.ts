// Defines the options shared by routes, gateways and leaf nodes: URLs, credentials, TLS and
// compression.

import type { ListenOptions } from "./listen-options.ts";
import type { TlsOptions } from "./tls-options.ts";

/** The address of another server and the credentials to present to it. Absent parts are "". */
export interface LinkUrl {
  /** In lower case, without "://": nats, nats-route, tls, ws, wss... */
  readonly scheme: string;
  readonly host: string;
  readonly port: number;
  readonly user: string;
  readonly password: string;
  /**
   * The path of a WebSocket URL without surrounding slashes, for use with a reverse proxy. It is
   * prepended to /leafnode.
   */
  readonly path?: string;
}

/** The single user name and password that all incoming links must present. */
export interface LinkLogin {
  readonly user: string;
  readonly password: string;
}

/** TLS options for outgoing links. */
export interface DialTlsOptions extends TlsOptions {
  /** Skip verification of the other server's certificate. */
  readonly isInsecure: boolean;
}

/** The compression mode of a link, as exchanged between the peers. */
export type CompressionMode =
  "off" | "accept" | "s2_auto" | "s2_uncompressed" | "s2_fast" | "s2_better" | "s2_best";

export interface CompressionOptions {
  readonly mode: CompressionMode;
  /**
   * For s2_auto, the highest round-trip times for no, fast and better compression; beyond the last,
   * best is used. A threshold of 0 skips that level.
   */
  readonly thresholdsMillis: readonly number[];
}

export const defaultThresholdsMillis: readonly number[] = [10, 50, 100];

/** What routes, gateways and leaf nodes have in common. */
export interface LinkOptions {
  /** Null if there is no listener. */
  readonly listen: ListenOptions | null;
  /** 0 selects the default. */
  readonly authTimeoutMillis: number;
  /** The "host:port" advertised to other servers. If null, the listen address is used. */
  readonly advertise: string | null;
  /**
   * For this field and the next two, 0 selects the value used for clients. Routes and gateways also
   * cap the ping interval.
   */
  readonly pingIntervalMillis: number;
  readonly pingMax: number;
  readonly writeDeadlineMillis: number;
  readonly writeTimeout: "default" | "close" | "retry";
}

/** What routes and gateways have in common. */
export interface MeshOptions extends LinkOptions {
  readonly login: LinkLogin | null;
  /** Applies to both incoming and outgoing connections. */
  readonly tls: DialTlsOptions | null;
  /** The certificate of a connecting server must also be valid for the host of a known URL. */
  readonly tlsChecksKnownUrls: boolean;
  /** The number of retries for a discovered (not configured) address before it is abandoned. */
  readonly connectRetries: number;
  /** Increase the delay between connection attempts. */
  readonly connectBackoff: boolean;
}

export const defaultMeshOptions: MeshOptions = {
  listen: null,
  login: null,
  authTimeoutMillis: 0,
  tls: null,
  tlsChecksKnownUrls: false,
  advertise: null,
  connectRetries: 0,
  connectBackoff: false,
  pingIntervalMillis: 0,
  pingMax: 0,
  writeDeadlineMillis: 0,
  writeTimeout: "default",
};
