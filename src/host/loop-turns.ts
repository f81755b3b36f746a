// What all of this process share, whichever server they belong to: the turns of its one event loop, and the time that long
// work of the host may take in each.

import { TurnWork } from "../base/turn-work.ts";
import type { Clock } from "../ports/clock.ts";
import { exitingOnError } from "./fatal-errors.ts";

export class LoopTurns {
  readonly clock: Pick<Clock, "monotonicMillis">;
  readonly work: TurnWork;

  constructor(
    clock: Pick<Clock, "monotonicMillis">,
    wake: (run: () => void) => void,
    millis?: number,
  ) {
    this.clock = clock;
    this.work = new TurnWork(clock, wake, millis);
  }
}

const loopClock: Pick<Clock, "monotonicMillis"> = { monotonicMillis: () => performance.now() };
const atEndOfTurn = (run: () => void): void => {
  setImmediate(exitingOnError, run);
};

export const loopTurns: LoopTurns = new LoopTurns(loopClock, atEndOfTurn);
export const timerTurns: LoopTurns = new LoopTurns(loopClock, atEndOfTurn);
/** For what sockets give. */
export const readingTurns: LoopTurns = new LoopTurns(loopClock, atEndOfTurn);
/** For those of them that usually give little. */
export const steadyTurns: LoopTurns = new LoopTurns(loopClock, atEndOfTurn);
