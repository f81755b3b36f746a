import { expect, test } from "bun:test";
import { Scheduler, shares } from "../../../src/base/scheduler.ts";
import { InterestFeed } from "../../../src/broker/interest-feed.ts";
import { PlainFabric } from "../../reference/plain-fabric.ts";

test("a slow listener gets the remaining changes in later turns", () => {
  const fabric = new PlainFabric(1);
  const account = fabric.openAccount();
  let now = 0;
  let isWanted = false;
  const want = (): void => {
    isWanted = true;
  };
  const feed = new InterestFeed(
    fabric,
    want,
    undefined,
    new Scheduler({ monotonicMillis: () => now }, { endOfTurn: () => undefined }),
  );
  const told: string[] = [];
  feed.watch(account, ({ subject }) => {
    now += 0.1;
    told.push(subject);
  });
  const subjects = Array.from({ length: 1000 }, (_, at) => `s.${at}`);
  for (const subject of subjects) {
    fabric.subscribeInternal(account, subject, "", 1);
  }
  do {
    isWanted = false;
    const before = now;
    feed.turnEnded();
    expect(now - before).toBeLessThan(shares.connections.maxMillis + 32 * 0.1 + 0.01);
  } while (isWanted);
  expect(told.toSorted()).toEqual(subjects.toSorted());
});
