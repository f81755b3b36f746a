// Defines the per-turn time budgets for the host's long-running work. All servers in a process share them, because they share one
// event loop.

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
/** The budget for delivering data read from busy sockets. */
export const readingTurns: LoopTurns = new LoopTurns(loopClock, atEndOfTurn);
/** The budget for delivering data read from sockets that are usually low-volume. */
export const steadyTurns: LoopTurns = new LoopTurns(loopClock, atEndOfTurn);
