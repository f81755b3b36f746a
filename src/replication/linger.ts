// Decides when a busy leader lets work that no reply depends on wait for its next entry: a new
// commit index, changes such as unconfirmed acknowledgements, and entries for a follower outside
// the quorum. Each would otherwise cost a round of messages of its own. A group with little traffic
// never waits.

/** A group is busy after this many commits, each within `maxGapMillis` of the previous one. */
const minCommits = 32;
const maxGapMillis = 50;
/**
 * The replicator looks at waiting groups at this interval, and releases those that have waited for
 * half as long.
 */
export const lingerMillis = 10;

/** The weight of the latest gap between commits in their moving average. */
const gapWeight = 1 / 8;

export class Linger {
  #commits = 0;
  #lastCommitMillis = 0;
  #meanGapMillis = maxGapMillis;
  /** When the oldest waiting work arose, or null if there is none. */
  #sinceMillis: number | null = null;
  #isDue = false;

  get isWaiting(): boolean {
    return this.#sinceMillis !== null;
  }

  /**
   * Whether the next entry usually comes before a wait expires. Otherwise entries that wait are
   * only delayed, and not batched.
   */
  get isRapid(): boolean {
    return this.#meanGapMillis < lingerMillis / 2;
  }

  /** Called before each round of work. Returns whether work may wait in that round. */
  begin(): boolean {
    const mayWait = this.#commits >= minCommits && !this.#isDue;
    this.#isDue = false;
    if (!mayWait) {
      this.#sinceMillis = null;
    }
    return mayWait;
  }

  /**
   * Called after a round has delayed or sent the new commit index, so the first commit after a
   * pause is waiting too.
   */
  committed(nowMillis: number): void {
    if (this.#commits >= minCommits) {
      this.wait(nowMillis);
    }
    const gapMillis = nowMillis - this.#lastCommitMillis;
    this.#commits = gapMillis > maxGapMillis ? 0 : this.#commits + 1;
    this.#meanGapMillis += (Math.min(gapMillis, maxGapMillis) - this.#meanGapMillis) * gapWeight;
    this.#lastCommitMillis = nowMillis;
  }

  wait(nowMillis: number): void {
    this.#sinceMillis ??= nowMillis;
  }

  /** A new entry carries everything that was waiting. */
  appended(): void {
    this.#sinceMillis = null;
  }

  /** Returns true if the waiting work must be done in the next round. */
  expire(nowMillis: number): boolean {
    this.#isDue ||= nowMillis - (this.#sinceMillis ?? nowMillis) >= lingerMillis / 2;
    return this.#isDue;
  }

  /** Nothing waits until the group has become busy again. */
  stop(): void {
    this.#commits = 0;
  }
}
