// Tests which results the release comparison reports.

import { expect, test } from "bun:test";
import { newFaults, reasonToAccept, worseAspects, worseCells } from "./regressions.ts";

test("a fault is reported unless the previous release has the same one", async () => {
  const own = { "seed 1: vanished": "a", "seed 2: vanished": "b" };
  const previous = { "seed 1: vanished": "c", "seed 2: repeated": "d", "seed 3: vanished": "e" };
  expect(await newFaults(own, async () => previous)).toEqual({ "seed 2: vanished": "b" });
});

test("the previous release does not run if the new build has no fault", async () => {
  expect(await newFaults({}, () => Promise.reject(new Error("ran")))).toEqual({});
});

test.each([
  [0, 5, 0, 5.9, []],
  [0, 5, 0, 6.1, ["delay"]],
  [0, 30, 0.01, 0, ["loss"]],
  [80, 0, 0, 5, ["delay"]],
  [80, 0, 85, 0, []],
  [30, 0, 85, 2, ["loss", "delay"]],
  [0, 0, -1, 0, ["not measured"]],
  [-1, 0, 0, 0, ["not measured"]],
])("a loss of %d and a delay of %d that become %d and %d are worse in %j", (...row) => {
  const [loss, delay, ownLoss, ownDelay, expected] = row;
  expect(
    worseAspects({ LostPercent: loss, Delay: delay }, { LostPercent: ownLoss, Delay: ownDelay }),
  ).toEqual(expected);
});

test("an accepted loss excuses neither a delay nor the same loss in a later release", () => {
  const [loss = "", delay = ""] = Object.keys(
    worseCells({
      "rate=30 mb=300 read=2 size=128000 link=leaf with=tap": [
        { LostPercent: 0, Delay: 0 },
        { LostPercent: 90, Delay: 5 },
      ],
    }),
  );
  expect(reasonToAccept("1.9.0", loss)).toContain("leaf node");
  expect(delay).toEndWith("delay");
  expect(reasonToAccept("1.9.0", delay)).toBeUndefined();
  expect(reasonToAccept("1.10.0", loss)).toBeUndefined();
});
