import { expect, test } from "bun:test";
import {
  type Due,
  ScheduleTimes,
} from "../../../../../src/jetstream/stream/schedule/schedule-times.ts";
import { SimulatedRandom } from "../../../../simulation/host/simulated-random.ts";
import { bytesOf } from "../../../../support/byte-snapshots.ts";

function dueAt(time: number): Due {
  return time % 2 === 0
    ? { kind: "verified", micros: time }
    : { kind: "unverified", savedMicros: time === 1 ? null : time };
}

test("the table behaves like a map while it grows to several pages and shrinks, and snapshots do not change", () => {
  const random = new SimulatedRandom(1);
  const times = new ScheduleTimes();
  const plain = new Map<number, number>();
  let last = 0;
  const change = (adds: number): void => {
    const [sequence, time] = [1 + random.below(last + 1), 1 + random.below(500)];
    if (random.below(10) < adds) {
      times.add(++last, time, dueAt(time));
      plain.set(last, time);
    } else if (random.isOne(3)) {
      times.update(sequence, time, dueAt(time));
      if (plain.has(sequence)) {
        plain.set(sequence, time);
      }
    } else {
      const found = times.firstFrom(sequence);
      times.remove(found);
      plain.delete(found);
    }
  };
  for (let round = 0; round < 40; round++) {
    const entries = [...plain];
    const snapshot = times.snapshot();
    for (let left = 400; left > 0; left--) {
      change(round < 15 ? 9 : 1);
    }
    expect([...new Float64Array(bytesOf(snapshot).buffer)].join()).toBe(
      entries.map((entry) => [...entry, entry[1] % 2 === 0 ? entry[1] : -entry[1]]).join(),
    );
    const [sequence = 0, time = Number.POSITIVE_INFINITY] =
      [...plain].sort((one, other) => one[1] - other[1])[0] ?? [];
    expect([
      times.size,
      times.earliestMicros,
      times.firstAttempt(500),
      times.firstAttempt(0),
    ]).toEqual([plain.size, time, sequence, 0]);
    expect(times.dueOf(sequence)).toEqual(sequence === 0 ? null : dueAt(time));
  }
});
