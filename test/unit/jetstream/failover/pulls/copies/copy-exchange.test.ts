// Checks how long a new leader waits for another replica's copy of the receiver state, which
// arrives in parts.

import { expect, test } from "bun:test";
import { CopyFetch } from "../../../../../../src/jetstream/failover/pulls/copies/copy-exchange.ts";
import { ReceiverCopy } from "../../../../../../src/jetstream/failover/pulls/copies/receiver-copy.ts";
import type { CopyPart } from "../../../../../../src/jetstream/failover/pulls/copies/receiver-report.ts";
import type { ReplicaGroup } from "../../../../../../src/replication/replica-group.ts";
import type { ReplicaId } from "../../../../../../src/replication/replica-id.ts";
import { SimulatedTime } from "../../../../../simulation/host/simulated-time.ts";

const peer = "peer-1" as ReplicaId;
const group = {
  peers: [peer],
  quorum: 2,
  term: 2,
  isTransferee: false,
  paths: { maxAwaitedDelayMillis: 50 },
  isUp: () => true,
  sendToReplica: () => undefined,
} as unknown as ReplicaGroup;

/**
 * Each part has one state. Returns when the leader stopped waiting, each time that it did, and the
 * number of states that it got.
 */
function fetchParts(total: number, gapMillis: number) {
  const time = new SimulatedTime(0);
  const copy = new ReceiverCopy();
  const doneAt: number[] = [];
  using fetch = new CopyFetch({ group, clock: time, timers: time, copy }, () =>
    doneAt.push(time.monotonicMillis()),
  );
  const part: CopyPart = {
    kind: "copy",
    term: 1,
    serial: 1,
    isFinal: false,
    leaderTerm: 2,
    total,
    states: [
      { kind: "delivery", consumer: "C", streamSequence: 1, consumerSequence: 1, deliveredAt: 0 },
    ],
  };
  fetch.start();
  for (let sent = 0; sent < total; sent++) {
    time.advance(gapMillis);
    fetch.receive(peer, part);
  }
  time.advance(10_000);
  return { doneAt, states: copy.take(group)("C").states.length };
}

test("a copy that arrives slowly is awaited while its parts keep coming", () => {
  expect(fetchParts(6, 250)).toEqual({ doneAt: [1500], states: 6 });
});

test("a leader stops waiting when the next part is late", () => {
  expect(fetchParts(6, 500)).toEqual({ doneAt: [400], states: 0 });
});

test("a large copy on a slow link delays the leader by two seconds and two round trips at most", () => {
  expect(fetchParts(100, 250)).toEqual({ doneAt: [2100], states: 0 });
});
