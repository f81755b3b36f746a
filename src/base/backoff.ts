// Computes exponential backoff: a delay that doubles with each attempt, up to a limit. A caller
// that needs jitter adds its own.

/** `attempt` counts from 0, and may grow without bound if `firstMillis` is positive. */
export function backoffMillis(firstMillis: number, maxMillis: number, attempt: number): number {
  return Math.min(firstMillis * 2 ** attempt, maxMillis);
}
