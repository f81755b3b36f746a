// Defines the configuration of a mirror or source: its origin stream and its subject transforms.

export interface SubjectTransformConfig {
  readonly src: string;
  readonly dest: string;
}

export interface StreamSourceConfig {
  readonly name: string;
  /** 0 if not set. */
  readonly optStartSequence: bigint;
  /** Unix time in nanoseconds, or null if not set. */
  readonly optStartTimeNanos: bigint | null;
  readonly filterSubject: string;
  readonly subjectTransforms: readonly SubjectTransformConfig[];
  readonly external: { readonly api: string; readonly deliver: string } | null;
  /** An existing durable consumer to read from (ADR-60). If null, the server creates a consumer. */
  readonly consumer: { readonly name: string; readonly deliverSubject: string } | null;
}
