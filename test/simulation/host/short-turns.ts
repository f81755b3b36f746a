// Makes work that has a time budget pause as often as on a very slow server. The simulated clock
// stands still during a turn, so such work would otherwise never be divided.

import { TimeSlice } from "../../../src/base/scheduler.ts";
import type { SimulatedTime } from "./simulated-time.ts";

/** Until the result is disposed of, every budget is spent from its second check in a turn. */
export function shortTurns(): Disposable {
  const { prototype } = TimeSlice;
  const usual = Object.getOwnPropertyDescriptors(prototype);
  const checked: WeakSet<TimeSlice> = new WeakSet();
  Object.defineProperties(prototype, {
    isSpent: {
      get(this: TimeSlice): boolean {
        const isSpent = checked.has(this);
        checked.add(this);
        return isSpent;
      },
    },
    renew: {
      value(this: TimeSlice): void {
        checked.delete(this);
      },
    },
  });
  return { [Symbol.dispose]: () => void Object.defineProperties(prototype, usual) };
}

/**
 * Until the result is disposed of, timers fire and packets arrive between the steps of a job.
 * Otherwise they wait for its end.
 */
export function interleavedTurns(time: SimulatedTime): Disposable {
  const { endOfTurn } = time;
  time.endOfTurn = (action): void => void time.after(0, action);
  return {
    [Symbol.dispose]: (): void => {
      time.endOfTurn = endOfTurn;
    },
  };
}
