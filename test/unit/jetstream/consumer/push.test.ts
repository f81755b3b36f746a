// Tests push consumers: delivery while there is interest, flow control and idle heartbeats.

import { expect, test } from "bun:test";
import { headerBlock } from "../../../../src/protocol/headers.ts";
import { ConsumerRig, seconds } from "./consumer-rig.ts";

const push = { deliverSubject: "to", ackPolicy: "none", maxAckPending: 0 } as const;

test("a subscriber gets all stored messages, and new ones as they arrive", () => {
  const rig = new ConsumerRig(push);
  const inbox = rig.inbox("to");
  rig.store(2).start();
  expect(inbox.brief()).toEqual([1, 2]);
  rig.store(2);
  expect(inbox.brief()).toEqual([3, 4]);
});

test("nothing is delivered until there is a subscriber", () => {
  const rig = new ConsumerRig(push).start().store(2);
  expect(rig.consumer.status()).toMatchObject({ isPushBound: false, pending: 2 });
  const inbox = rig.inbox("to");
  rig.time.advance(60);
  expect(inbox.brief()).toEqual([1, 2]);
  expect(rig.consumer.status().isPushBound).toBe(true);
});

test("a message that reached no subscriber is not lost", () => {
  const rig = new ConsumerRig(push).start();
  const inbox = rig.inbox("to");
  rig.time.advance(60);
  inbox.close();
  rig.store(2);
  expect(rig.consumer.status()).toMatchObject({ isPushBound: false, pending: 2 });
  inbox.open();
  rig.time.advance(60);
  expect(inbox.brief()).toEqual([1, 2]);
});

test("a deliver group gives each message to one member", () => {
  const rig = new ConsumerRig({ ...push, deliverGroup: "q" });
  const [one, other] = [rig.inbox("to"), rig.inbox("to")];
  for (const inbox of [one, other]) {
    inbox.close();
    inbox.open("q");
  }
  rig.start().store(6);
  const all = [...one.brief(), ...other.brief()].sort();
  expect(all).toEqual([1, 2, 3, 4, 5, 6]);
});

test.each([
  ["", "*", "", false],
  ["", ">", "", false],
  ["", "to", "q", false],
  ["", "to", "", true],
  ["q", "to", "", false],
  ["q", "to", "other", false],
  ["q", "*", "q", false],
  ["q", "to", "q", true],
])(
  "with deliver group '%s', a subscriber to %s in queue group '%s' counts as interest: %p",
  (deliverGroup, subject, group, isListener) => {
    const rig = new ConsumerRig({ ...push, deliverGroup }).start().store(2);
    const inbox = rig.inbox(subject);
    inbox.close();
    inbox.open(group);
    rig.time.advance(60);
    expect(rig.consumer.status()).toMatchObject({
      isPushBound: isListener,
      pending: isListener ? 0 : 2,
    });
    expect(inbox.brief()).toEqual(isListener ? [1, 2] : []);
  },
);

test("a pull request to a push consumer gets an error status", () => {
  const rig = new ConsumerRig(push).start();
  const inbox = rig.inbox("in");
  rig.pull(inbox, "1");
  expect(inbox.brief()).toEqual(["409 Consumer is push based"]);
});

test("idle heartbeats carry the last sequences", () => {
  const rig = new ConsumerRig({ ...push, idleHeartbeatNanos: seconds(1) });
  const inbox = rig.inbox("to");
  rig.start().store(2);
  rig.time.advance(900);
  expect(inbox.brief()).toEqual([1, 2]);
  rig.time.advance(200);
  expect(inbox.take()).toMatchObject([
    {
      status: "100 Idle Heartbeat",
      reply: "",
      headers: { "Nats-Last-Consumer": "2", "Nats-Last-Stream": "2" },
    },
  ]);
  rig.time.advance(1000);
  expect(inbox.take()).toHaveLength(1);
});

test("flow control waits for its reply, reports the stall, and then reopens the window", () => {
  const rig = new ConsumerRig({ ...push, flowControl: true, idleHeartbeatNanos: seconds(1) });
  const inbox = rig.inbox("to");
  rig.start();
  const body = "x".repeat(300_000);
  const published = (): void => {
    for (let at = 0; at < 10; at++) {
      rig.rig.publish("s.a", body);
    }
  };
  published();
  const first = inbox.take();
  const asked = first.filter(({ status }) => status !== "");
  expect(asked).toMatchObject([{ status: "100 FlowControl Request" }]);
  expect(asked[0]?.reply).toMatch(/^\$JS\.FC\.S\.C\.\w{4}$/);
  // The window of 2 MiB is exceeded by the eighth message.
  expect(first.filter(({ status }) => status === "")).toHaveLength(7);
  rig.time.advance(1100);
  expect(inbox.take()).toMatchObject([
    {
      status: "100 Idle Heartbeat",
      headers: { "Nats-Consumer-Stalled": asked[0]?.reply ?? "?" },
    },
  ]);
  rig.say(asked[0]?.reply ?? "", "");
  rig.time.turn();
  expect(inbox.take().filter(({ status }) => status === "")).toHaveLength(3);
});

test("an ephemeral consumer without subscribers is deleted", () => {
  const rig = new ConsumerRig({ ...push, durable: "" }).start();
  rig.time.advance(4900);
  expect(rig.inactive).toBe(0);
  rig.time.advance(200);
  expect(rig.inactive).toBe(1);
});

test("an ephemeral consumer is kept until its subscriber leaves", () => {
  const rig = new ConsumerRig({ ...push, durable: "" });
  const inbox = rig.inbox("to");
  rig.start();
  rig.time.advance(60_000);
  expect(rig.inactive).toBe(0);
  inbox.close();
  rig.time.advance(11_000);
  expect(rig.inactive).toBe(1);
});

test("a flow control reply acknowledges the messages that the client has received", () => {
  const rig = new ConsumerRig({
    deliverSubject: "to",
    ackPolicy: "flow_control",
    maxAckPending: 3,
  });
  const inbox = rig.inbox("to");
  rig.store(5).start();
  const received = inbox.take();
  expect(received.map(({ status, stream }) => status || stream)).toEqual([
    1,
    2,
    3,
    "100 FlowControl Request",
  ]);
  expect(rig.consumer.status().ackPending).toBe(3);
  rig.rig.client.publish(received[3]?.reply ?? "", "", {
    headers: headerBlock([
      ["Nats-Last-Consumer", "2"],
      ["Nats-Last-Stream", "2"],
    ]),
  });
  rig.time.turn();
  expect(inbox.brief()).toEqual([4, 5, "100 FlowControl Request"]);
  expect(rig.consumer.status().ackFloor).toMatchObject({ consumerSequence: 2, streamSequence: 2 });
});

test("acknowledgements are requested also while the consumer is never idle, and again if no reply comes", () => {
  const rig = new ConsumerRig({ deliverSubject: "to", ackPolicy: "flow_control" });
  const inbox = rig.inbox("to");
  rig.start();
  const statusesOfOneSecond = (): ReturnType<typeof inbox.take> => {
    for (let count = 0; count < 4; count++) {
      rig.store(1).time.advance(250);
    }
    return inbox.take().filter(({ status }) => status);
  };
  const [lost] = statusesOfOneSecond();
  expect(lost?.status).toBe("100 FlowControl Request");
  const repeated = statusesOfOneSecond();
  expect(repeated.map(({ reply }) => reply)).toEqual([lost?.reply ?? ""]);
  rig.rig.client.publish(lost?.reply ?? "", "", {
    headers: headerBlock([
      ["Nats-Last-Consumer", "8"],
      ["Nats-Last-Stream", "8"],
    ]),
  });
  rig.time.turn();
  expect(rig.consumer.status().ackPending).toBe(0);
});

test("the rate limit is enforced", () => {
  const rig = new ConsumerRig(
    { ...push, rateLimitBitsPerSecond: 8_000n },
    { maxMessageSize: 1000 },
  );
  const inbox = rig.inbox("to");
  const size = 1000;
  for (let at = 0; at < 5; at++) {
    rig.rig.publish("s.a", "x".repeat(size - 40));
  }
  rig.start();
  expect(inbox.brief()).toEqual([1]);
  rig.time.advance(1100);
  expect(inbox.brief()).toEqual([2]);
  rig.time.advance(2100);
  expect(inbox.brief()).toEqual([3, 4]);
});

test("replay policy original keeps the timing of stored messages, and delivers new ones immediately", () => {
  const rig = new ConsumerRig({ ...push, replay: "original" });
  const inbox = rig.inbox("to");
  rig.store(1);
  rig.time.advance(500);
  rig.store(1);
  rig.time.advance(2000);
  rig.store(1);
  rig.start();
  expect(inbox.brief()).toEqual([1]);
  rig.time.advance(400);
  expect(inbox.brief()).toEqual([]);
  rig.time.advance(200);
  expect(inbox.brief()).toEqual([2]);
  rig.time.advance(2000);
  expect(inbox.brief()).toEqual([3]);
  rig.time.advance(1000);
  rig.store(1);
  expect(inbox.brief()).toEqual([4]);
});

test("a new deliver subject gets the messages that were unacknowledged on the old one", () => {
  const rig = new ConsumerRig({ deliverSubject: "to" });
  const [former, next] = [rig.inbox("to"), rig.inbox("next")];
  rig.store(2).start();
  expect(former.brief()).toEqual([1, 2]);
  former.close();
  rig.time.advance(100);
  rig.update({ deliverSubject: "next" });
  expect(next.take()).toMatchObject([
    { stream: 1, deliveries: 2 },
    { stream: 2, deliveries: 2 },
  ]);
});

test.each([
  ["set", {}, { filterSubject: "s.4" }],
  ["exchanged", { filterSubject: "s.1" }, { filterSubject: "s.4" }],
  ["made a list", { filterSubject: "s.1" }, { filterSubjects: ["s.2", "s.4"] }],
  ["taken away", { filterSubject: "s.1" }, {}],
])("a consumer whose filter is %s by an update gets new messages", (_how, before, after) => {
  const rig = new ConsumerRig({ ...push, ...before });
  const inbox = rig.inbox("to");
  rig.start().store(3);
  inbox.take();
  rig.update({ ...push, ...after });
  inbox.take();
  rig.store(1);
  expect(inbox.brief()).toEqual([4]);
});
