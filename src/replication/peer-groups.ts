// Indexes the Raft groups by the servers of their members, so that an event of one peer visits only
// the groups that it shares.

import type { MemberId } from "../raft/members.ts";
import type { Peers } from "./peers.ts";
import type { ReplicaGroup } from "./replica-group.ts";
import { type PeerId, peerOf } from "./replica-id.ts";

export class PeerGroups {
  readonly #peers: Pick<Peers, "know" | "isSilent">;
  readonly #groupsByPeer: Map<PeerId, Set<ReplicaGroup>> = new Map();
  /** Each group's peers as of the last call to `update`. */
  readonly #peersOf: Map<ReplicaGroup, readonly MemberId[]> = new Map();

  constructor(peers: Pick<Peers, "know" | "isSilent">) {
    this.#peers = peers;
  }

  sharedWith(peer: PeerId): ReadonlySet<ReplicaGroup> | undefined {
    return this.#groupsByPeer.get(peer);
  }

  /** Visits each replica that the peer has in a local group. */
  eachMember(peer: PeerId, visit: (group: ReplicaGroup, id: MemberId) => void): void {
    for (const group of this.#groupsByPeer.get(peer) ?? []) {
      for (const id of group.peers.filter((one) => peerOf(one) === peer)) {
        visit(group, id);
      }
    }
  }

  /**
   * After a membership change, starts tracking the members' servers and reports their liveness to
   * the group.
   */
  update(group: ReplicaGroup): void {
    const { peers } = group;
    if (this.#peersOf.get(group) !== peers) {
      this.#peersOf.set(group, peers);
      for (const id of peers) {
        this.#trackMember(group, id);
      }
    }
  }

  forget(group: ReplicaGroup): void {
    this.#peersOf.delete(group);
    for (const groups of this.#groupsByPeer.values()) {
      groups.delete(group);
    }
  }

  #trackMember(group: ReplicaGroup, id: MemberId): void {
    const peer = peerOf(id);
    const known = this.#groupsByPeer.get(peer) ?? new Set();
    this.#groupsByPeer.set(peer, known.add(group));
    this.#peers.know(peer);
    // A member that rejoins the group may have been marked as silent when it left.
    if (this.#peers.isSilent(peer)) {
      group.silent(id);
    } else {
      group.connected(id);
    }
  }
}
