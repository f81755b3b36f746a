import { expect, test } from "bun:test";
import { Timer, TimerSet } from "../../../src/base/timer.ts";
import { SimulatedTime } from "../../simulation/host/simulated-time.ts";

function rig(): { time: SimulatedTime; timer: Timer; calls: number[]; call: () => void } {
  const time = new SimulatedTime(0);
  const calls: number[] = [];
  return { time, timer: new Timer(), calls, call: () => calls.push(time.monotonicMillis()) };
}

test("start replaces the pending call, and the other methods keep it", () => {
  const { time, timer, calls, call } = rig();
  timer.start(time, 10, call);
  timer.start(time, 20, call);
  timer.ensure(time, 5, call);
  timer.repeat(time, 5, call);
  timer.retry(time, call);
  time.advance(1000);
  expect(calls).toEqual([20]);
  expect(timer.isRunning).toBe(false);
});

test("a stopped timer can run again, and a closed one cannot", () => {
  const { time, timer, calls, call } = rig();
  timer.start(time, 5, call);
  timer.stop();
  timer.repeat(time, 10, call);
  time.advance(25);
  timer.close();
  timer.start(time, 1, call);
  timer.repeat(time, 1, call);
  time.advance(100);
  expect(calls).toEqual([10, 20]);
});

test("retries back off up to a limit, and begin again after a success", () => {
  const { time, timer, calls, call } = rig();
  const fail = (): void => {
    call();
    timer.retry(time, fail);
  };
  fail();
  time.advance(25_000);
  timer.succeeded();
  time.advance(7800);
  expect(calls).toEqual([0, 100, 300, 700, 1500, 3100, 6300, 12_700, 22_700, 32_700, 32_800]);
});

test("a set runs all of its calls until it is closed", () => {
  const { time, calls, call } = rig();
  const set = new TimerSet();
  for (const millis of [10, 20, 30]) {
    set.add(time, millis, call);
  }
  time.advance(25);
  set.close();
  set.add(time, 1, call);
  time.advance(100);
  expect(calls).toEqual([10, 20]);
});
