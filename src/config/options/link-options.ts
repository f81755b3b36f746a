// What a configuration says of the links between servers, whatever is linked: a listener, a login, addresses to dial.

import type { ListenOptions } from "./options.ts";
import type { TlsOptions } from "./tls-options.ts";

/** Where another server is, and who to say one is there; "" is not given. */
export interface LinkUrl {
  /** In lower case, without "://": nats, nats-route, tls, ws, wss... */
  readonly scheme: string;
  readonly host: string;
  readonly port: number;
  readonly user: string;
  readonly password: string;
  /** Of a websocket behind a proxy, without slashes around it: it stands in front of /leafnode. */
  readonly path?: string;
}

/** One name for all that come in. */
export interface LinkLogin {
  readonly user: string;
  readonly password: string;
}

/** Of links one dials: whom to believe, and what to show. */
export interface DialTlsOptions extends TlsOptions {
  /** Any certificate will do. */
  readonly isInsecure: boolean;
}

/** How lines are compressed, as the peers tell each other. */
export type CompressionMode =
  | "off"
  | "accept"
  | "s2_auto"
  | "s2_uncompressed"
  | "s2_fast"
  | "s2_better"
  | "s2_best";

export interface CompressionOptions {
  readonly mode: CompressionMode;
  /** For s2_auto: up to which round trip lines go uncompressed, fast, better; beyond the last it is best. 0 leaves one out. */
  readonly thresholdsMillis: readonly number[];
}

export const defaultThresholdsMillis: readonly number[] = [10, 50, 100];

/** What routes and gateways have in common. */
export interface MeshOptions {
  /** Null: nothing listens. */
  readonly listen: ListenOptions | null;
  readonly login: LinkLogin | null;
  /** 0 is the default. */
  readonly authTimeoutMillis: number;
  /** Both who comes in and who is dialled. */
  readonly tls: DialTlsOptions | null;
  /** The certificate of who is dialled must be for a configured address, too. */
  readonly tlsChecksKnownUrls: boolean;
  /** "host:port" as others shall dial it; null is the listener's. */
  readonly advertise: string | null;
  /** Dials of addresses that were learned, not configured: so many in vain end it. */
  readonly connectRetries: number;
  /** Each wait is twice the one before, up to half a minute. */
  readonly connectBackoff: boolean;
  /** 0 is as for clients, here and below; there is a most. */
  readonly pingIntervalMillis: number;
  readonly pingMax: number;
  readonly writeDeadlineMillis: number;
  readonly writeTimeout: "default" | "close" | "retry";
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
