// Decides which server should execute a request, from what this server knows now: the stream's
// leader for requests about one stream, and the meta leader for all others. The knowledge may be
// stale; the chosen server checks again and may decline.

import { haltReason } from "../../base/input-guard.ts";
import type { ReplicaGroup } from "../../replication/replica-group.ts";
import { type PeerId, peerOf, type ReplicaId } from "../../replication/replica-id.ts";
import { fixedPeerOf, type RoutedRequest } from "../api/request-dispatch.ts";
import { apiGiveUpTicks, slowElectionTicks } from "../failover/timing.ts";
import type { PlacedStream } from "../meta-group/meta-state.ts";
import type { ControlDeps } from "./cluster-deps.ts";

export type Destination =
  /** `epoch` identifies the leadership under which the request runs. */
  | { readonly kind: "here"; readonly epoch: string }
  /**
   * The likeliest server is first. `isProbe`: there is no reason to believe that any of them leads.
   */
  | { readonly kind: "peers"; readonly peers: readonly PeerId[]; readonly isProbe: boolean }
  | { readonly kind: "wait" | "unavailable" | "offline" };

export interface RequestRoutingDeps extends ControlDeps {
  /**
   * Whether the stream's replica here is being opened, promoted or demoted, or is starting its
   * consumers.
   */
  readonly isInTransition: (account: string, stream: string) => boolean;
}

export class RequestRouting {
  readonly #deps: RequestRoutingDeps;
  /** The server that replied last, for streams that have no replica here. */
  readonly #leaders: WeakMap<PlacedStream, PeerId> = new WeakMap();

  constructor(deps: RequestRoutingDeps) {
    this.#deps = deps;
  }

  /**
   * A leader that was frozen may have a successor. The outcome of a change that it began now would
   * be unknown.
   */
  mustCatchUp(request: RoutedRequest): boolean {
    return !request.isReadOnly && this.#deps.replicator.process.hasJustResumed;
  }

  /** `isLate`: the request has waited for a leader as long as it can. */
  destinationOf(request: RoutedRequest, isLate: boolean): Destination {
    const { meta, replicator } = this.#deps;
    const { operation } = request;
    const fixed = fixedPeerOf(operation);
    if (fixed !== undefined) {
      return fixed === replicator.peer
        ? { kind: "here", epoch: "" }
        : { kind: "peers", peers: [fixed], isProbe: true };
    }
    if (operation.kind === "confirm" && (meta.group?.applied ?? 0) < operation.index) {
      return { kind: "wait" };
    }
    return this.locate(request, isLate);
  }

  /** Like `destinationOf`, for any API request with this scope and stream. */
  locate(
    { scope, account, stream }: Pick<RoutedRequest, "scope" | "account" | "stream">,
    isLate: boolean,
  ): Destination {
    const { meta, isLocalUnreplicated, linked } = this.#deps;
    const isOfStream = scope === "stream" || scope === "show";
    if (this.#deps.delaysRequests?.() === true) {
      return { kind: isLate ? "unavailable" : "wait" };
    }
    const placed = isOfStream ? meta.state?.find(account, stream) : undefined;
    // The name may belong to a new stream by now, which the meta leader can locate.
    if (placed !== undefined && meta.isDeletionPending(placed.stream.group)) {
      return this.#leaderOf(meta.group, isLate);
    }
    // A server that has not joined its cluster yet still serves the streams that it had when it was
    // standalone.
    if ((isOfStream || meta.group === null) && isLocalUnreplicated(account, stream)) {
      return { kind: "here", epoch: "" };
    }
    if (placed !== undefined) {
      const found = this.#forStream(placed, scope === "show", isLate);
      // The group still has this server as its leader while the stream is closed for a demotion.
      const isClosed = found.kind === "here" && this.#deps.isInTransition(account, stream);
      return isClosed ? { kind: isLate ? "unavailable" : "wait" } : found;
    }
    const destination = this.#leaderOf(meta.group, isLate);
    if (destination.kind !== "wait" || this.#followsMeta) {
      return destination;
    }
    // This server is still joining, or its journal has failed. Others may know the leader, or have
    // the stream from before the cluster was formed.
    return {
      kind: "peers",
      peers: linked().filter((peer) => this.isReachable(peer)),
      isProbe: true,
    };
  }

  /**
   * The other replicas' servers, if the stream has no leader although its local replica works and a
   * quorum of its servers is up. Those replicas may be halted, and only they know the reason.
   */
  suspectsOf({ account, stream }: RoutedRequest): readonly PeerId[] {
    const { meta, replicator } = this.#deps;
    const placed = meta.state?.find(account, stream);
    const group = placed && replicator.group(placed.stream.group);
    return group?.error === null &&
      group.leaderlessTicks > slowElectionTicks &&
      this.#hasQuorum(group)
      ? group.peers.map(peerOf).filter((peer) => this.isReachable(peer))
      : [];
  }

  servedBy({ scope, account, stream }: RoutedRequest, peer: PeerId): void {
    const placed = this.#deps.meta.state?.find(account, stream);
    if (placed !== undefined && (scope === "stream" || scope === "show")) {
      this.#leaders.set(placed, peer);
    }
  }

  isReachable(peer: PeerId): boolean {
    const { replicator, linked } = this.#deps;
    return linked().includes(peer) && !replicator.silenceOf(peer).isSilent;
  }

  /** Whether an election grace may be the reason why the stream has no leader yet. */
  mayHaveGrace({ account, stream }: RoutedRequest): boolean {
    const placed = this.#deps.meta.state?.find(account, stream);
    const group = placed && this.#deps.replicator.group(placed.stream.group);
    const isStuck = group && (group.error !== null || group.leaderlessTicks > apiGiveUpTicks);
    return !isStuck && placed?.replicas.some((id) => !this.#isAlive(id)) === true;
  }

  /** Whether every server with a replica of the stream is down. */
  isOffline({ replicas, leaving }: PlacedStream): boolean {
    const isAlive = (id: ReplicaId): boolean => this.#isAlive(id);
    return !replicas.some(isAlive) && !leaving.some(isAlive);
  }

  get #followsMeta(): boolean {
    const { meta } = this.#deps;
    return meta.isCurrent && !meta.group?.error;
  }

  #forStream(placed: PlacedStream, isStreamInfo: boolean, isLate: boolean): Destination {
    const { meta, replicator } = this.#deps;
    if (this.isOffline(placed)) {
      // Only the meta leader can tell a stream that is down from a server that is cut off.
      const destination = this.#leaderOf(meta.group, isLate);
      return destination.kind === "here" ? { kind: "offline" } : destination;
    }
    const group = replicator.group(placed.stream.group);
    const destination = group === undefined ? null : this.#leaderOf(group, isLate);
    // A halted replica is offline, so it rejects the request with the reason.
    if (destination?.kind === "unavailable" && (isStreamInfo || group?.error === haltReason)) {
      return { kind: "here", epoch: "" };
    }
    // A replica that is halted, or has not been added to the group yet, does not learn who leads.
    const isInformed = group?.error === null && group.members.voters.includes(group.id);
    if (destination !== null && (destination.kind !== "wait" || isInformed)) {
      return destination;
    }
    const last = this.#leaders.get(placed);
    const replicaServers = [...placed.replicas, ...placed.leaving].map(peerOf);
    const peers = replicaServers
      .filter((peer) => this.isReachable(peer))
      .sort((one, other) => Number(other === last) - Number(one === last));
    return peers.length === 0 ? { kind: "wait" } : { kind: "peers", peers, isProbe: false };
  }

  #leaderOf(group: ReplicaGroup | null, isLate: boolean): Destination {
    if (group?.isServed && group.leader === group.id) {
      // What is proposed during a leadership transfer may be lost, so the request waits for the
      // next leader.
      const isTransferring = group.refusal === "transferring";
      return isTransferring
        ? { kind: "wait" }
        : { kind: "here", epoch: `${group.name} ${group.term}` };
    }
    if (group?.isServed && this.isReachable(peerOf(group.leader))) {
      return { kind: "peers", peers: [peerOf(group.leader)], isProbe: false };
    }
    const isHopeless =
      group !== null && group.leaderlessTicks > apiGiveUpTicks && !this.#hasQuorum(group);
    return { kind: isHopeless || isLate ? "unavailable" : "wait" };
  }

  #hasQuorum({ members: { voters } }: ReplicaGroup): boolean {
    return voters.filter((id) => this.#isAlive(id)).length * 2 > voters.length;
  }

  #isAlive(id: ReplicaId): boolean {
    const { replicator } = this.#deps;
    return !replicator.silenceOf(peerOf(id)).isSilent;
  }
}
