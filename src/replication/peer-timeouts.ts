// Defines when a silent peer is replaced as a leader. JetStream derives its failover timings from
// these values, also on servers that never load the replicator.

/**
 * A peer is considered down after this long without a frame, plus two round trips, in which TCP
 * repairs a loss.
 */
export const silentPeerMillis = 1500;
/**
 * How long a group with an election grace keeps a silent leader. It is nats-server's shortest
 * election timeout.
 */
export const electionGraceMillis = 4000;
