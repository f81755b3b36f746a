// Extends the time limits of requests that wait for a failover, according to the distance between the servers.

/** The most that the distance between servers adds to the time limits of a failover. */
const maxTravelMillis = 3000;
/** Two for the last requests and frames of the dead leader, three for the election, and three for the takeover. */
const roundTrips = 8;

export function failoverTravelMillis(roundTripMillis: number): number {
  return Math.min(maxTravelMillis, roundTrips * roundTripMillis);
}
