// Computes the client addresses that a server advertises to clients and to the other servers of its cluster.

import { addressOf, splitAddress } from "../base/address.ts";
import { isAnyAddress, isReachable } from "../base/reachable-address.ts";
import type { ListenOptions } from "../config/options/options.ts";

/** A server that listens on a wildcard address advertises each reachable address of its machine. */
export function connectUrls(
  advertised: string | null,
  { host, port }: ListenOptions,
  interfaceAddresses: () => readonly string[],
): readonly string[] {
  if (advertised !== null) {
    const said = splitAddress(advertised);
    return [addressOf(said.host, said.port ?? port)];
  }
  const hosts = isAnyAddress(host) ? interfaceAddresses().filter(isReachable) : [host];
  return hosts.map((address) => addressOf(address, port));
}
