// Encodes and decodes the CONNECT that a server sends when it dials a route, gateway or leaf node
// link.

import type { Result } from "../base/result.ts";
import { utf8Bytes } from "../base/text.ts";
import { linkFields } from "../formats/link-fields.ts";
import type { ConnectOptions } from "../protocol/connect-options.ts";
import { emptyRecord, readRecord, type WireTable, writeRecord } from "../protocol/wire-record.ts";

export interface LinkConnect
  extends Omit<ConnectOptions, "account" | "isNewAccount" | "noResponders"> {
  /** The server ID on routes and gateways, and the server name on leaf node links. */
  readonly name: string;
  /** Only clients set this. */
  readonly lang: string;
  /** The signature of the nonce, in base64url. */
  readonly signature: string;
  /** The signature of the nonce by a proxy that the connection came through. */
  readonly proxySignature: string;
  readonly cluster: string;
  readonly clusterDynamic: boolean;
  readonly takesLeafOrigin: boolean;
  readonly takesLeafOriginBack: boolean;
  readonly gateway: string;
  /** Midge only: this is a gateway's second connection, for the system account. */
  readonly isSystemGateway: boolean;
  readonly serverId: string;
  readonly domain: string;
  /** The dialling side is the hub. */
  readonly isHub: boolean;
  readonly jetstream: boolean;
  /**
   * Midge only: the meta group of a leaf node that would extend its hub, or "". It does if that is
   * the hub's.
   */
  readonly streamGroup: string;
  /**
   * Midge only: the leaf node asks its hub to hold messages, and understands the frames of held
   * messages.
   */
  readonly takesHolds: boolean;
  /** Midge only: the dialling side understands MOVE. */
  readonly movesLinks: boolean;
  /** The subjects that the hub must not send to the leaf node. */
  readonly denyPublish: readonly string[];
  readonly isIsolated: boolean;
  readonly compression: string;
}

const table: WireTable<LinkConnect> = {
  echo: ["echo", false],
  verbose: ["verbose", false],
  pedantic: ["pedantic", false],
  tlsRequired: ["tls_required", false],
  headers: ["headers", false],
  name: ["name", ""],
  lang: ["lang", ""],
  version: ["version", ""],
  protocol: ["protocol", 0],
  user: ["user", ""],
  password: ["pass", ""],
  token: ["auth_token", ""],
  nkey: ["nkey", ""],
  jwt: ["jwt", ""],
  signature: ["sig", ""],
  proxySignature: ["proxy_sig", ""],
  cluster: ["cluster", ""],
  clusterDynamic: ["cluster_dynamic", false],
  takesLeafOrigin: ["lnoc", false],
  takesLeafOriginBack: ["lnocu", false],
  gateway: ["gateway", ""],
  isSystemGateway: linkFields.systemGateway,
  serverId: ["server_id", ""],
  domain: ["domain", ""],
  isHub: ["is_hub", false],
  jetstream: ["jetstream", false],
  streamGroup: linkFields.group,
  movesLinks: linkFields.moves,
  takesHolds: linkFields.holds,
  denyPublish: ["deny_pub", []],
  isIsolated: ["isolate", false],
  compression: ["compress_mode", ""],
  remoteAccount: ["remote_account", ""],
};

const routed: ReadonlySet<keyof LinkConnect> = new Set([
  "echo",
  "verbose",
  "pedantic",
  "tlsRequired",
  "headers",
  "name",
  "cluster",
] as const);
const nothing: ReadonlySet<keyof LinkConnect> = new Set();

/** All fields at their defaults, as a base for object spread. */
export const emptyLinkConnect: LinkConnect = emptyRecord(table);

/** Routes and gateways send some fields even when they are empty. */
export function linkConnectLine(connect: LinkConnect, isLeafnode: boolean): Uint8Array {
  const json = writeRecord(table, connect, isLeafnode ? nothing : routed);
  return utf8Bytes(`CONNECT ${json}\r\n`);
}

/** An error message quotes at most a field name, because the input may contain secrets. */
export function readLinkConnect(json: Uint8Array): Result<LinkConnect, string> {
  return readRecord(table, json);
}
