// Tests two members that detect the loss of their leader at different times. The first to request
// votes need not ask again.

import { expect, test } from "bun:test";
import { RaftLog } from "../../../src/raft/log.ts";
import { noState } from "../../../src/raft/member-store.ts";
import type { MemberId } from "../../../src/raft/members.ts";
import type { Message } from "../../../src/raft/message.ts";
import { RaftNode } from "../../../src/raft/raft-node.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";

const [leader, first, second] = ["1", "2", "3"] as unknown as readonly [
  MemberId,
  MemberId,
  MemberId,
];

test("a member that learns late of its leader's loss grants the pre-vote it was asked for earlier", () => {
  const members = { voters: [leader, first, second], leaving: [], learners: [] };
  const saved = { state: noState, log: new RaftLog({ index: 0, term: 0, members }) };
  const node = new RaftNode(second, saved, new SimulatedRandom(1));
  const answers = (): readonly boolean[] =>
    node
      .takeActions(Number.POSITIVE_INFINITY)
      .flatMap((action) =>
        action.kind === "send" && action.to === first && action.message.kind === "preVote"
          ? action.message.isGranted
          : [],
      );
  const position = { previousIndex: 0, previousTerm: 0, committed: 0, round: 0, entries: [] };
  const append: Message = { kind: "append", term: 1, ...position };
  node.receive(leader, append);
  node.receive(first, { kind: "requestPreVote", term: 2, lastIndex: 0, lastTerm: 0 });
  expect(answers()).toEqual([false]);
  node.silent(leader);
  expect(answers()).toEqual([true]);
});
