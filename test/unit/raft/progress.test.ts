import { expect, test } from "bun:test";
import type { MemberId } from "../../../src/raft/members.ts";
import { Progress } from "../../../src/raft/progress.ts";

function matchedUpTo(index: number): Progress {
  const progress = new Progress("b" as MemberId, index + 1);
  const position = { index, hintIndex: 0, hintTerm: 0 };
  progress.answered({
    kind: "appended",
    term: 1,
    isAccepted: true,
    committed: index,
    round: 0,
    ...position,
  });
  return progress;
}

test("a follower that rejects entries it had acknowledged is sent them again, and no longer counted", () => {
  const progress = matchedUpTo(10);
  progress.refused(10, 4);
  expect([progress.match, progress.applied, progress.next, progress.mode]).toEqual([
    0,
    0,
    5,
    "probing",
  ]);
});

test("a rejection beyond the match index keeps it", () => {
  const progress = matchedUpTo(10);
  progress.refused(12, 10);
  expect([progress.match, progress.next]).toEqual([10, 11]);
});

test("the rejection of an append from an earlier term changes nothing", () => {
  const progress = matchedUpTo(10);
  progress.refused(0, 0);
  expect([progress.match, progress.next, progress.mode]).toEqual([10, 11, "replicating"]);
});

test.each([1, 15])(
  "a follower that stays %d ticks behind is reported so at every tick, until it catches up",
  (ticks) => {
    const progress = matchedUpTo(0);
    const seen = Array.from({ length: 100 }, (_, committed) => {
      progress.lag.timeAgainst(committed, 1);
      progress.match = Math.max(0, committed - ticks);
      progress.lag.timeAgainst(committed, 0);
      return progress.lag.lateTicks;
    });
    expect(new Set(seen.slice(20))).toEqual(new Set([ticks]));
    progress.match = 99;
    progress.lag.timeAgainst(99, 0);
    expect(progress.lag.lateTicks).toBe(0);
  },
);
