// Counts how long a group has had no serving leader, and times the early campaign of a replica that
// may have regained a quorum.

export class LeaderWait {
  #leaderlessTicks = 0;
  /** The ticks until this replica campaigns, unless there is a leader by then. */
  #turnTicks = 0;
  /**
   * The term when that wait began. A later one means an election, which a campaign would interrupt.
   */
  #turnTerm = 0;

  get ticks(): number {
    return this.#leaderlessTicks;
  }

  tick(): void {
    this.#leaderlessTicks++;
    this.#turnTicks--;
  }

  campaignAfter(ticks: number, term: number): void {
    this.#turnTicks = ticks;
    this.#turnTerm = term;
  }

  /** Must be called right after `tick`. */
  isCampaignDue(term: number): boolean {
    return this.#turnTicks === 0 && term === this.#turnTerm;
  }

  /** Called while the group has a serving leader. */
  end(): void {
    this.#leaderlessTicks = 0;
    this.#turnTicks = 0;
  }
}
