// Encodes the INFO message. The field order and the omission of empty fields match nats-server byte for byte, because clients and
// their tests depend on them.

import { emptyRecord, type WireTable, writeRecord } from "./wire-record.ts";

/** Fields that are null, false, 0, "" or empty are omitted, except those in `alwaysSent`. */
export interface ServerInfo {
  readonly serverId: string;
  readonly serverName: string;
  readonly version: string;
  readonly protocol: number;
  readonly gitCommit: string;
  /** Holds the name and version of the runtime. */
  readonly go: string;
  readonly host: string;
  readonly port: number;
  readonly headers: boolean;
  readonly authRequired: boolean;
  readonly tlsRequired: boolean;
  readonly tlsVerify: boolean;
  readonly tlsAvailable: boolean;
  readonly maxPayload: number;
  readonly jetstream: boolean;
  readonly ip: string;
  readonly clientId: number;
  readonly clientIp: string;
  readonly nonce: string;
  readonly cluster: string;
  readonly clusterDynamic: boolean;
  readonly domain: string;
  readonly connectUrls: readonly string[];
  readonly websocketConnectUrls: readonly string[];
  readonly lameDuckMode: boolean;
  readonly compression: string;
  /** True if this INFO is the response to a CONNECT. */
  readonly connectInfo: boolean;
  readonly remoteAccount: string;
  readonly isSystemAccount: boolean;
  readonly apiLevel: number;
  readonly xkey: string;
}

/** The fields that the INFO between servers has too. */
export type SharedInfo = Omit<ServerInfo, "tlsAvailable" | "clientIp" | "xkey">;

const table: WireTable<ServerInfo> = {
  serverId: ["server_id", ""],
  serverName: ["server_name", ""],
  version: ["version", ""],
  protocol: ["proto", 1],
  gitCommit: ["git_commit", ""],
  go: ["go", ""],
  host: ["host", ""],
  port: ["port", 0],
  headers: ["headers", false],
  authRequired: ["auth_required", false],
  tlsRequired: ["tls_required", false],
  tlsVerify: ["tls_verify", false],
  tlsAvailable: ["tls_available", false],
  maxPayload: ["max_payload", 0],
  jetstream: ["jetstream", false],
  ip: ["ip", ""],
  clientId: ["client_id", 0],
  clientIp: ["client_ip", ""],
  nonce: ["nonce", ""],
  cluster: ["cluster", ""],
  clusterDynamic: ["cluster_dynamic", false],
  domain: ["domain", ""],
  connectUrls: ["connect_urls", []],
  websocketConnectUrls: ["ws_connect_urls", []],
  lameDuckMode: ["ldm", false],
  compression: ["compression", ""],
  connectInfo: ["connect_info", false],
  remoteAccount: ["remote_account", ""],
  isSystemAccount: ["acc_is_sys", false],
  apiLevel: ["api_lvl", 0],
  xkey: ["xkey", ""],
};

/** Default values, to be spread before the fields that the caller sets. */
export const emptyServerInfo: ServerInfo = emptyRecord(table);

/** The fields of every INFO, also between servers, that are sent even if they are empty. */
export const alwaysSent: ReadonlySet<keyof SharedInfo> = new Set([
  "serverId",
  "serverName",
  "version",
  "protocol",
  "go",
  "host",
  "port",
  "headers",
  "maxPayload",
] as const);

export function infoJson(info: ServerInfo): string {
  return escapedForHtml(writeRecord(table, info, alwaysSent));
}

/** Escapes the five characters that nats-server's JSON encoder escapes for HTML safety. */
function escapedForHtml(json: string): string {
  return json.replace(
    /[<>&\u2028\u2029]/g,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}
