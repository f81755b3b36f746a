// Tracks replica assignments that the meta leader has proposed but not yet applied. A server has at most one replica of a group.
// An assignment made without regard to a pending one could name a second replica on that server, which would never be created.

import type { ReplicaGroup } from "../../replication/replica-group.ts";
import { peerOf, type ReplicaId } from "../../replication/replica-id.ts";
import { encodeMetaEntry, type MetaEntry } from "./meta-entry.ts";

type PendingChange = Extract<MetaEntry, { readonly kind: "replicas" | "replaced" }>;
type Proposing = Pick<ReplicaGroup, "propose" | "applied" | "term">;

export class PendingChanges {
  #orders: { readonly index: number; readonly term: number; readonly order: PendingChange }[] = [];

  /** Returns false if the group refused the proposal. */
  propose(group: Proposing, entry: MetaEntry): boolean {
    const { applied, term } = group;
    this.#orders = this.#orders.filter((one) => one.term === term && one.index > applied);
    const meant =
      entry.kind === "replicas"
        ? { ...entry, replicas: entry.replicas.map((id) => this.#meantBy(entry.group, id)) }
        : entry;
    const index = group.propose(encodeMetaEntry(meant));
    if (typeof index === "number" && (meant.kind === "replicas" || meant.kind === "replaced")) {
      this.#orders.push({ index, term, order: meant });
    }
    return typeof index === "number";
  }

  /** The replica that this replica's server will have once the pending changes are applied. */
  #meantBy(group: string, replica: ReplicaId): ReplicaId {
    let meant = replica;
    for (const { order } of this.#orders.filter((one) => one.order.group === group)) {
      if (order.kind === "replicas") {
        meant = order.replicas.find((id) => peerOf(id) === peerOf(replica)) ?? meant;
      } else if (order.replica === meant) {
        meant = order.by;
      }
    }
    return meant;
  }
}
