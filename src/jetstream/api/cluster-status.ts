// Declares the JetStream cluster status that monitoring endpoints and info replies report.

export interface LaggingReplica {
  readonly account: string;
  readonly stream: string;
  readonly reason: string;
}

/** The identity that servers exchange before they establish a link. */
export interface ClusterIdentity {
  /** This server's peer ID. */
  readonly peer: string;
  /** The meta group's name; "" if there is none yet, or if this server would abandon it for another. */
  readonly group: string;
  /** The meta group's name, even if this server would abandon it. */
  readonly presentGroup: string;
}

export interface ClusterStatus {
  readonly identity: ClusterIdentity;
  /** Whether this server is the meta leader. */
  readonly isLeading: boolean;
  /** The number of Raft groups on this server. */
  readonly groupCount: number;
  /** The `cluster` block of a stream's info; undefined if this server has no replica of the stream. */
  shown(account: string, stream: string): object | undefined;
  /** The `cluster` block for a consumer with this many replicas. With one replica, it names only the cluster and the leader. */
  consumerClusterInfo(account: string, stream: string, replicas: number): object | undefined;
  /** The name of the stream's Raft group; undefined if the meta state has no such stream. */
  groupOf(account: string, stream: string): string | undefined;
  /** Whether this server is the stream's leader. */
  leads(account: string, stream: string): boolean;
  /** The meta group, in the format of `meta_cluster`. */
  meta(): object;
  /** An account's Raft groups by name, in the format of /raftz. The meta group belongs to the system account. */
  groups(account: string): Readonly<Record<string, object>>;
  /** Why this server may not be current with the meta leader; null if it is. */
  problem(): string | null;
  /**
   * The names of the JetStream servers that are not known to have this protocol level. A server that is down counts with the level
   * that it last reported. Null while a running server has not reported its level yet, which takes less than a second.
   */
  serversBelow(level: number): readonly string[] | null;
  /** The replicas on this server that are not up to date. */
  lagging(): readonly LaggingReplica[];
}
