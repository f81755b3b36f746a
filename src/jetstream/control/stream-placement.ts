// Creates, updates and moves streams on the meta leader: it chooses the servers and proposes the
// assignments to the meta group.

import { required } from "../../base/assert.ts";
import { newToken } from "../../base/ids.ts";
import { accepted, type Result, refused } from "../../base/result.ts";
import { inheritedCreationNanos } from "../../protocol/migration-copy.ts";
import { type PeerId, peerOf, type ReplicaId } from "../../replication/replica-id.ts";
import { type ApiError, apiErrors } from "../api-error.ts";
import { type BucketAccess, bucketAccessOf } from "../meta-group/bucket-access.ts";
import type { MetaServer, MetaStream } from "../meta-group/meta-entry.ts";
import type { MetaState, PlacedStream } from "../meta-group/meta-state.ts";
import {
  choosePeers,
  type FormerPlacement,
  hasTag,
  isAtReplicatedLimit,
} from "../meta-group/placement.ts";
import { ServerLoads } from "../meta-group/server-loads.ts";
import { resourcesExceeded } from "../resources.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import { encodeStreamDescription } from "../stream/config/stream-config-json.ts";
import { reservedBytesOf, tierConfigOf } from "../stream/config/tier-config.ts";
import type { ControlDeps } from "./cluster-deps.ts";
import { type DecodedStream, metaStreamOf } from "./cluster-streams.ts";

const idLength = 8;

/** Constraints for reassigning the replicas of an existing stream. */
export interface Relocation {
  /** Servers that keep their replica. If there are too many, the first ones are kept. */
  readonly staying: readonly PeerId[];
  /** Servers that must not get a replica. */
  readonly excluded: readonly PeerId[];
  /** Tags required in addition to the configured ones, for this relocation only. */
  readonly tags?: readonly string[];
  /**
   * The loads to assume instead of the current ones. The choice is then made without randomness, so
   * that a plan is repeatable.
   */
  readonly loads?: ServerLoads;
  /**
   * The fewest replicas to accept if there are not enough servers. Defaults to the configured
   * number.
   */
  readonly min?: number;
  /** For a new stream: a minority of its replicas may be on servers that are offline. */
  readonly acceptsOffline?: boolean;
}

/**
 * Candidate clusters for a new stream whose placement names none, the nearest to the requester
 * first.
 */
export type NearClusters = readonly string[];

/** A new or changed stream that this server has proposed as meta leader. */
export interface ProposedStream {
  readonly stream: MetaStream;
  readonly config: StreamConfig;
  readonly replicas: readonly ReplicaId[];
  readonly index: number;
  readonly term: number;
}

export interface RestorePlacement extends Disposable {
  /** The server of the first replica. */
  readonly peer: PeerId;
  readonly cluster: string;
}

export class StreamPlacement {
  readonly #deps: ControlDeps;
  #proposed: ProposedStream[] = [];
  readonly #reserved: Set<Pick<ProposedStream, "stream" | "replicas">> = new Set();

  constructor(deps: ControlDeps) {
    this.#deps = deps;
  }

  /** The proposals that are not applied yet, the newest first. */
  get proposed(): readonly ProposedStream[] {
    const { group } = this.#deps.meta;
    this.#proposed = this.#proposed.filter(
      ({ index, term }) => term === group?.term && index > group.applied,
    );
    return this.#proposed;
  }

  #propose(
    stream: MetaStream,
    config: StreamConfig,
    replicas: readonly ReplicaId[],
  ): ApiError | null {
    const { meta } = this.#deps;
    if (meta.group === null || !meta.propose({ kind: "stream", stream })) {
      return apiErrors.clusterNotAvail;
    }
    const { log, term } = meta.group;
    this.#proposed.unshift({ stream, config, replicas, index: log.lastIndex, term });
    return null;
  }

  /**
   * Chooses the servers for a stream that is about to be restored, and counts it towards their load
   * until it exists or the result is disposed. With `excluded`, only one server is chosen.
   */
  reserve(
    account: string,
    config: StreamConfig,
    near: NearClusters,
    excluded: readonly PeerId[],
  ): Result<RestorePlacement, ApiError> {
    const wanted = excluded.length === 0 ? config : { ...config, replicas: 1 };
    const chosen = this.#choose("", wanted, { staying: [], excluded }, near);
    if (!chosen.ok) {
      return refused(apiErrors.clusterNoPeers(chosen.refusal));
    }
    const replicas = chosen.value;
    const identity = { group: "", account, initialMembers: replicas };
    const reserved = { stream: metaStreamOf(identity, { config, createdNanos: 1n }), replicas };
    this.#reserved.add(reserved);
    return accepted({
      peer: peerOf(required(replicas[0], "a stream has a replica")),
      cluster: this.#clusterOf({ replicas, leaving: [] }),
      [Symbol.dispose]: (): void => void this.#reserved.delete(reserved),
    });
  }

  #loads(state: MetaState): ServerLoads {
    const loads = loadsIn(state, this.proposed);
    for (const reserved of this.#reserved) {
      if (state.find(reserved.stream.account, reserved.stream.name) === undefined) {
        loads.replace(undefined, reserved);
      }
    }
    return loads;
  }

  /**
   * Proposes a new stream with a validated configuration. Null means that it will be created,
   * unless this server loses the meta leadership. While servers are still joining (`isGathering`),
   * only the nearest cluster is considered.
   */
  place(
    account: string,
    config: StreamConfig,
    near: NearClusters,
    isGathering: boolean,
  ): ApiError | null {
    const { storage } = this.#deps;
    const [nearest] = near;
    if (isGathering && nearest !== undefined && !this.#hasServers(nearest)) {
      return apiErrors.clusterNotAvail;
    }
    const kind = `R${config.replicas}${config.storage === "memory" ? "M" : "F"}`;
    const group = `S-${kind}-${newToken(storage.random, idLength)}`;
    const clusters = isGathering ? near.slice(0, 1) : near;
    const staying = this.#withFormer([], this.#deps.formerPlacement?.(account, config.name));
    const request = { staying, excluded: [], acceptsOffline: !isGathering };
    let initialMembers = this.#choose(group, config, request, clusters);
    if (!initialMembers.ok && staying.length > 0) {
      // Like an imported file stream, a memory stream starts on its remaining servers if none can
      // replace a lost one. `replenish` adds the other replicas.
      const replicas = Math.min(staying.length, config.replicas);
      initialMembers = this.#choose(group, { ...config, replicas }, request, clusters);
    }
    if (!initialMembers.ok) {
      return apiErrors.clusterNoPeers(initialMembers.refusal);
    }
    const identity = { group, account, initialMembers: initialMembers.value };
    const createdNanos = inheritedCreationNanos(config.metadata) ?? storage.clock.wallNanos();
    const stream = metaStreamOf(identity, { config, createdNanos });
    return this.#propose(stream, config, initialMembers.value);
  }

  /**
   * Like `place`, for updating an existing stream. A new replica count or placement adds or removes
   * replicas. New tags can move the stream to another cluster; see `moveToTags`.
   */
  change(known: DecodedStream, config: StreamConfig, near: NearClusters): ApiError | null {
    const staying = this.#fitting(known, config);
    if (!this.#hasCapacity(known, config, staying.slice(0, config.replicas))) {
      return resourcesExceeded(config.storage);
    }
    if (staying.length !== config.replicas || config.replicas !== known.config.replicas) {
      const request = { staying, excluded: [] };
      const failure = isMoveByTag(known, config, staying)
        ? this.moveToTags({ ...known, config }, request, near)
        : this.relocate({ ...known, config }, request);
      if (failure !== null) {
        return failure;
      }
    }
    return this.describe(known, config);
  }

  /** Whether these servers can reserve the bytes by which the stream's reservation grows. */
  #hasCapacity({ placed }: DecodedStream, config: StreamConfig, peers: readonly PeerId[]): boolean {
    const { state } = this.#deps.meta;
    const { isInMemory, maxBytes } = placed.stream;
    const growth = reservedBytesOf(config) - maxBytes;
    if (growth <= 0 || state === null) {
      return true;
    }
    const loads = loadsIn(state, this.proposed);
    return peers.every((peer) => {
      const server = state.servers.get(peer);
      return server === undefined || growth <= availableOn(server, loads, isInMemory);
    });
  }

  /** Proposes a new configuration for the stream without moving its replicas. */
  describe({ placed, createdNanos }: DecodedStream, config: StreamConfig): ApiError | null {
    const description = encodeStreamDescription({ config, createdNanos });
    const maxBytes = reservedBytesOf(config);
    const stream = { ...placed.stream, description, maxBytes };
    return this.#propose(stream, config, placed.replicas);
  }

  /**
   * Like `relocate`, for a user's request that names tags. If too few servers of the stream's
   * cluster have them, all replicas move to another cluster, preferably one of `near`. A server
   * that is offline or full still counts, so that a temporary condition moves no stream.
   */
  moveToTags(known: DecodedStream, request: Relocation, near: NearClusters): ApiError | null {
    const { placed, config } = known;
    const { staying, excluded } = request;
    const servers = [...(this.#deps.meta.state?.servers.values() ?? [])];
    const own = this.#clusterOf(placed);
    const tags = [...(config.placement?.tags ?? []), ...(request.tags ?? [])];
    const spare = servers.filter(
      (server) =>
        server.cluster === own &&
        !staying.includes(server.peer) &&
        !excluded.includes(server.peer) &&
        matchesTags(server, tags),
    );
    if (staying.length + spare.length >= config.replicas || config.placement?.cluster) {
      return this.relocate(known, request);
    }
    const clusters = new Set([...near, ...servers.map(({ cluster }) => cluster)]);
    return this.#relocateIn([...clusters], known, { ...request, staying: [] });
  }

  /**
   * Proposes a new set of replicas in the stream's cluster. Returns null if the proposal was made.
   */
  relocate(known: DecodedStream, request: Relocation): ApiError | null {
    return this.#relocateIn([this.#clusterOf(known.placed)], known, request);
  }

  #relocateIn(
    clusters: NearClusters,
    { placed, config }: DecodedStream,
    request: Relocation,
  ): ApiError | null {
    const { meta } = this.#deps;
    const { group } = placed.stream;
    const min = Math.max(request.min ?? config.replicas, 1);
    let refusal = "";
    for (let replicas = config.replicas; replicas >= min; replicas--) {
      const chosen = this.#choose(group, { ...config, replicas }, request, clusters);
      if (chosen.ok) {
        const avoided = replicas < config.replicas ? request.excluded : [];
        const entry = { kind: "replicas", group, replicas: chosen.value, avoided } as const;
        return meta.propose(entry) ? null : apiErrors.clusterNotAvail;
      }
      refusal ||= chosen.refusal;
    }
    return apiErrors.clusterNoPeers(refusal);
  }

  /**
   * Adds replicas to a stream that has too few. An imported stream returns to its former servers,
   * or else to servers with space for it.
   */
  replenish(known: DecodedStream): void {
    const { meta, formerPlacement } = this.#deps;
    const { stream, replicas, avoided } = known.placed;
    const former = formerPlacement?.(stream.account, stream.name);
    const min = replicas.length + 1;
    let staying = this.#withFormer(replicas.map(peerOf), former);
    if (former === undefined) {
      this.relocate(known, { staying, excluded: avoided, min });
      return;
    }
    const { importedBytes, bytes } = former;
    const servers = [...(meta.state?.servers.values() ?? [])];
    const sizeWith = ({ name }: MetaServer): number => (importedBytes.get(name) ?? 0) + bytes;
    const full = servers.filter((one) => sizeWith(one) > one.fileBytes).map(({ peer }) => peer);
    const excluded = [...avoided, ...full];
    for (let count = staying.length + 1; count <= known.config.replicas; count++) {
      const config = { ...known.config, replicas: count };
      staying = this.preview({ ...known, config }, { staying, excluded })?.map(peerOf) ?? staying;
    }
    for (const server of servers) {
      if (staying.includes(server.peer) && !former.servers.includes(server.name)) {
        former.servers.push(server.name);
        importedBytes.set(server.name, sizeWith(server));
      }
    }
    if (staying.length >= min) {
      const config = { ...known.config, replicas: Math.min(staying.length, known.config.replicas) };
      this.relocate({ ...known, config }, { staying, excluded: [] });
    }
  }

  /**
   * Adds the former servers of an imported stream. It was in two clusters if nats-server was moving
   * it, and then stays in one.
   */
  #withFormer(staying: readonly PeerId[], former: FormerPlacement | undefined): readonly PeerId[] {
    const { state } = this.#deps.meta;
    if (former === undefined || state === null) {
      return staying;
    }
    const byName = new Map([...state.servers.values()].map((server) => [server.name, server]));
    const servers = [
      ...staying.flatMap((peer) => state.servers.get(peer) ?? []),
      ...former.servers.flatMap((name) => byName.get(name) ?? []),
    ].filter(({ peer }) => !state.leaving.has(peer));
    const near = servers.filter(({ cluster }) => cluster === servers[0]?.cluster);
    return [...new Set([...staying, ...near.map(({ peer }) => peer)])];
  }

  /**
   * Returns the replicas that `relocate` would assign, without proposing them; null if it would
   * fail.
   */
  preview({ placed, config }: DecodedStream, request: Relocation): readonly ReplicaId[] | null {
    const chosen = this.#choose(placed.stream.group, config, request, [this.#clusterOf(placed)]);
    return chosen.ok ? chosen.value : null;
  }

  /**
   * The stream's current servers that may keep it under the new configuration: the leader first,
   * then reachable servers, then the rest.
   */
  #fitting({ placed }: DecodedStream, config: StreamConfig): readonly PeerId[] {
    const { meta, replicator } = this.#deps;
    const leader = replicator.group(placed.stream.group)?.leader;
    const becomesReplicated = placed.replicas.length === 1 && config.replicas > 1;
    const rank = (replica: ReplicaId): number =>
      replica === leader ? 0 : this.#isOnline(peerOf(replica)) ? 1 : 2;
    return placed.replicas
      .toSorted((one, other) => rank(one) - rank(other))
      .map(peerOf)
      .filter((peer) => mayKeep(meta.state?.servers.get(peer), config))
      .filter((peer) => !(becomesReplicated && this.#isAtReplicatedLimit(peer)));
  }

  #isAtReplicatedLimit(peer: PeerId): boolean {
    const { meta, placementRules } = this.#deps;
    const load = meta.state && loadsIn(meta.state, this.proposed).of(peer);
    return isAtReplicatedLimit(load?.replicated ?? 0, placementRules());
  }

  /** A server in lame duck mode counts as offline, because it soon will be. */
  #isOnline(peer: PeerId): boolean {
    const { replicator } = this.#deps;
    return !(replicator.silenceOf(peer).isSilent || replicator.fitness.isLameDuck(peer));
  }

  #hasServers(cluster: string): boolean {
    const servers = this.#deps.meta.state?.servers.values() ?? [];
    return [...servers].some((server) => server.cluster === cluster);
  }

  /**
   * Keeps only clusters with JetStream servers. The requester may be in a cluster without any, or
   * on a leaf node.
   */
  #clustersNear(near: NearClusters): NearClusters {
    const known = near.filter((cluster) => this.#hasServers(cluster));
    return known.length > 0 ? known : [this.#deps.clusterName()];
  }

  /** The cluster that hosts the stream's assigned replicas, or else its leaving ones. */
  #clusterOf({ replicas, leaving }: Pick<PlacedStream, "replicas" | "leaving">): string {
    const { meta, clusterName } = this.#deps;
    const [known] = [...replicas, ...leaving].flatMap(
      (replica) => meta.state?.servers.get(peerOf(replica)) ?? [],
    );
    return known?.cluster ?? clusterName();
  }

  #choose(
    group: string,
    config: StreamConfig,
    { staying, excluded, tags = [], loads: assumed, acceptsOffline }: Relocation,
    near: NearClusters,
  ): Result<readonly ReplicaId[], string> {
    const { meta, replicator, storage, placementRules } = this.#deps;
    const { state } = meta;
    if (state === null) {
      return refused("no servers are known");
    }
    const { replicas, placement, storage: kind } = config;
    const loads = assumed ?? this.#loads(state);
    const linked = this.#deps.linked();
    const candidates = [...state.servers.values()].map((server) => {
      const { peer, cluster, tags: ownTags } = server;
      const { streams, replicated, leaders } = loads.of(peer);
      const availableBytes = availableOn(server, loads, kind === "memory");
      const isOnline = this.#isOnline(peer);
      const isUnconfirmed = isOnline && !(replicator.isActive(peer) || linked.includes(peer));
      const health = { isOnline, isUnconfirmed, handicap: replicator.fitness.handicapOf(peer) };
      const counts = { streams, replicated, leaders };
      return { peer, cluster, tags: ownTags, ...health, availableBytes, ...counts };
    });
    const chosen = choosePeers(
      candidates,
      {
        replicas,
        staying,
        ...placementRules(),
        excluded: [...excluded, ...state.leaving],
        awaited: acceptsOffline === true ? withUniqueNames(state) : [],
        clusters: placement?.cluster ? [placement.cluster] : this.#clustersNear(near),
        tags: [...(placement?.tags ?? []), ...tags],
        bucket:
          tierConfigOf(config) === null ? undefined : bucketFor(state, group, replicator.peer),
        maxBytes: reservedBytesOf(config),
      },
      assumed === undefined ? storage.random : { below: () => 0 },
    );
    return chosen.ok ? accepted(state.replicasAt(group, chosen.value, storage.random)) : chosen;
  }
}

/**
 * Whether an update asks for a move: it has a new tag, and a present server no longer fits. An
 * update that scales the stream does not, so that a lack of servers is reported as an error.
 */
function isMoveByTag(
  known: DecodedStream,
  config: StreamConfig,
  staying: readonly PeerId[],
): boolean {
  const formerTags = known.config.placement?.tags ?? [];
  return (
    config.replicas === known.config.replicas &&
    staying.length < known.placed.replicas.length &&
    (config.placement?.tags ?? []).some((tag) => !formerTags.includes(tag))
  );
}

/**
 * A server that has lost its disk is listed twice for a while, and its former identity never
 * returns.
 */
function withUniqueNames({ servers }: MetaState): readonly PeerId[] {
  const byName = Map.groupBy(servers.values(), ({ name }) => name);
  return [...byName.values()]
    .flatMap((named) => (named.length === 1 ? named : []))
    .map(({ peer }) => peer);
}

/** The load of each server once the proposals, which are listed newest first, are applied. */
function loadsIn(state: MetaState, proposed: readonly ProposedStream[]): ServerLoads {
  const loads = new ServerLoads(state.loads);
  for (const [group, newest] of new Map(
    proposed.toReversed().map((one) => [one.stream.group, one]),
  )) {
    loads.replace(state.streams.get(group), newest);
  }
  return loads;
}

/** Returns the bucket access of the stream's present servers, or else that of the meta leader. */
function bucketFor(state: MetaState, group: string, metaLeader: PeerId): BucketAccess | null {
  const peers = [...(state.streams.get(group)?.replicas.map(peerOf) ?? []), metaLeader];
  return peers.flatMap((peer) => bucketAccessOf(state.servers.get(peer)) ?? [])[0] ?? null;
}

/** The bytes of one storage type that streams have not reserved on the server. */
function availableOn(server: MetaServer, loads: ServerLoads, isInMemory: boolean): number {
  const { reservedMemoryBytes, reservedFileBytes } = loads.of(server.peer);
  return isInMemory
    ? server.memoryBytes - reservedMemoryBytes
    : server.fileBytes - reservedFileBytes;
}

/**
 * Whether the server satisfies the stream's placement. An unknown server is down, and keeps its
 * replica.
 */
function mayKeep(server: MetaServer | undefined, { placement }: StreamConfig): boolean {
  if (server === undefined || placement === null) {
    return true;
  }
  const isThere = placement.cluster === "" || placement.cluster === server.cluster;
  return isThere && matchesTags(server, placement.tags);
}

function matchesTags(server: MetaServer, tags: readonly string[]): boolean {
  return tags.every((tag) =>
    tag.startsWith("!") ? !hasTag(server.tags, tag.slice(1)) : hasTag(server.tags, tag),
  );
}
