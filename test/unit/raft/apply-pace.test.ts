import { expect, test } from "bun:test";
import { ApplyPace, maxPostponedEntries, maxStepEntries } from "../../../src/raft/apply-pace.ts";
import { entryKind } from "../../../src/raft/entry.ts";
import { RaftLog } from "../../../src/raft/log.ts";
import { noMembers } from "../../../src/raft/members.ts";

const maxApplyMillis = 3;

/** The number of entries that the first turn leaves. */
function postponedOf(count: number, size: number, stepMillis: number): number {
  const log = new RaftLog({ index: 0, term: 0, members: noMembers });
  const bytes = new Uint8Array(size);
  for (let index = 1; index <= count; index++) {
    log.append({ index, term: 1, kind: entryKind.data, bytes });
  }
  const clock = { monotonicMillis: 0, isSpent: false, open: () => 0 };
  const pace = new ApplyPace(clock, () => undefined);
  let applied = 0;
  do {
    applied = pace.take(log, applied, count);
    clock.monotonicMillis += stepMillis;
    clock.isSpent = clock.monotonicMillis >= maxApplyMillis;
  } while (pace.continues(log, applied));
  expect([pace.take(log, applied, count), pace.postponed]).toEqual([applied, count - applied]);
  return pace.postponed;
}

test("steps follow each other until the time of the turn is up", () => {
  expect(postponedOf(1000, 1, 0)).toBe(0);
  expect(postponedOf(1000, 1, maxApplyMillis / 2)).toBe(1000 - 2 * maxStepEntries);
});

test("the postponed entries are limited in number and size", () => {
  expect(postponedOf(2 * maxPostponedEntries, 1, maxApplyMillis)).toBe(maxPostponedEntries);
  expect(postponedOf(10, 1 << 20, maxApplyMillis)).toBe(4);
});

test("a step waits once for its loads, unless too many entries are postponed", () => {
  const log = new RaftLog({ index: 0, term: 0, members: noMembers });
  const count = 2 * maxPostponedEntries;
  for (let index = 1; index <= count; index++) {
    log.append({ index, term: 1, kind: entryKind.data, bytes: new Uint8Array(1) });
  }
  const loads: (() => void)[] = [];
  const pace = new ApplyPace({ isSpent: false, open: () => 0 }, (resume) => resume(), {
    load: (_entry, onLoaded) => loads.push(onLoaded) > 0,
  });
  expect([pace.take(log, 0, 2), pace.continues(log, 0), pace.postponed]).toEqual([0, false, 2]);
  loads[0]?.();
  expect(pace.take(log, 0, 3)).toBe(0);
  loads[1]?.();
  expect([pace.take(log, 0, 3), pace.continues(log, 2), loads.length]).toEqual([2, true, 2]);
  expect(pace.take(log, 2, 3)).toBe(2);
  expect(pace.take(log, 2, count)).toBe(3);
});
