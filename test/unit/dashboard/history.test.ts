import { expect, test } from "bun:test";
import { History } from "../../../src/dashboard/history.ts";
import type { Timers } from "../../../src/ports/timers.ts";
import { FakeView } from "../monitor/fake-view.ts";

test("an hour of history is kept as five-second samples with the maximum event loop delay", () => {
  let millis = 1_000_000;
  let beat = (): void => undefined;
  let isStopped = false;
  const view = new FakeView();
  const clock = {
    wallMillis: () => millis,
    monotonicMillis: () => millis,
    wallNanos: () => BigInt(millis),
  };
  const timers: Pick<Timers, "every"> = {
    every: (_, action) => {
      beat = action;
      return {
        [Symbol.dispose]: () => {
          isStopped = true;
        },
      };
    },
  };
  const history = new History(view, clock, timers);
  const pass = (late = 0): void => {
    millis += 1000 + late;
    beat();
  };
  const column = (name: string): number[] => {
    const { measures, samples } = history.since(0);
    return samples.map((sample) => sample[measures.indexOf(name) + 1] ?? Number.NaN);
  };
  view.numbers = { ...view.numbers, received: { messages: 50, bytes: 500 } };
  pass();
  pass(30);
  pass(7);
  pass();
  expect(column("in_msgs")).toEqual([3]);
  pass();
  expect(column("in_msgs")).toEqual([3, 50]);
  expect(column("delay")).toEqual([0, 30]);
  expect(history.since(millis - 1).samples).toHaveLength(1);
  expect(history.since(millis).samples).toHaveLength(0);
  for (let second = 0; second < 4000; second++) {
    pass();
  }
  expect(history.since(0).samples).toHaveLength(720);
  history[Symbol.dispose]();
  expect(isStopped).toBe(true);
});
