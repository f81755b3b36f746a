// Tracks the marker files that record which replica each stream directory holds. They ensure that a late instruction to erase a
// replica never hits a newer stream of the same name, and that files which are valid only with a Raft log are not opened without
// it.

import { equalBytes } from "../../base/bytes.ts";
import type { ReplicaId } from "../../replication/replica-id.ts";
import type { MetaStream } from "../meta/meta-entry.ts";
import {
  type FoundStream,
  type OnDone,
  type ReplicaMarker,
  replicaFiles,
  type Stores,
  type StreamLocation,
} from "../store/stores.ts";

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

  /** Records the markers of the streams found on disk. Returns the streams that can be opened without a Raft log. */
  found(found: readonly FoundStream[]): readonly FoundStream[] {
    return found.filter(({ place, replica, description }) => {
      const isElsewhere = place.account === replicaFiles;
      const marker = isElsewhere ? { id: place.stream, isShared: true } : replica;
      if (marker !== null) {
        this.#set(place, marker);
      }
      if (marker?.isShared === true && description !== null) {
        this.#described.set(keyOf(place), description);
      }
      return marker?.isShared !== true;
    });
  }

  at(place: StreamLocation): ReplicaMarker | null {
    return this.#all.get(keyOf(place)) ?? null;
  }

  /** Writes a marker. It takes effect when `onDone` is called with null. */
  write(place: StreamLocation, marker: ReplicaMarker, onDone: OnDone): void {
    this.#stores.markReplica(place, marker, (failure) => {
      if (failure === null) {
        this.#set(place, marker);
      }
      onDone(failure);
    });
  }

  /** Writes the marker of a new replica, whose configuration is written next. It takes effect at once. */
  begin(place: StreamLocation, marker: ReplicaMarker): void {
    this.#set(place, marker);
    this.#stores.markReplica(place, marker, () => undefined);
  }

  /** Forgets a directory whose files have been removed. */
  forget(place: StreamLocation): void {
    const key = keyOf(place);
    this.#locations.delete(this.#all.get(key)?.id ?? "");
    this.#all.delete(key);
    this.#described.delete(key);
  }

  #set(place: StreamLocation, marker: ReplicaMarker): void {
    const key = keyOf(place);
    this.#locations.delete(this.#all.get(key)?.id ?? "");
    this.#all.set(key, marker);
    this.#locations.set(marker.id, place);
  }

  /** Whether this configuration was found in the directory at startup. Only the first call for a directory can return true. */
  isDescribed(place: StreamLocation, description: Uint8Array): boolean {
    const key = keyOf(place);
    const known = this.#described.get(key);
    this.#described.delete(key);
    return known !== undefined && equalBytes(known, description);
  }

  /** The directory that holds the replica's files. */
  locationOf(id: ReplicaId): StreamLocation | null {
    return this.#locations.get(id) ?? null;
  }

  /**
   * Returns a replicated stream's directory, claiming the one named after the stream if necessary. Null if another replica has
   * that one.
   */
  claim(id: ReplicaId, { account, name }: MetaStream): StreamLocation | null {
    const place = { account, stream: name };
    const known = this.locationOf(id);
    if (known !== null || this.at(place) !== null) {
      return known;
    }
    this.begin(place, { id, isShared: true });
    return place;
  }

  /** Whether the replica could run without its log, which requires its files to be where a standalone server looks for them. */
  canBeUnreplicated(id: ReplicaId): boolean {
    const place = this.locationOf(id);
    return place !== null && place.account !== replicaFiles;
  }
}

export function keyOf({ account, stream }: StreamLocation): string {
  return `${account} ${stream}`;
}
