import { expect, test } from "bun:test";
import { SharedTick } from "../../../src/host/shared-tick.ts";

function openScene() {
  const state = { now: 0, cpuMillis: 0, wakeUps: 0 };
  let pending: { readonly at: number; readonly action: () => void } | null = null;
  const cancel = (): void => {
    pending = null;
  };
  const after = (millis: number, action: () => void): Disposable => {
    pending = { at: state.now + millis, action };
    return { [Symbol.dispose]: cancel };
  };
  const tick = new SharedTick({
    timers: { after },
    monotonicMillis: () => state.now,
    cpuMillis: () => state.cpuMillis,
  });
  const runUntil = (millis: number): void => {
    while (pending !== null && pending.at <= millis) {
      const { at, action } = pending;
      cancel();
      state.now = Math.max(state.now, at);
      state.wakeUps++;
      action();
    }
    state.now = millis;
  };
  const record = (intervalMillis: number): number[] => {
    const calls: number[] = [];
    tick.add(intervalMillis, () => calls.push(state.now));
    return calls;
  };
  return { state, tick, runUntil, record, hasTimer: () => pending !== null };
}

test("tasks that start at different times share one wake-up a second at rest", () => {
  const { state, runUntil, record } = openScene();
  const first = record(1000);
  runUntil(1337);
  const [slow, fast] = [record(2000), record(100)];
  runUntil(4000);
  expect(first).toEqual([1000, 2000, 3000, 4000]);
  expect(slow).toEqual([2000, 4000]);
  expect(fast).toEqual([2000, 3000, 4000]);
  expect(state.wakeUps).toBe(4);
});

test("a burst restores short intervals at once, until a whole second is quiet", () => {
  const { tick, runUntil, record } = openScene();
  const calls = record(250);
  runUntil(1600);
  for (let turn = 0; turn < 100; turn++) {
    tick.noteTurn();
  }
  runUntil(5000);
  expect(calls).toEqual([250, 1000, 1750, 2000, 2250, 2500, 2750, 3000, 4000, 5000]);
});

test("a few long turns are not rest", () => {
  const { state, runUntil, record } = openScene();
  const calls = record(500);
  runUntil(1000);
  state.cpuMillis += 400;
  runUntil(4000);
  expect(calls).toEqual([500, 1000, 2000, 2500, 3000, 4000]);
});

test("a stall causes one late call, which learns the planned wait", () => {
  const { state, tick, runUntil } = openScene();
  const calls: string[] = [];
  tick.add(1000, (plannedMillis) => calls.push(`${state.now} ${plannedMillis}`));
  state.now = 5300;
  runUntil(6000);
  expect(calls).toEqual(["5300 1000", "6000 700"]);
});

test("a cancelled task is not called, and no timer outlives the last task", () => {
  const { tick, runUntil, hasTimer } = openScene();
  const tasks = new DisposableStack();
  let calls = 0;
  tasks.use(tick.add(1000, () => tasks.dispose()));
  tasks.use(tick.add(1000, () => calls++));
  runUntil(1000);
  expect(calls).toBe(0);
  expect(hasTimer()).toBe(false);
});

test("a task that throws does not stop the others", () => {
  const { tick, runUntil, record } = openScene();
  tick.add(2000, () => {
    throw new Error("broken");
  });
  const calls = record(1000);
  expect(() => runUntil(2000)).toThrow("broken");
  runUntil(3000);
  expect(calls).toEqual([1000, 2000, 3000]);
});
