// Declares what the failover of publishes reads from a replica and from its stream.

import type { Clock } from "../../../ports/clock.ts";
import type { ReplicaGroup } from "../../../replication/replica-group.ts";
import type { AccountClient } from "../../client/account-client.ts";
import type { StreamConfig } from "../../stream/config/stream-config.ts";

export interface ReplicaStream {
  readonly config: StreamConfig;
  readonly clock: Pick<Clock, "monotonicMillis">;
  readonly accountClient: Pick<AccountClient, "isFedByHub" | "isImported">;
  /** Set if the stream has halted. */
  readonly failure: string | null;
  /** The committed messages. */
  readonly store: { readonly state: { readonly lastSequence: number } };
  /** Includes the messages that a leader has only proposed. */
  readonly view: { readonly lastSequence: number };
}

export interface Replica {
  readonly stream: ReplicaStream;
  /** Null until the replica has joined its Raft group. */
  readonly group: ReplicaGroup | null;
  /** Whether it is the leader and serves clients. */
  readonly isLeading: boolean;
}
