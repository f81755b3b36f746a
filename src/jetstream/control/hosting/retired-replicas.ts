// Handles the replicas on a volume that returns after the cluster has replaced it, as when a server
// has started once without it. The meta group has given these replicas up without copying them, so
// they may contain messages that no other server has.

import type { ReplicaGroup } from "../../../replication/replica-group.ts";
import { peerOf, type ReplicaId } from "../../../replication/replica-id.ts";
import { filesOf, removeProgressFile } from "./replica-opening.ts";
import type {
  LocalReplicasDeps,
  Replica,
  ReplicaRegistry,
  Replicated,
} from "./replica-registry.ts";

/**
 * Whether an open replica is neither assigned nor due to be erased. As for an erasure, the meta
 * state must be durable.
 */
export function isUnlisted({ service }: LocalReplicasDeps, group: ReplicaGroup): boolean {
  const { meta, replicator } = service();
  const { state } = meta;
  const placed = state?.streams.get(group.name);
  const { id } = group;
  if (
    state === null ||
    placed?.replicas.includes(id) ||
    placed?.leaving.includes(id) ||
    state.erasing.has(id)
  ) {
    return false;
  }
  return (
    replicator.group(group.name) === group && meta.currency.isCurrentFor(group) && meta.settle()
  );
}

/**
 * Leaves the group, closes the stream and frees its directory. After a restart in between,
 * StoredReplicas finds the files.
 */
export async function closeUnlisted(
  registry: ReplicaRegistry,
  replica: Replica,
  { local }: Replicated,
  group: string,
): Promise<void> {
  const { service, markers, disposeOfFiles } = registry.deps;
  const { meta, replicator } = service();
  const { id } = replica;
  replica.state = { kind: "erasing" };
  registry.endHold(id);
  const left = new Promise<void>((done) => replicator.remove(group, done));
  replicator.purgeRemoved();
  await replica.account.host.close(local, "leadership");
  await left;
  if (registry.isStopped) {
    return;
  }
  const { replicas = [], leaving = [] } = meta.state?.streams.get(group) ?? {};
  const isElsewhere = (other: ReplicaId): boolean =>
    peerOf(other) !== replicator.peer && replicator.isActive(peerOf(other));
  // Apart from the one that stood in for this replica, no member may be missing.
  const isRedundant =
    leaving.length <= 1 && replicas.filter(isElsewhere).length * 2 > replicas.length;
  disposeOfFiles({ location: markers.locationOf(id) ?? filesOf(id), id }, isRedundant, () => {
    removeProgressFile(registry, id);
    registry.settle(replica, null);
  });
}

/**
 * Opening can take several turns, during which the meta state may catch up. The replica then never
 * gets its group.
 */
export function hasLostAssignment(
  { service }: LocalReplicasDeps,
  { id, location }: Replica,
): boolean {
  const { replicas = [], leaving = [] } =
    service().meta.state?.find(location.account, location.stream) ?? {};
  return ![...replicas, ...leaving].includes(id);
}

/** Frees the stream's name. StoredReplicas decides about the files. */
export async function closeUngrouped(
  registry: ReplicaRegistry,
  replica: Replica,
  { local }: Replicated,
): Promise<void> {
  replica.state = { kind: "erasing" };
  await replica.account.host.close(local, "leadership");
  registry.settle(replica, null);
}

/**
 * A stream is copied only through a Raft group, so the messages of a replica that has none were
 * never passed on.
 */
export function isOnlyCopy({ markers }: LocalReplicasDeps, id: ReplicaId): boolean {
  const location = markers.locationOf(id);
  return location !== null && markers.at(location)?.isShared === false;
}

/**
 * Gives the files a new replica id instead of erasing them. UnassignedStreams then serves them
 * again, or sets them aside.
 */
export function keepOnlyCopy(registry: ReplicaRegistry, id: ReplicaId, onDone: () => void): void {
  const { markers, service } = registry.deps;
  const replica = registry.get(id);
  const location = markers.locationOf(id);
  const next = service().replicator.newReplica();
  if (location === null) {
    onDone();
    return;
  }
  if (replica?.state.kind === "updating") {
    replica.onSettled = (): void => keepOnlyCopy(registry, id, onDone);
    return;
  }
  markers.write(location, { id: next, isShared: false }, (failure) => {
    if (failure !== null) {
      registry.logError(location, `its replica marker cannot be written: ${failure}`);
      return;
    }
    const open = registry.get(id);
    if (open !== null) {
      registry.rename(open, next);
    }
    onDone();
  });
}
