// Which replica the files of a stream on this server are, as it stands beside them: so an old order to erase one never meets a newer
// stream of the same name, and nothing is opened that is only right with a log.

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

interface Marked {
  readonly place: StreamLocation;
  readonly mark: ReplicaMarker;
}

export class ReplicaMarkers {
  readonly #stores: Stores;
  /** By account and name. */
  readonly #all: Map<string, Marked> = new Map();
  readonly #places: Map<string, StreamLocation> = new Map();
  /** As they were described when the server started. */
  readonly #described: Map<string, Uint8Array> = new Map();

  constructor(stores: Stores) {
    this.#stores = stores;
  }

  /** Gives those that are right without a log. */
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
    return this.#all.get(keyOf(place))?.mark ?? null;
  }

  /** It counts when `onDone` is called with null. */
  write(place: StreamLocation, marker: ReplicaMarker, onDone: OnDone): void {
    this.#stores.markReplica(place, marker, (failure) => {
      if (failure === null) {
        this.#set(place, marker);
      }
      onDone(failure);
    });
  }

  /** The same for a new one, whose description is written next: it counts at once. */
  begin(place: StreamLocation, marker: ReplicaMarker): void {
    this.#set(place, marker);
    this.#stores.markReplica(place, marker, () => undefined);
  }

  /** Nothing of it is left there. */
  gone(place: StreamLocation): void {
    const key = keyOf(place);
    this.#places.delete(this.#all.get(key)?.mark.id ?? "");
    this.#all.delete(key);
    this.#described.delete(key);
  }

  #set(place: StreamLocation, marker: ReplicaMarker): void {
    const key = keyOf(place);
    this.#places.delete(this.#all.get(key)?.mark.id ?? "");
    this.#all.set(key, { place, mark: marker });
    this.#places.set(marker.id, place);
  }

  /** Whether that is what stands there since the server started. It is asked once. */
  isDescribed(place: StreamLocation, description: Uint8Array): boolean {
    const key = keyOf(place);
    const known = this.#described.get(key);
    this.#described.delete(key);
    return known !== undefined && equalBytes(known, description);
  }

  /** Where the files of a replica are. */
  placeOf(id: ReplicaId): StreamLocation | null {
    return this.#places.get(id) ?? null;
  }

  /** Where the files of one with a log are, or are to be, if the stream's own folder is free. */
  claim(id: ReplicaId, { account, name }: MetaStream): StreamLocation | null {
    const place = { account, stream: name };
    const known = this.placeOf(id);
    if (known !== null || this.at(place) !== null) {
      return known;
    }
    this.begin(place, { id, isShared: true });
    return place;
  }

  /** Whether one with a log could do without: it is where a server alone would look for it. */
  canBeUnreplicated(id: ReplicaId): boolean {
    const place = this.placeOf(id);
    return place !== null && place.account !== replicaFiles;
  }
}

export function keyOf({ account, stream }: StreamLocation): string {
  return `${account} ${stream}`;
}
