// Declares the types of the monitoring endpoints' responses, limited to the fields that the
// dashboard uses.

export interface Varz {
  readonly server_id: string;
  readonly server_name: string;
  readonly version: string;
  readonly host: string;
  readonly port: number;
  readonly auth_required?: boolean;
  readonly tls_required?: boolean;
  readonly tls_cert_not_after?: string;
  readonly max_connections: number;
  readonly start: string;
  readonly now: string;
  readonly uptime: string;
  readonly mem: number;
  readonly cores: number;
  readonly cpu: number;
  readonly connections: number;
  readonly total_connections: number;
  readonly subscriptions: number;
  readonly in_msgs: number;
  readonly out_msgs: number;
  readonly in_bytes: number;
  readonly out_bytes: number;
  readonly slow_consumers: number;
  readonly stalled_clients?: number;
  readonly cluster: { readonly name?: string };
  readonly jetstream: {
    readonly config?: { readonly max_memory: number; readonly max_storage: number };
    readonly stats?: { readonly memory: number; readonly storage: number };
  };
}

/** The fields common to all kinds of connection. */
export interface Traffic {
  readonly ip: string;
  readonly port: number;
  readonly rtt?: string;
  readonly uptime?: string;
  readonly in_msgs: number;
  readonly out_msgs: number;
  readonly in_bytes: number;
  readonly out_bytes: number;
  readonly subscriptions: number;
}

export interface Connection extends Traffic {
  readonly cid: number;
  readonly name?: string;
  readonly lang?: string;
  readonly version?: string;
  readonly type?: string;
  readonly kind?: string;
  readonly mqtt_client?: string;
  readonly account?: string;
  readonly authorized_user?: string;
  readonly pending_bytes: number;
  readonly stalls?: number;
  readonly throttled_by?: string;
  readonly throttled_time?: string;
  readonly idle: string;
  readonly start: string;
  readonly reason?: string;
  readonly stop?: string;
  readonly tls_version?: string;
  readonly subscriptions_list_detail?: readonly Subscription[];
}

export interface Subscription {
  readonly subject: string;
  /** The topic filter of an MQTT client. */
  readonly topic?: string;
  readonly qgroup?: string;
  readonly sid: string;
  readonly msgs: number;
  readonly max?: number;
}

export interface ConnectionRow extends Connection {
  readonly server: string;
  readonly server_id: string;
}

export interface Connections {
  readonly total: number;
  /** The list can be paged this far. */
  readonly max_listed: number;
  readonly connections: readonly ConnectionRow[];
  /** The servers whose connections are not listed. */
  readonly missing: readonly { readonly server: string; readonly reason: string }[];
}

export interface Routez {
  readonly routes: readonly (Traffic & {
    readonly rid: number;
    readonly remote_id: string;
    readonly remote_name?: string;
    readonly pending_size: number;
  })[];
}

export interface Leafz {
  readonly leafs: readonly (Traffic & {
    readonly id?: number;
    readonly name: string;
    readonly account: string;
    readonly is_spoke: boolean;
  })[];
}

export interface Gatewayz {
  readonly name?: string;
  readonly outbound_gateways?: Readonly<Record<string, { readonly connection: Connection }>>;
  readonly inbound_gateways?: Readonly<
    Record<string, readonly { readonly connection: Connection }[]>
  >;
}

export interface Finding {
  readonly check: string;
  readonly severity: "error" | "warning" | "note";
  readonly subject: string;
  readonly problem: string;
  readonly advice: string;
  readonly asset?: readonly string[];
}

export interface ServerStats {
  readonly version: string;
  readonly start: number;
  readonly is_meta_leader: boolean;
  readonly connections: number;
  readonly in_msgs: number;
  readonly out_msgs: number;
  readonly mem: number;
  readonly cpu: number;
  readonly stored?: number;
}

export interface ServerRow {
  readonly name: string;
  readonly cluster: string;
  readonly state: "up" | "unreachable" | "down";
  readonly last_seen: number;
  readonly stats?: ServerStats;
}

export interface ClusterStatus {
  readonly version: string;
  readonly protocol_version: string;
  /** Unless this is "", only the findings of this account are listed. */
  readonly account: string;
  readonly servers: readonly ServerRow[];
  readonly findings: readonly Finding[];
}

export interface Accounts {
  readonly total: number;
  readonly accounts: readonly {
    readonly acc: string;
    readonly name?: string;
    readonly conns: number;
    readonly leafnodes: number;
    readonly total_conns: number;
    readonly num_subscriptions: number;
    readonly sent: { readonly msgs: number; readonly bytes: number };
    readonly received: { readonly msgs: number; readonly bytes: number };
    readonly slow_consumers: number;
  }[];
}

export interface Cluster {
  readonly leader?: string;
  readonly replicas?: readonly {
    readonly name: string;
    readonly current: boolean;
    readonly offline?: boolean;
    readonly lag?: number;
    readonly active: number;
  }[];
}

/** The statistics are missing if no replica of the stream has sent a report. */
export interface StreamRow {
  readonly account: string;
  readonly name: string;
  readonly offline: string;
  readonly subjects: readonly string[];
  readonly storage: string;
  readonly replicas: number;
  readonly cluster?: Cluster;
  readonly messages?: number;
  readonly bytes?: number;
  readonly last?: string | null;
  readonly consumers?: number;
  readonly pending?: number;
  readonly unacknowledged?: number;
  readonly redelivered?: number;
}

export interface Streams {
  readonly total: number;
  readonly streams: readonly StreamRow[];
}

export interface BlockedKey {
  /** Missing unless the viewer is a user of the consumer's account or of the system account. */
  readonly key?: string;
  readonly seq: number;
  readonly state: string;
  readonly deliveries: number;
  readonly held: number;
  readonly seconds: number;
  readonly ack_subject?: string;
}

export interface WaitingKey {
  /** Missing unless the viewer is a user of the consumer's account or of the system account. */
  readonly key?: string;
  readonly waiting: number;
  readonly in_flight: number;
}

export interface FairStatus {
  readonly waiting_keys: number;
  /** Describes the limit that stops the consumer from reading further. */
  readonly limit?: string;
  readonly top_keys?: readonly WaitingKey[];
}

export interface ConsumerInfo {
  readonly name: string;
  readonly offline: string;
  readonly created: string;
  readonly config: Readonly<Record<string, unknown>>;
  readonly delivered: { readonly stream_seq: number; readonly last_active?: string };
  readonly ack_floor: { readonly stream_seq: number };
  readonly num_ack_pending: number;
  readonly num_redelivered: number;
  readonly num_waiting: number;
  readonly num_pending: number;
  /** The server is still counting, and `num_pending` is an upper bound. */
  readonly counting?: boolean;
  /** The messages that the stream's limits removed before the consumer had finished them. */
  readonly missed: number;
  readonly push_bound?: boolean;
  readonly key_order?: Readonly<Record<string, unknown>>;
  readonly fair?: FairStatus;
  /** Missing if there is no such message, and while the server searches for it. */
  readonly oldest_unfinished?: { readonly stream_seq: number; readonly seconds: number };
  readonly dead_letters?: { readonly problem?: string };
  /**
   * One page of the blocked keys, and the sequence at which the next begins. It is omitted in
   * lists, and by a server that does not run the consumer.
   */
  readonly blocked?: { readonly keys: readonly BlockedKey[]; readonly next: number | null };
  readonly unacknowledged?: readonly {
    readonly seq: number;
    readonly deliveries: number;
    readonly time: number;
  }[];
  readonly paused?: boolean;
  readonly cluster?: Cluster;
}

export type StreamConfig = StreamInfo["config"];

export interface StreamInfo {
  readonly account: string;
  readonly offline: string;
  readonly created: string;
  readonly config: Readonly<Record<string, unknown>> & {
    readonly name: string;
    readonly subjects?: readonly string[];
    readonly num_replicas: number;
    readonly storage: string;
    readonly retention: string;
    readonly description?: string;
  };
  readonly history?: History;
  /** Missing if no replica of the stream has sent a report. */
  readonly state?: {
    readonly messages: number;
    readonly bytes: number;
    readonly first_seq: number;
    readonly first_ts: string;
    readonly last_seq: number;
    readonly last_ts: string;
    readonly num_subjects?: number;
    readonly num_deleted?: number;
    readonly consumer_count: number;
    readonly lost?: { readonly msgs: number };
  };
  readonly cluster?: Cluster;
  readonly tiered_storage?: TierStatus;
  readonly mirror?: Source;
  readonly sources?: readonly Source[];
  readonly consumers: readonly ConsumerInfo[];
}

export interface TierStatus {
  readonly local_bytes: number;
  readonly remote_bytes: number;
  readonly objects: number;
  readonly lag_messages: number;
  readonly lag_bytes: number;
  readonly lag_seconds: number;
  readonly pending_erasures?: number;
  readonly pending_deletions?: number;
  readonly damaged_objects?: number;
  readonly upload_error?: string;
  readonly download_error?: string;
}

export interface Source {
  readonly name: string;
  readonly lag: number;
  readonly active: number;
  readonly error?: { readonly description: string };
}

export interface History {
  readonly measures: readonly string[];
  readonly samples: readonly (readonly number[])[];
}
