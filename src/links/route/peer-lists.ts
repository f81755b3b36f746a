// Midge servers tell each other which servers they have routes to. A server that is on a peer's list, and has no route
// here, is known to be up and is missing: it is dialled and reported. nats-server and older Midge versions send no lists.

import { parseLinkUrl } from "../../config/options/link-url.ts";
import { hostAndPort } from "../../formats/address.ts";
import type { AnnouncedServer } from "./route-dials.ts";
import type { RoutedServer } from "./routed-server.ts";

/** Further entries of a list are ignored. */
const maxListedPeers = 1000;

/** Each entry is "ID HOST:PORT NAME". The name is last because it may contain spaces. */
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

/** The listed servers that have no route here, by id. An entry with the name of a routed server is its earlier run. */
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
