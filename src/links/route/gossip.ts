// Implements route gossip: whether a new server is announced to the others, with which gossip mode
// and at which address, and the lists of peers that Midge servers exchange.

import type { LinkUrl } from "../../config/options/link-options.ts";
import { parseLinkUrl } from "../../config/options/link-url.ts";
import { hostAndPort, isAnyAddress } from "../../formats/address.ts";
import type { LinkInfo } from "../../protocol/server-info.ts";
import type { AnnouncedServer } from "./route-dials.ts";
import type { RouteSession } from "./route-session.ts";
import type { RoutedServer } from "./routed-server.ts";

/** `gossipMode` of an INFO. */
export const gossipMode = {
  /** The recipient dials the server and does not announce it further. */
  normal: 0,
  /** The server must not be announced to any other. */
  silent: 1,
  /** The recipient announces the server further, although it learned of it by gossip. */
  passedOn: 2,
} as const;

/** Further entries of a list are ignored. */
const maxListedPeers = 1000;

/** Whether a server that has just connected is announced to the others. */
export function isGossiped({ dialTarget }: RouteSession, info: LinkInfo): boolean {
  const isLearned = dialTarget !== null && !dialTarget.isConfigured;
  return (
    info.gossipMode !== gossipMode.silent &&
    (!isLearned || dialTarget.gossipMode === gossipMode.passedOn)
  );
}

/**
 * The announcement of the server behind `added`. `isReportedConfigured` is true if the recipient is
 * at a configured route.
 */
export function gossipOf(
  added: RouteSession,
  info: LinkInfo,
  isReportedConfigured: boolean,
): LinkInfo {
  const isConfigured = added.dialTarget?.isConfigured ?? isReportedConfigured;
  const { normal, silent, passedOn } = gossipMode;
  const mode = added.isDialled ? normal : silent;
  return {
    ...info,
    ip: addressIn(added, info),
    routeAccount: added.poolSlot?.account?.name ?? "",
    gossipMode: isConfigured ? passedOn : mode,
    nonce: "",
  };
}

/**
 * The advertised address of the server, or else the address that it connected from, as nats-server
 * does it.
 */
function addressIn({ connection }: RouteSession, info: LinkInfo): string {
  const { port } = info;
  return info.ip || `nats-route://${hostAndPort({ host: connection.host, port })}/`;
}

export function isLoopback(host: string): boolean {
  return host.startsWith("127.") || host === "::1" || host === "localhost";
}

/**
 * The best address for dialling a server directly. A specific listen address is preferred to the
 * address of the connection, which may be that of a load balancer.
 */
export function directAddress(
  { connection }: RouteSession,
  { ip, host, port }: LinkInfo,
): Pick<LinkUrl, "host" | "port"> {
  const advertised = ip === "" ? null : parseLinkUrl(ip, port);
  const isSpecific = !isAnyAddress(host);
  const isUsable = isSpecific && (!isLoopback(host) || isLoopback(connection.host));
  return advertised ?? { host: isUsable ? host : connection.host, port };
}

/**
 * Whether a configured route already names this server, by its own host name or by the address at
 * which others see it.
 */
export function isAmong(
  routes: readonly LinkUrl[],
  { host, port }: LinkInfo,
  seenAt: LinkUrl,
): boolean {
  const names = [host, seenAt.host].map((name) => hostAndPort({ host: name.toLowerCase(), port }));
  return routes.some((url) => names.includes(hostAndPort(url).toLowerCase()));
}

/**
 * Lists the servers that this one has routes to, each as "ID HOST:PORT NAME". The name is last
 * because it may contain spaces. A server that is on a peer's list and has no route here is known
 * to be up, so it is dialled and reported as missing. nats-server sends no
 * lists.
 */
export function writePeerList(servers: Iterable<RoutedServer>): readonly string[] {
  return [...servers]
    .filter(({ isLeaving, routes }) => !isLeaving && routes.some(({ isProven }) => isProven))
    .map(({ id, address, info }) => `${id} ${hostAndPort(address)} ${info.serverName}`);
}

/** Malformed entries are skipped. */
export function readPeerList(entries: readonly string[]): readonly AnnouncedServer[] {
  return entries.slice(0, maxListedPeers).flatMap((entry) => {
    const [serverId = "", address = "", ...name] = entry.split(" ");
    const url = parseLinkUrl(address, 0);
    const isValid = serverId !== "" && url !== null && url.host !== "" && url.port > 0;
    return isValid ? [{ serverId, serverName: name.join(" "), url }] : [];
  });
}

/**
 * The listed servers that have no route here, by id. An entry with the name of a routed server is
 * its earlier run.
 */
export function missingServers(
  servers: ReadonlyMap<string, RoutedServer>,
  own: { readonly serverId: string; readonly serverName: string },
): ReadonlyMap<string, AnnouncedServer> {
  const routed = [...servers.values()];
  const names = new Set([own.serverName, ...routed.map(({ info }) => info.serverName)]);
  const missing = routed
    .flatMap(({ peers }) => peers)
    .filter(
      ({ serverId, serverName }) =>
        serverId !== own.serverId && !servers.has(serverId) && !names.has(serverName),
    );
  return new Map(missing.map((server) => [server.serverId, server]));
}
