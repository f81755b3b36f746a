// Finds the offset of the local time zone, for log lines.

/** Minutes to add to UTC. */
export function localOffsetMinutes(wallMillis: number): number {
  return 0 - new Date(wallMillis).getTimezoneOffset();
}
