import { expect, test } from "bun:test";
import { decodeMembers, encodeMembers, maxMembers } from "../../../src/raft/entry.ts";
import {
  isQuorum,
  type MemberId,
  type Members,
  noMember,
  noMembers,
  quorumIndex,
} from "../../../src/raft/members.ts";
import { RaftNode } from "../../../src/raft/raft-node.ts";
import { bootstrapState } from "../../../src/replication/bootstrap-state.ts";

const ids = (...numbers: readonly number[]): readonly MemberId[] =>
  numbers.map(String) as MemberId[];
const among =
  (...numbers: readonly number[]) =>
  (id: MemberId): boolean =>
    numbers.includes(Number(id));

test("a quorum is more than half of the voters, and learners do not count", () => {
  const members: Members = { voters: ids(1, 2, 3, 4), leaving: [], learners: ids(5, 6) };
  expect(isQuorum(members, among(1, 2, 3))).toBe(true);
  expect(isQuorum(members, among(1, 2, 5, 6))).toBe(false);
});

test("a joint configuration needs a majority of both the old and the new voters", () => {
  const members: Members = { voters: ids(3, 4, 5), leaving: ids(1, 2, 3), learners: [] };
  expect(isQuorum(members, among(3, 4, 5))).toBe(false);
  expect(isQuorum(members, among(2, 3, 4))).toBe(true);
  const indexes = new Map(ids(1, 2, 3, 4, 5).map((id) => [id, Number(id) * 10]));
  expect(quorumIndex(members, (id) => indexes.get(id) ?? 0)).toBe(20);
});

test("without voters there is no quorum", () => {
  expect(isQuorum(noMembers, () => true)).toBe(false);
  expect(quorumIndex(noMembers, () => 9)).toBe(0);
});

test("after a quorum is permanently lost, an operator can lower the quorum size", () => {
  const members: Members = { voters: ids(1, 2, 3), leaving: [], learners: [] };
  expect([isQuorum(members, among(1)), isQuorum(members, among(1), 1)]).toEqual([false, true]);
  expect(isQuorum(members, among(1), 2)).toBe(false);
  const indexOf = (id: MemberId): number => (id === ids(1)[0] ? 7 : 0);
  expect([quorumIndex(members, indexOf), quorumIndex(members, indexOf, 1)]).toEqual([0, 7]);
});

const [self = noMember, learner = noMember] = ids(0, 1);

function settle(node: RaftNode): void {
  for (let round = 0; round < 5; round++) {
    for (const action of node.takeActions(Number.POSITIVE_INFINITY)) {
      if (action.kind === "store") {
        node.stored(action.changes.change);
      }
    }
  }
}

function soleLeader(): RaftNode {
  const saved = bootstrapState({ initialMembers: [self], index: 0, lostTerm: 0 });
  const node = new RaftNode(self, saved, { below: () => 0 }, 0);
  node.campaign();
  settle(node);
  return node;
}

test.each([
  ["is promoted if it keeps pace", 1, 8, null],
  ["is not promoted if it is late", 4, 8, "notCaughtUp"],
  ["is not promoted before its pace is known", 1, 1, "notCaughtUp"],
] as const)("a learner that lacks over 1,000 entries %s", (_, lateTicks, ticks, refusal) => {
  const node = soleLeader();
  node.changeMembers([self], [learner]);
  const ends = [node.log.lastIndex];
  for (let tick = 0; tick < ticks; tick++) {
    for (let count = 0; count < 1100; count++) {
      node.propose(Uint8Array.of(1));
    }
    settle(node);
    node.tick();
    const index = ends.at(-lateTicks) ?? 0;
    const position = { index, committed: index, hintIndex: 0, hintTerm: 0, round: 0 };
    node.receive(learner, { kind: "appended", term: node.term, isAccepted: true, ...position });
    ends.push(node.log.lastIndex);
  }
  expect(node.changeMembers([self, learner], [])).toBe(refusal);
});

test("a group accepts no more members than its log can encode", () => {
  const node = soleLeader();
  const learners = ids(...Array.from({ length: maxMembers }, (_, at) => at + 1));
  expect(node.changeMembers([self], learners)).toBe("tooMany");
  expect(node.changeMembers([self], learners.slice(1))).toBeNull();
  expect(decodeMembers(encodeMembers(node.log.members))).toEqual(node.log.members);
});
