// Defines how a work queue stores the filters that it reserves for departed workers. They are the
// fourth element of its `origins` state, which is journaled, replicated and backed up with the
// stream.

/**
 * A pattern of a departed worker, after the wall time at which its reservation ends. The time is 0
 * if the hour has not begun: the worker is still running, or the queue was just restored.
 */
export type Reservation = readonly [untilMillis: number, pattern: string];

const reservationsAt = 3;
/** The elements before the reservations, in a stream without positions. */
const noPositions: readonly unknown[] = [0, [], []];

export function reservationsIn(state: readonly unknown[]): readonly Reservation[] {
  const rows = state[reservationsAt];
  return Array.isArray(rows) ? rows.filter(isReservation) : [];
}

function isReservation(row: unknown): row is Reservation {
  return Array.isArray(row) && typeof row[0] === "number" && typeof row[1] === "string";
}

export function withReservations(
  state: readonly unknown[],
  reservations: readonly Reservation[],
): readonly unknown[] {
  return [...noPositions.map((none, at) => state[at] ?? none), reservations];
}

/** A state that has only positions keeps the reservations of the previous one. */
export function keepingReservations(
  state: readonly unknown[],
  previous: readonly unknown[],
): readonly unknown[] {
  return state.length > reservationsAt || previous.length <= reservationsAt
    ? state
    : withReservations(state, reservationsIn(previous));
}

/** The patterns that a backup lists. Their hour begins again after a restore. */
export function reservedPatterns(state: readonly unknown[], nowMillis: number): readonly string[] {
  return reservationsIn(state).flatMap(([untilMillis, pattern]) =>
    untilMillis === 0 || untilMillis > nowMillis ? pattern : [],
  );
}
