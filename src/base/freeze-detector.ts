// Detects that this process was frozen, for example by SIGSTOP, a paused virtual machine or a very
// long turn. Each user has its own detector, because a freeze has ended for it only when its own
// timer or input has run again.

/** Decides whether a gap between two signs of life was a freeze. */
export type FreezeRule = (gapMillis: number) => boolean;

/**
 * Replication ticks are 100 ms apart, or 400 ms at rest. After a longer gap than this, the peers'
 * silence does not count against them.
 */
export const missedHeartbeats: FreezeRule = (gapMillis) => gapMillis > 700;

/**
 * The other servers may have changed a leader after this long, because this server's last heartbeat
 * was sent before the gap.
 */
export const electionFreezeMillis = 1200;
/**
 * For a gap between replication ticks. API requests that change something then wait until the
 * peers' frames are read.
 */
export const missedElection: FreezeRule = (gapMillis) => gapMillis > electionFreezeMillis;
/**
 * For a gap without input or the timer of every second. Clients are then not read until the routes
 * have answered a PING.
 */
export const missedInterest: FreezeRule = (gapMillis) => gapMillis >= electionFreezeMillis;

export const leaderFreezeMillis = 1500;
/**
 * For a gap in a stream leader's maintenance, which is due every second. Its consumers then wait
 * until a quorum confirms it.
 */
export const missedReplacement: FreezeRule = (gapMillis) => gapMillis >= leaderFreezeMillis;

export class FreezeDetector {
  readonly #isFreeze: FreezeRule;
  #runningMillis: number;

  /** Without `startMillis`, the time before the first sign of life does not count. */
  constructor(isFreeze: FreezeRule, startMillis: number = Number.POSITIVE_INFINITY) {
    this.#isFreeze = isFreeze;
    this.#runningMillis = startMillis;
  }

  /** The time of the last sign of life. A freeze cannot have begun earlier. */
  get runningMillis(): number {
    return this.#runningMillis;
  }

  /** Whether the process was frozen since the last sign of life. */
  wasFrozen(nowMillis: number): boolean {
    return this.#isFreeze(nowMillis - this.#runningMillis);
  }

  /** Records a sign of life, and returns whether it ends a freeze. */
  noteRunning(nowMillis: number): boolean {
    const wasFrozen = this.wasFrozen(nowMillis);
    this.#runningMillis = nowMillis;
    return wasFrozen;
  }
}
