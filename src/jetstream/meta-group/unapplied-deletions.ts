// Finds the streams whose deletion the meta group has committed, but this server has not applied.
// A server applies an entry only after syncing it, which can take long on a slow or hung disk.

import { dataEntriesOf } from "../../replication/recovered-log.ts";
import type { ReplicaGroup } from "../../replication/replica-group.ts";
import { readMetaEntry } from "./meta-entry.ts";

export class UnappliedDeletions {
  /** The Raft groups of the deleted streams. Their names are never reused. */
  readonly #groups: Set<string> = new Set();
  #meta: ReplicaGroup | null = null;
  #scannedIndex = 0;

  /** `meta` is the local replica of the meta group. Each of its entries is decoded at most once. */
  has(meta: ReplicaGroup, streamGroup: string): boolean {
    const { applied, committed } = meta;
    if (meta !== this.#meta || applied > this.#scannedIndex) {
      this.#meta = meta;
      this.#scannedIndex = applied;
      this.#groups.clear();
    }
    if (committed > this.#scannedIndex) {
      const first = Math.max(this.#scannedIndex, meta.log.snapshotPoint.index) + 1;
      for (const { index, bytes } of dataEntriesOf(meta.log, first)) {
        const entry = index > committed ? null : readMetaEntry(bytes);
        if (entry?.kind === "streamGone") {
          this.#groups.add(entry.group);
        }
      }
      this.#scannedIndex = committed;
    }
    return this.#groups.has(streamGroup);
  }
}
