import { expect, test } from "bun:test";
import { type Committed, GroupCommit } from "../../../../src/storage/file/group-commit.ts";
import { SimulatedTime } from "../../../simulation/host/simulated-time.ts";

class Written implements Committed {
  readonly canShareSync = false;
  readonly commitsInParts: boolean;
  flushes = 0;
  syncs = 0;

  constructor(commitsInParts = false) {
    this.commitsInParts = commitsInParts;
  }

  flush(): void {
    this.flushes++;
  }

  syncWritten(): void {
    this.syncs++;
  }
}

test("one end-of-turn callback is requested, and it flushes every changed writer", () => {
  let wakes = 0;
  const group = new GroupCommit(
    new SimulatedTime(),
    100,
    () => {
      wakes++;
    },
    4,
  );
  const [first, second] = [new Written(), new Written()];
  group.mark(first);
  group.mark(second);
  expect(wakes).toBe(1);
  group.commitTurn();
  group.commitTurn();
  expect([first.flushes, second.flushes]).toEqual([1, 1]);
  group.mark(first);
  expect(wakes).toBe(2);
});

test("a mid-turn commit flushes the writers that need no sync, and the end of the turn flushes the rest", () => {
  const group = new GroupCommit(new SimulatedTime(), 100, () => undefined, 4);
  const [synced, relaxed] = [new Written(false), new Written(true)];
  group.mark(synced);
  group.mark(relaxed);
  group.commitPart();
  group.commitPart();
  expect([synced.flushes, relaxed.flushes]).toEqual([0, 1]);
  group.mark(relaxed);
  group.commitTurn();
  expect([synced.flushes, relaxed.flushes]).toEqual([1, 2]);
});

test("a writer that is marked during a flush is flushed in the next turn", () => {
  const group = new GroupCommit(new SimulatedTime(), 100, () => undefined, 4);
  const late = new Written();
  const early = { flush: () => group.mark(late), syncWritten: () => undefined };
  group.mark({ ...early, commitsInParts: false, canShareSync: false });
  group.commitTurn();
  expect(late.flushes).toBe(0);
  group.commitTurn();
  expect(late.flushes).toBe(1);
});

test("unsynced writes are synced together once per interval", async () => {
  const time = new SimulatedTime();
  const group = new GroupCommit(time, 100, () => undefined, 4);
  const [first, second, gone] = [new Written(), new Written(), new Written()];
  group.syncLater(first);
  group.syncLater(gone);
  await time.run(60);
  group.syncLater(second);
  group.syncLater(first);
  group.forget(gone);
  expect(first.syncs).toBe(0);
  await time.run(40);
  expect([first.syncs, second.syncs, gone.syncs]).toEqual([1, 1, 0]);
  await time.run(500);
  expect(first.syncs).toBe(1);
  group.syncLater(first);
  group.close();
  await time.run(500);
  expect(first.syncs).toBe(1);
});

test("a writer with enough data for its own sync is flushed as soon as the current call returns", async () => {
  const group = new GroupCommit(new SimulatedTime(), 1000, () => undefined, 4);
  const committed = new Written();
  group.mark(committed);
  group.soon(committed);
  expect(committed.flushes).toBe(0);
  await Promise.resolve();
  expect(committed.flushes).toBe(1);
  group.commitTurn();
  expect(committed.flushes).toBe(2);
});
