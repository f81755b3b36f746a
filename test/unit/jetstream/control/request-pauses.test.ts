// Tests how a handover waits for the running API requests of its stream.

import { expect, mock, test } from "bun:test";
import { RequestPauses } from "../../../../src/jetstream/control/request-pauses.ts";
import { Simulation } from "../../../simulation/host/simulation.ts";

const stream = { account: "A", stream: "S" };

test.each([
  [1200, 1200],
  [9000, 2000],
])(
  "a request of %d ms is awaited for %d ms, and new ones do not wait for it",
  async (takesMillis, awaitedMillis) => {
    const { time } = new Simulation(1);
    const pauses = new RequestPauses(time, time);
    const onDrained = mock();
    pauses.count(stream, 1);
    time.after(takesMillis, () => pauses.count(stream, -1));
    pauses.pause(stream, () => true, onDrained);
    expect(pauses.isPaused(stream)).toBe(true);
    await time.run(600);
    expect([pauses.has(stream), pauses.isPaused(stream)]).toEqual([true, false]);
    await time.run(awaitedMillis - 610);
    expect(onDrained).not.toHaveBeenCalled();
    await time.run(20);
    expect(onDrained).toHaveBeenCalledTimes(1);
    expect(pauses.isPaused(stream)).toBe(true);
  },
);

test("long turns do not extend the wait", async () => {
  const { time } = new Simulation(1);
  const clock = new Simulation(2).time;
  const pauses = new RequestPauses(clock, time);
  const onDrained = mock();
  pauses.count(stream, 1);
  pauses.pause(stream, () => true, onDrained);
  await clock.run(2000);
  await time.run(10);
  expect(onDrained).toHaveBeenCalledTimes(1);
});
