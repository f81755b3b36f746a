import { expect, test } from "bun:test";
import type { JobQueue } from "../../../../src/base/scheduler.ts";
import { delayedWrites } from "../../../../src/jetstream/consumer/delayed-writes.ts";
import { SimulatedTime } from "../../../simulation/host/simulated-time.ts";

test("non-urgent work is batched at the end of a later turn", () => {
  const time = new SimulatedTime();
  const done: string[] = [];
  const turns: JobQueue = time.scheduler.attach("delivery", () =>
    time.endOfTurn(() => turns.runTurn()),
  );
  const writeLater = delayedWrites(time, turns);
  writeLater(() => done.push("late"));
  writeLater(() => done.push("later"));
  turns.add("now", () => done.push("now"));
  time.turn();
  expect(done).toEqual(["now"]);
  time.advance(99);
  expect(done).toEqual(["now"]);
  time.advance(1);
  time.turn();
  expect(done).toEqual(["now", "late", "later"]);
  writeLater(() => done.push("again"));
  time.advance(100);
  time.turn();
  expect(done.at(-1)).toBe("again");
});
