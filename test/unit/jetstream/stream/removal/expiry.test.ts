import { describe, expect, spyOn, test } from "bun:test";
import { TtlDeadlines } from "../../../../../src/jetstream/stream/removal/ttl-deadlines.ts";
import { StreamRig, TestListener } from "../stream-rig.ts";

const second = 1_000_000_000n;

describe("max_age", () => {
  test("removes messages at that age, also after a restart and an update", () => {
    const rig = new StreamRig({ maxAgeNanos: second });
    rig.publish("s.a");
    rig.time.advance(500);
    rig.publish("s.b");
    rig.time.advance(490);
    expect(rig.sequences).toEqual([1, 2]);
    rig.time.advance(50);
    expect(rig.sequences).toEqual([2]);
    rig.open({ maxAgeNanos: second });
    rig.time.advance(500);
    expect(rig.sequences).toEqual([]);
    rig.publish("s.c");
    rig.stream.update({ ...rig.stream.config, maxAgeNanos: 0n });
    rig.time.advance(5000);
    expect(rig.sequences).toEqual([3]);
    rig.stream.update({ ...rig.stream.config, maxAgeNanos: second });
    rig.time.advance(100);
    expect(rig.sequences).toEqual([]);
    expect(rig.store.state.firstSequence).toBe(4);
  });

  test("removes a few messages in one step, however far apart their sequences are", () => {
    const rig = new StreamRig();
    for (let key = 1; key <= 100; key++) {
      rig.stream.skipTo(key * 1_000_000);
      rig.publish("s.a");
    }
    rig.time.advance(2000);
    rig.publish("s.b");
    using steps = spyOn(rig.store, "removeBelow");
    rig.stream.update({ ...rig.stream.config, maxAgeNanos: second });
    rig.time.advance(100);
    expect([rig.store.state.messages, steps.mock.calls.length]).toEqual([1, 1]);
  });

  test("notifies consumers", () => {
    const rig = new StreamRig({ maxAgeNanos: second });
    const listener = new TestListener();
    rig.stream.listen(listener);
    rig.publish("s.a");
    rig.time.advance(1100);
    expect(listener.heard).toEqual(["purged"]);
  });

  test("skips messages that never expire", () => {
    const rig = new StreamRig({ maxAgeNanos: second, allowMessageTtl: true });
    rig.publish("s.a", "", { "Nats-TTL": "never" });
    rig.publish("s.b");
    rig.time.advance(1100);
    expect(rig.sequences).toEqual([1]);
    rig.publish("s.c");
    rig.time.advance(1100);
    expect(rig.sequences).toEqual([1]);
  });
});

describe("Nats-TTL", () => {
  test("removes a message when it expires", () => {
    const rig = new StreamRig({ allowMessageTtl: true });
    rig.publish("s.a", "", { "Nats-TTL": "2" });
    rig.publish("s.b", "", { "Nats-TTL": "1s" });
    rig.publish("s.c");
    rig.time.advance(1100);
    expect(rig.sequences).toEqual([1, 3]);
    rig.time.advance(1000);
    expect(rig.sequences).toEqual([3]);
  });

  test("removes the oldest messages as one range, which ends at a message that stays", () => {
    const rig = new StreamRig({ allowMessageTtl: true });
    for (const ttl of ["1s", "1s", "1s", "1s", "5s", "1s", "1s"]) {
      rig.publish("s.a", "", { "Nats-TTL": ttl });
    }
    rig.stream.removeMessage(2, false, () => undefined);
    using ranges = spyOn(rig.store, "removeBelow");
    rig.time.advance(1100);
    expect([rig.sequences, ranges.mock.calls]).toEqual([[5], [[5]]]);
  });

  test("reports each message of a range to consumers", () => {
    const rig = new StreamRig({ allowMessageTtl: true });
    const listener = new TestListener();
    rig.stream.listen(listener);
    rig.publish("s.a", "", { "Nats-TTL": "1s" });
    rig.publish("s.b", "", { "Nats-TTL": "1s" });
    rig.time.advance(1100);
    expect(listener.heard).toEqual(["removed 1", "removed 2"]);
  });

  test("removes more messages in a turn than publishers store, while it is behind", () => {
    const rig = new StreamRig({ allowMessageTtl: true });
    const message = { subject: "s.a", body: "", reply: "", headers: { "Nats-TTL": "1s" } };
    rig.askTogether(Array.from({ length: 6000 }, () => message));
    const { store, time } = rig;
    const publish = (): void => {
      rig.askTogether(Array.from({ length: 1000 }, () => message));
      if (store.state.firstSequence <= 6000) {
        time.endOfTurn(publish);
      }
    };
    const removeBelow = store.removeBelow.bind(store);
    store.removeBelow = (below): number => {
      if (store.state.firstSequence === 1) {
        time.endOfTurn(publish);
      }
      return removeBelow(below);
    };
    time.advance(1050);
    expect(store.state.firstSequence).toBe(6001);
    expect(store.state.messages).toBeLessThanOrEqual(6000);
  });

  test("is honoured when very many messages expire together, without blocking other work", () => {
    const rig = new StreamRig({ allowMessageTtl: true });
    const headers = { "Nats-TTL": "1s" };
    rig.askTogether(
      Array.from({ length: 3000 }, () => ({ subject: "s.a", body: "", reply: "", headers })),
    );
    rig.time.turn();
    expect(rig.store.state.messages).toBe(3000);
    const left: number[] = [2999];
    const look = (): void => {
      const { messages } = rig.store.state;
      left.push(messages);
      if (messages > 0) {
        rig.time.endOfTurn(look);
      }
    };
    const removeBelow = rig.store.removeBelow.bind(rig.store);
    rig.store.removeBelow = (below): number => {
      // The first message expires alone, because each is one microsecond newer than the previous
      // one.
      if (rig.store.state.firstSequence === 2) {
        rig.time.endOfTurn(look);
      }
      return removeBelow(below);
    };
    rig.time.advance(1050);
    expect(left.at(-1)).toBe(0);
    const steps = left.slice(1).map((messages, at) => (left[at] ?? 0) - messages);
    expect(Math.max(...steps)).toBeLessThanOrEqual(500);
  });

  test("is rejected if the stream does not allow it or the value is invalid", () => {
    const rig = new StreamRig();
    expect(rig.publish("s.a", "", { "Nats-TTL": "2" })).toContain("10166");
    expect(rig.publish("s.a", "", { "Nats-TTL": "soon" })).toContain("10165");
    const other = new StreamRig({ allowMessageTtl: true });
    expect(other.publish("s.a", "", { "Nats-TTL": "500ms" })).toContain("10165");
    expect(other.publish("s.a", "", { "Nats-TTL": "0" })).toContain("10165");
  });

  test("is raised to at least the delete marker TTL", () => {
    const rig = new StreamRig({
      allowMessageTtl: true,
      allowRollup: true,
      subjectDeleteMarkerTtlNanos: 10n * second,
    });
    rig.publish("s.a", "", { "Nats-TTL": "2" });
    expect(rig.stored()[0]?.headers).toEqual({ "Nats-TTL": "10" });
    rig.time.advance(9000);
    expect(rig.sequences).toEqual([1]);
  });
});

describe("subject delete markers", () => {
  const marked = {
    maxAgeNanos: second,
    allowMessageTtl: true,
    allowRollup: true,
    subjectDeleteMarkerTtlNanos: 5n * second,
  };

  test("replace the last message of a subject when it expires, and expire themselves", () => {
    const rig = new StreamRig(marked);
    rig.publish("s.a", "1");
    rig.publish("s.a", "2");
    rig.publish("s.b", "3");
    rig.time.advance(1100);
    expect(rig.stored()).toEqual(
      ["s.a", "s.b"].map((subject, index) => ({
        sequence: 4 + index,
        subject,
        headers: { "Nats-Marker-Reason": "MaxAge", "Nats-TTL": "5s", "Nats-Rollup": "sub" },
        body: "",
      })),
    );
    rig.time.advance(10_000);
    expect(rig.sequences).toEqual([]);
    expect(rig.store.state.lastSequence).toBe(5);
  });

  test("follow a change of their TTL", () => {
    const rig = new StreamRig(marked);
    rig.publish("s.a");
    rig.time.advance(1100);
    rig.stream.update({ ...rig.stream.config, subjectDeleteMarkerTtlNanos: 7n * second });
    rig.publish("s.é");
    rig.time.advance(1100);
    expect(rig.stored().at(-1)).toMatchObject({ subject: "s.é", headers: { "Nats-TTL": "7s" } });
  });

  test("do not lengthen the next step of expiry", () => {
    const rig = new StreamRig(marked);
    const count = 4000;
    rig.askTogether(
      Array.from({ length: count }, (_, at) => ({ subject: `s.${at}`, body: "", reply: "" })),
    );
    using steps = spyOn(TtlDeadlines.prototype, "expired");
    rig.time.advance(1100);
    expect(rig.store.state.lastSequence).toBe(2 * count);
    expect(new Set(steps.mock.calls.map(([, max]) => max))).toEqual(new Set([500]));
  });

  test("are not created when a KV purge marker expires", () => {
    const rig = new StreamRig({ ...marked, maxAgeNanos: 0n });
    rig.publish("s.a", "", { "KV-Operation": "PURGE", "Nats-TTL": "5" });
    rig.publish("s.b", "", { "KV-Operation": "DEL", "Nats-TTL": "5" });
    rig.time.advance(5100);
    expect(rig.stored().map(({ subject }) => subject)).toEqual(["s.b"]);
  });

  test("that do not fit are skipped, and the message still expires", () => {
    const rig = new StreamRig({ ...marked, maxMessageSize: 10 });
    rig.publish("s.a");
    rig.time.advance(1100);
    expect(rig.sequences).toEqual([]);
  });
});

test("an idle stream has no timer", () => {
  const rig = new StreamRig({ maxAgeNanos: second, allowMessageTtl: true });
  // The rig has timers of its own.
  const ofRig = new StreamRig().time.armedCount;
  expect(rig.time.armedCount).toBe(ofRig);
  rig.publish("s.a", "", { "Nats-Msg-Id": "1" });
  // One timer is the leader's, and one drops the id on the replica that the rig compares it with.
  expect(rig.time.armedCount).toBe(ofRig + 2);
  rig.time.advance(600_000);
  expect(rig.time.armedCount).toBe(ofRig);
  rig.publish("s.a");
  rig.stream.stop();
  expect(rig.time.armedCount).toBe(ofRig);
});
