// Reconciles the stream directories found at startup with what the meta group knows. It restores
// damaged replica markers and stored configurations, and disposes of replicas that no assignment
// refers to any more.

import { peerOf } from "../../replication/replica-id.ts";
import {
  type FoundStream,
  type ReplicaMarker,
  replicaFiles,
  type Stores,
  type StreamLocation,
} from "../store/stores.ts";
import { decodeStreamDescription } from "../stream/config/stream-config-json.ts";
import type { MetaGroup } from "./meta-group.ts";
import type { MetaGroupDeps } from "./meta-group-deps.ts";
import type { MetaState, PlacedStream } from "./meta-state.ts";

export interface StoredReplicasDeps
  extends Pick<MetaGroupDeps, "storage" | "directory" | "replicator"> {
  readonly stores: Stores;
  readonly meta: MetaGroup;
  readonly markers: MarkerRegistry;
  readonly isOpen: (replica: string) => boolean;
}

interface MarkerRegistry {
  at(location: StreamLocation): ReplicaMarker | null;
  /** The directory no longer exists, so the stream's name is free. */
  forget(location: StreamLocation): void;
}

/** A replica with a Raft log whose assignment has not been seen yet. */
interface Unconfirmed {
  readonly location: StreamLocation;
  readonly id: string;
  readonly createdNanos: bigint | null;
}

export class StoredReplicas {
  readonly #deps: StoredReplicasDeps;
  readonly #unconfirmed: Map<string, Unconfirmed> = new Map();

  constructor(deps: StoredReplicasDeps) {
    this.#deps = deps;
  }

  /**
   * Returns the same streams with their markers and stored configurations restored where possible.
   */
  repair(found: readonly FoundStream[]): readonly FoundStream[] {
    const elsewhere = new Set(found.filter(isStoredById).map(({ location }) => location.stream));
    let known: ReadonlyMap<string, readonly PlacedStream[]> | null = null;
    return found.map((stream) => {
      const { location } = stream;
      let { replica, description } = stream;
      if (
        !isStoredById(stream) &&
        (replica === null || replica.id === "" || description === null)
      ) {
        known ??= Map.groupBy(
          this.#deps.meta.history()?.streams ?? [],
          (one) => `${one.stream.account} ${one.stream.name}`,
        );
        const candidates = known.get(`${location.account} ${location.stream}`) ?? [];
        replica = this.#restoreMarker(location, replica, description, candidates, elsewhere);
        description ??= this.#restoreDescription(location, replica, candidates);
      }
      const id = isStoredById(stream) ? location.stream : replica?.isShared && replica.id;
      if (typeof id === "string") {
        this.#unconfirmed.set(`${location.account} ${location.stream}`, {
          location,
          id,
          createdNanos: createdOf(description),
        });
      }
      return {
        location,
        replica,
        description,
        get consumers() {
          return stream.consumers;
        },
      };
    });
  }

  #restoreMarker(
    location: StreamLocation,
    stored: ReplicaMarker | null,
    description: Uint8Array | null,
    candidates: readonly PlacedStream[],
    elsewhere: ReadonlySet<string>,
  ): ReplicaMarker | null {
    const { replicator, stores, storage } = this.#deps;
    const created = createdOf(description);
    // A directory without a marker may be from before this server joined the cluster, so only the
    // creation time can identify it.
    const placed = candidates.findLast(({ stream }) =>
      created === null ? stored !== null : createdOf(stream.description) === created,
    );
    const id = placed && replicasOf(placed).find((one) => peerOf(one) === replicator.peer);
    if (
      (stored !== null && stored.id !== "") ||
      placed === undefined ||
      id === undefined ||
      elsewhere.has(id)
    ) {
      return stored;
    }
    const isReplicated = placed.replicas.length > 1 && placed.origin === null;
    const marker = {
      id,
      isShared: isReplicated || replicator.replicaOf(placed.stream.group) === id,
    };
    storage.log.warn(
      `JetStream stream ${nameOf(location)}: its replica marker is restored from the meta group`,
    );
    stores.markReplica(location, marker, () => undefined);
    return marker;
  }

  /** A replica with a log gets its stored configuration when it is opened. */
  #restoreDescription(
    location: StreamLocation,
    marker: ReplicaMarker | null,
    candidates: readonly PlacedStream[],
  ): Uint8Array | null {
    const { stores, storage } = this.#deps;
    const placed = candidates.find((one) => replicasOf(one).some((id) => id === marker?.id));
    if (placed === undefined || marker?.isShared !== false) {
      return null;
    }
    const { description } = placed.stream;
    let hasFailed = false;
    stores.describeStream(location, description, (failure) => {
      hasFailed = failure !== null;
    });
    // Only an unusable key is reported at once.
    if (hasFailed) {
      return null;
    }
    storage.log.warn(
      `JetStream stream ${nameOf(location)}: its stored configuration is restored from the meta group`,
    );
    return description;
  }

  /**
   * Called periodically. Disposes of replicas that belong to a former identity of this server or
   * that could not be identified.
   */
  sweep(): void {
    const { group, state } = this.#deps.meta;
    if (this.#unconfirmed.size === 0 || state === null || group?.hasCaughtUp !== true) {
      return;
    }
    const assigned = new Set<string>([...state.streams.values()].flatMap(replicasOf));
    for (const [key, replica] of this.#unconfirmed) {
      // The replica may have been erased meanwhile, and its directory reused.
      const isGone = this.#deps.markers.at(replica.location)?.id !== replica.id;
      if (isGone || this.#isSettled(replica, state, assigned)) {
        this.#unconfirmed.delete(key);
      }
    }
  }

  /** Returns false if the decision has to wait. */
  #isSettled(replica: Unconfirmed, state: MetaState, assigned: ReadonlySet<string>): boolean {
    const { location, id, createdNanos } = replica;
    const { replicator } = this.#deps;
    if (
      id.startsWith(replicator.peer) &&
      (assigned.has(id) || state.erasingAt(replicator.peer).some((one) => one === id))
    ) {
      return true;
    }
    if (this.#deps.isOpen(id)) {
      // LocalReplicas closes it first.
      return false;
    }
    const candidates = isStoredById(replica)
      ? [...state.streams.values()]
      : [state.find(location.account, location.stream)];
    const same = candidates.find(
      (one) => one && createdOf(one.stream.description) === createdNanos,
    );
    if (
      same !== undefined &&
      (assigned.has(id) || same.leaving.length > 0 || same.origin !== null)
    ) {
      // These files may be the only copy until the stream's group has all its replicas again.
      return false;
    }
    this.dispose(replica, same !== undefined && same.replicas.length > 1);
    return true;
  }

  /**
   * Frees the directory of a closed replica. `onEnded` is also called after a failure, which is
   * logged.
   */
  dispose(
    { location, id }: Pick<Unconfirmed, "location" | "id">,
    isReplaced: boolean,
    onEnded?: () => void,
  ): void {
    const { stores, storage, directory, replicator, markers, meta } = this.#deps;
    const isRedundant = isReplaced && !meta.wasRebuilt;
    const aside = `${directory}/aside/${id || replicator.newReplica()}`;
    const onDone = (failure: string | null): void => {
      if (failure !== null) {
        storage.log.error(
          `JetStream stream ${nameOf(location)}: cannot remove an obsolete replica: ${failure}`,
        );
        onEnded?.();
        return;
      }
      const outcome = isRedundant
        ? "was deleted, because other replicas replace it"
        : `was moved to ${aside}`;
      storage.log.warn(
        `JetStream stream ${nameOf(location)}: a replica that the meta group does not list ${outcome}`,
      );
      markers.forget(location);
      onEnded?.();
    };
    if (isRedundant) {
      stores.removeStream(location, onDone);
    } else {
      stores.setAside(location, `${aside}/jetstream`, onDone);
    }
  }
}

/** A replica is stored under its id when another directory had the stream's name. */
function isStoredById({ location }: { readonly location: StreamLocation }): boolean {
  return location.account === replicaFiles;
}

function replicasOf({ replicas, leaving }: PlacedStream): PlacedStream["replicas"] {
  return [...replicas, ...leaving];
}

function createdOf(description: Uint8Array | null): bigint | null {
  const decoded = description === null ? null : decodeStreamDescription(description);
  return decoded?.ok ? decoded.value.createdNanos : null;
}

function nameOf({ account, stream }: StreamLocation): string {
  return `'${account} > ${stream}'`;
}
