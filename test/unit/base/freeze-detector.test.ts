// Tests the detection of a frozen process.

import { expect, test } from "bun:test";
import {
  FreezeDetector,
  missedHeartbeats,
  missedInterest,
  missedReplacement,
} from "../../../src/base/freeze-detector.ts";
import { heartbeatTicks } from "../../../src/replication/peers.ts";
import { raftTickMillis } from "../../../src/replication/ticker.ts";

test("a freeze is reported until the next sign of life", () => {
  const detector = new FreezeDetector((gapMillis) => gapMillis >= 100, 0);
  expect(detector.noteRunning(99)).toBe(false);
  expect([198, 199, 200].map((now) => detector.wasFrozen(now))).toEqual([false, true, true]);
  expect(detector.runningMillis).toBe(99);
  expect([200, 201].map((now) => detector.noteRunning(now))).toEqual([true, false]);
});

test("a slow start is not a freeze", () => {
  expect(new FreezeDetector(missedInterest).noteRunning(60_000)).toBe(false);
});

test("the timers of an idle server do not look like a freeze", () => {
  expect(missedHeartbeats(heartbeatTicks * raftTickMillis)).toBe(false);
  expect([missedInterest(1000), missedReplacement(1000)]).toEqual([false, false]);
});
