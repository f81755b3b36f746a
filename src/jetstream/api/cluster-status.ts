// Declares the JetStream cluster status that monitoring endpoints and info replies report.

import type { Gradual } from "../../base/gradual.ts";
import type { Fitness } from "../../replication/fitness.ts";
import type { AsideSize } from "../meta-group/aside-usage.ts";
import type { UnreadyStream } from "../meta-group/cluster-health.ts";
import type { RivalGroup } from "../meta-group/dissolution.ts";
import type { AsideData } from "../meta-group/diverged-data.ts";
import type { AwaitedServer, WantedStreams } from "../meta-group/stream-survey.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";

/** The identity that servers exchange before they establish a link. */
export interface ClusterIdentity {
  /** This server's peer ID. */
  readonly peer: string;
  /**
   * The meta group's name; "" if there is none yet, or if this server would abandon it for another.
   */
  readonly group: string;
  /** The meta group's name, even if this server would abandon it. */
  readonly presentGroup: string;
  /** The meta group has no streams, as far as this server knows. */
  readonly isGroupEmpty: boolean;
  readonly dissolvedGroups: readonly string[];
}

/** A server in the meta group's state. */
export interface ClusterMember {
  readonly name: string;
  readonly cluster: string;
  /** The time since the last contact if the server has stopped responding; otherwise null. */
  readonly silentMillis: number | null;
  /** Null if the server is down. */
  readonly fitness: Fitness | null;
  /** How far its clock is ahead of the majority's, or 0 unless it is known to be wrong. */
  readonly clockOffsetMillis: number;
}

/** A stream in the meta group's state, wherever its replicas are. */
export interface AssignedStream {
  readonly account: string;
  readonly config: StreamConfig;
  /** The stream's name. */
  readonly name: string;
  /** The names of the servers that its replicas are assigned to. */
  servers(): readonly string[];
}

/** A stream with several replicas on one host. */
export interface SharedHost {
  readonly account: string;
  readonly name: string;
  readonly replicas: number;
  /** The names of the servers on that host. */
  readonly servers: readonly string[];
  /** A server on another host that could take one of their replicas. */
  readonly spare: string;
}

/** The state of a stream's Raft group. Only the leader lists followers. */
export interface ReplicationProgress {
  readonly hasLeader: boolean;
  readonly lostQuorum: LostQuorum | null;
  readonly followers: readonly {
    readonly name: string;
    readonly isSilent: boolean;
    /** The committed entries that the follower lacks. */
    readonly lag: number;
    /** How long it takes to store a committed entry, beyond the round trip. */
    readonly lateMillis: number;
    /** For how long it has needed data and taken none; 0 while it advances. */
    readonly stalledMillis: number;
  }[];
}

export interface LostQuorum {
  /** The names of the servers that have lost their data. */
  readonly wiped: readonly string[];
  readonly voters: number;
}

export interface ClusterStatus {
  readonly identity: ClusterIdentity;
  /** Reports that a gateway or a hub belongs to another meta group. */
  meetRival(rival: RivalGroup): void;
  /** Like `meetRival`, for a hub to which this server is linked. It is called repeatedly. */
  meetHub(hub: RivalGroup): void;
  /** See `StreamSurvey.poll`. */
  surveyStreams(wanted: WantedStreams, names: readonly string[]): readonly AwaitedServer[];
  /** This server has left a dissolved meta group, and does not reach the leader of the next. */
  readonly isStranded: boolean;
  /** Whether this server is the meta leader. */
  readonly isLeading: boolean;
  /** Whether this server has caught up with a meta leader, and has one now. */
  readonly isJoined: boolean;
  /** The server name that the meta group has recorded for a peer ID. */
  registeredName(peer: string): string | undefined;
  /** Whether JetStream with that peer ID is running on a linked server. */
  isLinked(peer: string): boolean;
  /**
   * The voters that keep the meta group from electing a leader, because their servers have returned
   * without their data.
   */
  lostQuorum(): LostQuorum | null;
  /** The data that this process has set aside because it contradicted a leader. */
  divergedData(): readonly AsideData[];
  /** All data that this server has set aside, also before its last start. */
  asideSize(): AsideSize;
  /** The number of the meta group's voters, which is known before a leader is. */
  readonly metaVoterCount: number;
  /** The number of Raft groups on this server. */
  readonly groupCount: number;
  /**
   * The `cluster` block of a stream's info; undefined if this server has no replica of the stream.
   */
  clusterInfo(account: string, stream: string): object | undefined;
  /**
   * The `cluster` block for a consumer with this many replicas. With one replica, it names only the
   * cluster and the leader.
   */
  consumerClusterInfo(account: string, stream: string, replicas: number): object | undefined;
  /** The name of the stream's Raft group; undefined if the meta state has no such stream. */
  groupOf(account: string, stream: string): string | undefined;
  /**
   * Whether the meta state assigns the stream to one of these clusters. Null while that state may
   * be out of date.
   */
  hasStream(account: string, stream: string, clusters: readonly string[]): boolean | null;
  /** Whether one of the stream's replicas is assigned to a server outside these clusters. */
  isPlacedBeyond(account: string, stream: string, clusters: readonly string[]): boolean;
  /** Whether this server is the stream's leader. */
  leads(account: string, stream: string): boolean;
  /** The meta group, in the format of `meta_cluster`. */
  meta(): object;
  /**
   * An account's Raft groups by name, in the format of /raftz. The meta group belongs to the system
   * account.
   */
  groups(account: string): Readonly<Record<string, object>>;
  /** Includes this server. A server that has lost its disk may be listed twice. */
  members(): readonly ClusterMember[];
  assignedStreams(): Iterable<AssignedStream>;
  /** Empty except on the meta leader. Null marks a point at which the work may pause. */
  sharedHosts(): Iterable<SharedHost | null>;
  assignedStream(account: string, stream: string): AssignedStream | undefined;
  /** Undefined if the stream has no Raft group on this server. */
  progressOf(account: string, stream: string): ReplicationProgress | undefined;
  /** Why this server may not be current with the meta leader; null if it is. */
  problem(): string | null;
  /**
   * The names of the servers that can host replicas but lack this server's bucket, or have it with
   * an unrelated JetStream key.
   */
  serversWithAnother(setting: "bucket" | "key"): readonly string[];
  /** The replicas on this server that are not up to date. */
  lagging(): Gradual<readonly UnreadyStream[]>;
}
