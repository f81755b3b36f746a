// Tracks replica assignments that the meta leader has proposed but not yet applied. A server has at most one replica of a group.
// An assignment made without regard to a pending one could name a second replica on that server, which would never be created.

import type { ReplicaGroup } from "../../replication/replica-group.ts";
import { peerOf, type ReplicaId } from "../../replication/replica-id.ts";
import { encodeMetaEntry, type MetaEntry } from "./meta-entry.ts";

type PendingChange = Extract<MetaEntry, { readonly kind: "replicas" | "replaced" }>;
type Proposing = Pick<ReplicaGroup, "propose" | "applied" | "term">;

export class PendingChanges {
  #pending: { readonly index: number; readonly term: number; readonly change: PendingChange }[] =
    [];

  /** Returns false if the group refused the proposal. */
  propose(group: Proposing, entry: MetaEntry): boolean {
    const { applied, term } = group;
    this.#pending = this.#pending.filter((one) => one.term === term && one.index > applied);
    const resolved =
      entry.kind === "replicas"
        ? { ...entry, replicas: entry.replicas.map((id) => this.#afterPending(entry.group, id)) }
        : entry;
    const index = group.propose(encodeMetaEntry(resolved));
    if (
      typeof index === "number" &&
      (resolved.kind === "replicas" || resolved.kind === "replaced")
    ) {
      this.#pending.push({ index, term, change: resolved });
    }
    return typeof index === "number";
  }

  /** The replica that this replica's server will have once the pending changes are applied. */
  #afterPending(group: string, replica: ReplicaId): ReplicaId {
    let resolved = replica;
    for (const { change } of this.#pending.filter((one) => one.change.group === group)) {
      if (change.kind === "replicas") {
        resolved = change.replicas.find((id) => peerOf(id) === peerOf(replica)) ?? resolved;
      } else if (change.replica === resolved) {
        resolved = change.by;
      }
    }
    return resolved;
  }
}
