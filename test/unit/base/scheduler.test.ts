import { describe, expect, test } from "bun:test";
import { shares } from "../../../src/base/scheduler.ts";
import { Loop } from "./loop.ts";

describe("work that is too long for a turn", () => {
  test("runs one step of each job per turn while there is time", () => {
    const loop = new Loop();
    const done: string[] = [];
    for (const name of ["a", "b", "c"]) {
      let left = 3;
      loop.work.add("test", () => {
        loop.now += shares.background.maxMillis / 4;
        done.push(name);
        left--;
        return left > 0;
      });
    }
    expect(done).toEqual([]);
    loop.turn();
    expect(done.join("")).toBe("abc");
    loop.finish();
    expect(done.join("")).toBe("abcabcabc");
    expect(loop.work.isEmpty).toBe(true);
  });

  test("never exceeds the turn's budget by more than one step, and shares time equally", () => {
    const loop = new Loop();
    const steps: number[] = Array.from({ length: 500 }, () => 0);
    for (const job of steps.keys()) {
      loop.work.add("test", () => {
        loop.now += 0.5;
        steps[job] = (steps[job] ?? 0) + 1;
        return steps[job] < 4;
      });
    }
    for (let turn = 0; turn < 150; turn++) {
      loop.turn();
      expect(Math.max(...steps) - Math.min(...steps)).toBeLessThanOrEqual(1);
    }
    loop.finish();
    expect(loop.longestMillis).toBeLessThan(shares.background.maxMillis + 0.5);
    expect(steps.every((count) => count === 4)).toBe(true);
  });

  test("runs one step per turn if every step exceeds the budget", () => {
    const loop = new Loop();
    let done = 0;
    for (let job = 0; job < 3; job++) {
      loop.work.add("test", () => {
        loop.now += shares.background.maxMillis * 2;
        done += 1;
      });
    }
    loop.turn();
    expect(done).toBe(1);
    loop.finish();
    expect(done).toBe(3);
  });

  test("runs immediately while the turn has time, and is queued otherwise", () => {
    const loop = new Loop();
    expect(loop.work.isSpent).toBe(false);
    loop.now += shares.background.maxMillis;
    expect(loop.work.isSpent).toBe(true);
    loop.turn();
    loop.now += shares.background.maxMillis;
    expect(loop.work.isSpent).toBe(false);
    loop.finish();
    expect(loop.work.isEmpty).toBe(true);
  });

  test("is spread over turns when a lot arrives at once, and all of it completes", () => {
    const loop = new Loop();
    let done = 0;
    for (let count = 0; count < 1000; count++) {
      loop.work.begin("test", () => {
        loop.now += 0.5;
        done += 1;
      });
    }
    expect(loop.now).toBe(shares.background.maxMillis);
    loop.finish();
    expect(loop.longestMillis).toBe(shares.background.maxMillis);
    expect(done).toBe(1000);
  });

  test("gets one step per job in the last turn, regardless of the budget", () => {
    const loop = new Loop();
    let done = 0;
    const step = (): boolean => {
      loop.now += shares.background.maxMillis;
      done += 1;
      return true;
    };
    loop.work.add("test", step);
    loop.work.add("test", step);
    loop.work.runTurn(true);
    expect(done).toBe(2);
  });
});
