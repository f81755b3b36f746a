// Tests temporary disk read errors. No message may be treated as deleted, and publishes must still
// be accepted.

import { expect, test } from "bun:test";
import type { ApiError } from "../../../../src/jetstream/api-error.ts";
import { StreamRig, TestListener } from "./stream-rig.ts";

const retryMillis = 15_000;

test("a direct get reports that the message cannot be read, and returns it later", () => {
  const rig = new StreamRig({ allowDirect: true });
  rig.publish("s.a", "1");
  const requests = [
    { seq: 1 },
    { next_by_subj: "s.>" },
    { last_by_subj: "s.a" },
    { seq: 1, batch: 2 },
  ];
  const ask = (wanted: object): string => {
    const [answer] = rig.send("$JS.API.DIRECT.GET.S", JSON.stringify(wanted));
    return answer?.status || (answer?.body ?? "");
  };
  rig.store.isUnreadable = true;
  expect(requests.map(ask)).toEqual(requests.map(() => "500 Message Can Not Be Read Now"));
  rig.store.isUnreadable = false;
  expect(requests.map(ask)).toEqual(requests.map(() => "1"));
});

test("deleting an unreadable message fails, and the message is kept", () => {
  const rig = new StreamRig();
  rig.publish("s.a", "1");
  rig.store.isUnreadable = true;
  const told: (ApiError | null)[] = [];
  expect(rig.stream.removeMessage(1, false, (failure) => told.push(failure))).toBe(true);
  rig.time.turn();
  expect(told).toMatchObject([{ errCode: 10057 }]);
  rig.store.isUnreadable = false;
  rig.time.advance(retryMillis);
  expect(rig.sequences).toEqual([1]);
});

test("limits may be exceeded while old messages are unreadable, and are enforced once reads succeed", () => {
  const rig = new StreamRig({ maxMessages: 3, maxMessagesPerSubject: 1 });
  rig.publish("s.a");
  rig.publish("s.b");
  rig.store.isUnreadable = true;
  for (const subject of ["s.a", "s.b", "s.c", "s.d", "s.e"]) {
    expect(rig.publish(subject)).toContain('"seq":');
  }
  expect(rig.store.state.messages).toBe(7);
  rig.store.isUnreadable = false;
  rig.time.advance(retryMillis);
  expect(rig.sequences).toEqual([5, 6, 7]);
});

test("a rollup removes unreadable messages later, and keeps the messages stored after it", () => {
  const rig = new StreamRig({ allowRollup: true });
  rig.publish("s.a", "old");
  rig.store.isUnreadable = true;
  rig.publish("s.a", "all", { "Nats-Rollup": "sub" });
  rig.publish("s.a", "next");
  expect(rig.store.state.messages).toBe(3);
  rig.store.isUnreadable = false;
  rig.time.advance(retryMillis);
  expect(rig.stored().map(({ body }) => body)).toEqual(["all", "next"]);
});

test("an acknowledged but unreadable work queue message is removed later", () => {
  const rig = new StreamRig({ retention: "workqueue" });
  const listener = new TestListener(">");
  rig.stream.listen(listener);
  rig.publish("s.a");
  rig.publish("s.b");
  listener.needsAll = false;
  listener.needed.add(2);
  rig.store.isUnreadable = true;
  rig.stream.acknowledged(listener, 1);
  expect(rig.store.state.messages).toBe(2);
  rig.store.isUnreadable = false;
  rig.time.advance(retryMillis);
  expect(rig.sequences).toEqual([2]);
});

test("old messages expire when they can be read again", () => {
  const rig = new StreamRig({ maxAgeNanos: 1_000_000_000n, allowMessageTtl: true });
  rig.publish("s.a");
  rig.store.isUnreadable = true;
  rig.time.advance(5000);
  expect(rig.store.state.messages).toBe(1);
  // Retries must back off.
  expect(rig.store.readErrors).toBeLessThan(40);
  rig.store.isUnreadable = false;
  rig.time.advance(retryMillis);
  expect(rig.store.state.messages).toBe(0);
});

test("a publish that depends on an unreadable message is rejected", () => {
  const rig = new StreamRig();
  rig.publish("s.a");
  rig.store.isUnreadable = true;
  const expected = {
    "Nats-Expected-Last-Subject-Sequence": "0",
    "Nats-Expected-Last-Subject-Sequence-Subject": "s.*",
  };
  expect(rig.publish("s.b", "", expected)).toContain('"err_code":10077');
  expect(rig.publish("s.b")).toContain('"seq":2');
  rig.store.isUnreadable = false;
});
