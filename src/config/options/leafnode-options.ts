// Defines the options of the leafnodes block: which leaf nodes may connect, and the remotes (hubs)
// that this server dials.

import { hostAndPort } from "../../formats/address.ts";
import { goQuote, goQuoteAll } from "../../formats/go-quote.ts";
import {
  type CompressionOptions,
  type DialTlsOptions,
  defaultThresholdsMillis,
  type LinkOptions,
  type LinkUrl,
} from "./link-options.ts";
import type { TlsOptions } from "./tls-options.ts";
import type { UserOptions } from "./user-options.ts";

/** A user that may connect as a leaf node, and the account that it is bound to. */
export interface LeafnodeUser extends UserOptions {
  /** Null for the global account. */
  readonly account: string | null;
}

export const defaultLeafnodePort = 7422;

const byRoundTrip: CompressionOptions = {
  mode: "s2_auto",
  thresholdsMillis: defaultThresholdsMillis,
};

export interface LeafnodeProxy {
  readonly url: string;
  /** "" if the proxy needs no authentication. */
  readonly user: string;
  readonly password: string;
  /** For connecting to the proxy, and again for its response. 0 uses the dial timeout. */
  readonly timeoutMillis: number;
}

/** A hub that this server connects to as a leaf node. */
export interface LeafnodeRemote {
  readonly urls: readonly LinkUrl[];
  /** Try the URLs in the configured order. */
  readonly noRandomize: boolean;
  /** The local account; null for the global account. */
  readonly account: string | null;
  readonly credentialsFile: string | null;
  /** A user nkey seed. Mutually exclusive with `credentialsFile`. */
  readonly nkey: string | null;
  readonly tls: DialTlsOptions | null;
  /** This server acts as the hub, although it dials the connection. */
  readonly isHub: boolean;
  readonly denyImports: readonly string[];
  readonly denyExports: readonly string[];
  readonly compression: CompressionOptions;
  /** For this timeout and the next, 0 selects the default. */
  readonly firstInfoTimeoutMillis: number;
  readonly dialTimeoutMillis: number;
  /** Request permessage-deflate on a WebSocket connection. */
  readonly compressesWebsocket: boolean;
  readonly noMasking: boolean;
  readonly proxy: LeafnodeProxy | null;
  readonly migratesLeaders: boolean;
  readonly migrateDelayMillis: number;
  /** Do not advertise the subscription interest of other leaf nodes to this remote. */
  readonly isLocalIsolated: boolean;
  /**
   * Ask the remote not to advertise the subscription interest of other leaf nodes to this server.
   */
  readonly requestsIsolation: boolean;
  readonly isDisabled: boolean;
  /** Dial only `urls`, and not the addresses that the hub advertises. */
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

export interface LeafnodeOptions extends LinkOptions {
  /** If null, leaf nodes authenticate with the same users and accounts as clients. */
  readonly authorization: {
    /** A single user for all leaf nodes. If it is null, `users` has at least one entry. */
    readonly user: LeafnodeUser | null;
    readonly users: readonly LeafnodeUser[];
  } | null;
  /**
   * An `account` without a user: leaf nodes join it if the server requires no credentials. Null is
   * the global account.
   */
  readonly openAccount: string | null;
  readonly tls: TlsOptions | null;
  readonly noAdvertise: boolean;
  readonly reconnectMillis: number;
  /** 0 selects the default. */
  readonly dialTimeoutMillis: number;
  readonly compression: CompressionOptions;
  /** The minimum server version of a connecting leaf node; "" accepts any. */
  readonly minVersion: string;
  readonly isolatesInterest: boolean;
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

/** Returns a key that identifies a remote. It contains secrets, so use it only for comparisons. */
export function remoteIdentity({ urls, account, credentialsFile, nkey }: LeafnodeRemote): string {
  return JSON.stringify([urls, account, credentialsFile, nkey]);
}

/** Describes a remote for messages, without secrets. */
export function remoteName({ urls, account, credentialsFile, nkey }: LeafnodeRemote): string {
  const key = nkey === null ? "" : ', nkey="[REDACTED]"';
  const login = credentialsFile === null ? key : `, credentials=${goQuote(credentialsFile)}`;
  return `urls=${formatUrls(urls)}, account=${goQuote(account ?? "$G")}${login}`;
}

export function formatUrls(urls: readonly LinkUrl[]): string {
  return goQuoteAll(urls.map((url) => `${url.scheme}://${hostAndPort(url)}`));
}
