// Declares what a clustered server gives its JetStream engine: transports to its peers, storage for Raft state, and the status of
// its links. Also declares what the parts of that engine share.

import type { PeerTransport } from "../../replication/peer-transport.ts";
import type { PeerId } from "../../replication/replica-id.ts";
import type { Replicator } from "../../replication/replicator.ts";
import type { Sealer } from "../../storage/crypto/sealing.ts";
import type { LogDeps } from "../../storage/log/log-deps.ts";
import type { ApiContext } from "../api/api-context.ts";
import type { AccountAssets } from "../assets/account-assets.ts";
import type { AccountDeps } from "../assets/account-deps.ts";
import type { MetaGroup } from "../meta-group/meta-group.ts";
import type { DecodedStream } from "./cluster-streams.ts";

/** Placement rules for all streams, from the meta leader's configuration. */
export interface PlacementRules {
  /** No two replicas of a stream are on servers that share a tag with this prefix; "" disables the rule. */
  readonly uniqueTag: string;
  /** The most replicated streams that one server may have; 0 means no limit. */
  readonly maxReplicatedStreams: number;
}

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
    Pick<AccountDeps, "clock" | "timers" | "random" | "log" | "hashOf"> {
  readonly meta: MetaGroup;
  readonly replicator: Replicator;
  /** Keyed by account and stream name, separated by a space. */
  readonly streams: () => ReadonlyMap<string, DecodedStream>;
  /** Whether the stream runs here without a Raft group. */
  readonly isLocalUnreplicated: (account: string, stream: string) => boolean;
}
