// Streams are made, changed and moved by whoever decides for the cluster: it chooses the servers, and the meta group has the rest.

import { newToken } from "../../base/ids.ts";
import { accepted, type Result, refused } from "../../base/result.ts";
import { type PeerId, peerOf, type ReplicaId } from "../../replication/replica-id.ts";
import type { Replicator } from "../../replication/replicator.ts";
import type { LogDeps } from "../../storage/log/log-deps.ts";
import { type ApiError, apiErrors } from "../api-error.ts";
import type { MetaServer, MetaStream } from "../meta/meta-entry.ts";
import type { MetaGroup } from "../meta/meta-group.ts";
import type { MetaState, PlacedStream } from "../meta/meta-state.ts";
import { choosePeers, hasTag } from "../meta/placement.ts";
import { resourcesExceeded } from "../resources.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import { encodeStreamDescription } from "../stream/config/stream-config-json.ts";
import type { KnownStream } from "./cluster-streams.ts";

const idLength = 8;

/** What the configuration of the server that decides says of all streams. */
export interface PlacementRules {
  /** No two replicas of a stream are on servers that share a tag which begins so; "" is any. */
  readonly uniqueTag: string;
  /** A server has no more replicated streams than that; 0 is no limit. */
  readonly maxReplicatedStreams: number;
}

export interface StreamPlacementDeps {
  readonly storage: LogDeps;
  readonly meta: MetaGroup;
  readonly replicator: Replicator;
  readonly clusterName: () => string;
  readonly rules: () => PlacementRules;
}

/** Where the replicas of a stream are to be that is there already. */
export interface Relocation {
  /** They keep theirs; the first of them, if not all are needed. */
  readonly staying: readonly PeerId[];
  /** They get none. */
  readonly excluded: readonly PeerId[];
  /** Beside those of the configuration, for this once. */
  readonly tags?: readonly string[];
  /** With fewer than the configuration says it is content, when there are no more servers. Left out: with none fewer. */
  readonly min?: number;
}

/** Clusters where a new stream may be that does not say in which one; the nearest to who wants it is the first. */
export type NearClusters = readonly string[];

/** A new or changed stream that this server has proposed as meta leader. */
export interface ProposedStream {
  readonly stream: MetaStream;
  readonly config: StreamConfig;
  readonly replicas: readonly ReplicaId[];
  readonly index: number;
  readonly term: number;
}

export class StreamPlacement {
  readonly #deps: StreamPlacementDeps;
  #proposed: ProposedStream[] = [];

  constructor(deps: StreamPlacementDeps) {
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

  /** The cluster that would have such a stream. */
  clusterFor(config: StreamConfig, near: NearClusters): Result<string, ApiError> {
    const chosen = this.#choose("", config, { staying: [], excluded: [] }, near);
    return chosen.ok
      ? accepted(this.#clusterOf({ replicas: chosen.value, leaving: [] }))
      : refused(apiErrors.clusterNoPeers(chosen.refusal));
  }

  /**
   * What was checked. Null: it will be there, unless this server ceases to decide. While servers are still coming, no other cluster has it
   * than the nearest.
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
    const isInMemory = config.storage === "memory";
    const kind = `R${config.replicas}${isInMemory ? "M" : "F"}`;
    const group = `S-${kind}-${newToken(storage.random, idLength)}`;
    const clusters = isGathering ? near.slice(0, 1) : near;
    const initialMembers = this.#choose(group, config, { staying: [], excluded: [] }, clusters);
    if (!initialMembers.ok) {
      return apiErrors.clusterNoPeers(initialMembers.refusal);
    }
    const createdNanos = storage.clock.wallNanos();
    const description = encodeStreamDescription({ config, createdNanos });
    const maxBytes = Math.max(config.maxBytes, 0);
    const stream = {
      group,
      account,
      name: config.name,
      initialMembers: initialMembers.value,
      description,
      isInMemory,
      maxBytes,
    };
    return this.#propose(stream, config, initialMembers.value);
  }

  /** The same for one that is there; with another number of replicas, or another placement, some come or go. */
  change(known: KnownStream, config: StreamConfig): ApiError | null {
    const staying = this.#fitting(known, config);
    if (!this.#hasRoom(known, config, staying.slice(0, config.replicas))) {
      return resourcesExceeded(config.storage);
    }
    if (staying.length !== config.replicas || config.replicas !== known.config.replicas) {
      const failure = this.relocate({ ...known, config }, { staying, excluded: [] });
      if (failure !== null) {
        return failure;
      }
    }
    return this.describe(known, config);
  }

  /** Whether these servers can reserve the bytes by which `max_bytes` grows. */
  #hasRoom({ placed }: KnownStream, config: StreamConfig, peers: readonly PeerId[]): boolean {
    const { state } = this.#deps.meta;
    const { isInMemory, maxBytes } = placed.stream;
    const growth = config.maxBytes - maxBytes;
    if (growth <= 0 || state === null) {
      return true;
    }
    const loads = loadsIn(state, this.proposed, isInMemory);
    return peers.every((peer) => {
      const server = state.servers.get(peer);
      const capacity = (isInMemory ? server?.memoryBytes : server?.fileBytes) ?? Infinity;
      return (loads.get(peer)?.reservedBytes ?? 0) + growth <= capacity;
    });
  }

  /** Its replicas stay where they are. */
  describe({ placed, createdNanos }: KnownStream, config: StreamConfig): ApiError | null {
    const description = encodeStreamDescription({ config, createdNanos });
    const maxBytes = Math.max(config.maxBytes, 0);
    const stream = { ...placed.stream, description, maxBytes };
    return this.#propose(stream, config, placed.replicas);
  }

  /** Null: the replicas will be there. */
  relocate({ placed, config }: KnownStream, request: Relocation): ApiError | null {
    const { meta } = this.#deps;
    const { group } = placed.stream;
    const min = Math.max(request.min ?? config.replicas, 1);
    let refusal = "";
    for (let replicas = config.replicas; replicas >= min; replicas--) {
      const chosen = this.#choose(group, { ...config, replicas }, request, [
        this.#clusterOf(placed),
      ]);
      if (chosen.ok) {
        const avoided = replicas < config.replicas ? request.excluded : [];
        const entry = { kind: "replicas", group, replicas: chosen.value, avoided } as const;
        return meta.propose(entry) ? null : apiErrors.clusterNotAvail;
      }
      refusal ||= chosen.refusal;
    }
    return apiErrors.clusterNoPeers(refusal);
  }

  /** Those of its servers that may keep it, the leader and who is alive first. */
  #fitting({ placed }: KnownStream, config: StreamConfig): readonly PeerId[] {
    const { meta, replicator } = this.#deps;
    const leader = replicator.group(placed.stream.group)?.leader;
    const rank = (replica: ReplicaId): number =>
      replica === leader ? 0 : replicator.silenceOf(peerOf(replica)).isSilent ? 2 : 1;
    return placed.replicas
      .toSorted((one, other) => rank(one) - rank(other))
      .map(peerOf)
      .filter((peer) => mayKeep(meta.state?.servers.get(peer), config));
  }

  #hasServers(cluster: string): boolean {
    const servers = this.#deps.meta.state?.servers.values() ?? [];
    return [...servers].some((server) => server.cluster === cluster);
  }

  /** Who asks may be where no server has streams, or below a leaf node. */
  #clustersNear(near: NearClusters): NearClusters {
    const known = near.filter((cluster) => this.#hasServers(cluster));
    return known.length > 0 ? known : [this.#deps.clusterName()];
  }

  /** Where it is, or was. */
  #clusterOf({ replicas, leaving }: Pick<PlacedStream, "replicas" | "leaving">): string {
    const { meta, clusterName } = this.#deps;
    const [known] = [...replicas, ...leaving].flatMap(
      (replica) => meta.state?.servers.get(peerOf(replica)) ?? [],
    );
    return known?.cluster ?? clusterName();
  }

  #choose(
    group: string,
    { replicas, maxBytes, placement, storage: kind }: StreamConfig,
    { staying, excluded, tags = [] }: Relocation,
    near: NearClusters,
  ): Result<readonly ReplicaId[], string> {
    const { meta, replicator, storage, rules } = this.#deps;
    const { state } = meta;
    if (state === null) {
      return refused("no servers are known");
    }
    const loads = loadsIn(state, this.proposed, kind === "memory");
    const candidates = [...state.servers.values()].map((server) => {
      const { peer, cluster, tags: ownTags, fileBytes, memoryBytes } = server;
      const { reservedBytes, streams, replicated } = loads.get(peer) ?? noLoad;
      const availableBytes = (kind === "memory" ? memoryBytes : fileBytes) - reservedBytes;
      const isOnline = !replicator.silenceOf(peer).isSilent;
      return { peer, cluster, tags: ownTags, isOnline, availableBytes, streams, replicated };
    });
    const chosen = choosePeers(
      candidates,
      {
        replicas,
        staying,
        ...rules(),
        excluded: [...excluded, ...state.leaving],
        clusters: placement?.cluster ? [placement.cluster] : this.#clustersNear(near),
        tags: [...(placement?.tags ?? []), ...tags],
        maxBytes: Math.max(maxBytes, 0),
      },
      storage.random,
    );
    return chosen.ok ? accepted(state.replicasAt(group, chosen.value, storage.random)) : chosen;
  }
}

interface ServerLoad {
  streams: number;
  /** Those of them that have others elsewhere. */
  replicated: number;
  reservedBytes: number;
}

const noLoad: ServerLoad = { streams: 0, replicated: 0, reservedBytes: 0 };

/** What each server has already; reserved of one kind of storage. */
function loadsIn(
  { streams }: MetaState,
  proposed: readonly ProposedStream[],
  isInMemory: boolean,
): ReadonlyMap<PeerId, ServerLoad> {
  const loads = new Map<PeerId, ServerLoad>();
  const newest = new Map(proposed.toReversed().map((one) => [one.stream.group, one]));
  const count = ({ stream, replicas }: Pick<PlacedStream, "stream" | "replicas">): void => {
    for (const replica of replicas) {
      const peer = peerOf(replica);
      const load = loads.get(peer) ?? { ...noLoad };
      loads.set(peer, load);
      load.streams++;
      load.replicated += replicas.length > 1 ? 1 : 0;
      load.reservedBytes += stream.isInMemory === isInMemory ? stream.maxBytes : 0;
    }
  };
  for (const placed of streams.values()) {
    if (!newest.has(placed.stream.group)) {
      count(placed);
    }
  }
  newest.forEach(count);
  return loads;
}

/** One that is not known is silent, and keeps what it has. */
function mayKeep(server: MetaServer | undefined, { placement }: StreamConfig): boolean {
  if (server === undefined || placement === null) {
    return true;
  }
  const isThere = placement.cluster === "" || placement.cluster === server.cluster;
  return (
    isThere &&
    placement.tags.every((tag) =>
      tag.startsWith("!") ? !hasTag(server.tags, tag.slice(1)) : hasTag(server.tags, tag),
    )
  );
}
