// What the leader of the meta group has proposed about replicas, and its state does not show yet. A server has one replica of a group: an
// order that was made without knowing of the one before would name a second one there, which never comes to be.

import type { ReplicaGroup } from "../../replication/replica-group.ts";
import { peerOf, type ReplicaId } from "../../replication/replica-id.ts";
import { encodeMetaEntry, type MetaEntry } from "./meta-entry.ts";

type PendingChange = Extract<MetaEntry, { readonly kind: "replicas" | "replaced" }>;
type Proposing = Pick<ReplicaGroup, "propose" | "applied" | "term">;

export class PendingChanges {
  #orders: { readonly index: number; readonly term: number; readonly order: PendingChange }[] = [];

  /** False: it was refused. */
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

  /** The one that its server will have by then. */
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
