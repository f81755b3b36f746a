// The changes of a turn share one log entry. These tests check what goes into it, and that damaged
// ones are handled.

import { expect, spyOn, test } from "bun:test";
import {
  ChangesReader,
  isChanges,
} from "../../../../../src/jetstream/replica/log/changes-reader.ts";
import { lastSequenceIn } from "../../../../../src/jetstream/replica/log/stored-effects.ts";
import { SimulatedRandom } from "../../../../simulation/host/simulated-random.ts";
import { sequenceOfId } from "../../../../support/jetstream/stream-difference.ts";
import { ConsumerRig } from "../../consumer/consumer-rig.ts";
import { type Headers, TestListener, type TogetherPublished } from "../../stream/stream-rig.ts";
import { ManualCommitRig, separateEntries } from "../manual-commit-rig.ts";

function puts(count: number, headersOf: (at: number) => Headers = () => ({})): TogetherPublished[] {
  return Array.from({ length: count }, (_, at) => ({
    subject: `s.${(at * 7) % 10}`,
    body: `${at}`,
    reply: "acks",
    headers: headersOf(at),
  }));
}

const mixedHeaders = (at: number): Headers =>
  [{}, { "Nats-Msg-Id": `id${at}` }, { Trace: "t", "Nats-Msg-Id": `id${at}` }, { Trace: "t" }][
    Math.floor(at / 5) % 4
  ] ?? {};

test.each([{}, { maxMessagesPerSubject: 1 }, { maxMessagesPerSubject: 3 }, { maxMessages: 25 }])(
  "a turn's publishes with ids, headers and different subjects are one entry, with %j",
  (limits) => {
    const [shared, separate] = [
      new ManualCommitRig(limits),
      new ManualCommitRig({ ...limits, ...separateEntries }),
    ];
    for (const rig of [shared, separate]) {
      rig.askTogether(puts(100, mixedHeaders));
      rig.commit();
    }
    expect(shared.entries.map(isChanges)).toEqual([true]);
    expect(separate.entries.some(isChanges)).toBe(false);
    expect(shared.stored()).toEqual(separate.stored());
    expect(lastSequenceIn(shared.entries.map((bytes) => ({ index: 1, bytes })))).toBe(100);
    expect(["id7", "id12"].map((id) => sequenceOfId(shared.stream.view, id))).toEqual([8, 13]);
  },
);

test("a run of ids recognizes duplicates of messages that are not committed yet", () => {
  const rig = new ManualCommitRig();
  const acks = rig.listen("acks");
  rig.askTogether(puts(10, (at) => ({ "Nats-Msg-Id": `${at}` })));
  rig.time.turn();
  rig.askTogether(puts(10, (at) => ({ "Nats-Msg-Id": `${15 - at}` })));
  rig.commit();
  const sequences = acks.map(({ body }) => JSON.parse(new TextDecoder().decode(body)).seq);
  expect(sequences.slice(10)).toEqual([11, 12, 13, 14, 15, 16, 10, 9, 8, 7]);
});

test("a put with a history of one looks nothing up before it is committed", () => {
  const rig = new ManualCommitRig({ maxMessagesPerSubject: 1 });
  rig.askTogether(puts(10));
  rig.commit();
  const reads = [spyOn(rig.store, "read"), spyOn(rig.store, "nextOf")];
  rig.askTogether(puts(10));
  expect(reads.map(({ mock }) => mock.calls.length)).toEqual([0, 0]);
  rig.commit();
  expect(rig.sequences).toEqual([11, 12, 13, 14, 15, 16, 17, 18, 19, 20]);
});

test.each([
  ["no limits", {}],
  ["a history of one", { maxMessagesPerSubject: 1 }],
  ["a history of three", { maxMessagesPerSubject: 3 }],
  ["a bucket's size limit", { maxMessagesPerSubject: 2, discard: "new", maxBytes: 1e6 }],
  ["a message limit", { maxMessages: 25 }],
] as const)("ids and changing subjects need no string on any replica, with %s", (_, limits) => {
  const rig = new ManualCommitRig(limits);
  const listener = new TestListener("s.*");
  rig.stream.listen(listener);
  // Every string that is made from a message's bytes comes from this method.
  using decoded = spyOn(TextDecoder.prototype, "decode");
  for (let turn = 0; turn < 6; turn++) {
    rig.askTogether(puts(50, (at) => ({ "Nats-Msg-Id": `${turn}-${at}` })));
    rig.committer.appendChanges();
    rig.committer.committed(turn);
  }
  rig.committer.committed(rig.entries.length);
  expect(rig.store.state.lastSequence).toBe(300);
  // An entry's eviction of the oldest messages has an empty filter.
  const countTexts = (): number => decoded.mock.results.filter(({ value }) => value !== "").length;
  expect(countTexts()).toBe(0);
  expect(rig.stream.view.lastMessageId).toBe("5-49");
  expect(countTexts()).toBe(1);
});

test("a subject with a literal wildcard replaces only its own message", () => {
  const rig = new ManualCommitRig({ maxMessagesPerSubject: 1 });
  for (const subject of ["s.a", "s.*", "s.*"]) {
    rig.send(subject);
  }
  rig.commit();
  expect(rig.sequences).toEqual([1, 3]);
});

test("a large turn is split into several entries", () => {
  const rig = new ManualCommitRig();
  for (const put of puts(16)) {
    rig.askTogether([{ ...put, body: "x".repeat(40_000) }]);
  }
  rig.commit();
  expect(rig.entries).toHaveLength(3);
  expect(rig.sequences).toHaveLength(16);
});

test("a long run that does not fit in the entry's buffer begins a new entry", () => {
  const rig = new ManualCommitRig();
  rig.askTogether(puts(8).map((put) => ({ ...put, body: "x".repeat(100_000) })));
  rig.commit();
  expect(rig.entries).toHaveLength(8);
  expect(rig.sequences).toHaveLength(8);
});

test("an unconfirmed acknowledgement may wait for the next entry, but a confirmed one may not", () => {
  const replicated = new ManualCommitRig({ retention: "workqueue" });
  const rig = new ConsumerRig({}, {}, replicated);
  rig.start();
  replicated.askTogether(puts(2));
  replicated.commit();
  const inbox = rig.inbox("in");
  rig.pull(inbox, { batch: 2, no_wait: true });
  const [first, second] = inbox.take();
  replicated.commit();
  replicated.mayWait = true;
  const before = replicated.entries.length;
  rig.ack(first, "+ACK");
  replicated.time.turn();
  expect(replicated.entries).toHaveLength(before);
  rig.ack(second, "+ACK", inbox);
  replicated.time.turn();
  expect(replicated.entries).toHaveLength(before + 1);
  replicated.commit();
  expect(replicated.sequences).toEqual([]);
});

test("reading a damaged entry never throws and never points outside the entry", () => {
  const rig = new ManualCommitRig({ maxMessagesPerSubject: 2 });
  rig.askTogether(puts(30, mixedHeaders));
  rig.commit();
  const [whole = new Uint8Array()] = rig.entries;
  const random = new SimulatedRandom(1);
  const reader = new ChangesReader();
  let broken = 0;
  let outside = 0;
  for (let trial = 0; trial < 2000; trial++) {
    const damaged = whole.with(random.below(whole.length), random.below(256));
    const bytes = random.isOne(4) ? damaged.subarray(0, random.below(whole.length)) : damaged;
    reader.open(bytes);
    for (let change = reader.next(); change !== null; change = reader.next()) {
      for (const group = change.kind === "append" ? change.groups() : null; group?.next();) {
        const { bodyStart, bodyLength } = group.select(group.count - 1);
        const { start, length } = group.subject;
        outside += Math.max(bodyStart + bodyLength, start + length) > bytes.length ? 1 : 0;
      }
    }
    broken += reader.isBroken ? 1 : 0;
  }
  expect(outside).toBe(0);
  expect(broken).toBeGreaterThan(200);
});
