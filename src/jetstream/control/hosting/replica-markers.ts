// Tracks the marker files that record which replica each stream directory contains. They ensure
// that a late instruction to erase a replica never hits a newer stream of the same name, and that
// files which are valid only with a Raft log are not opened without it.

import { equalBytes } from "../../../base/bytes.ts";
import type { ReplicaId } from "../../../replication/replica-id.ts";
import type { MetaStream } from "../../meta-group/meta-entry.ts";
import {
  type FoundStream,
  type OnDone,
  type ReplicaMarker,
  replicaFiles,
  type Stores,
  type StreamLocation,
} from "../../store/stores.ts";

export class ReplicaMarkers {
  readonly #stores: Stores;
  /** Keyed by account and stream name. */
  readonly #all: Map<string, ReplicaMarker> = new Map();
  readonly #locations: Map<string, StreamLocation> = new Map();
  /** The stored configurations of replicated streams, as found at startup. */
  readonly #described: Map<string, Uint8Array> = new Map();

  constructor(stores: Stores) {
    this.#stores = stores;
  }

  /**
   * Records the markers of the streams found on disk. Returns the streams that can be opened
   * without a Raft log.
   */
  found(found: readonly FoundStream[]): readonly FoundStream[] {
    return found.filter(({ location, replica, description }) => {
      const isElsewhere = location.account === replicaFiles;
      const marker = isElsewhere ? { id: location.stream, isShared: true } : replica;
      if (marker !== null) {
        this.#set(location, marker);
      }
      if (marker?.isShared === true && description !== null) {
        this.#described.set(keyOf(location), description);
      }
      return marker?.isShared !== true;
    });
  }

  at(location: StreamLocation): ReplicaMarker | null {
    return this.#all.get(keyOf(location)) ?? null;
  }

  /** Writes a marker. It takes effect when `onDone` is called with null. */
  write(location: StreamLocation, marker: ReplicaMarker, onDone: OnDone): void {
    this.#stores.markReplica(location, marker, (failure) => {
      if (failure === null) {
        this.#set(location, marker);
      }
      onDone(failure);
    });
  }

  /**
   * Writes the marker of a new replica, whose configuration is written next. It takes effect at
   * once.
   */
  begin(location: StreamLocation, marker: ReplicaMarker): void {
    this.#set(location, marker);
    this.#stores.markReplica(location, marker, () => undefined);
  }

  /** Forgets a directory whose files have been removed. */
  forget(location: StreamLocation): void {
    const key = keyOf(location);
    this.#locations.delete(this.#all.get(key)?.id ?? "");
    this.#all.delete(key);
    this.#described.delete(key);
  }

  #set(location: StreamLocation, marker: ReplicaMarker): void {
    const key = keyOf(location);
    this.#locations.delete(this.#all.get(key)?.id ?? "");
    this.#all.set(key, marker);
    this.#locations.set(marker.id, location);
  }

  /**
   * Whether this configuration was found in the directory at startup. Only the first call for a
   * directory can return true.
   */
  isDescribed(location: StreamLocation, description: Uint8Array): boolean {
    const key = keyOf(location);
    const known = this.#described.get(key);
    this.#described.delete(key);
    return known !== undefined && equalBytes(known, description);
  }

  /** The directory that contains the replica's files. */
  locationOf(id: ReplicaId): StreamLocation | null {
    return this.#locations.get(id) ?? null;
  }

  /**
   * Returns a replicated stream's directory, claiming the one named after the stream if necessary.
   * Null if another replica has that one.
   */
  claim(id: ReplicaId, { account, name }: MetaStream): StreamLocation | null {
    const location = { account, stream: name };
    const known = this.locationOf(id);
    if (known !== null || this.at(location) !== null) {
      return known;
    }
    this.begin(location, { id, isShared: true });
    return location;
  }

  /**
   * Whether the replica could run without its log, which requires its files to be where a
   * standalone server looks for them.
   */
  canBeUnreplicated(id: ReplicaId): boolean {
    const location = this.locationOf(id);
    return location !== null && location.account !== replicaFiles;
  }
}

export function keyOf({ account, stream }: StreamLocation): string {
  return `${account} ${stream}`;
}
