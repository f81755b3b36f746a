// Tests ordering per key on one consumer: which messages are delivered, what frees a key, and what
// the status reports.

import { describe, expect, test } from "bun:test";
import { utf8Text } from "../../../../../src/base/bytes.ts";
import { SequenceSet } from "../../../../../src/base/sequence-set.ts";
import { utf8Bytes } from "../../../../../src/base/text.ts";
import {
  consumerRecordJson,
  readConsumerRecord,
} from "../../../../../src/jetstream/backup/consumer-record.ts";
import type { ConsumerConfig } from "../../../../../src/jetstream/consumer/config/consumer-config.ts";
import { orderStatusMetadata } from "../../../../../src/jetstream/consumer/order/order-status.ts";
import {
  type ConsumerBackup,
  snapshotOfBackup,
} from "../../../../../src/jetstream/consumer/state/consumer-backup.ts";
import type { StreamConfig } from "../../../../../src/jetstream/stream/config/stream-config.ts";
import { keyOrderStatusOf } from "../../../../support/jetstream/order-status.ts";
import type { Headers, TogetherPublished } from "../../stream/stream-rig.ts";
import { ConsumerRig, type Inbox, type Received, seconds } from "../consumer-rig.ts";

const bySubject = { "midge.order.key": "subject" };
const blocking = { ...bySubject, "midge.order.on_failure": "block" };

/** A consumer with a pull request that never ends. */
class Workers {
  readonly rig: ConsumerRig;
  readonly inbox: Inbox;
  readonly #received: Map<number, Received> = new Map();

  constructor(config: Partial<ConsumerConfig> = {}, stream: Partial<StreamConfig> = {}) {
    this.rig = new ConsumerRig({ metadata: bySubject, ...config }, stream).start();
    this.inbox = this.rig.inbox("workers");
    this.pull();
  }

  pull(): void {
    this.rig.pull(this.inbox, { batch: 1_000_000 });
  }

  /** Publishes one message for each letter, on the subject "s.<letter>". */
  publish(letters: string, headers: Headers = {}): this {
    const messageOf = (letter: string): TogetherPublished => ({
      subject: `s.${letter}`,
      body: "",
      reply: "",
      headers,
    });
    this.rig.rig.askTogether([...letters].map(messageOf));
    return this;
  }

  /** Returns the sequences delivered since the last call. */
  take(): readonly number[] {
    this.rig.time.advance(1);
    return this.inbox.take().map((message) => {
      this.#received.set(message.stream, message);
      return message.stream;
    });
  }

  reply(sequence: number, body = "+ACK"): readonly number[] {
    this.rig.ack(this.#received.get(sequence), body);
    return this.take();
  }

  purge(filter: string): readonly number[] {
    this.rig.rig.stream.purge({ filter, sequence: 0, keep: 0 }, () => undefined);
    return this.take();
  }

  restore(state: ConsumerBackup): void {
    const { rig } = this;
    const order = { blocksOnFailure: false, store: rig.rig.store };
    rig.takeOver(snapshotOfBackup(state, rig.time.wallMillis(), order));
  }

  get status(): ReturnType<ConsumerRig["consumer"]["status"]> {
    return this.rig.consumer.status();
  }
}

describe("keys", () => {
  test("token keys ignore the other tokens, and a missing token counts as empty", () => {
    const workers = new Workers({ metadata: { "midge.order.key": "tokens:3,2" } });
    for (const subject of ["s.a.b.x", "s.a.b.y", "s.ab", "s.a", "s.a.c", "s.a", "s.b.a"]) {
      workers.rig.rig.ask(subject);
    }
    expect(workers.take()).toEqual([1, 3, 4, 5, 7]);
    expect(workers.status.keyOrder?.longestBlocked.map(({ key }) => key)).toEqual(["a.b", "a"]);
  });

  test("messages without the header share one key", () => {
    const workers = new Workers({ metadata: { "midge.order.key": "header:Id" } });
    workers.publish("a", { Id: "7" }).publish("b", { Other: "x", Id: "7" });
    workers.publish("c").publish("d", { Idle: "1", id: "8" }).publish("a", { Id: "8" });
    expect(workers.take()).toEqual([1, 3, 5]);
    expect([workers.reply(3), workers.reply(1)]).toEqual([[4], [2]]);
  });
});

describe("freeing a key", () => {
  test("an ack or a terminate frees it, and a nak, progress or an expired ack wait does not", () => {
    const workers = new Workers({ ackWaitNanos: seconds(1) }).publish("aaab");
    expect(workers.take()).toEqual([1, 4]);
    expect(workers.reply(4)).toEqual([]);
    expect(workers.reply(1, "-NAK")).toEqual([1]);
    expect(workers.reply(1, "+WPI")).toEqual([]);
    expect(workers.reply(1)).toEqual([2]);
    workers.rig.time.advance(1100);
    expect(workers.take()).toEqual([2]);
    expect(workers.reply(2, "+TERM")).toEqual([3]);
  });

  test("it stays busy until the acknowledgement is durable", () => {
    const workers = new Workers().publish("aa");
    workers.take();
    workers.rig.delaysWrites = true;
    expect(workers.reply(1)).toEqual([]);
    expect(workers.publish("b").take()).toEqual([3]);
    workers.rig.settle();
    expect(workers.take()).toEqual([2]);
  });

  test("it stays busy until the removal of its message is durable", () => {
    const workers = new Workers().publish("aa");
    const { rig } = workers.rig;
    workers.take();
    rig.delaysWrites = true;
    rig.stream.removeMessage(1, false, () => undefined);
    expect(workers.take()).toEqual([]);
    rig.release();
    expect(workers.take()).toEqual([2]);
  });

  test("a request that does not wait receives the message after the one just acknowledged", () => {
    const rig = new ConsumerRig({ metadata: bySubject }).start().store(2, "s.a");
    const inbox = rig.inbox("one");
    rig.pull(inbox, { batch: 5, no_wait: true });
    const [first, end] = inbox.take();
    expect([first?.stream, end?.status]).toEqual([1, "404 No Messages"]);
    rig.delaysWrites = true;
    rig.ack(first);
    rig.pull(inbox, { batch: 1, no_wait: true });
    rig.settle();
    expect(inbox.brief()).toEqual([2]);
  });

  test.each(["+ACK", "+TERM"])("%s and a request that does not wait may share a turn", (body) => {
    const rig = new ConsumerRig({ metadata: bySubject }).start().store(2, "s.a");
    const inbox = rig.inbox("one");
    rig.pull(inbox, { batch: 1 });
    rig.say(inbox.take()[0]?.reply ?? "", body);
    rig.pull(inbox, { batch: 1, no_wait: true });
    rig.time.advance(1);
    expect(inbox.brief()).toEqual([2]);
  });

  test("a request that does not wait ends if the change in its turn frees no key", () => {
    const rig = new ConsumerRig({ metadata: bySubject, maxDeliver: 1 }).start().store(3, "s.a");
    const inbox = rig.inbox("one");
    rig.pull(inbox, { batch: 2, expires: 1_000_000 });
    const [first] = inbox.take();
    rig.ack(first, "-NAK");
    rig.time.advance(10);
    inbox.take();
    rig.say(first?.reply ?? "", "+ACK");
    rig.pull(inbox, { batch: 1, no_wait: true });
    rig.time.advance(1);
    expect(inbox.take().map(({ status }) => status)).toEqual(["404 No Messages"]);
  });

  test("a message that runs out of deliveries frees it by default", () => {
    const workers = new Workers({ maxDeliver: 1 }).publish("aa");
    workers.take();
    expect(workers.reply(1, "-NAK")).toEqual([2]);
  });
});

describe("on_failure: block", () => {
  function blocked(): Workers {
    const config = { metadata: blocking, maxDeliver: 1, maxAckPending: 1 };
    const workers = new Workers(config).publish(`aab${"a".repeat(20)}`);
    expect(workers.take()).toEqual([1]);
    expect(workers.reply(1, "-NAK")).toEqual([3]);
    expect(workers.reply(3)).toEqual([]);
    workers.rig.crash();
    workers.pull();
    expect(workers.take()).toEqual([]);
    return workers;
  }

  test("the key stays blocked across a restart and is reported", () => {
    const { ackFloor, keyOrder } = blocked().status;
    expect(ackFloor.streamSequence).toBe(0);
    const ackSubject = "$JS.ACK.S.C.0.1.0.0.0";
    const key = { key: "s.a", sequence: 1, deliveries: 1, backlogged: 21, seconds: 0, ackSubject };
    expect(keyOrder).toEqual({
      keysInFlight: 0,
      backlogged: 21,
      blockedKeys: 1,
      limit: "",
      longestBlocked: [{ ...key, state: "blocked" }],
    });
    expect(keyOrder && keyOrderStatusOf(orderStatusMetadata(keyOrder))).toEqual(keyOrder);
  });

  test.each([
    ["-NAK", 1],
    ["+TERM", 2],
    ["+ACK", 2],
  ])(
    "an operator's %s continues with message %d, and a worker's late -NAK does not",
    (body, next) => {
      const workers = blocked();
      expect(workers.reply(1, "-NAK")).toEqual([]);
      workers.rig.say("$JS.ACK.S.C.0.1.0.0.0", body);
      expect(workers.take()).toEqual([next]);
      expect(workers.status.keyOrder?.blockedKeys).toBe(0);
    },
  );

  test("purging the subject or switching to continue frees the key", () => {
    const purged = blocked();
    purged.purge("s.a");
    expect(purged.publish("a").take()).toEqual([24]);
    const switched = blocked();
    switched.rig.update({ metadata: bySubject, maxDeliver: 1 });
    expect(switched.take()).toEqual([2]);
  });
});

describe("backlogged messages", () => {
  test("they count as pending, stop the ack floor and stay in a work queue", () => {
    const workers = new Workers({ maxAckPending: 2 }, { retention: "workqueue" }).publish("aaabc");
    expect(workers.take()).toEqual([1, 4]);
    expect(workers.reply(4)).toEqual([5]);
    workers.reply(5);
    workers.rig.rig.stream.reconcile();
    expect(workers.rig.rig.sequences).toEqual([1, 2, 3]);
    expect(workers.status).toMatchObject({ pending: 2, ackPending: 1, redelivered: 0 });
    expect(workers.reply(1)).toEqual([2]);
    expect(workers.status.ackFloor.streamSequence).toBe(1);
    workers.reply(2);
    workers.reply(3);
    expect(workers.status.ackFloor).toMatchObject({ streamSequence: 5, consumerSequence: 5 });
  });

  test("backlogs longer than a key's list are delivered in order, while a stuck key waits", () => {
    const workers = new Workers().publish("xaab".repeat(1200));
    const out = workers.take().filter((sequence) => sequence !== 1);
    expect(workers.status.keyOrder?.longestBlocked[0]).toMatchObject({ backlogged: 1199 });
    const done: number[] = [];
    for (let next = out.shift(); next !== undefined; next = out.shift()) {
      done.push(next);
      out.push(...workers.reply(next));
    }
    const isOfB = (sequence: number): boolean => sequence % 4 === 0;
    for (const ofKey of [done.filter(isOfB), done.filter((one) => !isOfB(one))]) {
      expect(ofKey).toEqual(ofKey.toSorted((one, other) => one - other));
    }
    expect([new Set(done).size, workers.status.pending]).toEqual([3600, 1199]);
  }, 60_000);

  test("a burst on one subject is passed over, and delivered in order after a restart", () => {
    const rig = new ConsumerRig({ metadata: bySubject });
    const burst = Array.from({ length: 1500 }, () => ({ subject: "s.a", body: "", reply: "" }));
    rig.rig.askTogether([...burst, { subject: "s.b", body: "", reply: "" }]);
    const inbox = rig.start().inbox("one");
    rig.pull(inbox, { batch: 2 });
    rig.time.advance(1);
    const [first, second] = inbox.take();
    expect([first?.stream, second?.stream, second?.pending]).toEqual([1, 1501, 1499]);
    rig.crash();
    rig.pull(inbox, { batch: 2 });
    rig.ack(first);
    rig.time.advance(1);
    expect([inbox.brief(), rig.consumer.status().pending]).toEqual([[2], 1498]);
  });

  test("at 16 MiB the consumer reads no further and reports that, until messages leave", () => {
    const workers = new Workers().publish("a");
    const { stream, store } = workers.rig.rig;
    // Each span of 65,536 sequences with a backlogged message takes over 100 bytes.
    const spans = Math.ceil((16 * 1024 * 1024) / 100);
    for (let span = 1; span <= spans; span++) {
      stream.skipTo(span * 65_536);
      workers.publish("a");
    }
    workers.rig.time.advance(100);
    expect(workers.take()).toEqual([1]);
    const last = store.state.lastSequence + 4098;
    expect(workers.publish(`${"a".repeat(4097)}b`).take()).toEqual([]);
    expect(workers.status.keyOrder?.limit).toContain("held-back messages takes 16777216 bytes");
    expect(workers.status.pending).toBe(spans + 4098);
    expect(workers.reply(1)).toEqual([65_536]);

    const kept = (spans - 64) * 65_536;
    stream.purge({ filter: "", sequence: kept, keep: 0 }, () => undefined);
    workers.rig.time.advance(100);
    expect(workers.take().toSorted((one, other) => one - other)).toEqual([kept, last]);
    expect(workers.status.keyOrder?.limit).toBe("");
  });

  test("a narrower filter drops them", () => {
    const workers = new Workers().publish("aabb");
    workers.take();
    workers.rig.update({ metadata: bySubject, filterSubject: "s.b" });
    expect([workers.reply(1), workers.status.pending, workers.reply(3)]).toEqual([[], 1, [4]]);
  });

  test("a reset starts every key again", () => {
    const workers = new Workers().publish("aab");
    workers.take();
    workers.reply(1);
    workers.rig.consumer.reset(1n, () => undefined);
    expect(workers.take()).toEqual([1, 3]);
  });

  test.each([
    ["this server", (text: string): string => text],
    ["nats-server", (text: string): string => text.replaceAll("midge_", "unknown_")],
  ])("a backup is restored in order, in the form that %s reads", (_, asRead) => {
    const workers = new Workers().publish("aaab");
    const { rig } = workers;
    workers.take();
    const { config } = rig.consumer;
    const text = utf8Text(consumerRecordJson({ config, state: rig.consumer.backup(4) }));
    const { state } = readConsumerRecord("C", utf8Bytes(asRead(text)));
    workers.restore(state);
    workers.pull();
    expect(workers.take()).toEqual([]);
    expect(workers.status).toMatchObject({ pending: 2, ackPending: 2 });
    expect([workers.reply(1), workers.reply(2)]).toEqual([[2], [3]]);
  });

  test("a backup of a long backlog stays small, and restarts nats-server at the ack floor", () => {
    const { consumer } = new Workers().rig;
    const backlogged = new SequenceSet();
    backlogged.addRange(6, 1_000_000);
    const position = { deliveredStream: 1_000_001, floorStream: 4 };
    const state = { ...consumer.backup(0), ...position, backlogged };
    const bytes = consumerRecordJson({ config: consumer.config, state });
    expect(bytes.length).toBeLessThan(2000);
    expect(JSON.parse(utf8Text(bytes)).state.delivered.stream_seq).toBe(4);
    const read = readConsumerRecord("C", bytes).state;
    expect([read.deliveredStream, read.backlogged?.size]).toEqual([1_000_001, 999_995]);
    const damaged = utf8Text(bytes).replace('"midge_held_back":"', '"midge_held_back":"!');
    expect(() => readConsumerRecord("C", utf8Bytes(damaged))).toThrow("invalid held-back");
  });

  test("a restore keeps only the backlogged messages that the stream has, however many are listed", () => {
    const workers = new Workers().publish("aa");
    const last = 2 ** 50;
    workers.rig.rig.stream.skipTo(last);
    workers.publish("a").take();
    const backlogged = new SequenceSet();
    backlogged.addRange(2, last);
    workers.restore({ ...workers.rig.consumer.backup(last), deliveredStream: last, backlogged });
    workers.pull();
    expect(workers.status.keyOrder?.backlogged).toBe(2);
    expect([workers.reply(1), workers.reply(2)]).toEqual([[2], [last]]);
  });

  test("a backup with more backlogged ranges than a consumer can have is rejected", () => {
    const { consumer } = new Workers().rig;
    const record = JSON.parse(
      utf8Text(consumerRecordJson({ config: consumer.config, state: consumer.backup(0) })),
    );
    const runs = Float64Array.from(
      { length: 1 + 2 * 400_000 },
      (_, at) => ((at + 1) >> 1) * 2 ** 17,
    );
    const backlogged = new Uint8Array(runs.buffer).toBase64();
    const text = JSON.stringify({
      ...record,
      midge_state: record.state,
      midge_held_back: backlogged,
    });
    expect(() => readConsumerRecord("C", utf8Bytes(text))).toThrow("invalid held-back");
  });

  test("a read error after a restart delays delivery without breaking the order", () => {
    const workers = new Workers().publish("aab");
    const { rig } = workers;
    workers.take();
    rig.rig.store.isUnreadable = true;
    rig.crash();
    workers.pull();
    expect(workers.reply(1)).toEqual([]);
    rig.rig.store.isUnreadable = false;
    rig.time.advance(1000);
    expect(workers.publish("b").take()).toEqual([2]);
  });
});

test("a push queue group receives one message per key", () => {
  const config = { metadata: bySubject, deliverSubject: "push", deliverGroup: "q" };
  const rig = new ConsumerRig(config).start();
  const members = [rig.inbox("push"), rig.inbox("push")];
  for (const member of members) {
    member.close();
    member.open("q");
  }
  rig.time.advance(100);
  rig.store(2, "s.a").store(1, "s.b");
  const take = (): readonly Received[] =>
    members.flatMap((one) => one.take()).sort((one, other) => one.stream - other.stream);
  const received = take();
  expect(received.map(({ stream, pending }) => [stream, pending])).toEqual([
    [1, 0],
    [3, 1],
  ]);
  rig.ack(received[0]);
  expect(take().map(({ stream }) => stream)).toEqual([2]);
});
