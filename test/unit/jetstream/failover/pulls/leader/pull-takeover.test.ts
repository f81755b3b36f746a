import { beforeEach, expect, test } from "bun:test";
import type { PullRequest } from "../../../../../../src/jetstream/consumer/receive/pull-request.ts";
import {
  type Resumption,
  repeatedMessage,
  resumeMessage,
} from "../../../../../../src/jetstream/failover/pulls/resumed-pull.ts";
import {
  maxParkedPollMillis,
  maxReconnectMillis,
} from "../../../../../../src/jetstream/failover/timing.ts";
import { copyFor, tallyOf, workerInbox } from "../../../../../support/jetstream/pull-requests.ts";
import { ConsumerRig, type Inbox } from "../../../consumer/consumer-rig.ts";

const settleMillis = 400;
let rig: ConsumerRig;
let worker: Inbox;

beforeEach(() => {
  rig = new ConsumerRig().start().store(30);
  worker = rig.inbox(workerInbox);
});

function inherit(...copies: readonly PullRequest[]): void {
  rig.consumer.inheritReceivers({ states: copies.map(({ state }) => state), settleMillis });
  rig.time.turn();
}

function resume(source: Resumption["source"], batch: number, term = 1): void {
  const options = source === "entry" ? { tally: tallyOf(batch) } : { term };
  const now = rig.time.monotonicMillis();
  const { headers } = resumeMessage(copyFor(batch).state, source, source !== "late", now, options);
  rig.pull(worker, String(batch), headers);
}

function receivedAfterSettling(): number {
  rig.time.advance(settleMillis + maxParkedPollMillis);
  return worker.take().length;
}

test("a copy is served only after the settling time", () => {
  inherit(copyFor(7));
  rig.time.advance(settleMillis - 1);
  expect(worker.take()).toEqual([]);
  expect(receivedAfterSettling()).toBe(7);
});

test("the worker of the handover page gets 6 resumed messages at once, and then 6 from the copies", () => {
  inherit(copyFor(4, { entry: "C" }), copyFor(8, { uncounted: 6, ordinal: 2 }));
  resume("entry", 6);
  expect(worker.take()).toHaveLength(6);
  expect(receivedAfterSettling()).toBe(6);
});

test("a former leader's request replaces the copy", () => {
  inherit(copyFor(7));
  resume("leader", 5);
  expect(receivedAfterSettling()).toBe(5);
});

test.each([
  ["entry", "leader"],
  ["leader", "entry"],
] as const)("the entry server wins in the order %s, %s", (first, second) => {
  const batches = { entry: 3, leader: 5 };
  inherit(copyFor(7));
  resume(first, batches[first]);
  resume(second, batches[second]);
  expect(receivedAfterSettling()).toBe(3);
});

test("the entry server also wins while its request waits for the client", () => {
  worker.close();
  inherit(copyFor(7));
  resume("entry", 3);
  resume("leader", 5);
  worker.open();
  expect(receivedAfterSettling()).toBe(3);
});

test("a former leader's request is dropped once the copy has been served", () => {
  inherit(copyFor(7));
  expect(receivedAfterSettling()).toBe(7);
  resume("leader", 7);
  expect(receivedAfterSettling()).toBe(0);
});

test("a former leader's request is served if the copy was abandoned", () => {
  worker.close();
  inherit(copyFor(7));
  rig.time.advance(settleMillis + maxReconnectMillis + maxParkedPollMillis);
  worker.open();
  expect(receivedAfterSettling()).toBe(0);
  resume("leader", 5);
  expect(receivedAfterSettling()).toBe(5);
});

test.each([
  [2, 0],
  [3, 5],
])("if term 2 is outdated, a request of term %i gets %i messages", (term, received) => {
  const untilMillis = Number.POSITIVE_INFINITY;
  rig.consumer.inheritReceivers({
    states: [
      { kind: "continued", consumer: "C", reply: workerInbox, outdatedTerm: 2, untilMillis },
    ],
    settleMillis,
  });
  resume("leader", 5, term);
  expect(receivedAfterSettling()).toBe(received);
});

test("a late request adds to the copy", () => {
  inherit(copyFor(7));
  resume("late", 2);
  expect(receivedAfterSettling()).toBe(9);
});

test("a late request is dropped if a link has repeated it", () => {
  const wanted = { ...copyFor(2).state, expiresMillis: 0 };
  const sent = { subject: "", reply: workerInbox, wanted, sinceMillis: 0 };
  rig.pull(worker, "2", repeatedMessage(sent, 0, "").headers);
  resume("late", 2);
  expect(receivedAfterSettling()).toBe(2);
});
