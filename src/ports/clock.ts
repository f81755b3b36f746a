// Defines the interface for reading wall-clock time and monotonic time.

export interface Clock {
  /** Wall time in milliseconds since 1970. */
  wallMillis(): number;
  /** Wall time in nanoseconds since 1970, at the best resolution that the host offers. */
  wallNanos(): bigint;
  /** Monotonic time in fractional milliseconds. */
  monotonicMillis(): number;
}
