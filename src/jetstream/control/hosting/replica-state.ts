// The states of a stream replica on a clustered server. LocalReplicas makes the transitions.
//
//    assigned as R1                        assigned as R2 or more
//          |                                         |
//          v                scaled up                v       account disabled
//       opening ---> standalone ---> promoting ---> replicated <-----------> halted
//          ^          ^    ^                         |
//          |          |    +---> updating            | last replica of its group
//          |      recovered <-- found on disk        v
//          +------------------------------------ demoting
//
// Every state leads to `erasing` when the meta group releases the replica. A promotion or demotion that fails leads to `halted`.

import type { ReplicaId } from "../../../replication/replica-id.ts";
import type { AccountAssets } from "../../assets/account-assets.ts";
import type { AccountStream } from "../../assets/account-stream.ts";
import type { LocalReplica } from "../../assets/local-replica.ts";
import type { StreamLocation } from "../../store/stores.ts";

/** `description` is the assignment that it last applied. */
export type Standalone = {
  kind: "standalone";
  local: AccountStream;
  description: Uint8Array | null;
};
/** It may have been deleted or updated while this server was down, so it takes no messages yet. */
export type Recovered = Omit<Standalone, "kind"> & { kind: "recovered" };
/** `followed` is the assignment that it last applied as leader. What it proposed in an earlier term may be lost. */
export type Replicated = {
  kind: "replicated";
  followed: { description: Uint8Array; term: number } | null;
} & LocalReplica;

export type ReplicaState =
  | Standalone
  | Recovered
  | Replicated
  /** Its configuration or its marker file is being written. */
  | { kind: "updating"; local: AccountStream; from: Standalone | Recovered }
  | ({ kind: "demoting" } & LocalReplica)
  /** With a `group` it resumes when its account is enabled again; otherwise after a restart. */
  | { kind: "halted"; group: string | null }
  | { kind: "opening" | "promoting" | "erasing" };

export interface Replica {
  id: ReplicaId;
  readonly account: AccountAssets;
  /** The stream's own directory. A replicated stream's files may be elsewhere, see ReplicaMarkers. */
  readonly location: StreamLocation;
  state: ReplicaState;
  nameClashes: number;
  /** Erases it, when the transition in progress has ended. */
  onSettled: (() => void) | null;
}

export function isIdle(state: ReplicaState): state is Standalone | Recovered {
  return state.kind === "standalone" || state.kind === "recovered";
}

export function isClosed({ account, state }: Replica): boolean {
  return "local" in state && account.stream(state.local.name) !== state.local;
}
