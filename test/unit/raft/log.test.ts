import { expect, test } from "bun:test";
import { type Entry, encodeMembers, entryKind, noBytes } from "../../../src/raft/entry.ts";
import { RaftLog } from "../../../src/raft/log.ts";
import type { MemberId, Members } from "../../../src/raft/members.ts";

const members = (...voters: readonly number[]): Members => ({
  voters: voters.map(String) as MemberId[],
  leaving: [],
  learners: [],
});

function entry(index: number, term: number, kind: number = entryKind.data): Entry {
  return { index, term, kind, bytes: kind === entryKind.data ? new Uint8Array(10) : noBytes };
}

function logOf(...terms: readonly number[]): RaftLog {
  const log = new RaftLog({ index: 0, term: 0, members: members(1) });
  for (const term of terms) {
    log.append(entry(log.lastIndex + 1, term));
  }
  return log;
}

test("compacting to a snapshot index removes earlier entries and keeps later ones", () => {
  const log = logOf(1, 1, 2, 2);
  log.compactTo({ index: 2, term: 1, members: members(1) });
  expect([log.lastIndex, log.termAt(1), log.termAt(2), log.termAt(3)]).toEqual([4, -1, 1, 2]);
  expect(log.bytes).toBe(20);
});

test("compacting to a snapshot that conflicts with the log discards the whole log", () => {
  const log = logOf(1, 1, 2, 2);
  log.compactTo({ index: 3, term: 3, members: members(1, 2) });
  expect([log.lastIndex, log.lastTerm, log.bytes]).toEqual([3, 3, 0]);
  expect(log.members).toEqual(members(1, 2));
});

test("a membership change applies as soon as it is in the log, and is undone if its entry is truncated", () => {
  const log = logOf(1);
  const bytes = encodeMembers(members(1, 2, 3));
  log.append({ index: 2, term: 1, kind: entryKind.members, bytes });
  expect(log.members).toEqual(members(1, 2, 3));
  expect(log.membersAt(1)).toEqual(members(1));
  log.cut(2);
  expect(log.members).toEqual(members(1));
});

test("a repaired entry is no longer damaged", () => {
  const log = logOf(1);
  log.append(entry(2, 1, entryKind.damaged));
  log.append(entry(3, 1));
  expect(log.damagedEntries(9).map(({ index }) => index)).toEqual([2]);
  log.repair(entry(2, 1));
  expect(log.damaged).toBe(0);
});

test("a read is bounded by bytes, but returns at least one entry", () => {
  const log = logOf(1, 1, 1, 1);
  expect(log.from(2, 15).map(({ index }) => index)).toEqual([2, 3]);
  expect(log.from(4, 1)).toHaveLength(1);
  expect(log.from(5, 1)).toHaveLength(0);
});
