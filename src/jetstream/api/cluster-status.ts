// What pages and infos show of a cluster whose servers have streams together.

export interface LaggingReplica {
  readonly account: string;
  readonly stream: string;
  readonly reason: string;
}

/** What servers tell each other before they are linked. */
export interface ClusterIdentity {
  /** How others know this server. */
  readonly peer: string;
  /** The group of all servers; "" is none yet, or one that this server would give up for another. */
  readonly group: string;
  /** The same, whether or not it would give it up. */
  readonly presentGroup: string;
}

export interface ClusterStatus {
  readonly identity: ClusterIdentity;
  /** This server decides for all. */
  readonly isLeading: boolean;
  /** Of this server, with a log each. */
  readonly groupCount: number;
  /** The `cluster` block of infos; undefined: this server has nothing of the stream. */
  shown(account: string, stream: string): object | undefined;
  /** The same for a consumer of the stream that has so many replicas: with one there is no more to say than where it is. */
  consumerClusterInfo(account: string, stream: string, replicas: number): object | undefined;
  /** The name of the stream's group; undefined: the same. */
  groupOf(account: string, stream: string): string | undefined;
  /** Whether this server answers for the stream. */
  leads(account: string, stream: string): boolean;
  /** The group of all servers, as `meta_cluster` has it. */
  meta(): object;
  /** Those of an account by name, as /raftz has them; the group of all servers is the system account's. */
  groups(account: string): Readonly<Record<string, object>>;
  /** Why this server may not know what the cluster decided; null: it does. */
  problem(): string | null;
  /** Replicas here that are not up to date. */
  lagging(): readonly LaggingReplica[];
}
