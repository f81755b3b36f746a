// Defines the consumer status that the JetStream API and the monitoring endpoints report.

export interface ConsumerPosition {
  readonly consumerSequence: number;
  readonly streamSequence: number;
  /** Null if there has been no activity. */
  readonly lastActiveNanos: bigint | null;
}

export interface PriorityGroupStatus {
  readonly group: string;
  /** "" if no client is pinned. */
  readonly pinnedClientId: string;
  readonly pinnedNanos: bigint | null;
}

export interface DeadLetterStatus {
  readonly waiting: number;
  /** The last error, or "" if there is none. */
  readonly problem: string;
}

export interface ConsumerStatus {
  readonly delivered: ConsumerPosition;
  readonly ackFloor: ConsumerPosition;
  readonly ackPending: number;
  readonly redelivered: number;
  readonly waiting: number;
  readonly pending: number;
  readonly isPushBound: boolean;
  /** 0 if the consumer is not paused. */
  readonly pauseRemainingNanos: bigint;
  readonly priorityGroups: readonly PriorityGroupStatus[];
  /** The dead letters that are not stored yet, or null if there are none. */
  readonly deadLetters?: DeadLetterStatus | null;
}
