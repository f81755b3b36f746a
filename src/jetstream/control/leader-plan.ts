// Decides which of its stream leaderships a server should transfer, so that the servers of a
// cluster carry similar loads.

import type { PeerId } from "../../replication/replica-id.ts";

/** Two servers are balanced if their loads differ by at most this share of the higher one. */
const tolerance = 0.1;
/**
 * A stream moves only if its weight is at most this share of the difference. The difference then
 * shrinks by enough that a small change in traffic cannot justify moving the stream back.
 */
const maxShareOfGap = 2 / 3;
/**
 * Streams that together weigh less than this share of their server's load stay, because moving them
 * would not relieve it.
 */
const minRelief = 0.05;

export interface MovableLeadership {
  readonly weight: number;
  /** The servers that could take over now. */
  readonly targets: readonly PeerId[];
}

export interface LeaderMove<T> {
  readonly leadership: T;
  readonly to: PeerId;
}

/**
 * Returns at most `maxMoves` transfers. `load` is this server's, and includes the weights of
 * `movable`.
 */
export function planLeaderMoves<T extends MovableLeadership>(
  load: number,
  movable: readonly T[],
  others: ReadonlyMap<PeerId, number>,
  maxMoves: number,
): readonly LeaderMove<T>[] {
  const loads = new Map(others);
  const left = new Set(movable.toSorted((one, other) => other.weight - one.weight));
  const moves: LeaderMove<T>[] = [];
  let own = load;
  while (moves.length < maxMoves) {
    const move = nextMove(own, left, loads);
    if (move === null) {
      break;
    }
    const { leadership, to } = move;
    moves.push(move);
    left.delete(leadership);
    loads.set(to, (loads.get(to) ?? 0) + leadership.weight);
    own -= leadership.weight;
  }
  return moves;
}

/**
 * Chooses the least loaded server that can take a stream, and the heaviest stream that does not
 * overshoot.
 */
function nextMove<T extends MovableLeadership>(
  own: number,
  heaviestFirst: ReadonlySet<T>,
  loads: ReadonlyMap<PeerId, number>,
): LeaderMove<T> | null {
  for (const [to, load] of [...loads].sort(([, one], [, other]) => one - other)) {
    const gap = own - load;
    if (gap <= own * tolerance) {
      return null;
    }
    const fitting = [...heaviestFirst].filter(
      ({ weight, targets }) => weight <= gap * maxShareOfGap && targets.includes(to),
    );
    const relief = fitting.reduce((sum, { weight }) => sum + weight, 0);
    const leadership = fitting.find(({ weight }) => weight <= gap / 2) ?? fitting.at(-1);
    if (leadership !== undefined && relief >= own * minRelief) {
      return { leadership, to };
    }
  }
  return null;
}
