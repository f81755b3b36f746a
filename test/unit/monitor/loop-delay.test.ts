import { expect, test } from "bun:test";
import { LoopDelay } from "../../../src/monitor/loop-delay.ts";

test("measures how late the event loop ran", () => {
  let now = 0;
  let beat = (): void => undefined;
  let isOver = false;
  const timer = {
    [Symbol.dispose]: () => {
      isOver = true;
    },
  };
  const timers = {
    every: (_: number, action: () => void) => {
      beat = action;
      return timer;
    },
  };
  const delay = new LoopDelay({ monotonicMillis: () => now }, timers);
  for (const took of [100, 99, 130, 700]) {
    now += took;
    beat();
  }
  expect(delay.delays.sum).toBe(630);
  expect([...delay.delays.counts]).toEqual([2, 0, 0, 0, 1, 0, 0, 0, 1, 0, 0]);
  delay[Symbol.dispose]();
  expect(isOver).toBe(true);
});
