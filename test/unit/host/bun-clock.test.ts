import { expect, test } from "bun:test";
import { shares } from "../../../src/base/scheduler.ts";
import { DueAction, timerMillis } from "../../../src/host/bun-clock.ts";
import { Loop } from "../base/loop.ts";

test("actions that are due together run in order, over as many turns as needed", () => {
  const loop = new Loop();
  const done: number[] = [];
  const due = Array.from(
    { length: 1000 },
    (_, at) =>
      new DueAction(loop.work, () => {
        loop.now += 0.5;
        done.push(at);
      }),
  );
  for (const one of due) {
    one.be();
  }
  expect(loop.now).toBe(shares.background.maxMillis);
  // Cancel an action that is due but still queued.
  due[500]?.[Symbol.dispose]();
  loop.finish();
  expect(loop.longestMillis).toBeLessThanOrEqual(shares.background.maxMillis + 0.5);
  expect(done).toEqual([...due.keys()].filter((at) => at !== 500));
});

test("a delay that a timer cannot represent is limited instead of firing at once", () => {
  expect([-1000, 250, 2 ** 43].map(timerMillis)).toEqual([0, 250, 2 ** 31 - 1]);
});
