// Chooses the name under which the meta group records a server. A peer that has the name of a
// silent one inherits its replicas, so a member whose volume has moved to another server takes that
// server's name only when the name's former store is accounted for.

import type { PeerId } from "../../replication/replica-id.ts";
import type { MetaServer } from "./meta-entry.ts";

export interface ServerNames {
  /** In the order in which the peers joined. */
  readonly registered: ReadonlyMap<PeerId, string>;
  /** The `server_name` with which a registered peer runs now; undefined if it is down. */
  readonly running: (peer: PeerId) => string | undefined;
}

/**
 * Follows the stores that have displaced each other, beginning at the server `wanted`, on which
 * `peer` runs.
 */
export function nameToRegister(
  peer: PeerId,
  wanted: string,
  { registered, running }: ServerNames,
): string {
  const peersNamed = (serverName: string): readonly PeerId[] =>
    [...registered.keys()].filter((one) => registered.get(one) === serverName);
  const present = registered.get(peer);
  // A later server with the same name is a replacement, which has no place of its own yet.
  const own = present !== undefined && peersNamed(present)[0] === peer ? present : undefined;
  const visited = new Set<string>();
  let name = wanted;
  while (!visited.has(name)) {
    visited.add(name);
    const movedTo = peersNamed(name)
      .filter((one) => one !== peer)
      .map(running);
    if (movedTo.includes(undefined)) {
      // The store of that name is missing. An empty store replaces it, and a member waits for it.
      return own ?? name;
    }
    if (movedTo[0] === undefined) {
      return wanted;
    }
    name = movedTo[0];
  }
  // Two peers seem to run on one server, so one of them has stopped or has yet to report its name.
  return present ?? wanted;
}

/** The new records of the running servers whose registered names are due to change. */
export function renamedServers(
  servers: Iterable<MetaServer>,
  names: ServerNames,
): readonly MetaServer[] {
  return [...servers].flatMap((server) => {
    const running = names.running(server.peer);
    const name = running === undefined ? server.name : nameToRegister(server.peer, running, names);
    return name === server.name ? [] : [{ ...server, name }];
  });
}
