// Tests each kind of acknowledgement, and the handling of messages that are not acknowledged.

import { expect, test } from "bun:test";
import { ConsumerRig, type Received, seconds } from "./consumer-rig.ts";

const second = 1_000_000_000;
let fetches = 0;

function fetched(rig: ConsumerRig, count: number): readonly Received[] {
  fetches++;
  const inbox = rig.inbox(`fetch.${fetches}`);
  rig.pull(inbox, { batch: count, no_wait: true });
  return inbox.take().filter(({ status }) => status === "");
}

const streams = (messages: readonly Received[]): readonly number[] =>
  messages.map(({ stream }) => stream);

test("the ack floor advances over contiguous acknowledgements", () => {
  const rig = new ConsumerRig().start().store(4);
  const messages = fetched(rig, 4);
  rig.ack(messages[1], "+ACK");
  expect(rig.consumer.status()).toMatchObject({
    ackPending: 3,
    ackFloor: { consumerSequence: 0, streamSequence: 0 },
  });
  rig.ack(messages[0]);
  expect(rig.consumer.status().ackFloor).toMatchObject({ consumerSequence: 2, streamSequence: 2 });
  rig.ack(messages[3], "+OK");
  rig.ack(messages[2]);
  expect(rig.consumer.status()).toMatchObject({
    ackPending: 0,
    ackFloor: { consumerSequence: 4, streamSequence: 4 },
    delivered: { consumerSequence: 4, streamSequence: 4 },
  });
});

test("deleting a later message does not move the ack floor past a pending one", () => {
  const rig = new ConsumerRig({ ackPolicy: "all" }).start().store(3);
  rig.ack(fetched(rig, 2)[0], "-NAK");
  const [again, third] = fetched(rig, 2);
  expect([again, third]).toMatchObject([
    { stream: 1, consumer: 3 },
    { stream: 3, consumer: 4 },
  ]);
  rig.ack(again);
  rig.rig.stream.removeMessage(3, false, () => undefined);
  expect(rig.consumer.status()).toMatchObject({ ackPending: 1, ackFloor: { streamSequence: 1 } });
});

test("a message that is not acknowledged in time is delivered again", () => {
  const rig = new ConsumerRig({ ackWaitNanos: seconds(2) }).start().store(2);
  fetched(rig, 2);
  rig.time.advance(1900);
  expect(fetched(rig, 2)).toEqual([]);
  rig.time.advance(200);
  expect(rig.consumer.status()).toMatchObject({ ackPending: 2, redelivered: 0 });
  const again = fetched(rig, 2);
  expect(again).toMatchObject([
    { stream: 1, deliveries: 2, consumer: 3, pending: 0 },
    { stream: 2, deliveries: 2, consumer: 4 },
  ]);
  expect(rig.consumer.status()).toMatchObject({ ackPending: 2, redelivered: 2 });
  rig.ack(again[0]);
  rig.ack(again[1]);
  expect(rig.consumer.status()).toMatchObject({
    ackPending: 0,
    redelivered: 0,
    ackFloor: { consumerSequence: 4, streamSequence: 2 },
  });
});

test("redeliveries are sent before new messages", () => {
  const rig = new ConsumerRig({ ackWaitNanos: seconds(1) }).start().store(3);
  fetched(rig, 2);
  rig.time.advance(1100);
  expect(streams(fetched(rig, 3))).toEqual([1, 2, 3]);
});

test("-NAK redelivers immediately and publishes an advisory", () => {
  const rig = new ConsumerRig().start().store(2);
  const [first] = fetched(rig, 1);
  rig.ack(first, "-NAK");
  expect(rig.advice.at(-1)).toMatchObject({
    subject: "$JS.EVENT.ADVISORY.CONSUMER.MSG_NAKED.S.C",
    type: "io.nats.jetstream.advisory.v1.nak",
    event: { stream: "S", consumer: "C", consumer_seq: 1, stream_seq: 1, deliveries: 1 },
  });
  expect(fetched(rig, 1)).toMatchObject([{ stream: 1, deliveries: 2 }]);
});

test.each([`-NAK {"delay": ${3 * second}}`, "-NAK 3s"])("%s redelivers after the delay", (body) => {
  const rig = new ConsumerRig({ ackWaitNanos: seconds(1) }).start().store(1);
  const [first] = fetched(rig, 1);
  rig.ack(first, body);
  rig.time.advance(2900);
  expect(fetched(rig, 1)).toEqual([]);
  rig.time.advance(200);
  expect(fetched(rig, 1)).toMatchObject([{ stream: 1, deliveries: 2 }]);
});

test("an invalid delay is logged, and the message is redelivered immediately", () => {
  const rig = new ConsumerRig().start().store(1);
  const [first] = fetched(rig, 1);
  rig.ack(first, "-NAK soon");
  expect(rig.log.lines.join()).toContain('bad NAK delay value: "soon"');
  expect(streams(fetched(rig, 1))).toEqual([1]);
});

test("+WPI restarts the ack wait", () => {
  const rig = new ConsumerRig({ ackWaitNanos: seconds(1) }).start().store(1);
  const [first] = fetched(rig, 1);
  rig.time.advance(800);
  rig.ack(first, "+WPI");
  rig.time.advance(800);
  expect(fetched(rig, 1)).toEqual([]);
  rig.time.advance(300);
  expect(streams(fetched(rig, 1))).toEqual([1]);
});

test("+TERM stops redelivery, and its advisory includes the reason", () => {
  const rig = new ConsumerRig({ ackWaitNanos: seconds(1) }).start().store(1);
  const [first] = fetched(rig, 1);
  rig.ack(first, "+TERM  no good ");
  expect(rig.advice.at(-1)).toMatchObject({
    subject: "$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.S.C",
    type: "io.nats.jetstream.advisory.v1.terminated",
    event: { consumer_seq: 1, stream_seq: 1, deliveries: 1, reason: "no good" },
  });
  rig.time.advance(2000);
  expect(fetched(rig, 1)).toEqual([]);
  expect(rig.consumer.status().ackPending).toBe(0);
});

test("+NXT acknowledges and asks for more", () => {
  const rig = new ConsumerRig().start().store(4);
  const inbox = rig.inbox("in");
  const [first] = fetched(rig, 1);
  rig.ack(first, '+NXT {"batch": 2}', inbox);
  expect(inbox.brief()).toEqual([2, 3]);
  expect(rig.consumer.status().ackPending).toBe(2);
});

test("an acknowledgement with a reply subject is confirmed once it is durable", () => {
  const rig = new ConsumerRig().start().store(1);
  const inbox = rig.inbox("in");
  const [first] = fetched(rig, 1);
  rig.delaysWrites = true;
  rig.ack(first, "+ACK", inbox);
  expect(inbox.take()).toEqual([]);
  rig.settle();
  expect(inbox.take()).toMatchObject([{ body: "", status: "" }]);
});

test("a message NAKed without a delay is due immediately after a crash too", () => {
  const rig = new ConsumerRig({ ackWaitNanos: seconds(30) }).start().store(2);
  const [first] = fetched(rig, 2);
  rig.ack(first, "-NAK");
  rig.time.advance(200);
  rig.crash();
  rig.time.advance(50);
  const inbox = rig.inbox("in");
  rig.pull(inbox, { batch: 2, no_wait: true });
  expect(inbox.brief()).toEqual([1, "404 No Messages"]);
});

test("an acknowledgement of a message that was never delivered gets no reply", () => {
  const rig = new ConsumerRig().start().store(1);
  const inbox = rig.inbox("in");
  rig.say("$JS.ACK.S.C.1.1.1.1.0", "", inbox);
  rig.say("$JS.ACK.S.C.1.99.1.1.0", "", inbox);
  rig.say("$JS.ACK.S.C.x.y.z.1.0", "", inbox);
  rig.time.turn();
  expect(inbox.take()).toEqual([]);
  expect(rig.log.lines.join()).toContain("ACK sequence 99 past last stream sequence of 1");
});

test("ack policy all acknowledges all earlier messages", () => {
  const rig = new ConsumerRig({ ackPolicy: "all" }).start().store(5);
  const messages = fetched(rig, 5);
  rig.ack(messages[2]);
  expect(rig.consumer.status()).toMatchObject({
    ackPending: 2,
    ackFloor: { consumerSequence: 3, streamSequence: 3 },
  });
  rig.ack(messages[0]);
  expect(rig.consumer.status().ackFloor).toMatchObject({ streamSequence: 3 });
});

test("with ack policy all, the acknowledgement of a retry leaves the floor below pending messages", () => {
  const rig = new ConsumerRig({ ackPolicy: "all" }).start().store(3);
  const [first, next] = fetched(rig, 3);
  rig.ack(first, "-NAK");
  rig.ack(fetched(rig, 1)[0]);
  expect(rig.consumer.status().ackFloor).toMatchObject({ consumerSequence: 1, streamSequence: 1 });
  rig.ack(next, "-NAK");
  expect(streams(fetched(rig, 3))).toEqual([2]);
});

test("with ack policy all, the late acknowledgement of a given-up retry does not hide a -NAK", () => {
  const rig = new ConsumerRig({ ackPolicy: "all", maxDeliver: 2 }).start().store(2);
  const [first, next] = fetched(rig, 2);
  rig.ack(first, "-NAK");
  const [last] = fetched(rig, 1);
  rig.ack(last, "-NAK");
  rig.ack(last);
  expect(rig.consumer.status().ackFloor).toMatchObject({ consumerSequence: 1, streamSequence: 1 });
  rig.ack(next, "-NAK");
  expect(streams(fetched(rig, 3))).toEqual([2]);
});

test("a -NAK takes effect although a stored ack floor has passed its consumer sequence", () => {
  const rig = new ConsumerRig({ ackPolicy: "all" }).start().store(2);
  const [first, next] = fetched(rig, 2);
  rig.ack(first, "-NAK");
  fetched(rig, 1);
  rig.consumer.logged.ledger.acknowledgeAll(1, 3);
  rig.ack(next, "-NAK");
  expect(streams(fetched(rig, 3))).toEqual([2]);
});

test("ack policy none keeps no messages pending", () => {
  const rig = new ConsumerRig({ ackPolicy: "none" }).start().store(3);
  fetched(rig, 2);
  expect(rig.consumer.status()).toMatchObject({
    ackPending: 0,
    pending: 1,
    ackFloor: { consumerSequence: 2, streamSequence: 2 },
  });
});

test("a message is delivered max_deliver times, followed by an advisory", () => {
  const rig = new ConsumerRig({ ackWaitNanos: seconds(1), maxDeliver: 2 }).start().store(2);
  fetched(rig, 1);
  rig.time.advance(1100);
  expect(streams(fetched(rig, 1))).toEqual([1]);
  rig.time.advance(1100);
  expect(rig.advice.at(-1)).toMatchObject({
    subject: "$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.S.C",
    type: "io.nats.jetstream.advisory.v1.max_deliver",
    event: { stream_seq: 1, deliveries: 2 },
  });
  expect(streams(fetched(rig, 5))).toEqual([2]);
  expect(rig.consumer.status()).toMatchObject({ ackPending: 1, redelivered: 1 });
});

test("a delayed -NAK of the last delivery gives up at once, and keeps the job in its queue", () => {
  const config = { maxDeliver: 2, maxAckPending: 1 };
  const rig = new ConsumerRig(config, { retention: "workqueue" }).start().store(2);
  rig.ack(fetched(rig, 1)[0], "-NAK");
  const [last] = fetched(rig, 1);
  const waiting = rig.inbox("waiting");
  rig.pull(waiting, { batch: 1 });
  rig.ack(last, "-NAK 1h");
  expect(streams(waiting.take())).toEqual([2]);
  rig.ack(last, "-NAK 1h");
  expect(rig.advice.filter(({ subject }) => subject.includes("MAX_DELIVERIES"))).toHaveLength(1);
  expect(rig.rig.sequences).toEqual([1, 2]);
});

test.each(["-NAK", "-NAK 1ms", "-NAK 1h"])(
  "a late %s of an earlier delivery leaves the last delivery its ack wait",
  (body) => {
    const rig = new ConsumerRig({ ackWaitNanos: seconds(1), maxDeliver: 2 }).start().store(1);
    const [first] = fetched(rig, 1);
    rig.time.advance(1100);
    fetched(rig, 1);
    rig.ack(first, body);
    rig.time.advance(900);
    expect(rig.consumer.status().ackPending).toBe(1);
    rig.time.advance(200);
    expect(rig.consumer.status().ackPending).toBe(0);
  },
);

test("a message may still be acknowledged after its last delivery", () => {
  const rig = new ConsumerRig(
    { ackWaitNanos: seconds(1), maxDeliver: 1 },
    { retention: "workqueue" },
  )
    .start()
    .store(1);
  const [first] = fetched(rig, 1);
  rig.time.advance(1100);
  expect(rig.rig.sequences).toEqual([1]);
  rig.ack(first);
  expect(rig.rig.sequences).toEqual([]);
});

test("backoff waits longer each time", () => {
  const rig = new ConsumerRig({
    backoffNanos: [seconds(1), seconds(3)],
    maxDeliver: 4,
  })
    .start()
    .store(1);
  const inbox = rig.inbox("in");
  rig.pull(inbox, { batch: 9, expires: 60 * second });
  const at: number[] = [];
  const began = rig.time.monotonicMillis();
  for (let step = 0; step < 100; step++) {
    rig.time.advance(100);
    for (const { deliveries } of inbox.take()) {
      at.push(deliveries, Math.round((rig.time.monotonicMillis() - began) / 100) / 10);
    }
  }
  expect(at).toEqual([1, 0.1, 2, 1.1, 3, 4.1, 4, 7.1]);
});

test("acknowledgement sampling covers some, all or no acknowledgements", () => {
  const samples = (sampleFrequency: string): number => {
    const rig = new ConsumerRig({ sampleFrequency }).start().store(40);
    for (const message of fetched(rig, 40)) {
      rig.ack(message);
    }
    return rig.advised.filter((subject) => subject === "$JS.EVENT.METRIC.CONSUMER.ACK.S.C").length;
  };
  expect(samples("")).toBe(0);
  expect(samples("100%")).toBe(40);
  // The rig's random numbers count up from 1.
  expect(samples("20")).toBe(18);
});

test("a message that is removed from the stream is no longer pending", () => {
  const rig = new ConsumerRig({ ackWaitNanos: seconds(1) }).start().store(3);
  fetched(rig, 2);
  rig.rig.stream.removeMessage(1, false, () => undefined);
  expect(rig.advice.at(-1)?.event).toMatchObject({
    stream_seq: 1,
    reason: "Unacknowledged message was deleted",
  });
  expect(rig.consumer.status()).toMatchObject({ ackPending: 1, pending: 1 });
  rig.rig.stream.removeMessage(3, false, () => undefined);
  expect(rig.consumer.status()).toMatchObject({ ackPending: 1, pending: 0 });
});

test("a lowered limit reports each pending message of the ranges that it removes", () => {
  const rig = new ConsumerRig().start().store(2000);
  rig.ack(fetched(rig, 600)[0]);
  const { stream } = rig.rig;
  stream.update({ ...stream.config, maxMessages: 1500 });
  rig.time.turn();
  const deleted = rig.advice.filter(({ event }) => "reason" in event);
  expect(deleted.map(({ event }) => event["stream_seq"])).toEqual(
    Array.from({ length: 499 }, (_, at) => at + 2),
  );
  expect(rig.consumer.status()).toMatchObject({ ackPending: 100, pending: 1400 });
});

test("a purge clears all pending acknowledgements", () => {
  const rig = new ConsumerRig().start().store(30);
  fetched(rig, 5);
  rig.rig.stream.purge({ filter: "", sequence: 0, keep: 0 }, () => undefined);
  rig.time.turn();
  expect(rig.consumer.status()).toMatchObject({
    ackPending: 0,
    pending: 0,
    ackFloor: { consumerSequence: 5, streamSequence: 30 },
  });
  rig.store(1);
  expect(streams(fetched(rig, 5))).toEqual([31]);
});

test("a purge of some subjects leaves the others", () => {
  const rig = new ConsumerRig().start();
  for (let round = 0; round < 20; round++) {
    rig.store(1, "s.a").store(1, "s.b");
  }
  expect(fetched(rig, 10)).toHaveLength(10);
  rig.rig.stream.purge({ filter: "s.a", sequence: 0, keep: 0 }, () => undefined);
  rig.time.turn();
  expect(rig.consumer.status()).toMatchObject({ ackPending: 5, pending: 15 });
  expect(streams(fetched(rig, 2))).toEqual([12, 14]);
});

test("a small purge sends no per-message advisories, and advances the consumer past the purged messages", () => {
  const rig = new ConsumerRig().start().store(3, "s.a").store(1, "s.b");
  fetched(rig, 1);
  const told = rig.advice.length;
  rig.rig.stream.purge({ filter: "s.a", sequence: 0, keep: 1 }, () => undefined);
  rig.time.turn();
  expect(rig.advice).toHaveLength(told);
  expect(rig.consumer.status()).toMatchObject({
    ackPending: 0,
    pending: 2,
    delivered: { consumerSequence: 1, streamSequence: 2 },
    ackFloor: { consumerSequence: 1, streamSequence: 2 },
  });
  expect(streams(fetched(rig, 5))).toEqual([3, 4]);
});

test("a purge beyond the last message advances an idle consumer", () => {
  const rig = new ConsumerRig().start();
  rig.rig.stream.purge({ filter: "", sequence: 5, keep: 0 }, () => undefined);
  rig.time.turn();
  expect(rig.consumer.status()).toMatchObject({
    pending: 0,
    delivered: { consumerSequence: 0, streamSequence: 4 },
    ackFloor: { consumerSequence: 0, streamSequence: 4 },
  });
  expect(streams(fetched(rig.store(1), 5))).toEqual([5]);
});

test("a lower max_deliver gives up on queued messages, but not on those in progress", () => {
  const rig = new ConsumerRig().start().store(4);
  for (const message of fetched(rig, 2)) {
    rig.ack(message, "-NAK");
  }
  const [again, , third] = fetched(rig, 3);
  rig.ack(again, "-NAK");
  rig.ack(third, "-NAK");
  rig.update({ maxDeliver: 2 });
  expect(streams(fetched(rig, 5))).toEqual([3, 4]);
  expect(rig.consumer.status().ackPending).toBe(3);
  expect(rig.advice.filter(({ subject }) => subject.includes("MAX_DELIVERIES"))).toMatchObject([
    { event: { stream_seq: 1, deliveries: 2 } },
  ]);
});

test.each([
  ["its acknowledgement", true, 0],
  ["the end of its last ack wait", false, 50_000],
])("the inactive threshold after a long job counts from %s", (_, isAcknowledged, restMillis) => {
  const config = { ackWaitNanos: seconds(60), maxDeliver: 1, inactiveThresholdNanos: seconds(3) };
  const rig = new ConsumerRig(config).start().store(1);
  const [job] = fetched(rig, 1);
  rig.time.advance(10_000);
  if (isAcknowledged) {
    rig.ack(job);
  }
  rig.time.advance(restMillis + 3000);
  expect(rig.inactive).toBe(0);
  rig.time.advance(1100);
  expect(rig.inactive).toBe(1);
});
