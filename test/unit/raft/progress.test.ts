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
