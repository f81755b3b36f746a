// The types of the `definitions` option. They have the fields of a definitions file.

/** A duration such as "30s", "1h30m" or "7d", or a number of nanoseconds. */
type Duration = string | number;
/** A size such as "1GB", or a number of bytes. */
type Size = string | number;

/**
 * The streams, consumers, buckets and object stores of one account.
 *
 * @example
 * await startServer({ definitions: { streams: [{ name: "ORDERS", max_age: "7d" }] } });
 */
export interface Definitions {
  /** Default: the global account. */
  readonly account?: string;
  readonly streams?: readonly StreamDefinition[];
  readonly buckets?: readonly BucketDefinition[];
  readonly object_stores?: readonly ObjectStoreDefinition[];
}

/**
 * A stream's configuration as in the JetStream API, with its consumers.
 *
 * @example
 * const orders: StreamDefinition = { name: "ORDERS", subjects: ["orders.>"], max_bytes: "1GB" };
 */
export interface StreamDefinition extends SharedSettings {
  readonly name: string;
  readonly subjects?: readonly string[];
  readonly mirror?: Source | null;
  readonly sources?: readonly Source[];
}

/**
 * A key-value bucket. It also takes the settings of its stream.
 *
 * @example
 * const carts: BucketDefinition = { name: "carts", history: 5, ttl: "1d" };
 */
export interface BucketDefinition extends ObjectStoreDefinition {
  /** The number of values that are kept per key, from 1 to 64. Default: 1. */
  readonly history?: number;
  readonly max_value_size?: Size;
  /** The bucket that this one mirrors, with or without `KV_`. */
  readonly mirror?: Source | null;
  /** The buckets whose keys are copied into this one. */
  readonly sources?: readonly Source[];
}

/**
 * An object store. It also takes the settings of its stream.
 *
 * @example
 * const invoices: ObjectStoreDefinition = { name: "invoices", max_bytes: "10GB" };
 */
export interface ObjectStoreDefinition extends SharedSettings {
  readonly name: string;
  readonly ttl?: Duration;
  readonly max_bucket_size?: Size;
}

/**
 * A durable consumer's configuration as in the JetStream API. It needs `name` or `durable_name`.
 *
 * @example
 * const billing: ConsumerDefinition = { name: "billing", ack_wait: "1m", max_deliver: 5 };
 */
export interface ConsumerDefinition {
  readonly name?: string;
  readonly durable_name?: string;
  readonly description?: string;
  readonly deliver_policy?:
    | "all"
    | "last"
    | "last_per_subject"
    | "new"
    | "by_start_sequence"
    | "by_start_time";
  readonly opt_start_seq?: number;
  readonly opt_start_time?: string;
  /** Default: "explicit". */
  readonly ack_policy?: "none" | "all" | "explicit" | "flow_control";
  readonly ack_wait?: Duration;
  readonly max_deliver?: number;
  readonly backoff?: readonly Duration[];
  readonly filter_subject?: string;
  readonly filter_subjects?: readonly string[];
  readonly replay_policy?: "instant" | "original";
  readonly rate_limit_bps?: number;
  readonly sample_freq?: string;
  readonly max_waiting?: number;
  readonly max_ack_pending?: number;
  readonly flow_control?: boolean;
  readonly headers_only?: boolean;
  readonly max_batch?: number;
  readonly max_expires?: Duration;
  readonly max_bytes?: Size;
  readonly deliver_subject?: string;
  readonly deliver_group?: string;
  readonly idle_heartbeat?: Duration;
  readonly inactive_threshold?: Duration;
  readonly num_replicas?: number;
  readonly mem_storage?: boolean;
  readonly metadata?: Readonly<Record<string, string>>;
  readonly pause_until?: string;
  readonly priority_groups?: readonly string[];
  readonly priority_policy?: "none" | "overflow" | "pinned_client" | "prioritized";
  readonly priority_timeout?: Duration;
  readonly dead_letter_subject?: string;
}

interface SharedSettings {
  readonly consumers?: readonly ConsumerDefinition[];
  readonly description?: string;
  readonly retention?: "limits" | "interest" | "workqueue";
  readonly max_consumers?: number;
  readonly max_msgs?: number;
  readonly max_bytes?: Size;
  readonly max_age?: Duration;
  readonly max_msgs_per_subject?: number;
  readonly max_msg_size?: Size;
  readonly discard?: "old" | "new";
  readonly storage?: "file" | "memory";
  readonly num_replicas?: number;
  readonly replicas?: number;
  readonly no_ack?: boolean;
  readonly duplicate_window?: Duration;
  readonly placement?: { readonly cluster?: string; readonly tags?: readonly string[] } | null;
  readonly compression?: "none" | "s2" | boolean;
  readonly first_seq?: number;
  readonly subject_transform?: Transform | null;
  readonly republish?: (Transform & { readonly headers_only?: boolean }) | null;
  readonly allow_direct?: boolean;
  readonly mirror_direct?: boolean;
  readonly discard_new_per_subject?: boolean;
  readonly sealed?: boolean;
  readonly deny_delete?: boolean;
  readonly deny_purge?: boolean;
  readonly allow_rollup_hdrs?: boolean;
  readonly consumer_limits?: {
    readonly inactive_threshold?: Duration;
    readonly max_ack_pending?: number;
  };
  readonly allow_msg_ttl?: boolean;
  readonly subject_delete_marker_ttl?: Duration;
  readonly allow_msg_counter?: boolean;
  readonly allow_atomic?: boolean;
  readonly allow_msg_schedules?: boolean;
  readonly persist_mode?: "default" | "async";
  readonly allow_batched?: boolean;
  readonly metadata?: Readonly<Record<string, string>>;
}

interface Transform {
  readonly src?: string;
  readonly dest: string;
}

interface Source {
  readonly name: string;
  readonly opt_start_seq?: number;
  readonly opt_start_time?: string;
  readonly filter_subject?: string;
  readonly subject_transforms?: readonly Transform[];
  readonly external?: { readonly api: string; readonly deliver?: string };
  readonly consumer?: { readonly name?: string; readonly deliver_subject?: string };
}
