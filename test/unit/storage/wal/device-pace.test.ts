import { expect, test } from "bun:test";
import { DevicePace } from "../../../../src/storage/wal/device-pace.ts";

/** Returns the highest depth of the last thousand writes. */
function run(pace: DevicePace, latencyAt: (depth: number) => number): number {
  const depths = Array.from({ length: 20_000 }, () => {
    pace.note(latencyAt(pace.depth), 0, pace.depth === 1);
    return pace.depth;
  });
  return Math.max(...depths.slice(-1000));
}

test.each([
  ["a fast disk", (): number => 0.2, 1],
  ["a distant volume", (): number => 20, 12],
  ["a device that serves one write at a time", (depth: number): number => 5 * depth, 2],
])("the number of writes in flight adapts to %s", (_, latencyAt, depth) => {
  expect(run(new DevicePace(), latencyAt)).toBe(depth);
});

test("a device that has become slower gets more writes in flight", () => {
  const pace = new DevicePace();
  expect([run(pace, () => 0.2), run(pace, () => 2)]).toEqual([1, 8]);
});

test("lasting queues count as saturation for a while, and one stall does not", () => {
  const pace = new DevicePace();
  const saturated = Array.from({ length: 30 }, (_, at) => {
    pace.note(at === 0 ? 1 : 500, 0, true);
    return pace.isSaturated(0);
  });
  expect([saturated[12], saturated[29], pace.isSaturated(60_000)]).toEqual([false, true, false]);
});

test("writes do not overlap at a low bandwidth, which one slow write of a fast device does not prove", () => {
  const pace = new DevicePace();
  pace.note(2, 0, true);
  const states = [100, 8, 100].map((millis, minute) => {
    pace.noteSynced(1 << 20, millis, minute * 60_000);
    return `${run(pace, () => 2)} ${pace.isSaturated(minute * 60_000)}`;
  });
  expect(states).toEqual(["1 true", "8 false", "8 false"]);
});
