// Declares what a clustered server gives its JetStream engine: transports to its peers, storage for
// Raft state, and the status of its links. Also declares what the parts of that engine share.

import type { PeerTransport } from "../../replication/peer-transport.ts";
import type { PeerId } from "../../replication/replica-id.ts";
import type { ApiContext } from "../api/api-context.ts";
import type { AccountAssets } from "../assets/account-assets.ts";
import type { AccountDeps } from "../assets/account-deps.ts";
import type { Holding } from "../failover/holding.ts";
import type { ClusterHealthDeps } from "../meta-group/cluster-health.ts";
import type { ClusterServiceDeps } from "../meta-group/cluster-service.ts";
import type { FormerPlacement, PlacementRules } from "../meta-group/placement.ts";
import type { Machine } from "../meta-group/server-hosts.ts";
import type { DecodedStream } from "./cluster-streams.ts";

export interface ClusteredEngineDeps
  extends Pick<
    ClusterServiceDeps,
    | "storage"
    | "directory"
    | "sealer"
    | "others"
    | "isVotingCluster"
    | "onDismissed"
    | "onGroupChanged"
    | "onUnsupportedPeer"
  > {
  readonly holding: Holding;
  /** Called when the named server has the better claim to this server's peer ID. */
  readonly onDuplicate: (owner: string) => void;
  readonly clusterName: () => string;
  readonly frames: PeerTransport & Disposable;
  readonly messages: PeerTransport & Disposable;
  /** The other JetStream servers that are connected now. */
  readonly linked: () => readonly PeerId[];
  /** Addresses at which peers are expected but no server has been reached. */
  readonly unanswered: () => readonly string[];
  /** Whether another server of the cluster with this name has JetStream enabled. */
  readonly hasStreams: (serverName: string) => boolean;
  readonly tags: () => readonly string[];
  readonly machine: Machine;
  readonly placementRules: () => PlacementRules;
  readonly balancesLeaders: () => boolean;
  readonly systemAccount: string;
  /** Whether API requests must wait, because imported streams are still joining the meta group. */
  readonly delaysRequests?: () => boolean;
  /** Defined for an imported stream until it has all its replicas. */
  readonly formerPlacement?: (account: string, stream: string) => FormerPlacement | undefined;
}

/** What the engine adds to the server's dependencies. */
export interface ClusterBasis
  extends ClusteredEngineDeps,
    Pick<ApiContext, "serverName" | "serverId" | "systemClient" | "systemAdvisories"> {
  readonly account: (name: string) => AccountAssets | null;
  readonly accounts: () => Iterable<AccountAssets>;
  readonly context: () => ApiContext;
  /** The numbers of queued API requests. */
  readonly waiting: () => { readonly requests: number; readonly infos: number };
}

/** What every part of the cluster's control layer is constructed with. */
export interface ControlDeps
  extends ClusterBasis,
    Pick<ClusterHealthDeps, "meta" | "replicator" | "isLocalUnreplicated">,
    Pick<AccountDeps, "clock" | "timers" | "random" | "log" | "hashOf"> {
  /** Keyed by account and stream name, separated by a space. */
  readonly streams: () => ReadonlyMap<string, DecodedStream>;
}
