// Plans and starts the moves that give every server of a cluster its share of the stream replicas,
// for example after a server was added. It runs on the meta leader. `midge rebalance` requests the
// plan and then starts its moves a few at a time.

import { type PeerId, peerOf } from "../../replication/replica-id.ts";
import type { Rebalancing, ReplicaMove } from "../api/cluster-admin.ts";
import { type ApiError, apiErrors } from "../api-error.ts";
import { hostCount } from "../meta-group/server-hosts.ts";
import { ServerLoads } from "../meta-group/server-loads.ts";
import type { ControlDeps } from "./cluster-deps.ts";
import type { DecodedStream } from "./cluster-streams.ts";
import type { ClusterUsage } from "./cluster-usage.ts";
import { clusterHosts } from "./shared-hosts.ts";
import type { StreamPlacement } from "./stream-placement.ts";

/**
 * Keeps the reply below the default `max_payload`. The command requests another plan when it has
 * carried out a full one.
 */
const maxPlannedMoves = 1000;
/** A move must leave this share of the destination's storage limit unused. */
const minFreeShare = 0.1;

export class ReplicaRebalancing implements Rebalancing {
  readonly #deps: ControlDeps;
  readonly #placement: StreamPlacement;
  readonly #usage: ClusterUsage;

  constructor(deps: ControlDeps, placement: StreamPlacement, usage: ClusterUsage) {
    this.#deps = deps;
    this.#placement = placement;
    this.#usage = usage;
  }

  /**
   * Replicated and unreplicated streams are counted separately. A plan moves at most one replica of
   * each stream.
   */
  plan(): readonly ReplicaMove[] {
    const loads = new ServerLoads(this.#deps.meta.state?.loads);
    const { state } = this.#deps.meta;
    const hosts = state === null ? new Map<PeerId, string>() : clusterHosts(state);
    const moves: ReplicaMove[] = [];
    for (const known of this.#deps.streams().values()) {
      const move = moves.length < maxPlannedMoves ? this.#moveOf(known, loads, hosts) : null;
      if (move !== null) {
        moves.push(move);
      }
    }
    return moves;
  }

  /**
   * Finds a move that makes the counts more even and leaves the stream on as many hosts, and adds
   * it to `loads`.
   */
  #moveOf(
    known: DecodedStream,
    loads: ServerLoads,
    hosts: ReadonlyMap<PeerId, string>,
  ): ReplicaMove | null {
    const { meta, replicator } = this.#deps;
    const { placed, config } = known;
    const peers = placed.replicas.map(peerOf);
    const isDown = (peer: PeerId): boolean => replicator.silenceOf(peer).isSilent;
    if (placed.origin !== null || peers.length !== config.replicas || peers.some(isDown)) {
      return null;
    }
    const countOf = (peer: PeerId): number => {
      const { streams, replicated } = loads.of(peer);
      return peers.length > 1 ? replicated : streams - replicated;
    };
    const others = [...(meta.state?.servers.keys() ?? [])].filter((peer) => !peers.includes(peer));
    for (const from of peers.toSorted((one, other) => countOf(other) - countOf(one))) {
      const staying = peers.filter((peer) => peer !== from);
      const busy = others.filter(
        (peer) =>
          countOf(peer) > countOf(from) - 2 ||
          hostCount(hosts, [...staying, peer]) < hostCount(hosts, peers),
      );
      const request = { staying, excluded: [from, ...busy], loads };
      const replicas = busy.length < others.length ? this.#placement.preview(known, request) : null;
      const to = replicas?.at(-1);
      if (replicas !== null && to !== undefined) {
        const { account, name: stream } = placed.stream;
        loads.replace(placed, { ...placed, replicas });
        return { account, stream, from: this.#nameOf(from), to: this.#nameOf(peerOf(to)) };
      }
    }
    return null;
  }

  start({ account, stream, from, to }: ReplicaMove, bytes: number): ApiError | null {
    const { meta, streams, replicator } = this.#deps;
    const known = streams().get(`${account} ${stream}`);
    if (known === undefined) {
      return apiErrors.streamNotFound;
    }
    const servers = [...(meta.state?.servers.values() ?? [])];
    const target = servers.find(
      ({ name, peer }) => name === to && !replicator.silenceOf(peer).isSilent,
    );
    const peers = known.placed.replicas.map(peerOf);
    const staying = peers.filter((peer) => this.#nameOf(peer) !== from);
    if (known.placed.origin !== null) {
      return apiErrors.streamReconfigureInProgress;
    }
    if (staying.length === peers.length) {
      return apiErrors.clusterPeerNotMember;
    }
    if (target === undefined) {
      return apiErrors.clusterNoPeers("no suitable peers for placement, peer offline");
    }
    const { storage } = known.config;
    const limit = storage === "memory" ? target.memoryBytes : target.fileBytes;
    if (this.#usage.bytesOn(target.peer, storage) + bytes > limit * (1 - minFreeShare)) {
      return apiErrors.clusterNoPeers("no suitable peers for placement, insufficient storage");
    }
    const others = servers.map(({ peer }) => peer).filter((peer) => peer !== target.peer);
    return this.#placement.relocate(known, { staying, excluded: [...others, ...peers] });
  }

  progress(account: string, stream: string): ReturnType<Rebalancing["progress"]> {
    const placed = this.#deps.meta.state?.find(account, stream);
    const servers = placed?.replicas.map((id) => this.#nameOf(peerOf(id))) ?? [];
    return placed === undefined ? null : { servers, moving: placed.origin !== null };
  }

  #nameOf(peer: PeerId): string {
    return this.#deps.meta.state?.servers.get(peer)?.name ?? "";
  }
}
