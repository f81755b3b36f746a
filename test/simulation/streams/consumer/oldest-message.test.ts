// Tests the age of a consumer's oldest unfinished message, in consumer info and in the metrics.

import { describe, expect, test } from "bun:test";
import { MonitoredConsumers } from "../support/monitored-consumers.ts";

const metric = "midge_consumer_oldest_unfinished_seconds";
const hourNanos = 3600e9;
/** Consumer info has the age only if the consumer has a setting of Midge. */
const extended = { metadata: { "midge.retry.nak": "immediate" } };

interface Oldest {
  readonly stream_seq: number;
  readonly seconds: number;
}

async function oldestOf(world: MonitoredConsumers, name: string): Promise<Oldest | undefined> {
  const info = await world.request(0, `$JS.API.CONSUMER.INFO.T.${name}`);
  expect(info).toHaveProperty("config");
  return info["oldest_unfinished"] as Oldest | undefined;
}

/** Only the leader reports the metric. Simulated requests take a fraction of a second. */
async function expectOldest(
  world: MonitoredConsumers,
  sequence: number,
  minSeconds: number,
): Promise<void> {
  const oldest = await oldestOf(world, "c");
  expect(oldest?.stream_seq).toBe(sequence);
  const samples = await world.samples(metric, "c");
  expect(samples).toHaveLength(1);
  for (const seconds of [oldest?.seconds, ...samples]) {
    expect(seconds).toBeWithin(minSeconds, minSeconds + 10);
  }
}

describe.each([1, 3])("with %d replicas", (replicas) => {
  test("the age follows a matching message until it is acknowledged", async () => {
    const world = await MonitoredConsumers.with({}, replicas);
    await world.consumer("c", { ...extended, filter_subject: "t.a", ack_wait: hourNanos });
    for (const subject of ["t.other", "t.a", "t.other", "t.a", "t.a"]) {
      await world.publish(subject, 1);
      await world.run(20_000);
    }
    await expectOldest(world, 2, 80);
    await world.take("c", 2, (at) => at === 1);
    await expectOldest(world, 2, 80);
    if (replicas === 3) {
      await world.api("STREAM.LEADER.STEPDOWN.T");
      await world.run(3000);
      await expectOldest(world, 2, 83);
    }
    await world.api("STREAM.MSG.DELETE.T", { seq: 2 });
    await expectOldest(world, 5, 20);
    await world.take("c", 1);
    expect(await oldestOf(world, "c")).toBeUndefined();
    expect(await world.samples(metric, "c")).toEqual([0]);
  });
});

test("a message that was given up has no age, and one that waits for its key has", async () => {
  const world = await MonitoredConsumers.with({ retention: "workqueue" });
  const metadata = { "midge.order.key": "subject", "midge.order.on_failure": "block" };
  await world.consumer("c", { max_deliver: 1, ack_wait: 1e9, metadata });
  await world.publish("t.a", 2);
  await world.publish("t.b", 1);
  await world.take("c", 2, (at) => at === 1);
  await world.run(20_000);
  await expectOldest(world, 2, 20);
});

test("the API adds no field to an ordinary consumer, whose age is in the metrics", async () => {
  const world = await MonitoredConsumers.with({ retention: "workqueue" });
  await world.consumer("c", { filter_subject: "t.b" });
  await world.publish("t.a", 1);
  await world.publish("t.b", 1);
  await world.take("c", 1);
  // The wider filter makes the first job a passed one.
  await world.consumer("c", { filter_subject: "t.*", metadata: { "midge.allow_missed": "true" } });
  await world.run(20_000);
  for (const subject of ["INFO.T.c", "LIST.T"]) {
    const reply = JSON.stringify(await world.request(0, `$JS.API.CONSUMER.${subject}`));
    expect(reply).toContain('"num_pending":1');
    expect(reply).not.toMatch(/oldest_unfinished|passed_messages/);
  }
  expect((await world.samples(metric, "c"))[0]).toBeWithin(20, 30);
});

test("another filter replaces the message that was found", async () => {
  const world = await MonitoredConsumers.with({});
  await world.consumer("c", { ...extended, filter_subject: "t.b" });
  await world.publish("t.a", 2);
  await world.publish("t.b", 2);
  await expectOldest(world, 3, 0);
  await world.consumer("c", { ...extended, filter_subject: "t.a" });
  await expectOldest(world, 1, 0);
});

test("the reply to a reset has no age, and the next info has that of the new start", async () => {
  const world = await MonitoredConsumers.with({});
  await world.consumer("c", { ...extended, filter_subject: "t.a" });
  await world.publish("t.a", 3);
  await world.take("c", 3);
  const reply = await world.request(0, "$JS.API.CONSUMER.RESET.T.c", { seq: 2 });
  expect(reply).toMatchObject({ reset_seq: 2, num_pending: 2 });
  expect(reply).not.toHaveProperty("oldest_unfinished");
  await expectOldest(world, 2, 0);
});

test("a scrape loads uncached messages in the background, and only once", async () => {
  const world = await MonitoredConsumers.with({ subjects: ["t.>"] });
  const filters = ["t.>", "t.b.0", "t.*.1"];
  const client = world.client(0, "a");
  await world.run(20);
  const others = Array.from({ length: 500 }, () => "t.a.other");
  client.publishAll([...others, "t.b.0", ...others, "t.b.1", ...others], "x".repeat(1000));
  await world.run(2000);
  for (const [at, filter_subject] of filters.entries()) {
    const start = { deliver_policy: "by_start_sequence", opt_start_seq: 100 };
    await world.consumer(`c${at}`, { ...extended, filter_subject, ...start });
  }
  // A restart empties the store's own cache.
  await world.finish(world.at(0).stop());
  world.startMember(0);
  await world.run(5000);
  const cache = world.host(0).disk.dropPageCache(1000);
  expect(await world.samples(metric, "c0")).toEqual([]);
  for (let round = 0; round < 3; round++) {
    await world.run(15_000);
    await world.samples(metric, "c0");
  }
  const { loads } = cache;
  const oldest = await Array.fromAsync(filters.keys(), (at) => oldestOf(world, `c${at}`));
  expect(oldest.map((one) => one?.stream_seq)).toEqual([100, 501, 1002]);
  expect([loads > 0, cache.loads, cache.blockingReads]).toEqual([true, loads, 0]);
});
