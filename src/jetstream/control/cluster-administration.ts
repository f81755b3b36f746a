// Carries out operators' cluster requests: step-downs, stream moves and peer removals. The meta
// leader changes the assignments, and the Raft groups follow them. It also restores missing
// replicas when servers become available, and completes the removal of leaving servers.

import { accepted, type Result, refused } from "../../base/result.ts";
import type { ReplicaGroup } from "../../replication/replica-group.ts";
import { type PeerId, peerOf, type ReplicaId } from "../../replication/replica-id.ts";
import type { ClusterAdmin, NamedServer, Rebalancing, StreamMove } from "../api/cluster-admin.ts";
import { type ApiError, apiErrors } from "../api-error.ts";
import type { MetaServer } from "../meta-group/meta-entry.ts";
import { hasVote } from "../meta-group/meta-members.ts";
import { hasTag } from "../meta-group/placement.ts";
import type { RescuedQuorum } from "../meta-group/rescue.ts";
import type { Placement, StreamConfig } from "../stream/config/stream-config.ts";
import { decodeStreamDescription } from "../stream/config/stream-config-json.ts";
import type { ControlDeps } from "./cluster-deps.ts";
import type { DecodedStream } from "./cluster-streams.ts";
import type { StreamPlacement } from "./stream-placement.ts";

const tickMillis = 1000;
/**
 * While nothing changes, all streams are checked once in this many passes, because servers may have
 * connected or disconnected.
 */
const idleTicks = 10;
/** The most streams whose missing replicas are assigned in one pass. */
const maxRepairsPerPass = 100;

export interface ClusterAdministrationDeps extends ControlDeps {
  readonly placement: StreamPlacement;
  /**
   * Starts transferring the leadership of the stream's group. Returns false if no other member can
   * lead.
   */
  readonly transferLeadership: (replica: ReplicaId, to?: ReplicaId) => boolean;
  /** `to` is null if the request did not say which server should lead the stream. */
  readonly onSteppedDown: (group: ReplicaGroup, to: ReplicaId | null) => void;
  readonly rebalancing: Rebalancing;
  readonly onRescued: (quorum: RescuedQuorum) => void;
}

interface Removal {
  readonly peer: PeerId;
  readonly onDone: (failure: ApiError | null) => void;
}

export class ClusterAdministration implements ClusterAdmin, Disposable {
  readonly rebalancing: Rebalancing;
  readonly #deps: ClusterAdministrationDeps;
  readonly #ticker: Disposable;
  #removals: Removal[] = [];
  /** The number of passes since the meta state last changed. */
  #ticks = 0;

  constructor(deps: ClusterAdministrationDeps) {
    this.#deps = deps;
    this.rebalancing = deps.rebalancing;
    this.#ticker = deps.timers.every(tickMillis, () => this.#tick(), "shared");
  }

  [Symbol.dispose](): void {
    this.#ticker[Symbol.dispose]();
  }

  /** Called when the meta state has changed, or this server has lost the meta leadership. */
  changed(): void {
    this.#ticks = 0;
    this.#confirmRemovals();
  }

  /** An operator may stop the server right after the reply, so that waits until it has no vote. */
  #confirmRemovals(): void {
    const { state, group, isLeading } = this.#deps.meta;
    const isKnown = ({ peer }: Removal): boolean =>
      state?.leaving.has(peer) === true || state?.servers.has(peer) === false;
    const isDone = (removal: Removal): boolean =>
      isKnown(removal) &&
      group !== null &&
      (this.#isDown(removal.peer) || !hasVote(group, removal.peer));
    const ended = this.#removals.filter(
      (removal) => !isLeading || isDone(removal) || this.#removalRefusal(removal.peer) !== null,
    );
    this.#removals = this.#removals.filter((removal) => !ended.includes(removal));
    for (const removal of ended) {
      removal.onDone(isDone(removal) ? null : apiErrors.clusterNotAvail);
    }
  }

  // --- leadership

  stepDown(placement: Placement | null): ApiError | null {
    const { group } = this.#deps.meta;
    return group === null
      ? apiErrors.clusterNotAvail
      : this.#transferLeadership(group, placement, (to) => group.transferLeadership(to));
  }

  stepDownStream(account: string, stream: string, placement: Placement | null): ApiError | null {
    const known = this.#find(account, stream);
    const group = known && this.#deps.replicator.group(known.placed.stream.group);
    if (!group) {
      return null;
    }
    return this.#transferLeadership(group, placement, (to) => {
      const hasBegun = this.#deps.transferLeadership(group.id, to);
      if (hasBegun) {
        const isChoice = placement?.preferred !== "" || placement.tags.length > 0;
        this.#deps.onSteppedDown(group, isChoice ? (to ?? null) : null);
      }
      return hasBegun;
    });
  }

  #transferLeadership(
    group: ReplicaGroup,
    placement: Placement | null,
    transferLeadership: (to?: ReplicaId) => boolean,
  ): ApiError | null {
    if (group.members.voters.length === 1) {
      return null;
    }
    const transferee = this.#transfereeOf(group, placement);
    if (!transferee.ok) {
      return transferee.refusal;
    }
    const isDone =
      (transferee.value !== null && transferLeadership(transferee.value)) || transferLeadership();
    return isDone ? null : noReplacement;
  }

  /** Chooses the transferee. A null value leaves the choice to the group. */
  #transfereeOf(
    group: ReplicaGroup,
    placement: Placement | null,
  ): Result<ReplicaId | null, ApiError> {
    const { replicator } = this.#deps;
    const others = group.members.voters.filter((id) => id !== group.id);
    if (placement === null) {
      return accepted(null);
    }
    const { preferred, cluster, tags } = placement;
    if (preferred !== "") {
      const quoted = JSON.stringify(preferred);
      if (this.#serverOf(group.id)?.name === preferred) {
        return refused(apiErrors.clusterNoPeers(`preferred server ${quoted} is already leader`));
      }
      const found = others.find((id) => this.#serverOf(id)?.name === preferred);
      return found === undefined
        ? refused(apiErrors.clusterNoPeers(`preferred server ${quoted} not known`))
        : accepted(replicator.fitness.isLameDuck(peerOf(found)) ? null : found);
    }
    const possible = others.filter((id) => {
      const server = this.#serverOf(id);
      const isMeant = cluster === "" || server?.cluster === cluster;
      const isAvailable = !(this.#isDown(peerOf(id)) || replicator.fitness.isLameDuck(peerOf(id)));
      return isAvailable && isMeant && tags.every((tag) => hasTag(server?.tags ?? [], tag));
    });
    const [best] = possible.toSorted(
      (one, other) =>
        group.paths.handicapOf(one) - group.paths.handicapOf(other) ||
        group.matchOf(other) - group.matchOf(one),
    );
    return best === undefined ? refused(noReplacement) : accepted(best);
  }

  rescue(quorum: number): Result<RescuedQuorum, ApiError> {
    const rescued = this.#deps.meta.rescue(quorum);
    if (typeof rescued === "string") {
      return refused(apiErrors.clusterRescue(rescued));
    }
    this.#deps.onRescued(rescued);
    return accepted(rescued);
  }

  // --- stream placement

  removePeer(account: string, stream: string, server: string): ApiError | null {
    const known = this.#find(account, stream);
    if (known === null) {
      return apiErrors.streamNotFound;
    }
    const peers = known.placed.replicas.map(peerOf);
    const peer = peers.find((one) => this.#hasName(one, server));
    if (peer === undefined) {
      return apiErrors.clusterPeerNotMember;
    }
    // The group itself must commit the change, and an unfinished one has not replaced its voters.
    const voters = (known.placed.origin ?? known.placed).replicas.map(peerOf);
    if (2 * voters.filter((one) => !this.#isDown(one)).length <= voters.length) {
      return voters.length === 1 ? onlyServerOffline : noStreamQuorum;
    }
    const staying = peers.filter((one) => one !== peer);
    const failure = this.#deps.placement.relocate(known, { staying, excluded: [peer] });
    return failure === null ? null : apiErrors.peerRemap;
  }

  moveStream(account: string, stream: string, move: StreamMove): ApiError | null {
    const known = this.#find(account, stream);
    if (known === null) {
      return apiErrors.streamNotFound;
    }
    const peers = known.placed.replicas.map(peerOf);
    const from = move.server === "" ? peers[0] : this.#serverNamed(move)?.peer;
    if (from === undefined) {
      return apiErrors.clusterServerNotMember;
    }
    if (!peers.includes(from)) {
      return apiErrors.clusterPeerNotMember;
    }
    if (known.placed.origin !== null) {
      return apiErrors.streamReconfigureInProgress;
    }
    const staying = peers.filter((one) => one !== from);
    const { placement } = this.#deps;
    const request = { staying, excluded: [from], tags: move.tags };
    return move.tags.length > 0
      ? placement.moveToTags(known, request, [])
      : placement.relocate(known, request);
  }

  cancelMove(account: string, stream: string): ApiError | null {
    const { meta, placement, random } = this.#deps;
    const known = this.#find(account, stream);
    if (known === null) {
      return apiErrors.streamNotFound;
    }
    const { origin } = known.placed;
    const before = origin && decodeStreamDescription(origin.description);
    if (origin === null || !before?.ok || meta.state === null) {
      return apiErrors.streamReconfigureNotInProgress;
    }
    const { group } = known.placed.stream;
    const replicas = meta.state.replicasAt(group, origin.replicas.map(peerOf), random);
    meta.propose({ kind: "replicas", group, replicas, avoided: [] });
    const { replicas: count, placement: formerPlacement } = before.value.config;
    const config: StreamConfig = { ...known.config, replicas: count, placement: formerPlacement };
    return placement.describe(known, config);
  }

  // --- servers

  removeServer(server: NamedServer, onDone: (failure: ApiError | null) => void): void {
    const peers = this.#members(server);
    const peer = peers.at(-1);
    const { meta } = this.#deps;
    const refusal = peer === undefined ? null : this.#removalRefusal(peer);
    if (this.#removals.length > 0) {
      onDone(apiErrors.clusterServerMemberChangeInflight);
    } else if (peer === undefined) {
      onDone(apiErrors.clusterServerNotMember);
    } else if (refusal !== null) {
      onDone(refusal);
    } else if (peers.every((one) => meta.propose({ kind: "serverLeaving", peer: one }))) {
      this.#removals.push({ peer, onDone });
    } else {
      onDone(apiErrors.clusterNotAvail);
    }
  }

  /** Returns an error if the meta group would have no quorum without this running server. */
  #removalRefusal(peer: PeerId): ApiError | null {
    const { group, state } = this.#deps.meta;
    if (group === null || state === null || this.#isDown(peer) || !hasVote(group, peer)) {
      return null;
    }
    const staying = group.members.voters
      .map(peerOf)
      .filter((one) => one !== peer && !state.leaving.has(one) && !state.left.has(one));
    if (staying.length === 0) {
      return apiErrors.raftGeneral("raft: cannot remove the last peer");
    }
    const running = staying.filter((one) => !this.#isDown(one));
    return running.length * 2 > staying.length
      ? null
      : apiErrors.raftGeneral(
          "the remaining servers would have no quorum: restart or remove the offline servers first",
        );
  }

  #isDown(peer: PeerId): boolean {
    const { replicator } = this.#deps;
    return replicator.silenceOf(peer).isSilent;
  }

  evacuateServer(server: NamedServer): ApiError | null {
    const peers = this.#members(server);
    if (peers.length === 0) {
      return apiErrors.clusterServerNotMember;
    }
    this.#evacuate((one) => peers.includes(one));
    return null;
  }

  /**
   * Moves all replicas off these servers. Without a replacement a stream continues with fewer
   * replicas, but its last one stays.
   */
  #evacuate(isLeft: (peer: PeerId) => boolean): void {
    const { state } = this.#deps.meta;
    // Only evacuated servers are excluded. A server that leaves the cluster may rejoin and get
    // replicas again.
    const isEvacuated = (peer: PeerId): boolean =>
      isLeft(peer) && state?.servers.has(peer) === true && !state.leaving.has(peer);
    for (const known of this.#deps.streams().values()) {
      const peers = known.placed.replicas.map(peerOf);
      const staying = peers.filter((peer) => !isLeft(peer));
      if (staying.length < peers.length) {
        const excluded = [...known.placed.avoided, ...peers.filter(isEvacuated)];
        this.#deps.placement.relocate(known, { staying, excluded, min: staying.length });
      }
    }
  }

  #tick(): void {
    const { state, group, isLeading } = this.#deps.meta;
    const isIdle = this.#ticks % idleTicks !== 0 && state?.leaving.size === 0;
    this.#ticks++;
    if (!isLeading || state === null || group === null || isIdle) {
      return;
    }
    this.#evacuate((peer) => state.leaving.has(peer) || !state.servers.has(peer));
    this.#confirmRemovals();
    for (const peer of state.leaving) {
      this.#completeRemoval(group, peer);
    }
    if (this.#deps.delaysRequests?.() !== true) {
      this.#restoreMissingReplicas();
    }
  }

  /**
   * A running server is removed once it has no replica and no vote. A server that is down is
   * removed at once, as nothing can be copied from it.
   */
  #completeRemoval(group: ReplicaGroup, peer: PeerId): void {
    const { meta, streams } = this.#deps;
    const isThere = (replica: ReplicaId): boolean => peerOf(replica) === peer;
    const isNeeded =
      hasVote(group, peer) ||
      [...streams().values()].some(({ placed }) =>
        [...placed.replicas, ...placed.leaving].some(isThere),
      );
    const isSilent = this.#isDown(peer);
    if (isSilent || !isNeeded) {
      meta.propose({ kind: "serverLeft", peer });
    }
    if (!isSilent && !isNeeded) {
      meta.dismiss(peer);
    }
  }

  #restoreMissingReplicas(): void {
    const { placement, streams } = this.#deps;
    const isLacking = ({ placed, config }: DecodedStream): boolean =>
      placed.origin === null && placed.replicas.length < config.replicas;
    for (const known of [...streams().values()].filter(isLacking).slice(0, maxRepairsPerPass)) {
      placement.replenish(known);
    }
  }

  // --- lookups

  #find(account: string, stream: string): DecodedStream | null {
    return this.#deps.streams().get(`${account} ${stream}`) ?? null;
  }

  #serverOf(replica: ReplicaId): MetaServer | undefined {
    return this.#deps.meta.state?.servers.get(peerOf(replica));
  }

  #hasName(peer: PeerId, name: string): boolean {
    const server = this.#deps.meta.state?.servers.get(peer);
    return server !== undefined && [server.name, this.#deps.hashOf(server.name)].includes(name);
  }

  #serverNamed({ server: name, cluster }: StreamMove): MetaServer | undefined {
    const servers = [...(this.#deps.meta.state?.servers.values() ?? [])];
    return servers.find((one) => one.name === name && ["", one.cluster].includes(cluster));
  }

  /**
   * A server that lost its disk has several identities for a while. If any are down, all of those
   * are meant.
   */
  #members({ name, peer }: NamedServer): readonly PeerId[] {
    const { meta, replicator, hashOf } = this.#deps;
    const servers = [...(meta.state?.servers.values() ?? [])];
    const meant = servers.filter((server) =>
      peer === "" ? server.name === name : hashOf(server.name) === peer,
    );
    const down = meant.filter((server) => replicator.silenceOf(server.peer).isSilent);
    return (down.length > 0 ? down : meant.slice(0, 1)).map((server) => server.peer);
  }
}

const noReplacement: ApiError = apiErrors.clusterNoPeers("no replacement peer connected");
const noStreamQuorum: ApiError = apiErrors.raftGeneral(
  "the stream has no quorum: restart its offline servers, or remove them with 'nats server cluster peer-remove'",
);
const onlyServerOffline: ApiError = apiErrors.raftGeneral(
  "the stream's only server is offline: restart it, or delete the stream",
);
