// What a server in a cluster gives to its engine: ways to the others, a place for what is decided, and what it knows of its links.

import type { PeerTransport } from "../../replication/peer-transport.ts";
import type { PeerId } from "../../replication/replica-id.ts";
import type { Sealer } from "../../storage/crypto/sealing.ts";
import type { LogDeps } from "../../storage/log/log-deps.ts";
import type { PlacementRules } from "./stream-placement.ts";

export interface ClusteredEngineDeps {
  readonly clusterName: () => string;
  /** Of the cluster's own files. */
  readonly storage: LogDeps;
  readonly directory: string;
  /** Null: streams are not encrypted, and what is replicated is not either. */
  readonly sealer: Sealer | null;
  readonly frames: PeerTransport & Disposable;
  readonly messages: PeerTransport & Disposable;
  readonly others: () => readonly PeerId[] | null;
  /** Other servers with streams that are linked just now. */
  readonly linked: () => readonly PeerId[];
  /** Addresses where some of them should be, and nobody was reached. */
  readonly unanswered: () => readonly string[];
  /** Of this name another server of the cluster has streams, too. */
  readonly hasStreams: (serverName: string) => boolean;
  /** Servers of this cluster have a vote in the meta group. */
  readonly mayDecide: (cluster: string) => boolean;
  readonly tags: () => readonly string[];
  readonly placementRules: () => PlacementRules;
  readonly systemAccount: string;
  /** An administrator took this server out of the cluster. */
  readonly onDismissed: () => void;
}
