// Defines the interface for reading wall-clock time and monotonic time.

/** Whether a majority agrees on the time. It is "pending" for a few seconds after a start. */
export type ClockAgreement = "majority" | "pending" | "none";

export interface Clock {
  /** Wall time in milliseconds since 1970. */
  wallMillis(): number;
  /** Wall time in nanoseconds since 1970, at the best resolution that the host offers. */
  wallNanos(): bigint;
  /** Monotonic time in fractional milliseconds. */
  monotonicMillis(): number;
  /**
   * How far the wall time may be ahead while no majority of the cluster has confirmed it. It is
   * infinite before the clocks are compared, and 0 or absent for a clock that is trusted.
   */
  readonly maxAheadMillis?: number;
  /** How far the host's clock is ahead of this one, if a majority of the cluster corrects it. */
  readonly offsetMillis?: number;
  /** Absent on a host's clock. */
  readonly agreement?: ClockAgreement;
}
