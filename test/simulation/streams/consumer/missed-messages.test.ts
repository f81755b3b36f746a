// Tests how missed messages reach an operator: the metric, the two checks and the log.

import { expect, test } from "bun:test";
import { atOnce } from "../../../../src/base/gradual.ts";
import { TierWorld } from "../../tier/tier-world.ts";
import { MonitoredConsumers } from "../support/monitored-consumers.ts";

const minuteMillis = 60_000;
const secondNanos = 1e9;

test("only the leader's metric counts, and a new leader does not count the same messages", async () => {
  const world = await MonitoredConsumers.with({ max_msgs: 10 }, 3);
  await world.consumer("c");
  await world.publish("t.a", 40);
  expect(await world.missed("c")).toEqual([0, 0, 30]);
  expect(await world.problems("consumer_missed")).toHaveLength(1);
  await world.api("STREAM.LEADER.STEPDOWN.T");
  await world.run(3000);
  await world.publish("t.a", 4);
  expect(await world.missed("c")).toEqual([0, 0, 4]);
});

test("a deletion that is in flight together with evictions is not counted", async () => {
  const world = await MonitoredConsumers.with({ max_msgs: 10 }, 3);
  await world.consumer("c");
  await world.publish("t.a", 10);
  const leader = world.servers.find(
    (at) => world.at(at).jetStream.engine?.account("A")?.stream("T")?.consumer("c")?.limitUse,
  );
  const client = world.client(leader ?? -1, "a");
  await world.run(20);
  world.delay(3, 50);
  client.publish("$JS.API.STREAM.MSG.DELETE.T", '{"seq":3,"no_erase":true}', "in");
  await world.run(10);
  client.publishAll(new Array<string>(6).fill("t.a"), "x");
  await world.run(1000);
  world.delay(3, 0);
  expect(await world.missed("c")).toEqual([0, 0, 5]);
});

test("the check gives the number, the limit and the remedies for an hour", async () => {
  const world = await MonitoredConsumers.with({ max_msgs: 12, max_bytes: 1000 });
  await world.consumer("c");
  await world.publish("t.a", 40);
  const advice = await world.adviceFor(
    0,
    /^consumer_missed consumer 'A > T > c': missed 30 messages in the last hour: the stream's max_bytes removed/,
  );
  expect(advice).toMatch(/add workers, raise max_bytes, or set discard: new.*midge.allow_missed/);
  await world.run(30 * minuteMillis);
  await world.publish("t.a", 2);
  await world.run(29 * minuteMillis);
  await world.adviceFor(0, /missed 32 messages/);
  await world.run(2 * minuteMillis);
  await world.adviceFor(0, /missed 2 messages/);
  await world.run(30 * minuteMillis);
  expect(await world.problems("consumer_missed")).toEqual([]);
  expect(await world.missed("c")).toEqual([32]);
});

test("the log warns once an hour", async () => {
  const world = await MonitoredConsumers.with({ max_msgs: 10 });
  await world.consumer("c");
  await world.publish("t.a", 15);
  await world.run(1000);
  expect(world.warnings(/missed/)).toEqual([
    expect.stringMatching(/'A > T > c' missed 5 .*max_msgs/),
  ]);
  for (let minutes = 0; minutes < 56; minutes += 4) {
    await world.publish("t.a", 1);
    await world.run(4 * minuteMillis);
  }
  expect(world.warnings(/missed/)).toHaveLength(1);
  await world.run(5 * minuteMillis);
  await world.publish("t.a", 1);
  await world.run(5 * minuteMillis);
  expect(world.warnings(/missed/)).toHaveLength(2);
});

test("an ephemeral consumer and one that allows it are counted, but not warned about", async () => {
  const world = await MonitoredConsumers.with({ max_msgs: 10 });
  await world.consumer("watch", { durable_name: "", inactive_threshold: 600 * secondNanos });
  await world.consumer("sample", { metadata: { "midge.allow_missed": "true" } });
  await world.publish("t.a", 15);
  await world.run(2000);
  expect([await world.missed("watch"), await world.missed("sample")]).toEqual([[5], [5]]);
  expect([await world.checks(0), world.warnings(/missed/)]).toEqual([[], []]);
  await world.consumer("sample");
  expect(await world.checks(0)).toEqual(["consumer_missed", "consumer_near_limit"]);
});

test.each([
  ["a delete marker replaces them", { subject_delete_marker_ttl: 600 * secondNanos }, {}],
  ["they get dead letters", {}, { metadata: { "midge.dead_letter.subject": "dead" } }],
])("expired messages count once if %s", async (_, stream, consumer) => {
  const world = await MonitoredConsumers.with({ max_age: 5 * secondNanos, ...stream });
  await world.api("STREAM.CREATE.DEAD", { name: "DEAD", subjects: ["dead"] });
  await world.consumer("c", consumer);
  await world.publish("t.a", 5);
  await world.publish("t.b", 1);
  await world.take("c", 3, (at) => at === 0);
  await world.run(7000);
  expect(await world.missed("c")).toEqual([5]);
});

test.each([
  ["max_msgs", 100],
  ["max_bytes", 10_000],
])("the early warning begins at 80 percent of %s", async (limit, max) => {
  const world = await MonitoredConsumers.with({ [limit]: max });
  await world.consumer("c");
  await world.publish("t.a", 79);
  expect(await world.checks(0)).toEqual([]);
  await world.publish("t.a", 1);
  expect(await world.problems("consumer_near_limit")).toEqual([
    expect.stringMatching(new RegExp(`^c: .*sequence 1\\).* 80% of the stream's ${limit}$`)),
  ]);
  await world.take("c", 1);
  expect(await world.checks(0)).toEqual([]);
});

test("a stream that rejects publishes when it is full gives no early warning", async () => {
  const world = await MonitoredConsumers.with({ max_msgs: 100, discard: "new" });
  await world.consumer("c");
  await world.publish("t.a", 85);
  expect(await world.checks(0)).toEqual([]);
});

test("the early warning follows the oldest unfinished message that matches the filter", async () => {
  const world = await MonitoredConsumers.with({ max_age: 100 * secondNanos, allow_msg_ttl: true });
  const waits = { ack_wait: 600 * secondNanos };
  await world.consumer("undelivered", { filter_subject: "t.old" });
  await world.consumer("unacknowledged", { filter_subject: "t.old", ...waits });
  await world.consumer("finished", { filter_subject: "t.old" });
  await world.consumer("young", { filter_subject: "t.new" });
  await world.consumer("kept", { filter_subject: "t.kept" });
  await world.consumer("idle", { filter_subject: "t.none" });
  await world.publish("t.kept", 1, "Nats-TTL: never\r\n");
  await world.publish("t.other", 20_000);
  await world.publish("t.old", 3);
  await world.take("unacknowledged", 3, (at) => at !== 1);
  await world.take("finished", 3);
  await world.run(73_000);
  await world.publish("t.new", 1);
  expect(await world.checks(0)).toEqual([]);
  await world.run(5000);
  expect(await world.problems("consumer_near_limit")).toEqual([
    expect.stringMatching(/^undelivered: .*sequence 20002\) has used 8\d% of the stream's max_age/),
    expect.stringMatching(/^unacknowledged: .*sequence 20003\)/),
  ]);
});

test("other subjects push a filtered consumer's message towards the limit", async () => {
  const world = await MonitoredConsumers.with({ max_msgs: 100 });
  await world.consumer("early", { filter_subject: "t.early" });
  await world.consumer("late", { filter_subject: "t.late" });
  await world.publish("t.early", 1);
  await world.publish("t.other", 90);
  await world.publish("t.late", 1);
  expect(await world.problems("consumer_near_limit")).toEqual([
    expect.stringMatching(/^early: .* 92% /),
  ]);
});

test("long searches for many absent readers are spread over several diagnoses", async () => {
  const world = await MonitoredConsumers.with({
    subjects: ["t.>"],
    max_msgs: 100_000,
    storage: "memory",
  });
  const readers = Array.from({ length: 20 }, (_, at) => `r${at}`);
  for (const name of readers) {
    await world.consumer(name, { filter_subject: `t.*.${name}` });
  }
  const client = world.client(0, "a");
  await world.run(20);
  const others = (count: number) => Array.from({ length: count }, (_, at) => `t.${at}.other`);
  const own = readers.flatMap((name) => [`t.a.${name}`, `t.b.${name}`]);
  client.publishAll([...others(19_000), ...own, ...others(80_900)], "x");
  await world.run(2000);
  const counts: number[] = [];
  for (let round = 0; round < 4; round++) {
    counts.push((await world.problems("consumer_near_limit")).length);
    await world.run(11_000);
  }
  expect(counts[0]).toBeLessThan(readers.length);
  expect(counts.at(-1)).toBe(readers.length);
}, 60_000);

test("the warning and the count for a tiered stream need no download", () => {
  const world = TierWorld.of(1);
  const { cluster } = world;
  return cluster.play(async () => {
    await world.create({ max_age: 100 * secondNanos });
    const config = { durable_name: "c", ack_policy: "explicit", filter_subject: "s.0" };
    await world.api("CONSUMER.CREATE.S.c", { stream_name: "S", config });
    await world.publish(600);
    await cluster.pause(5000);
    await world.publish(300);
    await world.untilRemote(1);
    await cluster.pause(80_000);
    const { downloads } = world;
    const consumer = cluster.server(0)?.jetStream.engine?.account("$G")?.stream("S")?.consumer("c");
    const measuring = consumer?.limitUse?.(0.8);
    expect(measuring && atOnce(measuring)).toMatchObject({ limit: "max_age", sequence: 3 });
    await world.until("the first have expired", () => (consumer?.missed?.total ?? 0) >= 200);
    expect(consumer?.missed?.total).toBe(200);
    await cluster.pause(10_000);
    expect([consumer?.missed?.total, world.downloads]).toEqual([300, downloads]);
  });
});
