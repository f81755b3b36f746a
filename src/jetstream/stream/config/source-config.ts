// Defines the configuration of a mirror or source: its origin stream and its subject transforms.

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
