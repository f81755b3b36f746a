import { describe, expect, test } from "bun:test";
import { shares } from "../../../../src/base/scheduler.ts";
import { DeadlineWheel } from "../../../../src/broker/connection/deadline-wheel.ts";
import { SimulatedTime } from "../../../simulation/host/simulated-time.ts";
import { Loop } from "../../base/loop.ts";

interface Item {
  readonly name: string;
  dueTick: number;
}

function item(name: string): Item {
  return { name, dueTick: 0 };
}

function openWheel(onDue: (one: Item) => void): {
  readonly time: SimulatedTime;
  readonly wheel: DeadlineWheel<Item>;
} {
  const time = new SimulatedTime();
  const work = time.scheduler.connections;
  return { time, wheel: new DeadlineWheel<Item>(time, time, 25, work, onDue) };
}

test("items fall due in their order, never early and at most a tick late", () => {
  const due: string[] = [];
  const { time, wheel } = openWheel((one) => due.push(`${one.name}@${time.monotonicMillis()}`));
  const start = time.monotonicMillis();
  wheel.set(item("b"), start + 110);
  wheel.set(item("a"), start + 60);
  wheel.set(item("c"), start + 60_000);
  time.advance(59);
  expect(due).toEqual([]);
  time.advance(100);
  expect(due).toEqual([`a@${start + 75}`, `b@${start + 125}`]);
  time.advance(60_000);
  expect(due).toHaveLength(3);
  expect(time.armedCount).toBe(0);
});

test("a later deadline replaces an earlier one, and an earlier one a later one", () => {
  const due: string[] = [];
  const { time, wheel } = openWheel((one) => due.push(one.name));
  const start = time.monotonicMillis();
  const [early, late] = [item("early"), item("late")];
  wheel.set(early, start + 50);
  wheel.set(late, start + 5000);
  wheel.set(early, start + 500);
  wheel.set(late, start + 100);
  time.advance(200);
  expect(due).toEqual(["late"]);
  time.advance(400);
  expect(due).toEqual(["late", "early"]);
});

test("a cleared item does not fall due, even if it is cleared from a callback", () => {
  const due: string[] = [];
  const [one, other] = [item("one"), item("other")];
  const { time, wheel } = openWheel((fallen) => {
    due.push(fallen.name);
    wheel.clear(fallen === one ? other : one);
  });
  const at = time.monotonicMillis() + 50;
  wheel.set(one, at);
  wheel.set(other, at);
  time.advance(1000);
  expect(due).toEqual(["one"]);
});

test("an item may set itself again when it falls due", () => {
  let count = 0;
  const { time, wheel } = openWheel((one) => {
    count += 1;
    wheel.set(one, time.monotonicMillis() + 100);
  });
  wheel.set(item("again"), time.monotonicMillis() + 100);
  time.advance(1010);
  expect(count).toBe(10);
  wheel.stop();
  time.advance(1000);
  expect(count).toBe(10);
});

describe("thousands of items that are due together", () => {
  function playOut(itemMillis: number): {
    readonly due: number;
    readonly loop: Loop;
    max: number;
  } {
    const loop = new Loop();
    const clock = { monotonicMillis: (): number => loop.now };
    let fire = (): void => undefined;
    const after = (_millis: number, action: () => void): Disposable => {
      fire = action;
      return { [Symbol.dispose]: (): void => undefined };
    };
    let due = 0;
    const wheel = new DeadlineWheel<Item>(clock, { after }, 25, loop.work, () => {
      loop.now += itemMillis;
      due += 1;
    });
    const items = Array.from({ length: 1000 }, (_, index) => item(`${index}`));
    for (const one of items) {
      wheel.set(one, 25);
    }
    loop.now = 25;
    fire();
    expect(loop.now - 25).toBeLessThan(shares.background.maxMillis + 0.2);
    for (const last of items.slice(-1)) {
      wheel.clear(last);
    }
    let max = due;
    for (let before = due; loop.turn(); before = due) {
      max = Math.max(max, due - before);
    }
    return { due, loop, max };
  }

  test("share each turn's time budget, and all eventually run", () => {
    const { due, loop } = playOut(0.1);
    expect(loop.longestMillis).toBeLessThan(shares.background.maxMillis + 0.2);
    expect(due).toBe(999);
  });

  test("run at most a few hundred per turn, however quick they are", () => {
    const { due, max } = playOut(0);
    expect(max).toBe(250);
    expect(due).toBe(999);
  });
});
