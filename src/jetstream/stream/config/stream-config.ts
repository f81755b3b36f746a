// Defines the configuration of a stream. Durations are 63-bit nanosecond values as received, and
// counts are numbers.

export type Storage = "file" | "memory";
export type Retention = "limits" | "interest" | "workqueue";
export type Discard = "old" | "new";

export interface Placement {
  readonly cluster: string;
  readonly tags: readonly string[];
  readonly preferred: string;
}

export interface RepublishConfig {
  readonly src: string;
  readonly dest: string;
  readonly headersOnly: boolean;
}

/**
 * A configuration with defaults filled in. A limit of -1 means unlimited. The JSON field names are
 * in stream-config-json.ts.
 */
export interface StreamConfig {
  readonly name: string;
  readonly description: string;
  readonly subjects: readonly string[];
  readonly retention: Retention;
  readonly maxConsumers: number;
  readonly maxMessages: number;
  readonly maxBytes: number;
  readonly maxAgeNanos: bigint;
  readonly maxMessagesPerSubject: number;
  readonly maxMessageSize: number;
  readonly discard: Discard;
  readonly discardNewPerSubject: boolean;
  readonly storage: Storage;
  readonly replicas: number;
  readonly noAck: boolean;
  readonly duplicateWindowNanos: bigint;
  readonly placement: Placement | null;
  readonly mirror: StreamSourceConfig | null;
  readonly sources: readonly StreamSourceConfig[];
  readonly compression: "none" | "s2";
  /** 0 if not set. */
  readonly firstSequence: number;
  readonly subjectTransform: SubjectTransformConfig | null;
  readonly republish: RepublishConfig | null;
  readonly allowDirect: boolean;
  readonly mirrorDirect: boolean;
  readonly sealed: boolean;
  readonly denyDelete: boolean;
  readonly denyPurge: boolean;
  readonly allowRollup: boolean;
  /** Each limit is 0 if not set. */
  readonly consumerLimits: {
    readonly inactiveThresholdNanos: bigint;
    readonly maxAckPending: number;
  };
  readonly allowMessageTtl: boolean;
  readonly subjectDeleteMarkerTtlNanos: bigint;
  readonly allowCounter: boolean;
  readonly allowAtomic: boolean;
  readonly allowBatched: boolean;
  readonly allowSchedules: boolean;
  readonly persistMode: "default" | "async";
  /** Null if not set. */
  readonly metadata: Readonly<Record<string, string>> | null;
}

export interface SubjectTransformConfig {
  readonly src: string;
  readonly dest: string;
}

/** The subject prefixes that reach an origin in another account or domain. */
export interface ExternalStream {
  readonly api: string;
  readonly deliver: string;
}

export interface SourceConsumer {
  readonly name: string;
  readonly deliverSubject: string;
}

export interface StreamSourceConfig {
  readonly name: string;
  /** 0 if not set. */
  readonly optStartSequence: bigint;
  /** Unix time in nanoseconds, or null if not set. */
  readonly optStartTimeNanos: bigint | null;
  readonly filterSubject: string;
  readonly subjectTransforms: readonly SubjectTransformConfig[];
  readonly external: ExternalStream | null;
  /** An existing durable consumer to read from (ADR-60). If null, the server creates a consumer. */
  readonly consumer: SourceConsumer | null;
}
