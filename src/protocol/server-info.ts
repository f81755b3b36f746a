// Encodes and decodes INFO, for clients and between servers. The field order and the omission of
// empty fields match nats-server byte for byte, because clients and their tests depend on them.

import type { Result } from "../base/result.ts";
import { utf8Bytes } from "../base/text.ts";
import type { JsonObject } from "../formats/json-fields.ts";
import { linkFields } from "../formats/link-fields.ts";
import { emptyRecord, readRecord, type WireTable, writeRecord } from "./wire-record.ts";

/** Fields that are null, false, 0, "" or empty are omitted, except those in `alwaysSent`. */
export interface ServerInfo {
  readonly serverId: string;
  readonly serverName: string;
  readonly version: string;
  readonly protocol: number;
  readonly gitCommit: string;
  /** The name and version of the runtime. */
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

/** The protocol version between servers: 2 has per-account interest, and 3 adds message tracing. */
export const linkProtocol = 3;

/** The INFO of routes, gateways and leaf node links. */
export interface LinkInfo extends Omit<ServerInfo, "tlsAvailable" | "clientIp" | "xkey"> {
  /** Midge only: the server can replicate streams with other servers that also set this. */
  readonly hasReplicas: boolean;
  /**
   * Midge only, with `hasReplicas`: the server's peer ID, and its meta group, which is "" while
   * that may still change.
   */
  readonly peer: string;
  readonly streamGroup: string;
  /** Midge only: that meta group has no streams. */
  readonly isGroupEmpty: boolean;
  /** Midge only: the meta groups that this server knows to be dissolved. */
  readonly dissolvedGroups: readonly string[];
  /**
   * Midge only, from a hub server without JetStream: the domain of each server in its cluster that
   * has JetStream.
   */
  readonly peerDomains: readonly string[];
  /**
   * Midge only: the server has stopped its JetStream, because another server runs with the same
   * peer ID.
   */
  readonly isRefusedCopy: boolean;
  /**
   * Midge only: the server holds messages for streams without a leader, and understands the frames
   * of held messages.
   */
  readonly holdsMessages: boolean;
  /** For a gossiped server, "nats-route://host:port/". For a leaf node, its source address. */
  readonly ip: string;
  /** Subject lists of the form { allow, deny }. */
  readonly import: JsonObject | null;
  readonly export: JsonObject | null;
  /**
   * Midge only: the response permission (count and milliseconds) that lets a leaf node reply
   * regardless of `export`.
   */
  readonly responses: JsonObject | null;
  /**
   * Whether the server understands LS+, LS- with an origin cluster, and the origin cluster "_",
   * respectively.
   */
  readonly takesLeafOrigin: boolean;
  readonly takesLeafOriginBack: boolean;
  readonly takesNoLeafCluster: boolean;
  readonly routePoolSize: number;
  readonly routePoolIndex: number;
  readonly routeAccount: string;
  readonly routeAccountRequestId: string;
  /** 0: gossip this server; 1: do not; 2: gossip it even if it was itself discovered by gossip. */
  readonly gossipMode: number;
  /**
   * Midge only: the route protocol extensions that the server supports. See `hasMeshExtensions`.
   */
  readonly meshVersion: number;
  /** Midge only: this INFO carries nothing but `peers` and `importToken`. */
  readonly isPeerList: boolean;
  /** The servers that the sender has routes to. See route/gossip.ts. */
  readonly peers: readonly string[];
  /** Midge only: names the sender's import group. See route/import-group.ts. */
  readonly importToken: string;
  readonly gatewayUrl: string;
  readonly leafnodeUrls: readonly string[];
  readonly gateway: string;
  readonly gatewayUrls: readonly string[];
  readonly gatewayCommand: number;
  /** In base64. */
  readonly gatewayCommandPayload: string;
  readonly gatewayNewReply: boolean;
  readonly gatewayInterestOnly: boolean;
  /** Midge only: the server accepts a second gateway connection for the system account. */
  readonly takesSystemGateway: boolean;
  /** The hub confirms a leaf node's CONNECT with an INFO. */
  readonly infoOnConnect: boolean;
  /** A Midge hub that understands `IMPORT` lines and import groups. */
  readonly negotiatesImports: boolean;
  /** Midge only: the server answers SYNC on the leaf node links and gateways that it accepts. */
  readonly movesLinks: boolean;
  /**
   * Midge only, from a hub: the subjects that it leads into a bucket. Null means that they have not
   * changed. A hub that cannot lead into one sends none. See leafnode/bucket-aliases.ts.
   */
  readonly bucketAliases: JsonObject | null;
}

/** The fields of INFO that describe JetStream on the sending server. */
export type JetStreamInfo = Pick<
  LinkInfo,
  | "jetstream"
  | "hasReplicas"
  | "peer"
  | "streamGroup"
  | "isGroupEmpty"
  | "dissolvedGroups"
  | "isRefusedCopy"
  | "holdsMessages"
>;

const table: WireTable<ServerInfo & LinkInfo> = {
  serverId: ["server_id", ""],
  serverName: ["server_name", ""],
  version: ["version", ""],
  protocol: ["proto", 0],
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
  hasReplicas: linkFields.replicas,
  peer: linkFields.peer,
  streamGroup: linkFields.group,
  isGroupEmpty: linkFields.emptyGroup,
  dissolvedGroups: linkFields.dissolved,
  peerDomains: linkFields.peerDomains,
  isRefusedCopy: linkFields.refused,
  holdsMessages: linkFields.holds,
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
  import: ["import", null],
  export: ["export", null],
  responses: linkFields.responses,
  takesLeafOrigin: ["lnoc", false],
  takesLeafOriginBack: ["lnocu", false],
  takesNoLeafCluster: ["ln", false],
  routePoolSize: ["route_pool_size", 0],
  routePoolIndex: ["route_pool_idx", 0],
  routeAccount: ["route_account", ""],
  routeAccountRequestId: ["route_acc_add_reqid", ""],
  gossipMode: ["gossip_mode", 0],
  meshVersion: linkFields.mesh,
  isPeerList: linkFields.peerList,
  peers: linkFields.peers,
  importToken: linkFields.importToken,
  gatewayUrl: ["gateway_url", ""],
  leafnodeUrls: ["leafnode_urls", []],
  gateway: ["gateway", ""],
  gatewayUrls: ["gateway_urls", []],
  gatewayCommand: ["gateway_cmd", 0],
  gatewayCommandPayload: ["gateway_cmd_payload", ""],
  gatewayNewReply: ["gateway_nrp", false],
  gatewayInterestOnly: ["gateway_iom", false],
  takesSystemGateway: linkFields.systemGateway,
  infoOnConnect: ["info_on_connect", false],
  movesLinks: linkFields.moves,
  negotiatesImports: linkFields.imports,
  bucketAliases: linkFields.bucketAliases,
  connectInfo: ["connect_info", false],
  remoteAccount: ["remote_account", ""],
  isSystemAccount: ["acc_is_sys", false],
  apiLevel: ["api_lvl", 0],
  xkey: ["xkey", ""],
};

/**
 * The fields that only clients use are not read from other servers, and so are never passed on by
 * gossip.
 */
const { tlsAvailable: _tlsAvailable, clientIp: _clientIp, xkey: _xkey, ...linkTable } = table;

/** Default values, to be spread before the fields that the caller sets. */
export const emptyServerInfo: ServerInfo = { ...emptyRecord(table), protocol: 1 };
export const emptyLinkInfo: LinkInfo = emptyRecord<LinkInfo>(linkTable);

/** The fields of every INFO, also between servers, that are sent even if they are empty. */
const alwaysSent: ReadonlySet<keyof ServerInfo & keyof LinkInfo> = new Set([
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
  return escapedForHtml(writeRecord<ServerInfo>(table, info, alwaysSent));
}

/** Older versions of nats-server take a hub's INFO without `leafnode_urls` for a wrong port. */
const alwaysSentByHubs: ReadonlySet<keyof LinkInfo> = new Set([...alwaysSent, "leafnodeUrls"]);

export function linkInfoLine(info: LinkInfo): Uint8Array {
  const always = info.infoOnConnect ? alwaysSentByHubs : alwaysSent;
  return utf8Bytes(`INFO ${writeRecord<LinkInfo>(linkTable, info, always)}\r\n`);
}

/** An error message quotes at most a field name. */
export function readLinkInfo(json: Uint8Array): Result<LinkInfo, string> {
  return readRecord<LinkInfo>(linkTable, json);
}

/** Escapes the five characters that nats-server's JSON encoder escapes for HTML safety. */
function escapedForHtml(json: string): string {
  return json.replace(
    /[<>&\u2028\u2029]/g,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}
