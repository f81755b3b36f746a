// Keeps two running servers from using one JetStream peer ID, as they would if one was started on a
// copy of the other's store. The server that is connected keeps the ID while it answers. A renamed
// or moved server has no such rival, and is admitted (decision 0084). It also lists the servers of
// other meta groups.

import type { Broker } from "../broker/broker.ts";
import { goQuote } from "../formats/go-quote.ts";
import type { Clock } from "../ports/clock.ts";
import { closedReason } from "../protocol/closed-reason.ts";
import type { LinkInfo } from "../protocol/server-info.ts";
import { LeafnodeSession } from "./leafnode/leafnode-session.ts";
import { MeshSession } from "./mesh-session.ts";
import { areRivalGroups } from "./store-conflict.ts";
import type { UnsupportedPeers } from "./unsupported-peers.ts";

/**
 * If a copy and its original start together, the server with the registered name gets this long to
 * connect first.
 */
const renameDelayMillis = 2000;
/** A server that neither is connected nor has tried to connect for this long is forgotten. */
const forgetMillis = 60_000;
/** A refused server that is not connected is reported for this long after its last attempt. */
const reportMillis = 3000;
const maxClaims = 256;
/** The beginning of the -ERR that makes its receiver stop JetStream. */
const conflictPrefix = "Duplicate JetStream peer ID: ";

/** What this server's meta group knows about peer IDs. */
export interface PeerRegistry {
  /** `group` is "" until the meta group has other members. */
  readonly identity: {
    readonly peer: string;
    readonly group: string;
    readonly dissolvedGroups: readonly string[];
  };
  meetRival(rival: LinkInfo): void;
  /** Whether this server has caught up with a meta leader, and has one now. */
  readonly isJoined: boolean;
  registeredName(peer: string): string | undefined;
  /** Whether JetStream with that ID is running on a linked server. */
  isLinked(peer: string): boolean;
}

export interface PeerIdentitiesDeps {
  readonly serverName: string;
  /** False if the name is generated at each start. */
  readonly isNamed: boolean;
  readonly clock: Clock;
  readonly broker: Pick<Broker, "connections" | "silentPeers">;
  /** Null unless clustered JetStream is running. */
  readonly registry: () => PeerRegistry | null;
  /** This server's peer ID while its JetStream waits for disk space; otherwise null. */
  readonly pausedPeer: () => string | null;
  /** Stops JetStream without deleting anything. */
  readonly withdraw: (reason: string) => void;
  readonly unsupported: UnsupportedPeers;
}

export interface DuplicatePeer {
  readonly name: string;
  readonly host: string;
  /** The name of the server that keeps the ID. */
  readonly owner: string;
}

/** The attempts of one process that could not be admitted at once. */
interface Claim {
  readonly firstMillis: number;
  lastMillis: number;
  /**
   * Whether each link to a rival has answered its PING. A PONG proves that both processes ran at
   * the same time.
   */
  readonly answers: WeakMap<MeshSession, boolean>;
  refusal: DuplicatePeer | null;
}

function conflictText(refused: string, owner: string): string {
  return `server ${goQuote(refused)} uses a copy of the store of the running server ${goQuote(owner)}`;
}

function isWorkingMember({ isJoined, identity }: PeerRegistry): boolean {
  return isJoined && identity.group !== "";
}

export class PeerIdentities {
  /** Why this server has stopped its JetStream; null if it has not. */
  withdrawal: string | null = null;
  readonly #deps: PeerIdentitiesDeps;
  /** Identifies the run of JetStream that was stopped, because a reload can start another. */
  #withdrawn: PeerRegistry | null = null;
  /** By server ID. */
  readonly #claims: Map<string, Claim> = new Map();
  /** When each cluster of another meta group last had a gateway rejected. */
  readonly #rivalClusters: Map<string, number> = new Map();

  constructor(deps: PeerIdentitiesDeps) {
    this.#deps = deps;
  }

  /**
   * The running servers that this one has refused. A server that has not joined may itself be the
   * copy, and lists none.
   */
  get duplicates(): readonly DuplicatePeer[] {
    return this.#deps.registry()?.isJoined === true ? this.#refused : [];
  }

  /** The names of the linked servers whose stores belong to another meta group. */
  get foreignServers(): readonly string[] {
    const { group = "", dissolvedGroups = [] } = this.#deps.registry()?.identity ?? {};
    // A link keeps the INFO with which it began.
    const foreign = this.#links.filter(
      ({ info }) =>
        areRivalGroups(group, info.streamGroup) && !dissolvedGroups.includes(info.streamGroup),
    );
    return [...new Set(foreign.map(({ remoteName }) => remoteName))].sort();
  }

  /**
   * The clusters that are configured to share this server's JetStream through a gateway or a leaf
   * node link, but have another meta group.
   */
  get rivalClusters(): readonly string[] {
    const now = this.#deps.clock.monotonicMillis();
    const linked = new Set(this.#links.map(({ info }) => info.gateway));
    const ofGateways = [...this.#rivalClusters].flatMap(([name, lastMillis]) =>
      now - lastMillis < forgetMillis && !linked.has(name) ? [name] : [],
    );
    const ofLeafnodes = [...this.#deps.broker.connections.links].flatMap(({ session }) =>
      session instanceof LeafnodeSession && session.hasRivalGroup
        ? [session.remoteCluster || session.remoteName]
        : [],
    );
    return [...new Set([...ofGateways, ...ofLeafnodes])].sort();
  }

  /** A gateway is rejected, because the other server belongs to another meta group. */
  meetRivalGateway(info: LinkInfo): void {
    if (this.#rivalClusters.size >= maxClaims) {
      this.#rivalClusters.clear();
    }
    this.#rivalClusters.set(info.gateway, this.#deps.clock.monotonicMillis());
    this.#deps.registry()?.meetRival(info);
  }

  /**
   * What the stores of the other servers have to do with a missing meta leader; null if nothing.
   */
  get obstacle(): string | null {
    if (this.#deps.registry()?.isJoined !== false) {
      return null;
    }
    const copy =
      this.#refused[0]?.name ?? this.#links.find(({ info }) => info.isRefusedCopy)?.remoteName;
    if (copy !== undefined) {
      return `server ${goQuote(copy)} uses a copy of the store of another server`;
    }
    const foreign = this.foreignServers.join(", ");
    return foreign === "" ? null : `the stores of ${foreign} belong to another cluster`;
  }

  get #refused(): readonly DuplicatePeer[] {
    const now = this.#deps.clock.monotonicMillis();
    return [...this.#claims].flatMap(([id, { refusal, lastMillis }]) =>
      refusal && (now - lastMillis < reportMillis || this.#isConnected(id)) ? [refusal] : [],
    );
  }

  get #links(): readonly MeshSession[] {
    return [...this.#deps.broker.connections.links].flatMap(({ session }) =>
      session instanceof MeshSession && session.isRegistered ? [session] : [],
    );
  }

  #isConnected(serverId: string): boolean {
    return this.#links.some(({ info }) => info.serverId === serverId);
  }

  /**
   * Returns false if the server is refused, or if it is too early to decide. The link is then
   * closed, and redialled.
   */
  admits(link: MeshSession, info: LinkInfo): boolean {
    if (!this.#deps.unsupported.admits(link, info, info.gitCommit)) {
      return false;
    }
    const registry = this.#deps.registry();
    if (info.peer === this.#deps.pausedPeer()) {
      // The store has moved off a full disk. A restart here would keep the links, so no server
      // would check the ID again.
      this.withdrawal = conflictText(this.#deps.serverName, info.serverName);
      this.#deps.withdraw(this.withdrawal);
    }
    if (registry === null || info.peer === "" || this.#isConnected(info.serverId)) {
      return true;
    }
    if (info.peer === registry.identity.peer) {
      this.#meetCopy(link, info, registry);
      return false;
    }
    // Across a gateway, a server that has stopped only its JetStream cannot be told from its
    // successor. Their own cluster decides.
    const rivals = this.#links.filter(
      ({ info: { peer, serverName }, kind }) =>
        peer === info.peer && (kind === "route" || serverName !== info.serverName),
    );
    const live = rivals.filter(({ connection }) => !this.#deps.broker.silentPeers.has(connection));
    const isDecided = live.map((rival) => this.#hasAnswered(rival, info)).every(Boolean);
    if (isDecided && live[0] !== undefined && registry.isLinked(info.peer)) {
      return this.#refuse(link, info, live[0].remoteName);
    }
    if (!isDecided || this.#awaitsOriginal(info, registry)) {
      link.isSurplus = true;
      link.log(
        "debug",
        `Checking that no other server has the peer ID of ${goQuote(info.serverName)}`,
      );
      link.connection.closeFor(closedReason.duplicateRoute);
      return false;
    }
    for (const { connection } of rivals.filter((rival) => !live.includes(rival))) {
      connection.closeFor(closedReason.staleConnection);
    }
    // The claim stays: the other server may still be checking this one, and their delays must not
    // restart each other.
    const claim = this.#claims.get(info.serverId);
    if (claim !== undefined) {
      claim.refusal = null;
    }
    return true;
  }

  /** The other server has this server's own peer ID. */
  #meetCopy(link: MeshSession, info: LinkInfo, registry: PeerRegistry): void {
    const { serverName, isNamed } = this.#deps;
    if (link.kind === "route" && link.isDialled && !isWorkingMember(registry)) {
      // The other server decides, and closes the link.
      link.sendGreeting();
    } else {
      this.#refuse(link, info, serverName);
    }
    const isRenamed = isNamed && (registry.registeredName(info.peer) ?? serverName) !== serverName;
    if (isRenamed && !registry.isJoined) {
      // There may never be a meta leader to decide, and both servers would serve the same
      // unreplicated streams.
      this.yieldTo(info.serverName);
    }
  }

  /**
   * Handles an -ERR of an authenticated server. A working member of a meta group ignores it,
   * because its cluster may have been copied.
   */
  onError(text: string): void {
    const registry = this.#deps.registry();
    if (text.startsWith(conflictPrefix) && registry !== null && !isWorkingMember(registry)) {
      this.#withdraw(text.slice(conflictPrefix.length));
    }
  }

  /** Leaves the peer ID to the server with this name. */
  yieldTo(owner: string): void {
    this.#withdraw(conflictText(this.#deps.serverName, owner));
  }

  #withdraw(reason: string): void {
    const registry = this.#deps.registry();
    if (registry !== null && registry !== this.#withdrawn) {
      this.withdrawal = reason;
      this.#withdrawn = registry;
      this.#deps.withdraw(reason);
    }
  }

  /** Closes the links on which this server has advertised its ID. They reconnect without it. */
  closeLinks(): void {
    for (const { connection, session } of [...this.#deps.broker.connections.links]) {
      if (session instanceof MeshSession) {
        connection.closeFor(closedReason.routeRemoved);
      }
    }
  }

  #hasAnswered(rival: MeshSession, info: LinkInfo): boolean {
    const { answers } = this.#claimOf(info);
    if (!answers.has(rival)) {
      answers.set(rival, false);
      rival.flush(() => answers.set(rival, true));
    }
    return answers.get(rival) === true;
  }

  #awaitsOriginal(info: LinkInfo, registry: PeerRegistry): boolean {
    const { peer, serverName, serverId } = info;
    if (serverName === serverId || (registry.registeredName(peer) ?? serverName) === serverName) {
      return false;
    }
    const { firstMillis, lastMillis } = this.#claimOf(info);
    return lastMillis - firstMillis < renameDelayMillis;
  }

  /**
   * Without a meta leader, the servers may disagree on the owner, so none of them makes a server
   * stop.
   */
  #refuse(link: MeshSession, info: LinkInfo, owner: string): false {
    this.#claimOf(info).refusal = { name: info.serverName, host: link.connection.host, owner };
    const text = conflictText(info.serverName, owner);
    const advertised = this.#deps.registry()?.isJoined ? conflictPrefix + text : text;
    link.reject(conflictPrefix + text, closedReason.protocolViolation, advertised);
    return false;
  }

  #claimOf({ serverId }: LinkInfo): Claim {
    const now = this.#deps.clock.monotonicMillis();
    const claim = this.#claims.get(serverId) ?? {
      firstMillis: now,
      lastMillis: now,
      answers: new WeakMap(),
      refusal: null,
    };
    claim.lastMillis = now;
    for (const [id, { lastMillis }] of this.#claims) {
      if (
        this.#claims.size >= maxClaims ||
        (now - lastMillis > forgetMillis && !this.#isConnected(id))
      ) {
        this.#claims.delete(id);
      }
    }
    this.#claims.set(serverId, claim);
    return claim;
  }
}
