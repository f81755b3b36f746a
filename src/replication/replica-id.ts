// Defines replica IDs, which consist of the server's peer ID and a random suffix. The peer ID is
// stored in the journal, so a server whose disk was wiped returns as a new peer with new replicas.

import type { Brand } from "../base/brand.ts";
import { type IntegerSource, newToken } from "../base/ids.ts";
import type { MemberId } from "../raft/members.ts";

/** Identifies a server for the lifetime of its journal. */
export type PeerId = Brand<string, "PeerId">;

const separator = "-";
const drawnLength = 8;

export function newReplicaId(peer: PeerId, source: IntegerSource): MemberId {
  return `${peer}${separator}${newToken(source, drawnLength)}` as MemberId;
}

export function peerOf(replica: MemberId): PeerId {
  return replica.slice(0, replica.indexOf(separator)) as PeerId;
}

/** The name by which other modules refer to a Raft member ID. */
export type ReplicaId = MemberId;

/** The cache of the members' peer IDs is emptied at this size. */
const maxCachedMembers = 16_384;

/** Returns a function like `peerOf` that does not create and hash a string for each message. */
export function cachedPeerOf(): typeof peerOf {
  const peers: Map<ReplicaId, PeerId> = new Map();
  return (id) => {
    let peer = peers.get(id);
    if (peer === undefined) {
      if (peers.size >= maxCachedMembers) {
        peers.clear();
      }
      peer = peerOf(id);
      peers.set(id, peer);
    }
    return peer;
  };
}
