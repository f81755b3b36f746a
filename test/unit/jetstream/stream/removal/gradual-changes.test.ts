import { describe, expect, spyOn, test } from "bun:test";
import { maxBatchMessages } from "../../../../../src/jetstream/store/index/removal-batch.ts";
import { SubjectFilter } from "../../../../../src/jetstream/store/subject-filter.ts";
import { maxRemovalsPerStep } from "../../../../../src/jetstream/stream/removal/gradual-changes.ts";
import type { PurgeRequest } from "../../../../../src/jetstream/stream/stream-access.ts";
import { StreamRig, TestListener } from "../stream-rig.ts";

const stored = 5000;
const subjects = ["s.a", "s.b.1", "s.b.2", "s.c"];

function subjectOf(sequence: number): string {
  return subjects[sequence % subjects.length] ?? "";
}

/** More than one batch of the store. */
const many = 2 * stored;

function filledRig(count = stored): StreamRig {
  const rig = new StreamRig();
  for (let first = 1; first <= count; first += stored) {
    rig.askTogether(
      Array.from({ length: stored }, (_, index) => ({
        subject: subjectOf(first + index),
        body: "",
        reply: "",
      })),
    );
    rig.time.turn();
  }
  return rig;
}

/**
 * Runs turns until `isDone`, with one publish in each. Returns the number of messages removed in
 * each turn.
 */
function turnsUntil(rig: StreamRig, isDone: () => boolean): number[] {
  const removed: number[] = [];
  const look = (before: number): void => {
    if (!isDone()) {
      rig.client.publish("s.a", "meanwhile");
      const { messages } = rig.store.state;
      removed.push(before + 1 - messages);
      rig.time.endOfTurn(() => look(messages));
    }
  };
  look(rig.store.state.messages);
  rig.time.turn();
  return removed;
}

const purges: readonly (readonly [PurgeRequest, (sequence: number) => boolean])[] = [
  [{ filter: "", sequence: 9000, keep: 0 }, (sequence) => sequence >= 9000],
  [{ filter: "", sequence: 0, keep: 700 }, (sequence) => sequence > many - 700],
  [{ filter: "s.a", sequence: 0, keep: 0 }, (sequence) => subjectOf(sequence) !== "s.a"],
  [
    { filter: "s.b.*", sequence: 0, keep: 10 },
    (sequence) => !subjectOf(sequence).startsWith("s.b.") || sequence > many - 20,
  ],
  [
    { filter: "s.b.*", sequence: 4001, keep: 0 },
    (sequence) => !subjectOf(sequence).startsWith("s.b.") || sequence > 4000,
  ],
];

describe("a purge of very many messages", () => {
  test.each(purges)(
    "%j yields to other work, and keeps messages published meanwhile",
    (request, stays) => {
      const rig = filledRig(many);
      const listener = new TestListener("s.>");
      rig.stream.listen(listener);
      const answers: (number | null)[] = [];
      rig.stream.purge(request, (failure, removed) => {
        answers.push(failure === null ? removed : null);
      });
      const steps = turnsUntil(rig, () => answers.length > 0);
      // A message that is not among the oldest costs four times as much.
      expect(Math.max(...steps)).toBeLessThanOrEqual(maxBatchMessages / (request.filter ? 4 : 1));
      expect(steps.length).toBeGreaterThan(1);
      const kept = Array.from({ length: many }, (_, index) => index + 1).filter(stays);
      expect(answers).toEqual([many - kept.length]);
      expect(rig.sequences.filter((sequence) => sequence <= many)).toEqual(kept);
      expect(rig.store.state.lastSequence).toBe(many + steps.length);
      expect(rig.store.state.messages).toBe(kept.length + steps.length);
      expect(listener.heard.filter((word) => word === "purged")).toHaveLength(1);
    },
  );

  test.each(["", "s.a", "s.b.*"])(
    "on '%s' keeps the newest messages although older ones are removed meanwhile",
    (filter) => {
      const rig = filledRig();
      const wanted = new SubjectFilter(filter === "" ? [] : [filter]);
      const matching = (): number[] => rig.sequences.filter((at) => wanted.matches(subjectOf(at)));
      const before = matching();
      let isDone = false;
      rig.stream.purge({ filter, sequence: 0, keep: 100 }, () => {
        isDone = true;
      });
      const older = before.slice(0, -100);
      const removeOlder = (): void => {
        if (!isDone) {
          rig.stream.removeMessage(older.pop() ?? 0, false, () => undefined);
          rig.time.endOfTurn(removeOlder);
        }
      };
      removeOlder();
      rig.time.turn();
      expect(isDone).toBe(true);
      expect(matching()).toEqual(before.slice(-100));
    },
  );

  test("fails if the stream is closed before it finishes", async () => {
    const rig = filledRig();
    const refusals: (number | undefined)[] = [];
    rig.stream.purge({ filter: "", sequence: 4000, keep: 0 }, (failure) => {
      refusals.push(failure?.errCode);
    });
    await rig.stream.close();
    rig.time.turn();
    expect(refusals).toEqual([10110]);
    expect(rig.store.state.messages).toBe(stored);
  });
});

describe("lowered limits", () => {
  const narrower = [{ maxMessages: 100 }, { maxMessagesPerSubject: 3 }, { maxBytes: 3000 }];
  test.each(narrower)("%j are enforced incrementally, even while messages arrive", (limits) => {
    const rig = filledRig();
    rig.stream.listen(new TestListener("s.>"));
    let isDone = false;
    rig.stream.update({ ...rig.stream.config, ...limits }, () => {
      isDone = true;
    });
    expect(isDone).toBe(false);
    const steps = turnsUntil(rig, () => isDone);
    // A message published meanwhile evicts two others.
    expect(Math.max(...steps)).toBeLessThanOrEqual(maxRemovalsPerStep + 2);
    const atOnce = new StreamRig(limits);
    for (const { subject, body } of filledRig().stored()) {
      atOnce.client.publish(subject, body);
    }
    for (let count = 0; count < steps.length; count++) {
      atOnce.client.publish("s.a", "meanwhile");
    }
    expect(rig.sequences).toEqual(atOnce.sequences);
  });
});

test("without consumers, a lowered max_msgs removes ranges, and no more than it must", () => {
  const rig = filledRig(many);
  for (const sequence of [2, 700, 9000, 9950]) {
    rig.stream.removeMessage(sequence, false, () => undefined);
  }
  const expected = rig.sequences.slice(-100);
  using single = spyOn(rig.store, "remove");
  rig.stream.update({ ...rig.stream.config, maxMessages: 100 });
  expect(rig.store.state.messages).toBeGreaterThanOrEqual(many - 4 - maxBatchMessages);
  rig.time.turn();
  expect(rig.sequences).toEqual(expected);
  expect(single.mock.calls.length).toBeLessThanOrEqual(maxRemovalsPerStep);
});

test("lowering the limit of interleaved subjects keeps the newest of each, in one pass", () => {
  const rig = new StreamRig();
  const sequences = Array.from({ length: 6000 }, (_, index) => index + 1);
  // The last subject has fewer messages than the limit.
  const subjectAt = (at: number): string => `s.${at > 5995 ? "few" : at % 20}`;
  rig.askTogether(sequences.map((at) => ({ subject: subjectAt(at), body: "", reply: "" })));
  rig.time.turn();
  const { cost } = rig.store.search;
  rig.stream.update({ ...rig.stream.config, maxMessagesPerSubject: 10 });
  rig.time.turn();
  expect(rig.store.search.cost - cost).toBeLessThan(3 * sequences.length);
  expect(rig.sequences).toEqual(sequences.slice(-205));
});

test("limits that change during enforcement apply from then on", () => {
  const config = { maxMessagesPerSubject: 3 };
  const narrowed = filledRig();
  narrowed.stream.update({ ...narrowed.stream.config, ...config });
  narrowed.stream.update({ ...narrowed.stream.config, description: "the same limit" });
  narrowed.time.turn();
  expect(narrowed.store.state.messages).toBe(3 * subjects.length);
  const lifted = filledRig();
  lifted.stream.update({ ...lifted.stream.config, ...config });
  lifted.stream.update({ ...lifted.stream.config, maxMessagesPerSubject: -1 });
  lifted.time.turn();
  expect(lifted.store.state.messages).toBe(stored - maxRemovalsPerStep);
});

test("messages that only a deleted consumer needed are removed from an interest stream incrementally", () => {
  const rig = new StreamRig({ retention: "interest" });
  const few = new TestListener("s.a");
  const leaving = new TestListener();
  rig.stream.listen(few);
  const listening = rig.stream.listen(leaving);
  rig.askTogether(
    Array.from({ length: stored }, (_, index) => ({
      subject: subjectOf(index + 1),
      body: "",
      reply: "",
    })),
  );
  rig.stream.retire(leaving, 1);
  listening[Symbol.dispose]();
  expect(rig.store.state.messages).toBe(stored - maxRemovalsPerStep);
  rig.time.turn();
  expect(rig.stored().every(({ subject }) => subject === "s.a")).toBe(true);
  expect(rig.store.state.messages).toBe(stored / subjects.length);
});

test("stopping an interest stream during that removal keeps the messages that its stopped consumers need", () => {
  const count = 2 * maxRemovalsPerStep;
  const rig = new StreamRig({ retention: "interest" });
  const leaving = new TestListener();
  const staying = rig.stream.listen(new TestListener("s.a"));
  const listening = rig.stream.listen(leaving);
  rig.askTogether(
    Array.from({ length: count }, (_, index) => ({
      subject: subjectOf(index + 1),
      body: "",
      reply: "",
    })),
  );
  rig.stream.retire(leaving, 1);
  listening[Symbol.dispose]();
  rig.stream.stop();
  staying[Symbol.dispose]();
  rig.time.turn();
  const needed = rig.stored().filter(({ subject }) => subject === "s.a");
  expect(needed).toHaveLength(count / subjects.length);
});

test("messages that expire together are removed incrementally, as fast as new ones arrive", () => {
  const rig = filledRig();
  for (let count = 0; count < 3; count++) {
    rig.askTogether(
      Array.from({ length: stored }, () => ({ subject: "s.a", body: "", reply: "" })),
    );
  }
  rig.time.advance(5000);
  rig.publish("s.a");
  rig.stream.update({ ...rig.stream.config, maxAgeNanos: 1_000_000_000n });
  expect(rig.store.state.messages).toBe(3 * stored + 1);
  rig.time.advance(100);
  expect(rig.sequences).toEqual([4 * stored + 1]);
});

test.each([
  ["reads only its matches", 0],
  ["is complete after one of them was erased", 6000],
])("a purge of scattered subjects %s", (_name, erased) => {
  const rig = new StreamRig();
  const sequences = Array.from({ length: 12_000 }, (_, index) => index + 1);
  rig.askTogether(
    sequences.map((at) => ({ subject: `s.${at % 40}.${at % 7}`, body: "", reply: "" })),
  );
  rig.time.turn();
  rig.stream.removeMessage(erased, true, () => undefined);
  rig.time.turn();
  const { cost } = rig.store.search;
  const counts: number[] = [];
  rig.stream.purge({ filter: "s.0.*", sequence: 0, keep: 0 }, (_failure, removed) =>
    counts.push(removed),
  );
  const steps = turnsUntil(rig, () => counts.length > 0);
  if (erased === 0) {
    expect(rig.store.search.cost - cost).toBeLessThan(1500);
  }
  expect(counts).toEqual([erased === 0 ? 300 : 299]);
  expect(Math.max(...steps)).toBeLessThanOrEqual(maxRemovalsPerStep);
  expect(rig.sequences.filter((at) => at <= sequences.length)).toEqual(
    sequences.filter((at) => at % 40 !== 0),
  );
});

test.each([[["s.é.1"]], [["s.é.*"]], [["s.x", "*.é.>"]]])(
  "deleting a consumer of %j does not check the backlog of other consumers",
  (filters) => {
    const rig = new StreamRig({ retention: "interest" });
    const [staying, leaving] = [new TestListener("s.a"), new TestListener(...filters)];
    rig.stream.listen(staying);
    const listening = rig.stream.listen(leaving);
    rig.askTogether(
      Array.from({ length: stored }, (_, index) => ({
        subject: index % 250 === 7 ? "s.é.1" : "s.a",
        body: "",
        reply: "",
      })),
    );
    expect(rig.store.state.messages).toBe(stored);
    const needs = spyOn(staying, "needs");
    rig.stream.retire(leaving, 1);
    listening[Symbol.dispose]();
    rig.time.turn();
    expect(needs.mock.calls.length).toBe(0);
    expect(rig.stored().map(({ subject }) => subject)).toEqual(Array(stored - 20).fill("s.a"));
  },
);

test("filtered consumers that are deleted together release all of their messages", () => {
  const rig = new StreamRig({ retention: "interest" });
  rig.stream.listen(new TestListener("s.a"));
  const leaving = [new TestListener("s.b.*"), new TestListener("s.c")];
  const listening = leaving.map((listener) => rig.stream.listen(listener));
  rig.askTogether(
    Array.from({ length: stored }, (_, index) => ({
      subject: subjectOf(index),
      body: "",
      reply: "",
    })),
  );
  for (const [at, listener] of leaving.entries()) {
    rig.stream.retire(listener, 1);
    listening[at]?.[Symbol.dispose]();
  }
  rig.time.turn();
  expect(rig.stored().map(({ subject }) => subject)).toEqual(Array(stored / 4).fill("s.a"));
});
