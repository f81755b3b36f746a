// Defines the configuration of a consumer. Durations are 63-bit nanosecond values as received, and
// counts are numbers.

export type DeliverPolicy =
  "all" | "last" | "new" | "by_start_sequence" | "by_start_time" | "last_per_subject";
export type AckPolicy = "none" | "all" | "explicit" | "flow_control";
export type PriorityPolicy = "none" | "overflow" | "pinned_client" | "prioritized";

/** A configuration with defaults filled in. The JSON field names are in consumer-config-json.ts. */
export interface ConsumerConfig {
  /** "" for an ephemeral consumer. */
  readonly durable: string;
  readonly name: string;
  readonly description: string;
  readonly deliverPolicy: DeliverPolicy;
  /** 0 if not set. */
  readonly optStartSequence: bigint;
  readonly optStartTimeNanos: bigint | null;
  readonly ackPolicy: AckPolicy;
  readonly ackWaitNanos: bigint;
  readonly maxDeliver: number;
  readonly backoffNanos: readonly bigint[];
  readonly filterSubject: string;
  readonly filterSubjects: readonly string[];
  readonly replay: "instant" | "original";
  readonly rateLimitBitsPerSecond: bigint;
  readonly sampleFrequency: string;
  readonly maxWaiting: number;
  readonly maxAckPending: number;
  readonly flowControl: boolean;
  readonly headersOnly: boolean;
  readonly maxRequestBatch: number;
  readonly maxRequestExpiresNanos: bigint;
  readonly maxRequestMaxBytes: number;
  readonly deliverSubject: string;
  readonly deliverGroup: string;
  readonly idleHeartbeatNanos: bigint;
  readonly inactiveThresholdNanos: bigint;
  readonly replicas: number;
  readonly memoryStorage: boolean;
  readonly direct: boolean;
  readonly sourcing: boolean;
  /** Null if not set. */
  readonly metadata: Readonly<Record<string, string>> | null;
  readonly pauseUntilNanos: bigint | null;
  readonly priorityGroups: readonly string[];
  readonly priorityPolicy: PriorityPolicy;
  readonly priorityTimeoutNanos: bigint;
}

/**
 * Returns the filters from `filter_subject` and `filter_subjects`. An empty list means all
 * subjects.
 */
export function filtersOf(config: ConsumerConfig): readonly string[] {
  return config.filterSubject === ""
    ? config.filterSubjects
    : [...config.filterSubjects, config.filterSubject];
}

/**
 * Whether a mirror or source created the consumer. Older servers set only `direct`. Such a consumer
 * counts towards no limit, and is not one of a work queue's workers.
 */
export function feedsCopy({ direct, sourcing }: ConsumerConfig): boolean {
  return direct || sourcing;
}
