import { expect, test } from "bun:test";
import { firstTermOfNewEra } from "../../../src/raft/era.ts";

test.each([
  ["the current second", 7, 1_800_000_000_999, 1_800_000_000_000],
  ["the next era if the clock is behind", 1_800_000_000_007, 5, 1_800_000_001_000],
  ["a valid term if the clock is absurd", 7, 8e15, 1e14],
])("a new era begins at %s", (_, savedTerm, wallMillis, term) => {
  expect(firstTermOfNewEra(savedTerm, wallMillis)).toBe(term);
});
