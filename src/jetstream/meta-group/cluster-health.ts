// Decides when /healthz may report a clustered server as healthy. The rule is that the next server
// can then be taken down safely: this server is a caught-up voter of the meta group and of each of
// its stream groups, and no former identity of it is still counted.

import { forEachInBatches, type Gradual } from "../../base/gradual.ts";
import type { ReplicaGroup } from "../../replication/replica-group.ts";
import { type PeerId, peerOf, type ReplicaId } from "../../replication/replica-id.ts";
import type { Replicator } from "../../replication/replicator.ts";
import type { MetaGroup } from "./meta-group.ts";
import type { PlacedStream } from "./meta-state.ts";

const scanBatchSize = 100;
/** The reasons that a new group passes through until its first leader has reached this replica. */
const forming = {
  missing: "group node missing",
  leaderless: "group node unhealthy",
  behind: "stream catching up",
};

export interface ClusterHealthDeps {
  readonly meta: MetaGroup;
  readonly replicator: Replicator;
  readonly serverName: string;
  readonly account: (name: string) => { readonly isEnabled: boolean } | null;
  /** Whether this server serves the stream as its only replica, without a log. */
  readonly isLocalUnreplicated: (account: string, stream: string) => boolean;
}

export interface UnreadyStream {
  readonly account: string;
  readonly stream: string;
  readonly reason: string;
  /** The stream has just been created, and its group is still forming. */
  readonly isForming: boolean;
}

/** Returns null if the meta layer is ready. */
export function metaProblem(deps: ClusterHealthDeps): string | null {
  const { meta, replicator } = deps;
  const { group, state } = meta;
  if (group?.error) {
    return `JetStream meta layer write error: ${group.error}`;
  }
  if (replicator.fitness.diskOf(replicator.peer) === "stalled") {
    return "JetStream storage is stalled: the disk does not complete its syncs";
  }
  if (group === null || group.leader === "") {
    return "JetStream has not established contact with a meta leader";
  }
  if (!meta.isCurrent || !group.hasCaughtUp || state?.servers.has(replicator.peer) !== true) {
    return "JetStream is not current with the meta leader";
  }
  const needsVote = !meta.isObserver && !state.leaving.has(replicator.peer);
  if (needsVote && !isSettledVoter(group, ownPeers(deps))) {
    return "JetStream is not current with the meta leader: this server is still becoming a voter of the meta group";
  }
  return null;
}

/**
 * The streams with a replica on this server that could not yet tolerate the loss of another
 * replica.
 */
export function* unreadyStreams(
  deps: ClusterHealthDeps,
  isNew: (placed: PlacedStream) => boolean,
): Gradual<readonly UnreadyStream[]> {
  const own = ownPeers(deps);
  const found: UnreadyStream[] = [];
  yield* forEachInBatches(deps.meta.state?.streams.values() ?? [], scanBatchSize, (placed) => {
    const reason = streamProblem(deps, placed, own);
    if (reason !== null) {
      const { account, name: stream } = placed.stream;
      const isForming = Object.values(forming).includes(reason) && isNew(placed);
      found.push({ account, stream, reason, isForming });
    }
  });
  return found;
}

function streamProblem(
  { replicator, account, isLocalUnreplicated }: ClusterHealthDeps,
  { stream, replicas }: PlacedStream,
  own: readonly PeerId[],
): string | null {
  const assigned = replicas.find((id) => own.includes(peerOf(id)));
  if (assigned === undefined || isLocalUnreplicated(stream.account, stream.name)) {
    return null;
  }
  const group = replicator.group(stream.group);
  if (group?.id !== assigned) {
    const isDisabled = account(stream.account)?.isEnabled === false;
    return isDisabled ? "JetStream not enabled for account" : forming.missing;
  }
  if (group.error !== null) {
    return `node write error: ${group.error}`;
  }
  if (group.leader === "") {
    return forming.leaderless;
  }
  if (group.space.shortage !== null) {
    return `stream catching up: the replica ${group.space.shortage}`;
  }
  return group.hasCaughtUp && group.isUpToDate && isSettledVoter(group, own)
    ? null
    : forming.behind;
}

/**
 * This server's peer ID and its former ones. A former identity need not have timed out yet; being
 * inactive is enough.
 */
function ownPeers({ meta, replicator, serverName }: ClusterHealthDeps): readonly PeerId[] {
  const ownName = meta.state?.servers.get(replicator.peer)?.name ?? serverName;
  const former = [...(meta.state?.servers.values() ?? [])]
    .filter(({ name, peer }) => name === ownName && !replicator.isActive(peer))
    .map(({ peer }) => peer);
  return [replicator.peer, ...former];
}

/**
 * Whether this replica is the server's only voter, both in the committed membership and in the
 * latest one.
 */
function isSettledVoter({ id, log, committed }: ReplicaGroup, own: readonly PeerId[]): boolean {
  const isFormer = (other: ReplicaId): boolean => other !== id && own.includes(peerOf(other));
  return [log.membersAt(committed), log.members].every(
    ({ voters, leaving }) =>
      voters.includes(id) &&
      (leaving.length === 0 || leaving.includes(id)) &&
      !voters.some(isFormer),
  );
}
