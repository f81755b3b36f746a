// Decides when a leaf node leaves a hub server without JetStream for the remote's other servers.
// Only a link to a JetStream server can extend the hub's JetStream. On any other, the leaf node
// would run its own, and both sides would store the same messages.

import type { LinkInfo } from "../../protocol/server-info.ts";

export interface SearchingLink {
  /** The leaf node's domain, or null if this link could not extend the hub's JetStream anyway. */
  readonly domain: string | null;
  /**
   * The leaf node has `will_extend` and no meta group yet. It then also leaves a server that knows
   * of no JetStream in its cluster, because that server's routes may not be connected yet.
   */
  readonly awaitsHub: boolean;
  readonly isJoined: boolean;
  /** The address that was dialled. */
  readonly address: string;
  /** The number of servers that the remote's addresses lead to. */
  readonly serverCount: number;
}

export class JetStreamSearch {
  /** The servers that were left since the link last joined, with the addresses that led to them. */
  readonly #skipped: Set<string> = new Set();
  #missedServers = 0;
  #isActive = false;
  #hasReachedJetStream = false;
  /** The highest sum of the remote's servers and the missed ones. */
  #maxKnownServers = 0;

  /** While this is true, the hub server's INFO says nothing about the hub's JetStream. */
  get isActive(): boolean {
    return this.#isActive;
  }

  /**
   * Whether the latest hub server has no JetStream, but others of its cluster could be extended.
   */
  get missesJetStream(): boolean {
    return this.#missedServers > 0;
  }

  /**
   * Call this for every INFO. Returns whether to leave that server. Each server is left once, and a
   * joined link searches again only when a JetStream server has joined the hub's cluster. If no
   * JetStream server was ever reached, as behind a firewall, one that only returns does not count,
   * because each search interrupts the link.
   */
  onInfo(hub: LinkInfo, link: SearchingLink): boolean {
    const before = this.#missedServers;
    this.#missedServers = hub.peerDomains.filter((domain) => domain === link.domain).length;
    const known = this.#missedServers + link.serverCount;
    this.#hasReachedJetStream ||= hub.hasReplicas;
    const isPromising = this.#hasReachedJetStream || known > this.#maxKnownServers;
    this.#maxKnownServers = Math.max(this.#maxKnownServers, known);
    const hasGained = this.#missedServers > before && isPromising;
    const mayMiss = link.awaitsHub && link.domain !== null && lacksJetStream(hub);
    if (!(link.isJoined ? hasGained : this.missesJetStream || mayMiss)) {
      this.end();
      return false;
    }
    const server = `${link.address} ${hub.serverId}`;
    // Over TLS, the other addresses are known only from the INFO that confirms CONNECT.
    const isLeft =
      (link.isJoined || hub.connectInfo) &&
      !this.#skipped.has(server) &&
      this.#skipped.size < link.serverCount - 1;
    if (isLeft) {
      this.#skipped.add(server);
    }
    this.#isActive = isLeft || !link.isJoined;
    return isLeft;
  }

  /** Call this when the link has joined. */
  end(): void {
    this.#skipped.clear();
    this.#isActive = false;
  }
}

/** Whether this is a clustered Midge server without JetStream. */
function lacksJetStream({ jetstream, hasReplicas, cluster, movesLinks }: LinkInfo): boolean {
  return movesLinks && cluster !== "" && !(jetstream || hasReplicas);
}
