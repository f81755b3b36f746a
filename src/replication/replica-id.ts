// The names of replicas: on which server one is, and a part that is drawn when it is created. A server is known by its journal,
// so that one whose disk was wiped comes back as another, and its replicas with it.

import type { Brand } from "../base/brand.ts";
import { type IntegerSource, newToken } from "../base/ids.ts";
import type { MemberId } from "../raft/members.ts";

/** A server, as long as it has its journal. */
export type PeerId = Brand<string, "PeerId">;

const separator = "-";
const drawnLength = 8;

export function newReplicaId(peer: PeerId, source: IntegerSource): MemberId {
  return `${peer}${separator}${newToken(source, drawnLength)}` as MemberId;
}

export function peerOf(replica: MemberId): PeerId {
  return replica.slice(0, replica.indexOf(separator)) as PeerId;
}

/** What others than this module call a member of a group. */
export type ReplicaId = MemberId;
