// Reports the cluster as this server sees it, for API replies and monitoring: each group's leader
// and the lag of its replicas. Only a leader knows the lag; a follower knows only which peers are
// reachable.

import type { Gradual } from "../../base/gradual.ts";
import { nanosPerMilli } from "../../base/time-units.ts";
import { omitEmpty } from "../../formats/go-json.ts";
import { goDuration, goTime, zeroTime } from "../../formats/go-time.ts";
import type { ReplicaGroup } from "../../replication/replica-group.ts";
import { type PeerId, peerOf, type ReplicaId } from "../../replication/replica-id.ts";
import { raftTickMillis } from "../../replication/ticker.ts";
import type {
  AssignedStream,
  ClusterIdentity,
  ClusterMember,
  ClusterStatus,
  LostQuorum,
  ReplicationProgress,
  SharedHost,
} from "../api/cluster-status.ts";
import type { AsideSize } from "../meta-group/aside-usage.ts";
import { accessMismatch, bucketAccessOf } from "../meta-group/bucket-access.ts";
import { metaProblem, type UnreadyStream, unreadyStreams } from "../meta-group/cluster-health.ts";
import type { RivalGroup } from "../meta-group/dissolution.ts";
import type { AsideData } from "../meta-group/diverged-data.ts";
import type { PlacedStream } from "../meta-group/meta-state.ts";
import { isExcluded } from "../meta-group/placement.ts";
import type { AwaitedServer, WantedStreams } from "../meta-group/stream-survey.ts";
import { decodeStreamDescription, placementJson } from "../stream/config/stream-config-json.ts";
import type { ControlDeps } from "./cluster-deps.ts";
import { type DecodedStream, descriptionOf } from "./cluster-streams.ts";
import { sharedHosts } from "./shared-hosts.ts";
import type { StreamPlacement } from "./stream-placement.ts";

/** The name by which NATS tools know the meta group. */
const metaName = "_meta_";
/** The cache of the hashes of server names is emptied at this size. */
const maxCachedHashes = 1024;
/** A new stream has this long to form its group before it fails /healthz. */
const maxFormingMillis = 5000;

export class ClusterView implements ClusterStatus {
  readonly #deps: ControlDeps;
  /** By server name. Every info names its replicas by these SHA-256 hashes. */
  readonly #hashes: Map<string, string> = new Map();
  readonly #placement: StreamPlacement;
  readonly #startNanos: bigint;

  constructor(deps: ControlDeps, placement: StreamPlacement) {
    this.#placement = placement;
    this.#deps = deps;
    this.#startNanos = deps.clock.wallNanos();
  }

  get identity(): ClusterIdentity {
    const { meta, replicator } = this.#deps;
    return {
      peer: replicator.peer,
      group: meta.lastingGroup,
      presentGroup: meta.presentGroup,
      isGroupEmpty: meta.state?.isEmpty === true,
      dissolvedGroups: meta.dissolution.groups,
    };
  }

  meetRival(rival: RivalGroup): void {
    this.#deps.meta.dissolution.meet(rival);
  }

  meetHub(hub: RivalGroup): void {
    this.#deps.meta.dissolution.meetHub(hub);
  }

  surveyStreams(wanted: WantedStreams, names: readonly string[]): readonly AwaitedServer[] {
    return this.#deps.meta.survey.poll(wanted, names, this.#deps.linked());
  }

  get isStranded(): boolean {
    const { group, presentGroup, dissolution } = this.#deps.meta;
    return presentGroup === "" && group?.leader === "" && dissolution.groups.length > 0;
  }

  get isLeading(): boolean {
    return this.#deps.meta.isLeading;
  }

  get metaVoterCount(): number {
    return this.#deps.meta.group?.members.voters.length ?? 0;
  }

  get isJoined(): boolean {
    const { isCurrent, group } = this.#deps.meta;
    return isCurrent && group !== null && group.leader !== "";
  }

  registeredName(peer: string): string | undefined {
    return this.#deps.meta.nameOf(peer as PeerId);
  }

  isLinked(peer: string): boolean {
    return this.#deps.linked().some((one) => one === peer);
  }

  lostQuorum(group: ReplicaGroup | null = this.#deps.meta.group): LostQuorum | null {
    if (group?.leader !== "") {
      return null;
    }
    const { state } = this.#deps.meta;
    // A new replica has not learned the members, so it assumes those from before the change that
    // added it.
    const origin = state?.streams.get(group.name)?.origin;
    const voters =
      group.members.voters.length > 0 ? group.members.voters : (origin?.replicas ?? []);
    const isWiped = (id: ReplicaId): boolean => group.log.deadMembers.includes(id);
    // The remaining voters continue without those of removed servers, unless none remains.
    const areAllLost = voters.every((id) => isWiped(id) || state?.left.has(peerOf(id)));
    const wiped = voters
      .filter((id) => areAllLost || isWiped(id))
      .map((id) => this.registeredName(peerOf(id)) ?? this.nameOf(id));
    return wiped.length * 2 > voters.length ? { wiped: wiped.sort(), voters: voters.length } : null;
  }

  get groupCount(): number {
    return this.#deps.replicator.names.length;
  }

  // --- streams

  hasStream(account: string, stream: string, clusters: readonly string[]): boolean | null {
    const { isCurrent, state } = this.#deps.meta;
    const isThere = (id: ReplicaId): boolean => {
      const server = state?.servers.get(peerOf(id));
      return server === undefined || clusters.includes(server.cluster);
    };
    return isCurrent ? this.#find(account, stream)?.placed.replicas.some(isThere) === true : null;
  }

  isPlacedBeyond(account: string, stream: string, clusters: readonly string[]): boolean {
    const isBeyond = (id: ReplicaId): boolean => {
      const server = this.#deps.meta.state?.servers.get(peerOf(id));
      return server !== undefined && !clusters.includes(server.cluster);
    };
    return this.#find(account, stream)?.placed.replicas.some(isBeyond) === true;
  }

  clusterInfo(account: string, stream: string): object | undefined {
    const { clusterName, serverName, isLocalUnreplicated } = this.#deps;
    const known = this.#find(account, stream);
    const group = this.#groupOf(known);
    if (group === undefined || known === undefined) {
      const isHere = isLocalUnreplicated(account, stream);
      return isHere ? { name: clusterName(), leader: serverName } : undefined;
    }
    return {
      name: clusterName(),
      raft_group: group.name,
      leader: this.#leaderOf(group),
      leader_since: sinceOf(group),
      system_account: true,
      traffic_account: this.#deps.systemAccount,
      replicas: omitEmpty(this.#othersOf(group)),
      desired: this.#desired(group, known.placed),
    };
  }

  consumerClusterInfo(account: string, stream: string, replicas: number): object | undefined {
    const group = this.#groupOf(this.#find(account, stream));
    return replicas > 1 || group === undefined
      ? this.clusterInfo(account, stream)
      : { name: this.#deps.clusterName(), leader: this.#leaderOf(group) };
  }

  groupOf(account: string, stream: string): string | undefined {
    return this.#find(account, stream)?.placed.stream.group;
  }

  leads(account: string, stream: string): boolean {
    const group = this.#groupOf(this.#find(account, stream));
    return group?.isLeading ?? this.#deps.isLocalUnreplicated(account, stream);
  }

  *assignedStreams(): Iterable<AssignedStream> {
    for (const known of this.#deps.streams().values()) {
      yield this.#assigned(known);
    }
  }

  sharedHosts(): Iterable<SharedHost | null> {
    return sharedHosts(this.#deps, this.#placement);
  }

  assignedStream(account: string, stream: string): AssignedStream | undefined {
    const known = this.#find(account, stream);
    return known && this.#assigned(known);
  }

  #assigned({ placed: { stream, replicas }, config }: DecodedStream): AssignedStream {
    const { account, name } = stream;
    return { account, name, config, servers: () => replicas.map((id) => this.nameOf(id)) };
  }

  progressOf(account: string, stream: string): ReplicationProgress | undefined {
    const group = this.#groupOf(this.#find(account, stream));
    return (
      group && {
        hasLeader: group.leader !== "",
        lostQuorum: this.lostQuorum(group),
        followers: (group.isLeading ? group.peers : []).map((id) => ({
          name: this.nameOf(id),
          isSilent: this.#deps.replicator.silenceOf(peerOf(id)).isSilent,
          lag: group.followers?.lagOf(id) ?? 0,
          lateMillis: (group.followers?.lateTicksOf(id) ?? 0) * raftTickMillis,
          stalledMillis: group.stalledMillisOf(id),
        })),
      }
    );
  }

  #find(account: string, stream: string): DecodedStream | undefined {
    return this.#deps.streams().get(`${account} ${stream}`);
  }

  #groupOf(known: DecodedStream | undefined): ReplicaGroup | undefined {
    return known && this.#deps.replicator.group(known.placed.stream.group);
  }

  /** The desired placement while a move or scaling is in progress; otherwise undefined. */
  #desired(group: ReplicaGroup, { replicas, origin }: PlacedStream): object | undefined {
    if (origin === null) {
      return undefined;
    }
    const before = decodeStreamDescription(origin.description);
    const placement = before.ok ? before.value.config.placement : null;
    const [first] = replicas;
    return {
      created: goTime(BigInt(origin.changedMillis) * BigInt(nanosPerMilli)),
      name: first === undefined ? undefined : this.clusterOf(first),
      replicas: replicas.map((id) => ({ name: this.nameOf(id), peer: this.peerHashOf(id) })),
      origin: {
        replicas: origin.replicas.length,
        placement: placement === null ? undefined : placementJson(placement),
      },
      status: group.isLeading ? this.#waitingFor(group, replicas) : undefined,
    };
  }

  /** Why the desired placement has not been reached yet, in the wording that tools expect. */
  #waitingFor({ members }: ReplicaGroup, wanted: readonly ReplicaId[]): object {
    const missing = wanted.filter((id) => !members.voters.includes(id));
    if (missing.some((id) => this.#deps.replicator.silenceOf(peerOf(id)).isSilent)) {
      return { description: "waiting for quorum to add peer", type: "quorum" };
    }
    return missing.length > 0
      ? { description: "waiting for desired peers to catch up", type: "catchup" }
      : { description: "waiting for membership change to commit", type: "membership" };
  }

  // --- groups

  meta(): object {
    const { meta, clusterName, waiting } = this.#deps;
    const { group } = meta;
    const { requests, infos } = waiting();
    const voters = group?.members.voters ?? [];
    return {
      name: clusterName(),
      leader: group === null ? undefined : this.#leaderOf(group),
      peer: group === null || group.leader === "" ? undefined : this.peerHashOf(group.leader),
      replicas: group === null ? undefined : omitEmpty(this.#othersOf(group)),
      cluster_size: voters.length,
      quorum_needed: group?.quorum ?? 1,
      rescue: omitEmpty((group?.log.loweredQuorum ?? 0) > 0),
      pending: requests + infos,
      pending_requests: requests,
      pending_infos: infos,
      snapshot: {
        pending_entries: group === null ? 0 : entriesIn(group),
        pending_size: group?.log.bytes ?? 0,
        last_time: meta.saved === null ? zeroTime : goTime(meta.saved.atNanos),
        last_duration: omitEmpty(Math.round((meta.saved?.tookMillis ?? 0) * nanosPerMilli)),
      },
    };
  }

  groups(account: string): Readonly<Record<string, object>> {
    const { replicator, meta, systemAccount } = this.#deps;
    const shown = replicator.names.flatMap((name) => {
      const group = replicator.group(name);
      const isMeta = meta.group?.name === name;
      const owner = isMeta ? systemAccount : meta.state?.streams.get(name)?.stream.account;
      const isListed = group !== undefined && owner === account;
      return isListed ? [[isMeta ? metaName : name, this.#body(group)] as const] : [];
    });
    return Object.fromEntries(shown);
  }

  #body(group: ReplicaGroup): object {
    const { log, members, leader, error } = group;
    const lastState = group.isLeading ? "LEADER" : "FOLLOWER";
    const state = leader === "" ? "CANDIDATE" : lastState;
    const vote = group.vote === "" ? undefined : this.peerHashOf(group.vote);
    return {
      id: this.peerHashOf(group.id),
      state: error === null ? state : "CLOSED",
      size: members.voters.length,
      quorum_needed: group.quorum,
      observer: omitEmpty(!members.voters.includes(group.id)),
      overrun: omitEmpty(group.refusal === "full"),
      committed: group.committed,
      applied: group.applied,
      catching_up: omitEmpty(!group.isUpToDate),
      leader: leader === "" ? undefined : this.peerHashOf(leader),
      leader_since: sinceOf(group),
      ever_had_leader: group.term > 0,
      term: group.term,
      voted_for: vote,
      pterm: log.lastTerm,
      pindex: log.lastIndex,
      system_account: true,
      traffic_account: this.#deps.systemAccount,
      ipq_proposal_len: 0,
      ipq_entry_len: 0,
      ipq_resp_len: 0,
      ipq_apply_len: 0,
      wal: {
        messages: entriesIn(group),
        bytes: log.bytes,
        first_seq: log.snapshotPoint.index + 1,
        first_ts: zeroTime,
        last_seq: log.lastIndex,
        last_ts: zeroTime,
        consumer_count: 0,
      },
      wal_error: error ?? undefined,
      peers: Object.fromEntries(
        group.peers.map((id) => [this.peerHashOf(id), this.#peer(group, id)]),
      ),
    };
  }

  #peer(group: ReplicaGroup, id: ReplicaId): object {
    const { millis } = this.#deps.replicator.silenceOf(peerOf(id));
    return {
      name: this.nameOf(id),
      known: group.members.voters.includes(id),
      last_replicated_index: omitEmpty(group.matchOf(id)),
      last_seen: goDuration(Math.round(millis * nanosPerMilli)),
    };
  }

  #leaderOf({ leader }: ReplicaGroup): string | undefined {
    return leader === "" ? undefined : this.nameOf(leader);
  }

  /** The members other than this server. Without a leader, this server is listed too. */
  #othersOf(group: ReplicaGroup): readonly object[] {
    return group.leader === "" ? this.membersOf(group) : this.#listed(group, group.peers);
  }

  /** All members, including this server. */
  membersOf(group: ReplicaGroup): readonly object[] {
    return this.#listed(group, [group.id, ...group.peers]);
  }

  /** Sorted by name, so that tools can compare and print the list. */
  #listed(group: ReplicaGroup, ids: readonly ReplicaId[]): readonly object[] {
    return ids
      .map((id) => this.#memberOf(group, id))
      .sort((one, other) => Number(one.name > other.name) - Number(one.name < other.name));
  }

  #memberOf(group: ReplicaGroup, id: ReplicaId): { name: string; [field: string]: unknown } {
    const { millis, isSilent } = this.#deps.replicator.silenceOf(peerOf(id));
    const isHere = id === group.id;
    // Operators stop a server once the others are current, so a replica that cannot replace it yet
    // is not reported as current.
    const isPending = group.isJoining(id) && !this.#isObserver(group, id);
    const lag = isHere ? 0 : (group.followers?.lagOf(id) ?? 0);
    // The heartbeats of its server say nothing about a replica that takes no data.
    const stalledMillis = group.stalledMillisOf(id);
    return {
      name: this.nameOf(id),
      current: isHere || (group.isCurrent(id) && !isSilent && !isPending && stalledMillis === 0),
      offline: omitEmpty(isSilent && !isHere),
      // At least 1 ms, because 0 would mean that the peer was never seen.
      active: isHere ? 0 : Math.round(Math.max(millis, stalledMillis, 1) * nanosPerMilli),
      lag: omitEmpty(lag),
      peer: this.peerHashOf(id),
      pending: omitEmpty(isPending),
    };
  }

  /**
   * Whether this meta group member is a leaf node: no server of its cluster is a voter, so it is
   * not waiting to become one.
   */
  #isObserver(group: ReplicaGroup, id: ReplicaId): boolean {
    const { meta } = this.#deps;
    const cluster = this.clusterOf(id);
    return (
      group === meta.group && !group.members.voters.some((one) => this.clusterOf(one) === cluster)
    );
  }

  nameOf(id: ReplicaId): string {
    const { meta } = this.#deps;
    const name = meta.state?.servers.get(peerOf(id))?.name;
    return name ?? `Server name unknown at this time (peerID: ${id.slice(0, id.indexOf("-"))})`;
  }

  clusterOf(id: ReplicaId): string {
    const { meta, clusterName } = this.#deps;
    return meta.state?.servers.get(peerOf(id))?.cluster ?? clusterName();
  }

  peerHashOf(id: ReplicaId): string {
    if (this.#hashes.size >= maxCachedHashes) {
      this.#hashes.clear();
    }
    return this.#hashes.getOrInsertComputed(this.nameOf(id), this.#deps.hashOf);
  }

  serversWithAnother(setting: "bucket" | "key"): readonly string[] {
    const { meta, replicator } = this.#deps;
    const servers = [...(meta.state?.servers.values() ?? [])];
    const own = bucketAccessOf(meta.state?.servers.get(replicator.peer));
    const others = servers.filter(
      (one) => !isExcluded(one) && accessMismatch(own, bucketAccessOf(one)) === setting,
    );
    return [...new Set(others.map(({ name }) => name))].sort();
  }

  // --- health

  members(): readonly ClusterMember[] {
    const { meta, replicator } = this.#deps;
    return Array.from(meta.state?.servers.values() ?? [], ({ peer, name, cluster }) => {
      const { millis, isSilent } = replicator.silenceOf(peer);
      return {
        name,
        cluster,
        silentMillis: isSilent ? millis : null,
        fitness: replicator.fitness.of(peer),
        clockOffsetMillis: replicator.fitness.clocks.offsetOf(peer),
      };
    });
  }

  asideSize(): AsideSize {
    return this.#deps.meta.divergedData.usage;
  }

  divergedData(): readonly AsideData[] {
    return this.#deps.meta.divergedData.list();
  }

  problem(): string | null {
    const problem = metaProblem(this.#deps);
    const emptyStores = this.#emptyStores;
    return problem === null || emptyStores === null ? problem : `${problem}: ${emptyStores}`;
  }

  /**
   * Names the servers whose empty stores may be why there is no meta leader; null if there are
   * none.
   */
  get #emptyStores(): string | null {
    const { meta, serverName } = this.#deps;
    const isJoining = meta.group?.leader === "" && meta.group.members.voters.length === 0;
    const names = isJoining ? [serverName] : this.lostQuorum()?.wiped;
    return names === undefined ? null : `${names.join(", ")} started with an empty store`;
  }

  lagging(): Gradual<readonly UnreadyStream[]> {
    return unreadyStreams(this.#deps, (placed) => this.#isNew(placed));
  }

  /**
   * A stream from before this server's start is not new, because its replica may have messages to
   * catch up on. The creation time is the meta leader's, whose clock may be ahead.
   */
  #isNew({ stream, placement }: PlacedStream): boolean {
    const createdNanos = descriptionOf(stream)?.createdNanos ?? 0n;
    const ageMillis = Number(this.#deps.clock.wallNanos() - createdNanos) / nanosPerMilli;
    return (
      placement === 0 && createdNanos >= this.#startNanos && Math.abs(ageMillis) < maxFormingMillis
    );
  }
}

function sinceOf({ isLeading, leaderSinceNanos }: ReplicaGroup): string | undefined {
  return isLeading && leaderSinceNanos !== null ? goTime(leaderSinceNanos) : undefined;
}

function entriesIn({ log }: ReplicaGroup): number {
  return log.lastIndex - log.snapshotPoint.index;
}
