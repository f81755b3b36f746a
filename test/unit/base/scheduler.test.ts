import { describe, expect, test } from "bun:test";
import { shares, TimeSlice, turnBudgetMillis } from "../../../src/base/scheduler.ts";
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

describe("the scheduler", () => {
  const order = [
    "timers",
    "replication",
    "steady",
    "recovery",
    "requests",
    "connections",
    "reading",
    "publishing",
    "background",
  ] as const;

  test("gives the budget to the higher priorities, and a minimum to each of the others", () => {
    const loop = new Loop();
    const used = new Map<string, number>();
    for (const priority of order.toReversed()) {
      const jobs = loop.scheduler[priority];
      jobs.add("test", () => {
        const start = loop.now;
        while (!jobs.isSpent) {
          loop.now += 0.25;
        }
        used.set(priority, loop.now - start);
        return true;
      });
    }
    for (let turn = 0; turn < 3; turn++) {
      used.clear();
      loop.turn();
      expect([...used.keys()]).toEqual([...order]);
      expect([...used.values()]).toEqual([2, 4, 2, 3, 1, 1, 1, 1, 1]);
    }
  });

  test("runs queued jobs for their minimum after publishers have used up the turn", () => {
    const loop = new Loop();
    for (let job = 0; job < 100; job++) {
      loop.work.add("test", () => {
        loop.now += 0.125;
      });
    }
    expect([loop.work.isSpent, loop.scheduler.publishing.isSpent]).toEqual([false, false]);
    loop.now += turnBudgetMillis;
    loop.turn();
    expect(loop.scheduler.status.jobs).toBe(92);
  });

  test("merges equal jobs, and repeats one that is added again while it runs", () => {
    const loop = new Loop();
    let steps = 0;
    const step = (): boolean => {
      if (++steps < 3) {
        loop.work.addOnce("test", step);
      }
      return steps === 1;
    };
    loop.work.addOnce("test", step);
    loop.work.addOnce("test", step);
    loop.finish();
    expect(steps).toBe(3);
  });

  test("reports the oldest job until it ends or is cancelled", () => {
    const loop = new Loop();
    const first = loop.work.add("first", () => true);
    loop.now += 10;
    const attached = loop.scheduler.attach("delivery", () => undefined);
    attached.add("second", () => false);
    loop.now += 5;
    loop.turn();
    expect(loop.scheduler.status).toEqual({ jobs: 2, oldest: { name: "first", ageMillis: 15 } });
    first[Symbol.dispose]();
    expect(loop.scheduler.status).toEqual({ jobs: 1, oldest: { name: "second", ageMillis: 5 } });
    attached.runTurn();
    loop.finish();
    expect(loop.scheduler.status).toEqual({ jobs: 0, oldest: null });
  });

  test("needs no callback for a slice that has time left, and charges a spent one to the turn", () => {
    const loop = new Loop();
    const slice = new TimeSlice(loop.scheduler, "replication");
    expect([slice.isSpent, loop.turn()]).toEqual([false, false]);
    loop.now += turnBudgetMillis;
    expect([slice.isSpent, loop.work.isSpent]).toEqual([true, false]);
    loop.now += shares.background.minMillis;
    expect(loop.work.isSpent).toBe(true);
  });
});
