// The leafnodes block: who may come in as a leaf node, and the hubs this server is a leaf node of.

import {
  type CompressionOptions,
  type DialTlsOptions,
  defaultThresholdsMillis,
  type LinkUrl,
} from "./link-options.ts";
import type { ListenOptions, UserOptions } from "./options.ts";
import type { TlsOptions } from "./tls-options.ts";

/** Somebody who may come in, and the account he comes into. */
export interface LeafnodeUser extends UserOptions {
  /** Null is the global one. */
  readonly account: string | null;
}

export const defaultLeafnodePort = 7422;

const byRoundTrip: CompressionOptions = {
  mode: "s2_auto",
  thresholdsMillis: defaultThresholdsMillis,
};

export interface LeafnodeProxy {
  readonly url: string;
  readonly user: string;
  readonly password: string;
  /** 0 is the default. */
  readonly timeoutMillis: number;
}

/** A hub. */
export interface LeafnodeRemote {
  readonly urls: readonly LinkUrl[];
  /** They are tried in this order. */
  readonly noRandomize: boolean;
  /** Here; null is the global account. */
  readonly account: string | null;
  readonly credentialsFile: string | null;
  /** The seed of a user; only one of the two may be given. */
  readonly nkey: string | null;
  readonly tls: DialTlsOptions | null;
  /** It is we who are the hub. */
  readonly isHub: boolean;
  readonly denyImports: readonly string[];
  readonly denyExports: readonly string[];
  readonly compression: CompressionOptions;
  /** 0 is the default, here and below. */
  readonly firstInfoTimeoutMillis: number;
  readonly dialTimeoutMillis: number;
  /** Of websockets. */
  readonly compressesWebsocket: boolean;
  readonly noMasking: boolean;
  readonly proxy: LeafnodeProxy | null;
  readonly migratesLeaders: boolean;
  readonly migrateDelayMillis: number;
  /** What other leaf nodes want is not told there. */
  readonly isLocalIsolated: boolean;
  /** We ask not to be told what other leaf nodes want. */
  readonly requestsIsolation: boolean;
  readonly isDisabled: boolean;
  /** Only `urls` are dialled, not those that the hub tells. */
  readonly ignoresDiscovered: boolean;
}

export const defaultLeafnodeRemote: LeafnodeRemote = {
  urls: [],
  noRandomize: false,
  account: null,
  credentialsFile: null,
  nkey: null,
  tls: null,
  isHub: false,
  denyImports: [],
  denyExports: [],
  compression: byRoundTrip,
  firstInfoTimeoutMillis: 0,
  dialTimeoutMillis: 0,
  compressesWebsocket: false,
  noMasking: false,
  proxy: null,
  migratesLeaders: false,
  migrateDelayMillis: 0,
  isLocalIsolated: false,
  requestsIsolation: false,
  isDisabled: false,
  ignoresDiscovered: false,
};

export interface LeafnodeOptions {
  /** Null: nothing listens. */
  readonly listen: ListenOptions | null;
  /** Null: the users of clients, and their accounts, hold. */
  readonly authorization: {
    /** One for all; else `users`, of whom there is at least one. */
    readonly user: LeafnodeUser | null;
    readonly users: readonly LeafnodeUser[];
  } | null;
  /** An `account` without a user: leaf nodes join it if the server requires no credentials. Null is the global account. */
  readonly openAccount: string | null;
  /** 0 is the default. */
  readonly authTimeoutMillis: number;
  readonly tls: TlsOptions | null;
  readonly advertise: string | null;
  readonly noAdvertise: boolean;
  readonly reconnectMillis: number;
  /** 0 is the default. */
  readonly dialTimeoutMillis: number;
  readonly compression: CompressionOptions;
  /** "" is any. */
  readonly minVersion: string;
  readonly isolatesInterest: boolean;
  /** 0 is as for clients, here and below. */
  readonly pingIntervalMillis: number;
  readonly pingMax: number;
  readonly writeDeadlineMillis: number;
  readonly writeTimeout: "default" | "close" | "retry";
  readonly remotes: readonly LeafnodeRemote[];
}

export const defaultLeafnodeOptions: LeafnodeOptions = {
  listen: null,
  authorization: null,
  openAccount: null,
  authTimeoutMillis: 0,
  tls: null,
  advertise: null,
  noAdvertise: false,
  reconnectMillis: 1000,
  dialTimeoutMillis: 0,
  compression: byRoundTrip,
  minVersion: "",
  isolatesInterest: false,
  pingIntervalMillis: 0,
  pingMax: 0,
  writeDeadlineMillis: 0,
  writeTimeout: "default",
  remotes: [],
};
