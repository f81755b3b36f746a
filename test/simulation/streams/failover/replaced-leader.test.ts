// Tests that a stream leader which does not know yet that it was replaced neither delivers nor
// confirms anything.

import { expect, test } from "bun:test";
import { isStatus, type Received } from "../../host/simulated-client.ts";
import { bodiesOf, ConsumerStory, orderedByKey } from "../support/consumer-story.ts";

const second = 1e9;
const bodies = ["0", "1", "2"];
const consumers = [
  ["an ordinary", {}],
  ["an ordered", orderedByKey],
] as const;

/**
 * Lets a worker process `count` messages at the server that replaces `old`, and returns that
 * server.
 */
async function workElsewhere(story: ConsumerStory, old: number, count: number): Promise<number> {
  const at = await story.leader((old + 1) % 3, old);
  for (let done = 0; done < count; done++) {
    const [message] = await story.fetch(at, 1, 1900);
    expect(await story.acknowledge(at, message)).toBe(true);
  }
  return at;
}

function statusesOf(received: readonly Received[]): readonly string[] {
  return received.filter(isStatus).map(({ headers }) => headers.slice(9, headers.indexOf("\r")));
}

function play(steps: (story: ConsumerStory) => Promise<void>): Promise<void> {
  const story = new ConsumerStory(3);
  story.cluster.limitSyncs(2);
  return story.cluster.play(() => steps(story));
}

test.each(consumers)("%s consumer serves no pull after its peers saw a reset", (_, config) =>
  play(async (story) => {
    const { cluster } = story;
    const old = await story.create(config);
    await story.publish(old, ...bodies);
    const began = cluster.simulation.time.monotonicMillis();
    cluster.cutOffUnaware(old);
    await workElsewhere(story, old, 3);
    expect(cluster.simulation.time.monotonicMillis() - began).toBeLessThan(400);
    const received = story.inbox(old, "late");
    story.pull(old, "late", { batch: 3, expires: 2 * second });
    await story.until(() => received.length > 0);
    await cluster.pause(100);
    expect(bodiesOf(received)).toEqual([]);
    expect(statusesOf(received)).toEqual(["408 Request Timeout"]);
  }),
);

test.each(consumers)("%s push consumer redelivers nothing from the old leader", (_, config) =>
  play(async (story) => {
    const { cluster } = story;
    const old = await story.create({ ...config, deliver_subject: "out", ack_wait: second / 2 });
    const received = story.inbox(old, "out");
    await story.publish(old, "0");
    await cluster.pause(50);
    cluster.cutOffUnaware(old);
    const at = await story.leader((old + 1) % 3, old);
    expect(await story.acknowledge(at, received[0])).toBe(true);
    await cluster.pause(3000);
    expect(bodiesOf(received)).toEqual(["0"]);
  }),
);

test.each([
  ["an ordinary", "running", {}],
  ["an ordered", "running", orderedByKey],
  ["an ordered", "stopped", orderedByKey],
] as const)("%s consumer serves no pull after a freeze with the clock %s", (_, clock, config) =>
  play(async (story) => {
    const { cluster } = story;
    const old = await story.create(config);
    const received = story.inbox(old, "late");
    await story.publish(old, ...bodies);
    cluster.machine(old).freeze(clock);
    // Heartbeats wait in the old leader's sockets, but nothing about the election does.
    await cluster.pause(500);
    cluster.cutOff(old);
    await workElsewhere(story, old, 3);
    cluster.machine(old).thaw();
    await cluster.pause(5);
    story.pull(old, "late", { batch: 3 });
    await cluster.pause(3000);
    expect(bodiesOf(received)).toEqual([]);
  }),
);

test.each([1, 5, 9, 13])(
  "a key does not go back if the leader freezes %d ms after a pull",
  (millis) =>
    play(async (story) => {
      const { cluster } = story;
      const old = await story.create({ ...orderedByKey, ack_wait: second });
      const received = story.inbox(old, "late");
      await story.publish(old, ...bodies);
      cluster.delayAll(4);
      story.pull(old, "late", { batch: 1 });
      await cluster.pause(millis);
      cluster.machine(old).freeze();
      // The followers' responses wait in the old leader's sockets, and nothing follows them.
      await cluster.pause(50);
      cluster.cutOff(old);
      await workElsewhere(story, old, 3);
      const before = bodiesOf(received);
      cluster.machine(old).thaw();
      await cluster.pause(3000);
      expect(bodiesOf(received)).toEqual(before);
    }),
);

test("an acknowledgement that changes nothing is confirmed only by the current leader", () =>
  play(async (story) => {
    const { cluster } = story;
    const old = await story.create({});
    await story.publish(old, "0");
    const [message] = await story.fetch(old);
    expect(await story.acknowledge(old, message)).toBe(true);
    await cluster.pause(500);
    expect(await story.acknowledge(old, message)).toBe(true);
    cluster.cutOffUnaware(old);
    const at = await story.leader((old + 1) % 3, old);
    await story.api(at, "CONSUMER.RESET.S.C", { seq: 1 }, "reset_seq");
    const [again] = await story.fetch(at);
    expect(again?.body).toBe("0");
    expect(await story.acknowledge(old, again)).toBe(false);
  }));

test("the old leader sends no max_deliver advisory for an acknowledged message", () =>
  play(async (story) => {
    const { cluster } = story;
    const old = await story.create({ max_deliver: 1, ack_wait: 0.6 * second });
    const advisories = story.inbox(old, "$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.>");
    await story.publish(old, "0");
    const [message] = await story.fetch(old);
    await cluster.pause(20);
    cluster.cutOffUnaware(old);
    const at = await story.leader((old + 1) % 3, old);
    expect(await story.acknowledge(at, message)).toBe(true);
    await cluster.pause(3000);
    expect(advisories).toEqual([]);
  }));

test("the old leader sends no dead letter for a message that was processed elsewhere", () =>
  play(async (story) => {
    const { cluster } = story;
    await story.api(0, "STREAM.CREATE.DEAD", { name: "DEAD", subjects: ["dead"] }, "created");
    const metadata = { "midge.dead_letter.subject": "dead" };
    const old = await story.create({ metadata }, { max_age: 0.6 * second });
    const letters = story.inbox(old, "dead");
    await story.publish(old, "terminated");
    await story.acknowledge(old, (await story.fetch(old))[0], "+TERM");
    await cluster.pause(1000);
    await story.publish(old, "processed");
    cluster.cutOffUnaware(old);
    await workElsewhere(story, old, 1);
    await cluster.pause(3000);
    expect(bodiesOf(letters)).toEqual(["terminated"]);
  }));

test("a busy leader delivers without waiting for its followers", () =>
  play(async (story) => {
    const { cluster } = story;
    const { time } = cluster.simulation;
    const at = await story.create({});
    cluster.delayAll(5);
    await story.publish(at, ...bodies);
    for (const body of bodies) {
      const began = time.monotonicMillis();
      const [message] = await story.fetch(at);
      expect([message?.body, time.monotonicMillis() - began < 5]).toEqual([body, true]);
      await story.acknowledge(at, message);
    }
  }));

test.each([30, 200])(
  "with %d ms between servers, messages and statuses keep their order",
  (delay) =>
    play(async (story) => {
      const { cluster } = story;
      const at = await story.create({});
      const large = Array.from({ length: 5 }, (_, index) => `${index}`.repeat(600_000));
      await story.publish(at, ...large);
      cluster.delayAll(delay);
      await cluster.pause(100);
      const received = story.inbox(at, "in");
      story.pull(at, "gone", { batch: 1 });
      story.pull(at, "in", { batch: 9, no_wait: true });
      await story.until(() => received.some(isStatus));
      expect(received.map(({ body }) => large.indexOf(body))).toEqual([0, 1, 2, 3, 4, -1]);
      expect(received[4]?.reply).toStartWith("$JS.ACK.S.C.1.5.5.");
    }),
);

test.each([0, 3, 6, 9])(
  "a message that is pulled %d ms into a leadership transfer does not wait for its ack wait",
  (millis) =>
    play(async (story) => {
      const { cluster } = story;
      const old = await story.create(orderedByKey);
      const received = story.inbox(old, "in");
      await story.publish(old, "0");
      cluster.delayAll(3);
      cluster.client(old).publish("$JS.API.STREAM.LEADER.STEPDOWN.S", "", "ignored");
      await cluster.pause(millis);
      story.pull(old, "in", { batch: 1, expires: second / 10 });
      const at = await story.leader(old, old);
      const later = await story.fetch(at);
      expect(bodiesOf([...received, ...later])).toEqual(["0"]);
    }),
);
