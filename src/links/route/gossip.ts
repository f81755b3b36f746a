// Implements route gossip: whether a new server is announced to the others, with which gossip mode, and at which address it can
// be dialled.

import type { LinkUrl } from "../../config/options/link-options.ts";
import { parseLinkUrl } from "../../config/options/link-url.ts";
import { hostAndPort, isAnyAddress } from "../../formats/address.ts";
import type { LinkInfo } from "../link-info.ts";
import type { RouteSession } from "./route-session.ts";

/** `gossipMode` of an INFO. */
export const gossipMode = {
  /** The recipient dials the server and does not announce it further. */
  normal: 0,
  /** The server must not be announced to any other. */
  silent: 1,
  /** The recipient announces the server further, although it learned of it by gossip. */
  passedOn: 2,
} as const;

/** Whether a server that has just connected is announced to the others. */
export function isGossiped({ dialTarget }: RouteSession, info: LinkInfo): boolean {
  const isLearned = dialTarget !== null && !dialTarget.isConfigured;
  return (
    info.gossipMode !== gossipMode.silent &&
    (!isLearned || dialTarget.gossipMode === gossipMode.passedOn)
  );
}

/** The announcement of the server behind `added`. `isReportedConfigured` is true if the recipient is at a configured route. */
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

/** The advertised address of the server, or else the address that it connected from, as nats-server does it. */
function addressIn({ connection }: RouteSession, info: LinkInfo): string {
  const { port } = info;
  return info.ip || `nats-route://${hostAndPort({ host: connection.host, port })}/`;
}

export function isLoopback(host: string): boolean {
  return host.startsWith("127.") || host === "::1" || host === "localhost";
}

/**
 * The best address for dialling a server directly. A specific listen address is preferred to the address of the
 * connection, which may be that of a load balancer.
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

/** Whether a configured route already names this server, by its own host name or by the address at which others see it. */
export function isAmong(
  routes: readonly LinkUrl[],
  { host, port }: LinkInfo,
  seenAt: LinkUrl,
): boolean {
  const names = [host, seenAt.host].map((name) => hostAndPort({ host: name.toLowerCase(), port }));
  return routes.some((url) => names.includes(hostAndPort(url).toLowerCase()));
}
