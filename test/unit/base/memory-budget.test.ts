import { expect, test } from "bun:test";
import { MemoryBudget } from "../../../src/base/memory-budget.ts";

const mebibyte = 2 ** 20;

test("without a limit, nothing is ever scarce", () => {
  const budget = new MemoryBudget();
  budget.measured(2 ** 40);
  budget.raftLogBytes = 2 ** 40;
  expect([budget.isTight, budget.isExhausted]).toEqual([false, false]);
  expect(budget.backlogThresholdBytes).toBe(Number.POSITIVE_INFINITY);
});

test("shares shrink as the process approaches the limit, and grow again", () => {
  const budget = new MemoryBudget(1000 * mebibyte);
  const shareAt = (used: number): number => {
    budget.measured(used * mebibyte);
    return Math.round(budget.share("outboxes") / mebibyte);
  };
  expect([100, 650, 765, 880, 2000, 100].map(shareAt)).toEqual([250, 250, 125, 31, 31, 250]);
});

test("exhaustion ends only at a lower use than it began", () => {
  const budget = new MemoryBudget(100);
  const isExhaustedAt = (used: number): boolean => {
    budget.measured(used);
    return budget.isExhausted;
  };
  expect([91, 93, 91, 89, 91].map(isExhaustedAt)).toEqual([false, true, true, false, false]);
});

test("a stream may always have a small backlog, and its publishers are suspended before they are rejected", () => {
  const budget = new MemoryBudget(600 * mebibyte);
  const limitsAt = (others: number): number[] => {
    budget.writeBufferBytes = others * mebibyte;
    return [budget.backlogThresholdBytes / mebibyte, budget.maxBacklogBytes / mebibyte];
  };
  expect([0, 75, 500].map(limitsAt)).toEqual([
    [100, 150],
    [25, 75],
    [1 / 16, 2],
  ]);
});

test("a follower may use what the share has left, and little beyond it", () => {
  const budget = new MemoryBudget(600 * mebibyte);
  const limitAt = (others: number): number => {
    budget.raftLogBytes = others * mebibyte;
    return budget.maxFollowerBacklogBytes / mebibyte;
  };
  expect([0, 149, 500].map(limitAt)).toEqual([150, 1, 1 / 16]);
});

test("the status sums the reporters of each use, and shows the rest as other", () => {
  const budget = new MemoryBudget(1000);
  budget.report("caches", () => 10);
  budget.report("caches", () => 20);
  budget.report("outboxes", () => 500)[Symbol.dispose]();
  budget.raftLogBytes = 5;
  budget.measured(100);
  expect(budget.status().uses.filter(({ bytes }) => bytes > 0)).toEqual([
    { use: "raft_logs", bytes: 5 },
    { use: "caches", bytes: 30 },
    { use: "other", bytes: 65 },
  ]);
});
