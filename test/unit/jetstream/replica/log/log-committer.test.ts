// Tests the log committer with a stream whose entries are committed when the test says so.

import { expect, test } from "bun:test";
import { utf8Text } from "../../../../../src/base/bytes.ts";
import {
  type Change,
  ChangesReader,
} from "../../../../../src/jetstream/replica/log/changes-reader.ts";
import { endFollowing } from "../../../../support/jetstream/replica-gate.ts";
import { ConsumerRig } from "../../consumer/consumer-rig.ts";
import type { Answer, TogetherPublished } from "../../stream/stream-rig.ts";
import { ManualCommitRig, separateEntries } from "../manual-commit-rig.ts";

const bodies = (answers: readonly Answer[]): readonly string[] => answers.map(({ body }) => body);

test("the acknowledgement and all readers wait until the message is committed", () => {
  const rig = new ManualCommitRig();
  const answers = [rig.ask("s.a", "1")];
  rig.time.turn();
  answers.push(rig.ask("s.b", "2"));
  rig.time.turn();
  expect(answers.flatMap(bodies)).toEqual([]);
  expect(rig.sequences).toEqual([]);
  rig.committer.committed(1);
  rig.time.turn();
  expect(answers.flatMap(bodies)).toEqual(['{"stream":"S","seq":1}']);
  rig.commit();
  expect(answers.flatMap(bodies)).toEqual(['{"stream":"S","seq":1}', '{"stream":"S","seq":2}']);
  expect(rig.sequences).toEqual([1, 2]);
});

test("publish checks take uncommitted messages into account", () => {
  const rig = new ManualCommitRig();
  const first = rig.ask("s.a", "1", { "Nats-Msg-Id": "one" });
  const again = rig.ask("s.a", "1", { "Nats-Msg-Id": "one" });
  const next = rig.ask("s.a", "2", { "Nats-Expected-Last-Subject-Sequence": "1" });
  const late = rig.ask("s.a", "3", { "Nats-Expected-Last-Subject-Sequence": "1" });
  const other = rig.ask("s.b", "4", { "Nats-Expected-Last-Sequence": "2" });
  rig.commit();
  expect(bodies(first)).toEqual(['{"stream":"S","seq":1}']);
  expect(bodies(again)).toEqual(['{"stream":"S","seq":1,"duplicate": true}']);
  expect(bodies(next)).toEqual(['{"stream":"S","seq":2}']);
  expect(bodies(late)[0]).toContain("wrong last sequence: 2");
  expect(bodies(other)).toEqual(['{"stream":"S","seq":3}']);
});

test("stream limits count uncommitted messages", () => {
  const rig = new ManualCommitRig({ maxMessages: 2, discard: "new" });
  const answers = ["s.a", "s.b", "s.c"].map((subject) => rig.ask(subject));
  rig.commit();
  expect(answers.flatMap(bodies)[2]).toContain("maximum messages exceeded");
  expect(rig.sequences).toEqual([1, 2]);
});

test("a publish is rejected while the log is full, and gets no responders during a leader change", () => {
  const rig = new ManualCommitRig();
  rig.log.refusal = "full";
  const [full] = rig.ask("s.a");
  expect(full?.body).toContain("too many requests");
  rig.log.refusal = "leaving";
  const [unheard] = rig.ask("s.a");
  expect(unheard).toMatchObject({ status: "503 ", body: "" });
  rig.log.refusal = "replaced";
  expect(rig.ask("s.a")).toEqual([]);
  rig.log.refusal = null;
  const taken = rig.ask("s.a");
  rig.commit();
  expect(bodies(taken)).toEqual(['{"stream":"S","seq":1}']);
});

test.each([
  {},
  { maxMessages: 20 },
  { maxMessagesPerSubject: 3 },
  { discard: "new", maxMessages: 25 },
] as const)(
  "publishes batched after uncommitted ones are stored as if each arrived alone, with %p",
  (config) => {
    const publishes = (turn: number): readonly TogetherPublished[] =>
      Array.from({ length: 12 }, (_, at) => ({
        subject: `s.${"aaabb"[(turn + at) % 5]}`,
        body: "x".repeat(at),
        reply: `inbox.${turn}.${at}`,
        headers: turn === 2 && at > 5 ? { "Nats-Msg-Id": `${at % 4}` } : {},
      }));
    const told = [true, false].map((isTogether) => {
      const rig = new ManualCommitRig(isTogether ? config : { ...config, ...separateEntries });
      const heard = rig.listen("inbox.>");
      for (let turn = 0; turn < 6; turn++) {
        const all = publishes(turn);
        for (const some of isTogether ? [all] : all.map((one) => [one])) {
          rig.askTogether(some);
        }
        if (turn === 3) {
          rig.stream.purge({ filter: "s.b", sequence: 30, keep: 0 }, () => undefined);
        }
        if (turn === 4) {
          rig.committer.committed(Math.ceil(rig.entries.length / 2));
        }
      }
      rig.commit();
      const answers = heard.map(({ subject, body }) => `${subject} ${utf8Text(body)}`).sort();
      return { answers, stored: rig.stored(), entries: rig.entries.length };
    });
    const [together, alone] = told;
    expect(together?.stored).toEqual(alone?.stored ?? []);
    expect(together?.answers).toEqual(alone?.answers ?? []);
    if (config.discard !== "new") {
      expect(together?.entries).toBeLessThan((alone?.entries ?? 0) / 2);
    }
  },
);

test("counters continue from uncommitted totals", () => {
  const rig = new ManualCommitRig({ allowCounter: true });
  const answers = ["1", "2", "-5"].map((step) => rig.ask("s.a", "", { "Nats-Incr": step }));
  rig.commit();
  expect(answers.flatMap(bodies).map((text) => JSON.parse(text).val)).toEqual(["1", "3", "-2"]);
});

test("a purge is answered once committed, and does not remove messages published after it", () => {
  const rig = new ManualCommitRig();
  rig.ask("s.a");
  rig.ask("s.b");
  rig.commit();
  const removed: number[] = [];
  rig.ask("s.a");
  rig.stream.purge({ filter: "", sequence: 0, keep: 0 }, (_failure, count) => removed.push(count));
  const created = rig.ask("s.a", "new", { "Nats-Expected-Last-Subject-Sequence": "0" });
  rig.time.turn();
  expect(removed).toEqual([]);
  rig.commit();
  expect(removed).toEqual([3]);
  expect(bodies(created)).toEqual(['{"stream":"S","seq":4}']);
  expect(rig.sequences).toEqual([4]);
});

test.each([{ maxMessages: 3 }, { maxMessagesPerSubject: 3 }, { maxBytes: 3 * 33 }])(
  "the limits %j are enforced by follow-up entries",
  (limits) => {
    const rig = new ManualCommitRig(limits);
    for (let round = 0; round < 5; round++) {
      for (let count = 0; count < 10; count++) {
        rig.ask("s.a");
      }
      rig.committer.committed(rig.entries.length);
    }
    rig.commit();
    expect(rig.sequences).toEqual([48, 49, 50]);
  },
);

test("an expired message leaves one delete marker, however long the commit takes", () => {
  const rig = new ManualCommitRig({
    maxAgeNanos: 1_000_000_000n,
    allowMessageTtl: true,
    allowRollup: true,
    subjectDeleteMarkerTtlNanos: 60_000_000_000n,
  });
  rig.ask("s.a");
  rig.commit();
  rig.time.advance(3000);
  rig.commit();
  expect(rig.stored().map(({ headers }) => headers["Nats-Marker-Reason"])).toEqual(["MaxAge"]);
});

test("an acknowledgement is confirmed once the Raft log has it, regardless of the consumer's journal", () => {
  const replicated = new ManualCommitRig();
  const rig = new ConsumerRig({}, {}, replicated);
  rig.consumer.start();
  let isCreated = false;
  rig.consumer.whenDurable(() => {
    isCreated = true;
  });
  replicated.time.turn();
  expect(isCreated).toBe(false);
  replicated.commit();
  expect(isCreated).toBe(true);
  replicated.ask("s.a", "1");
  replicated.commit();
  const inbox = rig.inbox("in");
  rig.pull(inbox, { batch: 1, no_wait: true });
  const [message] = inbox.take();
  rig.ack(message, "+ACK", inbox);
  replicated.time.advance(1000);
  expect(rig.journal.durable).toBe(rig.journal.written);
  expect(inbox.take()).toEqual([]);
  replicated.commit();
  expect(inbox.take()).toMatchObject([{ body: "", status: "" }]);
});

test("a work queue acknowledgement is logged before the removal that it causes", () => {
  const replicated = new ManualCommitRig({ retention: "workqueue" });
  const rig = new ConsumerRig({}, {}, replicated);
  rig.start();
  replicated.ask("s.a", "1");
  replicated.commit();
  const inbox = rig.inbox("in");
  rig.pull(inbox, { batch: 1, no_wait: true });
  rig.ack(inbox.take()[0], "+ACK", inbox);
  replicated.time.turn();
  const reader = new ChangesReader().open(replicated.entries.at(-1) ?? new Uint8Array());
  const changes: Change[] = [];
  for (let change = reader.next(); change !== null; change = reader.next()) {
    changes.push(change);
  }
  const [acknowledged, removed] = changes.slice(-2);
  expect(acknowledged).toMatchObject({ kind: "consumer", name: "C" });
  expect(removed).toMatchObject({ kind: "remove", sequence: 1, isAcknowledged: true });
  replicated.commit();
  expect(replicated.sequences).toEqual([]);
  expect(inbox.take()).toHaveLength(1);
});

test("a deposed leader acknowledges none of its proposals, and starts clean when it is elected again", () => {
  const replicated = new ManualCommitRig({ maxMessages: 2 });
  const lost = replicated.ask("s.a", "lost");
  const failures: (string | undefined)[] = [];
  replicated.stream.purge({ filter: "", sequence: 0, keep: 0 }, (failure) =>
    failures.push(failure?.description),
  );
  replicated.committer.abandon();
  replicated.stream.stop();
  expect(failures).toEqual(["JetStream system temporarily unavailable"]);
  // These log indexes now belong to another leader's entries.
  replicated.committer.committed(replicated.entries.length);
  replicated.stream.start();
  const answers = ["1", "2", "3"].map((body) => replicated.ask("s.a", body));
  replicated.commit();
  expect(answers.flatMap(bodies)).toEqual([1, 2, 3].map((seq) => `{"stream":"S","seq":${seq}}`));
  expect(bodies(lost)).toEqual([]);
  expect(replicated.sequences).toEqual([2, 3]);
  endFollowing(replicated.stream);
});
