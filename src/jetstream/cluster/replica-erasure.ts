// Erases a local replica in any state: its stream, its files, its progress file and its marker.

import { failureOf } from "../../base/server-error.ts";
import type { ReplicaId } from "../../replication/replica-id.ts";
import type { OnDone } from "../store/stores.ts";
import { filesOf, replicasDirectory } from "./replica-opening.ts";
import type { ReplicaRegistry } from "./replica-registry.ts";

/** Waits for a transition in progress. Calls `onDone` when no data is left, and not at all if some cannot be removed. */
export function eraseReplica(registry: ReplicaRegistry, id: ReplicaId, onDone: () => void): void {
  const { storage, directory, accountDeps, markers } = registry.deps;
  registry.endHold(id, null);
  const replica = registry.get(id);
  const state = replica?.state;
  if (replica !== null && state?.kind !== "halted" && !("local" in replica.state)) {
    replica.onSettled = (): void => eraseReplica(registry, id, onDone);
    return;
  }
  const isUnreplicated =
    replica !== null && "local" in replica.state && !("replicated" in replica.state);
  const files = isUnreplicated ? replica.place : (markers.placeOf(id) ?? filesOf(id));
  const onRemoved: OnDone = (kept) => {
    const path = `${directory}/${replicasDirectory}/${id}`;
    const reason =
      kept ?? failureOf(() => storage.disk.exists(path) && storage.disk.remove(path))?.message;
    if (reason === undefined) {
      markers.gone(files);
      onDone();
    } else {
      storage.log.error(`JetStream: files of a replica cannot be removed: ${reason}`);
    }
    replica === null ? registry.deps.onChanged() : registry.settle(replica, null);
  };
  if (replica !== null) {
    replica.state = { kind: "erasing" };
  }
  if (replica !== null && state !== undefined && "local" in state) {
    replica.account.host.erase(state.local, onRemoved, files);
  } else {
    accountDeps.stores.removeStream(files, onRemoved);
  }
}
