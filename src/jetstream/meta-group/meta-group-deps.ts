// Declares what the meta group needs from the rest of the server.

import type { PeerTransport } from "../../replication/peer-transport.ts";
import type { PeerId } from "../../replication/replica-id.ts";
import type { Replicator } from "../../replication/replicator.ts";
import type { Sealer } from "../../storage/crypto/sealing.ts";
import type { LogDeps } from "../../storage/log/log-deps.ts";
import type { MetaServer } from "./meta-entry.ts";
import type { MetaListener } from "./meta-replica.ts";

export interface MetaGroupDeps {
  /** Storage for the cluster's own files. */
  readonly storage: LogDeps;
  readonly directory: string;
  /** The parent of `directory`. */
  readonly clusterDirectory: string;
  /** Encrypts the meta state and the log entries on disk. Null if streams are not encrypted. */
  readonly sealer: Sealer | null;
  readonly replicator: Replicator;
  /** Carries meta messages between servers. Raft traffic uses a separate transport. */
  readonly messages: PeerTransport;
  /** All other known servers of the cluster, or null while any of them is unreachable. */
  readonly others: () => readonly PeerId[] | null;
  /**
   * Whether servers of the named cluster may vote. Other servers stay learners, but can still host
   * stream replicas.
   */
  readonly isVotingCluster: (cluster: string) => boolean;
  /** This server's record for the meta state. */
  readonly describeServer: () => Omit<MetaServer, "peer">;
  /**
   * Returns those of the account's streams that this server has without a Raft group; null until it
   * has recovered its streams.
   */
  readonly localStreamsAmong?: (
    account: string,
    names: readonly string[],
  ) => readonly string[] | null;
  readonly listener: MetaListener;
  /** Called when `presentGroup` has changed, possibly inside a Raft group's callback. */
  readonly onGroupChanged: () => void;
}
