// Defines replica IDs, which consist of the server's peer ID and a random suffix. The peer ID is stored in the journal, so a
// server whose disk was wiped returns as a new peer with new replicas.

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
