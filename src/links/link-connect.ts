// CONNECT as servers say it: who dials, and with which right.

import type { Result } from "../base/result.ts";
import { emptyRecord, readRecord, type WireTable, writeRecord } from "./wire-record.ts";

export interface LinkConnect {
  readonly echo: boolean;
  readonly verbose: boolean;
  readonly pedantic: boolean;
  readonly tlsRequired: boolean;
  readonly headers: boolean;
  /** The id of the server on routes and gateways, its name on leaf nodes. */
  readonly name: string;
  /** Only clients have one. */
  readonly lang: string;
  readonly version: string;
  readonly protocol: number;
  readonly user: string;
  readonly password: string;
  readonly token: string;
  readonly nkey: string;
  readonly jwt: string;
  /** Of the nonce, in base64 for addresses. */
  readonly signature: string;
  /** Of a proxy that it came through, over the nonce too. */
  readonly proxySignature: string;
  readonly cluster: string;
  readonly clusterDynamic: boolean;
  readonly takesLeafOrigin: boolean;
  readonly takesLeafOriginBack: boolean;
  readonly gateway: string;
  readonly serverId: string;
  readonly domain: string;
  /** It is the hub although it dials. */
  readonly isHub: boolean;
  readonly jetstream: boolean;
  /** Of Midge alone: the group of the hub's servers decides about the leaf node's streams, too; "" is none. */
  readonly streamGroup: string;
  /** What the hub must not send there. */
  readonly denyPublish: readonly string[];
  readonly isIsolated: boolean;
  readonly compression: string;
  readonly remoteAccount: string;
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
  serverId: ["server_id", ""],
  domain: ["domain", ""],
  isHub: ["is_hub", false],
  jetstream: ["jetstream", false],
  streamGroup: ["midge_group", ""],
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

/** Nothing said: to be spread under what is. */
export const emptyLinkConnect: LinkConnect = emptyRecord(table);

const encoder: TextEncoder = new TextEncoder();

/** Routes and gateways say some fields even when they are empty. */
export function linkConnectLine(connect: LinkConnect, isLeafnode: boolean): Uint8Array {
  const json = writeRecord(table, connect, isLeafnode ? nothing : routed);
  return encoder.encode(`CONNECT ${json}\r\n`);
}

/** The refusal quotes no more than the name of a field: the text may hold secrets. */
export function readLinkConnect(json: Uint8Array): Result<LinkConnect, string> {
  return readRecord(table, json);
}
