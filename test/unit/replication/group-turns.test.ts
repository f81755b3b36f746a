// Tests that busy Raft groups share the time of a turn, and that all of them get into each journal
// batch.

import { expect, test } from "bun:test";
import { Scheduler, shares } from "../../../src/base/scheduler.ts";
import { GroupTurns } from "../../../src/replication/group-turns.ts";

test("groups that always have work take turns, and the journal waits for each of them once", () => {
  let now = 0;
  const ends: (() => void)[] = [];
  const groups = Array.from({ length: 40 }, () => ({ isTouched: false, hasUnapplied: true }));
  const stored: Set<object> = new Set();
  const turns: GroupTurns<(typeof groups)[number]> = new GroupTurns(
    new Scheduler({ monotonicMillis: () => now }, { endOfTurn: (run) => ends.push(run) }),
    (group, storesFirst) => {
      now += 1;
      turns.add(group);
      if (storesFirst) {
        stored.add(group);
      }
    },
  );
  for (const group of groups) {
    turns.add(group);
  }
  const batches: number[] = [];
  for (let syncedAt = 0; now < 1000;) {
    const began = now;
    turns.beforeWrite(began >= syncedAt);
    if (began >= syncedAt && !turns.blocksJournal) {
      batches.push(stored.size);
      stored.clear();
      syncedAt = now + 100;
    }
    turns.afterWrite();
    ends.pop()?.();
    expect(now - began).toBeWithin(1, 2 * (shares.replication.maxMillis + 1));
  }
  expect(batches).toEqual([40, 40, 40, 40, 40, 40]);
});
