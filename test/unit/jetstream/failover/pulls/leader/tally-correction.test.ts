import { describe, expect, test } from "bun:test";
import type { PullRequest } from "../../../../../../src/jetstream/consumer/receive/pull-request.ts";
import { applyTally } from "../../../../../../src/jetstream/failover/pulls/leader/tally-correction.ts";
import type { ResumedTally } from "../../../../../../src/jetstream/failover/pulls/resumed-pull.ts";
import { maxResumeDelayMillis } from "../../../../../../src/jetstream/failover/timing.ts";
import { noEntry, unknownEntry } from "../../../../../../src/jetstream/stream/receiver-state.ts";
import { copyFor, requestFor, tallyOf } from "../../../../../support/jetstream/pull-requests.ts";

const settleMillis = 400;

/** Returns the messages that each open request still gets, followed by those of the resumed one. */
function correct(
  open: readonly PullRequest[],
  tally: ResumedTally,
  isIdle = false,
): readonly number[] {
  const resumed = requestFor(tally.owed.messages, tally.owed.bytes);
  const { replaced } = applyTally(open, resumed, { tally, isIdle, settleMillis });
  return [...open, resumed].map((request) => (replaced.includes(request) ? 0 : request.left));
}

describe("the examples of docs/internals/handover.md", () => {
  test("a tally replaces the outdated copy of its request", () => {
    expect(correct([copyFor(70)], tallyOf(55))).toEqual([0, 55]);
  });

  test("a worker that has changed servers keeps what the new tally lacks", () => {
    const copies = [copyFor(4, { entry: "C" }), copyFor(8, { uncounted: 6, ordinal: 2 })];
    expect(correct(copies, tallyOf(6))).toEqual([4, 2, 6]);
  });

  test("an idle inbox gets at least what its copies request", () => {
    expect(correct([copyFor(16)], tallyOf(10), true)).toEqual([6, 10]);
  });

  test("a tally behind a gateway that has missed a request replaces only its own", () => {
    const entry = unknownEntry;
    const copies = [copyFor(6, { entry }), copyFor(10, { entry, ordinal: 2 })];
    expect(correct(copies, tallyOf(10, { entry }))).toEqual([6, 0, 10]);
  });

  test("the lower count wins for the only request of a client that has left", () => {
    expect(correct([copyFor(7)], tallyOf(10, { hasMoved: true }))).toEqual([0, 7]);
    expect(correct([copyFor(10)], tallyOf(7, { hasMoved: true }))).toEqual([0, 7]);
  });
});

test("the total is the same if the copies have missed the last deliveries", () => {
  const copies = [copyFor(6, { entry: "C" }), copyFor(10, { uncounted: 6, ordinal: 2 })];
  expect(correct(copies, tallyOf(6))).toEqual([6, 0, 6]);
});

test("a later request through another server covers nothing of what the tally lacks", () => {
  const copies = [copyFor(8, { uncounted: 6, ordinal: 2 }), copyFor(4, { entry: "C", ordinal: 3 })];
  expect(correct(copies, tallyOf(2))).toEqual([6, 4, 2]);
});

test.each(["B", unknownEntry])(
  "the tally of %s leaves a request of the leader's own client",
  (entry) => {
    expect(correct([copyFor(5, { entry: noEntry })], tallyOf(3, { entry }))).toEqual([5, 3]);
  },
);

test("a tally behind a gateway replaces all copies unless it began clearly later", () => {
  const entry = unknownEntry;
  const sinceAt = maxResumeDelayMillis + settleMillis;
  expect(correct([copyFor(16, { entry })], tallyOf(10, { entry, sinceAt }))).toEqual([0, 10]);
  expect(correct([copyFor(16, { entry })], tallyOf(10, { entry, sinceAt: sinceAt + 1 }))).toEqual([
    6, 10,
  ]);
});

test.each([
  [300, 300],
  [0, 1],
  [5000, 800],
])("a copy of 800 bytes whose tally lacks %i keeps a limit of %i", (uncountedBytes, kept) => {
  const copy = copyFor(8, { uncounted: 3, uncountedBytes }, 800);
  expect(correct([copy], tallyOf(5, { owed: { messages: 5, bytes: 500 } }))).toEqual([3, 5]);
  expect(copy.bytesLeft).toBe(kept);
});

test("a request without a tally replaces the copies of every origin", () => {
  const copies = [copyFor(4, { entry: "C" }), copyFor(8, { uncounted: 6, ordinal: 2 })];
  const correction = applyTally(copies, requestFor(6), {
    tally: null,
    isIdle: false,
    settleMillis,
  });
  expect(correction).toEqual({ kept: [], replaced: copies });
});
