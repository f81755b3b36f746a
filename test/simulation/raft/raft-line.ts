// Puts a line between the members of a simulated Raft group. It delays each message until it has
// crossed, and gives the members the measurements that a server would make.

import type { MemberId } from "../../../src/raft/members.ts";
import type { Paths } from "../../../src/raft/paths.ts";
import type { DrawnLine } from "../host/drawn-line.ts";
import { SimulatedLine } from "../host/simulated-line.ts";

/**
 * Ticks are shorter than a server's, so that a round trip can outlast the timeouts of a local
 * network.
 */
export const tickMillis = 25;
/** The entries of these runs are tiny, so each byte counts as this many. */
const byteWeight = 50;

export interface Letter {
  readonly from: MemberId;
  readonly to: MemberId;
  readonly bytes: Uint8Array;
}

interface Direction {
  readonly line: SimulatedLine;
  freeAtMillis: number;
}

export class RaftLine {
  readonly #drawn: DrawnLine;
  readonly #outward: Direction;
  readonly #inward: Direction;
  #crossing: { readonly letter: Letter; readonly dueMillis: number }[] = [];
  #now = 0;

  constructor(drawn: DrawnLine) {
    this.#drawn = drawn;
    this.#outward = { line: new SimulatedLine(drawn), freeAtMillis: 0 };
    this.#inward = { line: new SimulatedLine(drawn), freeAtMillis: 0 };
  }

  /** Returns false if both members are at the same end. */
  carry(letter: Letter): boolean {
    const way = this.#direction(letter.from, letter.to);
    if (way !== null) {
      way.freeAtMillis = this.#now + way.line.enqueue(letter.bytes.length * byteWeight, this.#now);
      this.#crossing.push({
        letter,
        dueMillis: way.freeAtMillis + this.#drawn.roundTripMillis / 2,
      });
    }
    return way !== null;
  }

  /** Returns the messages that arrive. */
  advance(ticks: number): readonly Letter[] {
    this.#now += ticks * tickMillis;
    const due = this.#crossing.filter(({ dueMillis }) => dueMillis <= this.#now);
    this.#crossing = this.#crossing.filter(({ dueMillis }) => dueMillis > this.#now);
    return due.map(({ letter }) => letter);
  }

  pathsOf(self: MemberId): Paths {
    const { roundTripMillis, bitsPerSecond } = this.#drawn;
    const { queueMillis } = this.#outward.line;
    const bytes = Math.ceil(((roundTripMillis + queueMillis) * bitsPerSecond) / 8000 / byteWeight);
    const isNear = (id: MemberId): boolean => this.#direction(self, id) === null;
    const distanceTicks = (id: MemberId): number => (isNear(id) ? 0 : roundTripMillis / tickMillis);
    const windowBytes = (id: MemberId): number => (isNear(id) ? Number.POSITIVE_INFINITY : bytes);
    return {
      distanceTicks,
      handicapOf: () => 0,
      windowBytes,
      delayTicks: (id) =>
        distanceTicks(id) + (this.#waitMillis(self, id) + this.#waitMillis(id, self)) / tickMillis,
      freeBytes: (id) => (this.#waitMillis(self, id) > queueMillis ? 0 : windowBytes(id)),
    };
  }

  #waitMillis(from: MemberId, to: MemberId): number {
    return Math.max(0, (this.#direction(from, to)?.freeAtMillis ?? 0) - this.#now);
  }

  /** Members are numbered from 1. */
  #direction(from: MemberId, to: MemberId): Direction | null {
    const isFar = (id: MemberId): boolean => this.#drawn.distant.includes(Number(id) - 1);
    return isFar(from) === isFar(to) ? null : isFar(to) ? this.#outward : this.#inward;
  }
}
