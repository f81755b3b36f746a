import { describe, expect, test } from "bun:test";
import { atOnce, forEachInBatches, type Gradual } from "../../../src/base/gradual.ts";
import { shares } from "../../../src/base/scheduler.ts";
import { Loop } from "./loop.ts";

/** Each part takes half a millisecond of the loop's time. */
function* parts(loop: Loop, count: number): Gradual<string> {
  for (let part = 0; part < count; part++) {
    loop.now += 0.5;
    yield;
  }
  return "done";
}

describe("work that yields between steps", () => {
  test("can be run to completion synchronously", () => {
    const loop = new Loop();
    expect(atOnce(parts(loop, 100))).toBe("done");
    expect(loop.now).toBe(50);
    expect(loop.turn()).toBe(false);
  });

  test("visits every item, and pauses after each full batch", () => {
    const visited: number[] = [];
    const work = forEachInBatches([1, 2, 3, 4, 5], 2, (item) => visited.push(item));
    expect(Array.from(work, () => visited.length)).toEqual([2, 4]);
    expect(visited).toEqual([1, 2, 3, 4, 5]);
  });

  test("finishes in the turn in which it started if there is time", () => {
    const loop = new Loop();
    let isDone = false;
    function* little(): Gradual<void> {
      yield* parts(loop, 3);
      isDone = true;
    }
    void loop.work.resultOf("test", little());
    expect(isDone).toBe(true);
  });

  test("takes no more of a turn than its budget and one part", async () => {
    const loop = new Loop();
    const done = loop.work.resultOf("test", parts(loop, 1000));
    expect(loop.now).toBe(shares.background.maxMillis);
    loop.finish();
    expect(loop.longestMillis).toBeLessThanOrEqual(shares.background.maxMillis + 0.5);
    expect(loop.turns).toBeGreaterThan(90);
    expect(await done).toBe("done");
  });

  test("rejects with the error it throws, and other work continues", async () => {
    const loop = new Loop();
    function* failing(): Gradual<void> {
      yield* parts(loop, 50);
      throw new Error("a fault");
    }
    const failed = loop.work.resultOf("test", failing());
    const other = loop.work.resultOf("test", parts(loop, 50));
    loop.finish();
    expect(await failed.catch(String)).toBe("Error: a fault");
    expect(await other).toBe("done");
  });
});
