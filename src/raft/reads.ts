// Reads that wait until a majority has confirmed that the leader still leads. All that come between two rounds of messages
// share the next one; no clock is needed.

import type { RaftLog } from "./log.ts";
import { isQuorum, type MemberId } from "./members.ts";

interface Read {
  readonly ticket: number;
  /** What a reader must see. */
  readonly index: number;
  /** The round that confirms it. */
  readonly round: number;
}

const none: readonly number[] = [];

export class Reads {
  /** The last round that was begun. */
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

  /** Tickets of those who may read what is applied. `roundOf`: the last round that a member answered. */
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
