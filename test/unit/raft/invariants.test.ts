// Breaks each rule of a member's store and of a follower's progress on purpose, and checks that
// snapshots from peers cannot.

import { expect, test } from "bun:test";
import { AssertionError } from "../../../src/base/assert.ts";
import { type Entry, entryKind, noBytes, type SnapshotPoint } from "../../../src/raft/entry.ts";
import { RaftLog } from "../../../src/raft/log.ts";
import { MemberStore, type SavedMember } from "../../../src/raft/member-store.ts";
import { type MemberId, noMember, noMembers } from "../../../src/raft/members.ts";
import { Progress } from "../../../src/raft/progress.ts";
import { RaftNode } from "../../../src/raft/raft-node.ts";

const [self, peer] = ["self" as MemberId, "peer" as MemberId];
const entry = (index: number, term: number): Entry => ({
  index,
  term,
  kind: entryKind.data,
  bytes: noBytes,
});
const point = (index: number, term: number): SnapshotPoint => ({ index, term, members: noMembers });

/** The log is compacted up to index 4, and has the entries 5 and 6 of term 2. */
function saved(): SavedMember {
  const log = new RaftLog(point(4, 2));
  log.append(entry(5, 2));
  log.append(entry(6, 2));
  return { state: { term: 3, vote: peer, lostTerm: 0 }, log };
}

function nodeWith(stateIndex: number, member = saved()): RaftNode {
  return new RaftNode(self, member, { below: () => 0 }, stateIndex);
}

test.each<[string, (store: MemberStore) => unknown]>([
  ["a lower term", (store) => store.save({ term: 2 })],
  ["a second vote", (store) => store.save({ vote: self })],
  ["a commit index beyond the log", (store) => store.commit(7)],
  ["a gap", (store) => store.append(entry(8, 3))],
  ["an entry of an earlier term", (store) => store.append(entry(7, 1))],
  ["an entry of a future term", (store) => store.append(entry(7, 4))],
  ["the truncation of a committed entry", (store) => store.cut(6)],
  ["a compaction that drops a committed entry", (store) => store.compactTo(point(5, 3))],
  ["a sync of a change that was never taken", (store) => store.stored(1)],
])("the store rejects %s, and has nothing to write afterwards", (_, breakRule) => {
  const store = new MemberStore(saved());
  store.commit(6);
  expect(() => breakRule(store)).toThrow(AssertionError);
  expect([store.take(), store.committed, store.log.lastIndex]).toEqual([null, 6, 6]);
});

test("a follower's next index stays between its match index and the end of the log", () => {
  const progress = new Progress(peer, 7);
  progress.assertWithin(6);
  expect(() => progress.assertWithin(5)).toThrow(AssertionError);
  progress.match = 7;
  expect(() => progress.assertWithin(6)).toThrow(AssertionError);
});

test("a node whose log was truncated behind its back takes no action", () => {
  const node = nodeWith(6);
  node.log.cut(6);
  expect(() => node.takeActions()).toThrow("the commit index is outside the log");
});

test("a snapshot from before the start of the log leaves the node waiting for a later one", () => {
  const node = nodeWith(0);
  node.snapshotInstalled(point(3, 2));
  expect([node.takeActions(), node.applied, node.lacksState]).toEqual([[], 3, true]);
});

test("a node adopts the term of a newer snapshot, also if an earlier release installed it", () => {
  const node = nodeWith(4);
  node.snapshotInstalled(point(9, 5));
  const restarted = nodeWith(9, { ...saved(), log: new RaftLog(point(9, 5)) });
  for (const one of [node, restarted]) {
    expect(one.takeActions()).toMatchObject([{ changes: { state: { term: 5, vote: noMember } } }]);
  }
});

test("a peer that contradicts the committed entries halts the node without an assertion", () => {
  const append = { kind: "append", term: 3, round: 0, committed: 6 } as const;
  const first = nodeWith(4);
  first.receive(peer, { ...append, previousIndex: 6, previousTerm: 2, entries: [] });
  first.snapshotInstalled(point(5, 3));
  const second = nodeWith(4);
  second.receive(peer, { ...append, previousIndex: 4, previousTerm: 1, entries: [entry(5, 1)] });
  for (const node of [first, second]) {
    expect(node.takeActions()).toMatchObject([{ kind: "halt" }]);
  }
});
