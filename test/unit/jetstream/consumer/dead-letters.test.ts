// Tests dead letters: a message that a consumer gives up on is stored on the subject named in the
// consumer's metadata, and is settled only after that.

import { describe, expect, test } from "bun:test";
import type { ConsumerConfig } from "../../../../src/jetstream/consumer/config/consumer-config.ts";
import { MessageView } from "../../../../src/jetstream/store/message-view.ts";
import type { StreamConfig } from "../../../../src/jetstream/stream/config/stream-config.ts";
import { headerBlock, headerEntries } from "../../../../src/protocol/headers.ts";
import { EngineRig } from "../engine-rig.ts";
import { seconds } from "./consumer-rig.ts";

const decoder = new TextDecoder();
const metadata = { "midge.dead_letter.subject": "dead.orders" };

const old = { maxAgeNanos: seconds(5), duplicateWindowNanos: seconds(5) };

/** A work queue of orders, and a stream for dead letters. */
class Shop {
  readonly rig = new EngineRig().start();
  readonly #given: { readonly reply: string; readonly body: string }[] = [];

  constructor(
    consumer: Partial<ConsumerConfig>,
    orders: Partial<StreamConfig> = {},
    letters: Partial<StreamConfig> = {},
  ) {
    const { rig } = this;
    rig.turn();
    rig.create({ name: "ORDERS", subjects: ["orders.>"], retention: "workqueue", ...orders });
    this.openLetters(letters);
    const made = rig.addConsumer("ORDERS", { metadata, ackWaitNanos: seconds(1), ...consumer });
    expect(made.failure).toBeNull();
    rig.client().subscribe("given", {
      deliver: (message) => {
        if (message.hasReply) {
          this.#given.push({ reply: message.reply, body: decoder.decode(message.body) });
        }
      },
    });
  }

  openLetters(config: Partial<StreamConfig> = {}): void {
    const dead = { name: "DEAD", subjects: ["dead.>"], ...config };
    expect(this.rig.create(dead).failure).toBeNull();
  }

  order(body: string, headers: readonly (readonly [string, string])[] = []): void {
    const block = headers.length === 0 ? {} : { headers: headerBlock(headers) };
    this.rig.client().publish("orders.new", body, block);
    this.rig.turn();
  }

  fetch(stream = "ORDERS"): readonly { readonly reply: string; readonly body: string }[] {
    const asked = JSON.stringify({ batch: 10, no_wait: true });
    this.rig.client().publish(`$JS.API.CONSUMER.MSG.NEXT.${stream}.C`, asked, { reply: "given" });
    this.settle();
    return this.#given.splice(0);
  }

  say(message: { readonly reply: string } | undefined, body: string): void {
    this.rig.client().publish(message?.reply ?? "", body);
    this.settle();
  }

  settle(): void {
    for (let turn = 0; turn < 20; turn++) {
      this.rig.turn();
    }
  }

  /** Advances time until the ack wait has expired. */
  wait(): void {
    this.rig.time.advance(1100);
    this.settle();
  }

  stored(name: string): readonly { readonly body: string; readonly headers: object }[] {
    const { store } = this.rig.stream(name).access;
    const view = new MessageView();
    const all: { body: string; headers: object }[] = [];
    for (let at = store.state.firstSequence; at <= store.state.lastSequence; at++) {
      if (store.read(at, view)) {
        const headers = Object.fromEntries(headerEntries(view.headers));
        all.push({ body: decoder.decode(view.body), headers });
      }
    }
    return all;
  }

  get status(): object | undefined {
    return this.rig.stream("ORDERS").consumer("C")?.status();
  }
}

test("a message that exhausts its deliveries is stored with its origin and leaves the work queue", () => {
  const shop = new Shop({ maxDeliver: 2 });
  shop.order("tea", [
    ["Nats-Msg-Id", "1"],
    ["Colour", "green"],
  ]);
  shop.fetch();
  shop.wait();
  expect(shop.fetch()).toHaveLength(1);
  expect(shop.stored("DEAD")).toEqual([]);
  shop.wait();
  expect(shop.stored("DEAD")).toMatchObject([
    {
      body: "tea",
      headers: {
        Colour: "green",
        "Nats-Msg-Id": expect.stringMatching(/^dead-letter\.ORDERS\.C\.\w+\.1$/),
        "Nats-Dead-Letter-Reason": "max_deliver",
        "Nats-Dead-Letter-Stream": "ORDERS",
        "Nats-Dead-Letter-Consumer": "C",
        "Nats-Dead-Letter-Subject": "orders.new",
        "Nats-Dead-Letter-Sequence": "1",
        "Nats-Dead-Letter-Deliveries": "2",
        "Nats-Dead-Letter-Time-Stamp": expect.stringMatching(/^\d{4}-.*Z$/),
        "Nats-Dead-Letter-Msg-Id": "1",
      },
    },
  ]);
  expect(shop.stored("ORDERS")).toEqual([]);
  expect(shop.status).toMatchObject({
    ackPending: 0,
    redelivered: 0,
    ackFloor: { streamSequence: 1, consumerSequence: 2 },
    deadLetters: null,
  });
});

test("a terminated message keeps the client's reason, and other messages are still delivered", () => {
  const shop = new Shop({});
  shop.order("tea");
  shop.order("salt");
  const [tea, salt] = shop.fetch();
  shop.say(tea, "+TERM out of stock");
  expect(shop.stored("DEAD")).toMatchObject([
    {
      body: "tea",
      headers: {
        "Nats-Dead-Letter-Reason": "terminated",
        "Nats-Dead-Letter-Description": "out of stock",
        "Nats-Dead-Letter-Deliveries": "1",
      },
    },
  ]);
  expect(shop.stored("ORDERS")).toMatchObject([{ body: "salt" }]);
  shop.say(tea, "+TERM again");
  shop.say(salt, "+ACK");
  expect(shop.stored("DEAD")).toHaveLength(1);
  expect(shop.stored("ORDERS")).toEqual([]);
});

test("with ack policy all a terminated message acknowledges those before it", () => {
  const shop = new Shop({ ackPolicy: "all" }, { retention: "interest" });
  for (const order of ["tea", "salt", "rice"]) {
    shop.order(order);
  }
  shop.say(shop.fetch()[1], "+TERM");
  expect(shop.stored("DEAD")).toMatchObject([{ body: "salt" }]);
  expect(shop.stored("ORDERS")).toMatchObject([{ body: "rice" }]);
  expect(shop.status).toMatchObject({ ackPending: 1, ackFloor: { streamSequence: 2 } });
});

test("a push consumer has dead letters, too", () => {
  const shop = new Shop({ deliverSubject: "pushed", maxDeliver: 2 });
  let pushed = 0;
  shop.rig.client().subscribe("pushed", {
    deliver: () => {
      pushed += 1;
    },
  });
  shop.settle();
  shop.order("tea");
  for (let waits = 0; waits < 3; waits++) {
    shop.wait();
  }
  expect(pushed).toBe(2);
  expect(shop.stored("DEAD")).toMatchObject([{ body: "tea" }]);
  expect(shop.stored("ORDERS")).toEqual([]);
});

test("a full dead letter stream keeps the originals in place and is reported until it has space", () => {
  const shop = new Shop({ maxDeliver: 1 });
  const dead = { maxMessages: 1, discard: "new" } as const;
  expect(shop.rig.update("DEAD", dead).failure).toBeNull();
  shop.order("tea");
  shop.order("salt");
  shop.fetch();
  shop.wait();
  expect(shop.stored("DEAD")).toHaveLength(1);
  expect(shop.stored("ORDERS")).toHaveLength(1);
  expect(shop.status).toMatchObject({
    deadLetters: { waiting: 1, problem: "maximum messages exceeded" },
  });
  expect(shop.rig.log.lines.join("\n")).toContain(
    'dead letters cannot be stored on "dead.orders": maximum messages exceeded',
  );
  shop.rig.update("DEAD", { maxMessages: -1 });
  shop.rig.time.advance(10_000);
  shop.settle();
  expect(shop.stored("DEAD")).toHaveLength(2);
  expect(shop.stored("ORDERS")).toEqual([]);
  expect(shop.status).toMatchObject({ deadLetters: null });
});

test("a dead letter waits while its target stream is missing, even across a restart", async () => {
  const shop = new Shop({ maxDeliver: 1 });
  shop.rig.remove("DEAD");
  shop.settle();
  shop.order("tea");
  shop.fetch();
  shop.wait();
  expect(shop.status).toMatchObject({
    deadLetters: { waiting: 1, problem: "no stream responded" },
  });
  await shop.rig.restart();
  shop.settle();
  expect(shop.stored("ORDERS")).toHaveLength(1);
  shop.openLetters();
  shop.rig.time.advance(10_000);
  shop.settle();
  expect(shop.stored("DEAD")).toMatchObject([
    { body: "tea", headers: { "Nats-Dead-Letter-Reason": "max_deliver" } },
  ]);
  expect(shop.stored("ORDERS")).toEqual([]);
});

test("a dead letter that is too large for the target stream does not block the rest", () => {
  const shop = new Shop({ maxDeliver: 1 });
  shop.rig.update("DEAD", { maxMessageSize: 1000 });
  shop.order("x".repeat(900));
  shop.order("tea");
  shop.fetch();
  shop.wait();
  expect(shop.stored("DEAD")).toMatchObject([{ body: "tea" }]);
  expect(shop.status).toMatchObject({
    deadLetters: { waiting: 1, problem: "message size exceeds maximum allowed" },
  });
});

test("messages that exhausted their deliveries before the option was set are stored too", () => {
  const shop = new Shop({ maxDeliver: 1, metadata: null });
  shop.order("tea");
  shop.fetch();
  shop.wait();
  expect(shop.stored("ORDERS")).toHaveLength(1);
  const config = { maxDeliver: 1, ackWaitNanos: seconds(1), metadata };
  expect(shop.rig.addConsumer("ORDERS", config).failure).toBeNull();
  shop.settle();
  expect(shop.stored("DEAD")).toHaveLength(1);
  expect(shop.stored("ORDERS")).toEqual([]);
});

test.each(["workqueue", "limits"] as const)(
  "%s: an expiring message is stored as a dead letter before it is removed",
  (retention) => {
    const shop = new Shop({ ackWaitNanos: seconds(60) }, { retention, ...old });
    shop.order("tea");
    shop.order("salt");
    shop.order("rice");
    const [tea] = shop.fetch().slice(0, 2);
    shop.say(tea, "+ACK");
    shop.order("oats");
    shop.rig.time.advance(5100);
    shop.settle();
    shop.rig.time.advance(100);
    shop.settle();
    const expired = { "Nats-Dead-Letter-Reason": "expired", "Nats-Dead-Letter-Deliveries": "1" };
    expect(shop.stored("DEAD")).toMatchObject([
      { body: "salt", headers: expired },
      { body: "rice", headers: expired },
      { body: "oats", headers: { ...expired, "Nats-Dead-Letter-Deliveries": "0" } },
    ]);
    expect(shop.stored("ORDERS")).toEqual([]);
    expect(shop.fetch()).toEqual([]);
    expect(shop.status).toMatchObject({ ackPending: 0, pending: 0, deadLetters: null });
  },
);

test("a per-message TTL creates a dead letter, and other messages expire on time while it waits", async () => {
  const shop = new Shop({ filterSubject: "orders.new" }, { allowMessageTtl: true });
  shop.rig.remove("DEAD");
  shop.settle();
  shop.order("tea", [["Nats-TTL", "2s"]]);
  const headers = headerBlock([["Nats-TTL", "3s"]]);
  shop.rig.client().publish("orders.other", "salt", { headers });
  shop.settle();
  shop.rig.time.advance(2500);
  shop.settle();
  expect(shop.stored("ORDERS")).toHaveLength(2);
  shop.rig.time.advance(1000);
  shop.settle();
  expect(shop.stored("ORDERS")).toMatchObject([{ body: "tea" }]);
  await shop.rig.restart();
  shop.settle();
  expect(shop.stored("ORDERS")).toMatchObject([{ body: "tea" }]);
  shop.openLetters();
  shop.rig.time.advance(10_000);
  shop.settle();
  expect(shop.stored("DEAD")).toMatchObject([
    {
      body: "tea",
      headers: { "Nats-Dead-Letter-Reason": "expired", "Nats-Dead-Letter-TTL": "2s" },
    },
  ]);
  expect(shop.stored("ORDERS")).toEqual([]);
});

test("the dead letter reason is recomputed after a restart", async () => {
  const shop = new Shop({ ackWaitNanos: seconds(60) }, old);
  shop.rig.remove("DEAD");
  shop.settle();
  shop.order("tea");
  shop.order("salt");
  const [tea] = shop.fetch();
  shop.say(tea, "+TERM");
  await shop.rig.restart();
  shop.openLetters();
  shop.rig.time.advance(2000);
  shop.settle();
  expect(shop.stored("DEAD")).toMatchObject([
    { body: "tea", headers: { "Nats-Dead-Letter-Reason": "terminated" } },
  ]);
  shop.rig.remove("DEAD");
  shop.rig.time.advance(4000);
  shop.settle();
  await shop.rig.restart();
  shop.openLetters();
  shop.rig.time.advance(10_000);
  shop.settle();
  expect(shop.stored("DEAD")).toMatchObject([
    { body: "salt", headers: { "Nats-Dead-Letter-Reason": "expired" } },
  ]);
});

test("each consumer stores its own dead letter for an expired message", () => {
  const shop = new Shop({}, { retention: "interest", ...old });
  const other = { durable: "D", name: "D", metadata };
  expect(shop.rig.addConsumer("ORDERS", other).failure).toBeNull();
  shop.order("tea");
  shop.rig.time.advance(5100);
  shop.settle();
  shop.rig.time.advance(3000);
  shop.settle();
  expect(shop.stored("DEAD")).toMatchObject([
    { headers: { "Nats-Dead-Letter-Consumer": "C" } },
    { headers: { "Nats-Dead-Letter-Consumer": "D" } },
  ]);
  expect(shop.stored("ORDERS")).toEqual([]);
});

test("dead letters beyond the in-flight limit are stored one after another", () => {
  const shop = new Shop({}, { ...old });
  for (let at = 0; at < 1100; at++) {
    shop.rig.client().publish("orders.new", `order ${at}`);
  }
  shop.settle();
  shop.rig.time.advance(5100);
  for (let tenths = 0; tenths < 50; tenths++) {
    shop.rig.time.advance(100);
    shop.settle();
  }
  expect(shop.stored("ORDERS")).toEqual([]);
  expect(shop.stored("DEAD").map(({ body }) => body)).toEqual(
    Array.from({ length: 1100 }, (_, at) => `order ${at}`),
  );
});

describe("dead letter loops", () => {
  const rounds = (shop: Shop): readonly unknown[] =>
    shop
      .stored("DEAD")
      .map(({ headers }) => (headers as Record<string, string>)["Nats-Dead-Letter-Round"]);
  const told = (shop: Shop): number =>
    shop.rig.log.lines.filter((line) => line.includes("dead letter loop detected")).length;
  const republish = { src: "dead.>", dest: "orders.again.>", headersOnly: false };
  const once = ["1", "2", "3", "4", "5", "6", "7", "8"];

  test("through republishing end after a few rounds, and the message is kept", () => {
    const shop = new Shop({ maxDeliver: 1 }, {}, { republish });
    shop.order("tea");
    for (let round = 0; round < 12; round++) {
      shop.fetch();
      shop.wait();
    }
    expect(rounds(shop)).toEqual(once);
    expect(shop.stored("ORDERS")).toMatchObject([{ body: "tea" }]);
    expect(shop.status).toMatchObject({ ackPending: 0, deadLetters: null });
    expect(told(shop)).toBe(1);
  });

  test("through a consumer of the dead letters also end", () => {
    const shop = new Shop({ maxDeliver: 1 });
    const back = { "midge.dead_letter.subject": "orders.again" };
    const settings = { metadata: back, maxDeliver: 1, ackWaitNanos: seconds(1) };
    expect(shop.rig.addConsumer("DEAD", settings).failure).toBeNull();
    shop.order("tea");
    for (let round = 0; round < 12; round++) {
      shop.fetch();
      shop.wait();
      shop.fetch("DEAD");
      shop.wait();
    }
    expect(rounds(shop)).toEqual(["1", "3", "5", "7"]);
    expect(shop.stored("ORDERS")).toMatchObject([{ body: "tea" }]);
    expect(told(shop)).toBe(1);
  });

  test("through republishing and expiry also end, and the message is removed", () => {
    const shop = new Shop({}, old, { republish });
    shop.order("tea");
    for (let second = 0; second < 60; second++) {
      shop.rig.time.advance(1000);
      shop.settle();
    }
    expect(rounds(shop)).toEqual(once);
    expect(shop.stored("ORDERS")).toEqual([]);
    expect(told(shop)).toBe(1);
  });
});

describe("with ordering per key", () => {
  const ordered = { ...metadata, "midge.order.key": "subject" };
  const bodiesOf = (all: readonly { readonly body: string }[]): readonly string[] =>
    all.map(({ body }) => body);

  test("a key stays busy until its dead letter is stored", () => {
    const shop = new Shop({ metadata: ordered }, {}, { maxMessageSize: 1 });
    shop.order("tea");
    shop.order("salt");
    shop.say(shop.fetch()[0], "+TERM");
    expect(shop.fetch()).toEqual([]);
    const dead = shop.rig.stream("DEAD").access.config;
    shop.rig.stream("DEAD").stream?.update({ ...dead, maxMessageSize: -1 });
    shop.wait();
    expect([bodiesOf(shop.stored("DEAD")), bodiesOf(shop.fetch())]).toEqual([["tea"], ["salt"]]);
  });

  test("a blocked message gets its dead letter only when an operator terminates it", () => {
    const blocking = { ...ordered, "midge.order.on_failure": "block" };
    const shop = new Shop({ metadata: blocking, maxDeliver: 1 });
    shop.order("tea");
    shop.order("salt");
    shop.say(shop.fetch()[0], "-NAK");
    expect([shop.stored("DEAD"), shop.fetch()]).toEqual([[], []]);
    shop.say({ reply: "$JS.ACK.ORDERS.C.0.1.0.0.0" }, "+TERM");
    expect([bodiesOf(shop.stored("DEAD")), bodiesOf(shop.fetch())]).toEqual([["tea"], ["salt"]]);
  });

  test("blocked and backlogged messages get dead letters when they expire", () => {
    const blocking = { ...ordered, "midge.order.on_failure": "block" };
    const shop = new Shop({ metadata: blocking, maxDeliver: 1 }, old);
    shop.order("tea");
    shop.order("salt");
    shop.say(shop.fetch()[0], "-NAK");
    for (let second = 0; second < 6; second++) {
      shop.wait();
    }
    expect([bodiesOf(shop.stored("DEAD")), shop.stored("ORDERS")]).toEqual([["tea", "salt"], []]);
    shop.order("rice");
    expect(bodiesOf(shop.fetch())).toEqual(["rice"]);
  });
});
