// Declares what a clustered server gives its JetStream engine: transports to its peers, storage for Raft state, and the status of
// its links.

import type { PeerTransport } from "../../replication/peer-transport.ts";
import type { PeerId } from "../../replication/replica-id.ts";
import type { Sealer } from "../../storage/crypto/sealing.ts";
import type { LogDeps } from "../../storage/log/log-deps.ts";
import type { PlacementRules } from "./stream-placement.ts";

export interface ClusteredEngineDeps {
  readonly clusterName: () => string;
  /** Storage for the cluster's own files. */
  readonly storage: LogDeps;
  readonly directory: string;
  /** Null if streams are not encrypted; replicated data is then not encrypted either. */
  readonly sealer: Sealer | null;
  readonly frames: PeerTransport & Disposable;
  readonly messages: PeerTransport & Disposable;
  readonly others: () => readonly PeerId[] | null;
  /** The other JetStream servers that are connected now. */
  readonly linked: () => readonly PeerId[];
  /** Addresses at which peers are expected but no server has been reached. */
  readonly unanswered: () => readonly string[];
  /** Whether another server of the cluster with this name has JetStream enabled. */
  readonly hasStreams: (serverName: string) => boolean;
  /** Whether servers of the named cluster may be voters of the meta group. */
  readonly mayDecide: (cluster: string) => boolean;
  readonly tags: () => readonly string[];
  readonly placementRules: () => PlacementRules;
  readonly systemAccount: string;
  /** Whether API requests must wait, because imported streams are still joining the meta group. */
  readonly holdsRequests?: () => boolean;
  /** Called when an operator has removed this server from the cluster. */
  readonly onDismissed: () => void;
  /** Called when this server has joined or left a meta group. */
  readonly onGroupChanged: () => void;
}
