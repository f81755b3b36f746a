// Tests `midge.retry.isolate` and `midge.retry.nak`, with pull and push workers, dead letters,
// order per key and fairness, also across restarts and changes of leader.

import { describe, expect, test } from "bun:test";
import { isStatus, type Received } from "../../host/simulated-client.ts";
import { bodiesOf, ConsumerStory } from "../support/consumer-story.ts";
import { MonitoredConsumers } from "../support/monitored-consumers.ts";

const second = 1e9;
const isolate = { "midge.retry.isolate": "true" };
const nakWaits = { "midge.retry.nak": "backoff" };
const deadLetters = { "midge.dead_letter.subject": "dead" };
const push = { deliver_subject: "work", deliver_group: "workers" };

const kinds = [
  ["a plain consumer", {}],
  ["order per key", { "midge.order.key": "subject" }],
  ["a fair consumer", { "midge.fair.key": "subject" }],
] as const;

/** The jobs are numbered from 0, and each has its own subject. */
async function queueOf(story: ConsumerStory, consumer: object, jobs: number): Promise<number> {
  await story.api(
    0,
    "STREAM.CREATE.DEAD",
    { name: "DEAD", subjects: ["dead"], num_replicas: story.replicas },
    "created",
  );
  const leader = await story.create(consumer, { retention: "workqueue" });
  for (let job = 0; job < jobs; job++) {
    await story.cluster.ask(
      leader,
      `s.${job}`,
      `${job}`,
      ({ body }) => body.includes("seq") || null,
    );
  }
  return leader;
}

async function messagesOf(story: ConsumerStory, at: number, stream: string): Promise<number> {
  return JSON.parse(await story.api(at, `STREAM.INFO.${stream}`, "", "state")).state.messages;
}

/** Returns the jobs that a new worker receives. */
async function receive(
  story: ConsumerStory,
  at: number,
  isPush: boolean,
): Promise<readonly Received[]> {
  if (!isPush) {
    return story.fetch(at, 20, 100);
  }
  const client = story.cluster.client(at);
  const received: Received[] = [];
  const subscription = client.subscribe("work workers", (message) => received.push(message));
  await story.cluster.pause(100);
  subscription[Symbol.dispose]();
  await story.cluster.pause(20);
  return received.filter((message) => !isStatus(message));
}

/**
 * Runs workers until the queue is empty. A worker crashes at job 3, and so drops the rest of its
 * batch. Returns the number of jobs that were finished.
 */
async function drain(
  story: ConsumerStory,
  leader: number,
  isPush: boolean,
  failsOverAt: readonly number[],
): Promise<number> {
  const finished = new Set<string>();
  let at = leader;
  for (let round = 0; round < 300 && (await messagesOf(story, at, "S")) > 0; round++) {
    const count = finished.size;
    for (const job of await receive(story, at, isPush)) {
      if (job.body === "3") {
        break;
      }
      finished.add(job.body);
      await story.acknowledge(at, job);
    }
    if (finished.size > count && failsOverAt.includes(finished.size)) {
      at = await story.failOver(at);
    }
  }
  expect(await messagesOf(story, at, "DEAD")).toBe(20 - finished.size);
  return finished.size;
}

test("without isolation, a job that crashes its worker uses up the attempts of its batch", () => {
  const story = new ConsumerStory(1);
  return story.cluster.play(async () => {
    const consumer = { ack_wait: second, max_deliver: 3, metadata: deadLetters };
    expect(await drain(story, await queueOf(story, consumer, 20), false, [])).toBe(3);
  });
});

describe.each([1, 3] as const)("with %d replicas", (replicas) => {
  describe.each(kinds)("and %s", (_, metadata) => {
    test.each([
      ["pull", {}],
      ["push", push],
    ])("only the job that crashes its %s worker becomes a dead letter", (_mode, mode) => {
      const story = new ConsumerStory(replicas);
      return story.cluster.play(async () => {
        const all = { ...metadata, ...isolate, ...deadLetters };
        const consumer = { ack_wait: second, max_deliver: 3, metadata: all, ...mode };
        const leader = await queueOf(story, consumer, 20);
        expect(await drain(story, leader, mode === push, [3, 8, 14])).toBe(19);
      });
    });

    test("a plain -NAK waits for the backoff, except after the last delivery", () => {
      const story = new ConsumerStory(replicas);
      return story.cluster.play(async () => {
        const backoff = [20 * second, 40 * second, 60 * second];
        const all = { ...metadata, ...nakWaits, ...deadLetters };
        let leader = await queueOf(story, { backoff, max_deliver: 4, metadata: all }, 1);
        let [job] = await story.fetch(leader);
        for (const [nak, waitMillis] of [
          ["-NAK", 20_000],
          ["-NAK", 40_000],
          ['-NAK {"delay":15000000000}', 15_000],
        ] as const) {
          await story.cluster.pause(5000);
          const almostDue = story.cluster.pause(waitMillis - 500);
          expect(await story.acknowledge(leader, job, nak)).toBe(true);
          leader = await story.failOver(leader);
          await almostDue;
          expect(await story.fetch(leader, 1, 300)).toEqual([]);
          [job] = await story.fetch(leader, 1, 1000);
          expect(job?.body).toBe("0");
        }
        await story.acknowledge(leader, job, "-NAK");
        await story.cluster.pause(500);
        expect(await messagesOf(story, leader, "DEAD")).toBe(1);
      });
    });
  });

  test("a new leader waits for the last attempt that is in flight", () => {
    const story = new ConsumerStory(replicas);
    return story.cluster.play(async () => {
      const consumer = { backoff: [second, 3600 * second], max_deliver: 2, metadata: isolate };
      let leader = await queueOf(story, consumer, 4);
      await story.fetch(leader, 4);
      await story.cluster.pause(2000);
      for (const expected of ["0", "1", "2"]) {
        const jobs = await story.fetch(leader, 4);
        expect(bodiesOf(jobs)).toEqual([expected]);
        await story.acknowledge(leader, jobs[0], "+WPI");
        leader = await story.failOver(leader);
        expect(await story.fetch(leader, 4)).toEqual([]);
        await story.acknowledge(leader, jobs[0]);
      }
    });
  });
});

test("a fair consumer with a flood still delivers its last attempts", () => {
  const story = new ConsumerStory(1);
  return story.cluster.play(async () => {
    const metadata = { ...isolate, "midge.fair.key": "subject" };
    await story.create({ ack_wait: second, max_deliver: 2, metadata });
    await story.publish(0, "a", "b", "c");
    await story.fetch(0, 3);
    await story.cluster.pause(2000);
    story.cluster.client(0).publishAll(
      Array.from({ length: 200 }, () => "s.flood"),
      "flood",
    );
    await story.cluster.pause(100);
    const batches: (readonly string[])[] = [];
    for (let round = 0; round < 8; round++) {
      const jobs = await story.fetch(0, 10);
      batches.push(bodiesOf(jobs));
      for (const job of jobs) {
        await story.acknowledge(0, job);
      }
    }
    expect(batches.filter((batch) => batch.some((body) => body !== "flood"))).toEqual([
      ["a"],
      ["b"],
      ["c"],
    ]);
  });
});

test.each([
  [{ "midge.retry.isolate": "yes" }, "explicit", 'must be "true" or "false"'],
  [{ "midge.retry.nak": "delay" }, "explicit", 'must be "backoff" or "immediate"'],
  [isolate, "all", "midge.retry.isolate requires ack policy explicit"],
  [nakWaits, "none", "midge.retry.nak requires ack policy explicit"],
])("%j with ack policy %s is rejected", (metadata, ack_policy, reason) => {
  const story = new ConsumerStory(1);
  return story.cluster.play(async () => {
    await story.create({});
    const request = { stream_name: "S", config: { ack_policy, metadata } };
    const reply = await story.api(0, "CONSUMER.CREATE.S.D", request, "type");
    expect(JSON.parse(reply).error.description).toContain(reason);
  });
});

test.each([1, 3])(
  "with %d replicas, the doctor and the log name a job that is too large",
  async (replicas) => {
    const world = await MonitoredConsumers.with({}, replicas);
    await world.consumer("c");
    await world.publish("t.a", 2);
    const client = world.client(0, "a");
    client.subscribe("in", () => undefined);
    await world.run(20);
    client.publish("$JS.API.CONSUMER.MSG.NEXT.T.c", '{"batch":5,"max_bytes":50}', "in");
    await world.run(6000);
    const problem = /cannot deliver sequence 1, .* 109 bytes, .* at most 50$/;
    expect(await world.problems("message_too_large")).toEqual([expect.stringMatching(problem)]);
    expect(world.warnings(problem)).toHaveLength(1);
    await world.take("c", 2);
    expect(await world.problems("message_too_large")).toEqual([]);
  },
);
