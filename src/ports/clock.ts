// Defines the interface for reading wall-clock time and monotonic time.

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
}
