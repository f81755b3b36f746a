// A member that restarts with a long log applies it in slices, and neither serves nor counts as
// caught up before the last one.

import { expect, test } from "bun:test";
import { ApplySlices, maxSliceBytes, maxSliceEntries } from "../../../src/raft/apply-slices.ts";
import { type Entry, entryKind } from "../../../src/raft/entry.ts";
import { RaftLog } from "../../../src/raft/log.ts";
import { type MemberId, noMember, noMembers } from "../../../src/raft/members.ts";
import { RaftNode } from "../../../src/raft/raft-node.ts";

const [self, peer] = ["self" as MemberId, "peer" as MemberId];
const slice = maxSliceEntries;
const costlySize = 2;

function entriesAfter(index: number, length: number, size = 1): Entry[] {
  const bytes = new Uint8Array(size);
  return Array.from({ length }, (_, at) => ({
    index: index + at + 1,
    term: 1,
    kind: entryKind.data,
    bytes,
  }));
}

class Member {
  readonly node: RaftNode;
  readonly #resumes: (() => void)[] = [];

  constructor(voters: MemberId[], entries: readonly Entry[]) {
    const log = new RaftLog({ index: 0, term: 0, members: { ...noMembers, voters } });
    for (const entry of entries) {
      log.append(entry);
    }
    const saved = { state: { term: 1, vote: noMember, lostTerm: 0 }, log };
    const slices = new ApplySlices((resume) => this.#resumes.push(resume), {
      sliceShare: ({ length }) => (length === costlySize ? 1 : 0),
    });
    this.node = new RaftNode(self, saved, { below: () => 0 }, 0, undefined, slices);
  }

  /** Receives new entries from the leader, which has committed everything. */
  receive(count: number): void {
    const previousIndex = this.node.log.lastIndex;
    const entries = entriesAfter(previousIndex, count);
    this.node.receive(peer, {
      kind: "append",
      term: 1,
      previousIndex,
      previousTerm: 1,
      entries,
      committed: previousIndex + count,
      round: 0,
    });
  }

  /** Returns the number of entries that the turn has applied. */
  turn(): number {
    const { node } = this;
    const before = node.applied;
    this.#resumes.pop()?.();
    for (let round = 0; round < 8; round++) {
      node.takeActions();
      node.stored(node.saved.wantedChange);
    }
    return node.applied - before;
  }
}

test("a follower applies one slice per turn until it has caught up, and then all that is committed", () => {
  const member = new Member([self, peer], entriesAfter(0, 10, maxSliceBytes / 4));
  member.receive(0);
  expect([member.turn(), member.turn(), member.node.hasCaughtUp]).toEqual([4, 4, false]);
  expect([member.turn(), member.node.hasCaughtUp]).toEqual([2, true]);
  member.receive(3 * slice);
  expect(member.turn()).toBe(3 * slice);
});

test("the backlog ends although each turn brings more than a slice", () => {
  const member = new Member([self, peer], entriesAfter(0, 4 * slice));
  member.receive(0);
  for (let turn = 0; turn < 16; turn++) {
    member.receive(2 * slice);
    expect(member.turn()).toBeLessThanOrEqual(5 * slice);
  }
  expect(member.node.behind).toBe(0);
});

test("a new leader accepts reads and proposals only after its last slice", () => {
  const member = new Member([self], entriesAfter(0, 2 * slice));
  const { node } = member;
  node.campaign();
  expect([member.turn(), member.turn()]).toEqual([slice, slice]);
  expect([node.isLeading, node.read(), node.refusal === null]).toEqual([true, null, false]);
  expect([member.turn(), node.refusal]).toEqual([1, null]);
  expect(node.read()).toBeNumber();
});

test("a costly entry ends its slice, however small it is", () => {
  const entries = [...entriesAfter(0, 5), ...entriesAfter(5, 2, costlySize), ...entriesAfter(7, 3)];
  const member = new Member([self, peer], entries);
  member.receive(0);
  expect([member.turn(), member.turn(), member.turn()]).toEqual([6, 1, 3]);
});
