// Holds linearizable reads until a quorum has confirmed that this node is still the leader. All reads that arrive between two
// rounds of messages share the next round. No clock is needed.

import type { RaftLog } from "./log.ts";
import { isQuorum, type MemberId } from "./members.ts";

interface Read {
  readonly ticket: number;
  /** The commit index that must be applied before the read is served. */
  readonly index: number;
  /** The round that confirms the leadership for this read. */
  readonly round: number;
}

const none: readonly number[] = [];

export class Reads {
  /** The most recently started round. */
  round = 0;
  readonly #waiting: Read[] = [];
  #lastTicket = 0;

  get areWaiting(): boolean {
    return this.#waiting.length > 0;
  }

  add(index: number): number {
    this.#lastTicket++;
    this.#waiting.push({ ticket: this.#lastTicket, index, round: this.round + 1 });
    return this.#lastTicket;
  }

  beginRound(): void {
    if ((this.#waiting.at(-1)?.round ?? 0) > this.round) {
      this.round++;
    }
  }

  /** Removes and returns the tickets of the reads that can be served. `roundOf` gives the last round that a member confirmed. */
  take(
    { quorumMembers, loweredQuorum }: RaftLog,
    applied: number,
    roundOf: (id: MemberId) => number,
  ): readonly number[] {
    if (this.#waiting.length === 0) {
      return none;
    }
    const isReady = ({ index, round }: Read): boolean =>
      index <= applied && isQuorum(quorumMembers, (id) => roundOf(id) >= round, loweredQuorum);
    const count = this.#waiting.findIndex((read) => !isReady(read));
    return this.#waiting
      .splice(0, count < 0 ? this.#waiting.length : count)
      .map(({ ticket }) => ticket);
  }
}
