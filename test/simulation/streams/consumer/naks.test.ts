// Tests the -NAK of a last delivery, with an extreme delay, and of a job that was pending while an
// earlier one was retried, also across restarts and changes of leader.

import { describe, expect, test } from "bun:test";
import { bodiesOf, ConsumerStory, orderedByKey } from "../support/consumer-story.ts";

const hourNanos = 3600e9;
const delayedNak = `-NAK {"delay":${hourNanos}}`;
const deadLetters = { "midge.dead_letter.subject": "dead" };

describe.each([1, 3] as const)("with %d replicas", (replicas) => {
  test("ack policy all redelivers a job that is NAKed after the retry of an earlier one", () => {
    const story = new ConsumerStory(replicas);
    return story.cluster.play(async () => {
      let leader = await story.create({ ack_policy: "all", ack_wait: hourNanos });
      for (let round = 0; round < 3; round++) {
        await story.publish(leader, "one", "two");
        const [one, two] = await story.fetch(leader, 2);
        await story.acknowledge(leader, one, "-NAK");
        expect(await story.acknowledge(leader, (await story.fetch(leader))[0])).toBe(true);
        leader = await story.failOver(leader);
        const info = JSON.parse(await story.api(leader, "CONSUMER.INFO.S.C", "", "ack_floor"));
        expect(info.ack_floor.consumer_seq).toBe(round * 4 + 1);
        expect(await story.acknowledge(leader, two, "-NAK")).toBe(true);
        const again = await story.fetch(leader);
        expect(bodiesOf(again)).toEqual(["two"]);
        expect(await story.acknowledge(leader, again[0])).toBe(true);
      }
    });
  });

  test.each([
    ["max_ack_pending", { max_ack_pending: 1, metadata: deadLetters }],
    ["backoff", { max_ack_pending: 1, backoff: [hourNanos], metadata: deadLetters }],
    ["its key", { metadata: { ...orderedByKey.metadata, ...deadLetters } }],
  ])("a delayed -NAK of the last delivery does not hold the next job through %s", (_, settings) => {
    const story = new ConsumerStory(replicas);
    return story.cluster.play(async () => {
      const consumer = { max_deliver: 2, ack_wait: hourNanos, ...settings };
      const dead = { name: "DEAD", subjects: ["dead"], num_replicas: replicas };
      await story.api(0, "STREAM.CREATE.DEAD", dead, "created");
      let leader = await story.create(consumer, { retention: "workqueue" });
      for (let round = 0; round < 3; round++) {
        await story.publish(leader, "bad", "good");
        const [first] = await story.fetch(leader);
        await story.acknowledge(leader, first, "-NAK");
        const [last] = await story.fetch(leader);
        // Makes the last delivery durable.
        await story.acknowledge(leader, last, "+WPI");
        leader = await story.failOver(leader);

        for (const late of ["-NAK", "-NAK 1ms", delayedNak]) {
          expect(await story.acknowledge(leader, first, late)).toBe(true);
          expect(await story.fetch(leader)).toEqual([]);
        }
        expect(await story.acknowledge(leader, last, delayedNak)).toBe(true);
        leader = round === 1 ? await story.failOver(leader) : leader;
        const next = await story.fetch(leader, 1, 5000);
        expect(bodiesOf(next)).toEqual(["good"]);
        await story.acknowledge(leader, next[0]);
        await story.api(leader, "STREAM.INFO.S", "", '"messages":0');
        const { state } = JSON.parse(await story.api(leader, "STREAM.INFO.DEAD", "", "state"));
        expect(state.messages).toBe(round + 1);
      }
    });
  });

  test.each(["1e30", "-1e300"])("a delay of %s loses no later acknowledgement", (delay) => {
    const story = new ConsumerStory(replicas);
    return story.cluster.play(async () => {
      let leader = await story.create({ ack_wait: hourNanos });
      await story.publish(leader, "one", "two");
      const [one, two] = await story.fetch(leader, 2);
      expect(await story.acknowledge(leader, one, `-NAK {"delay":${delay}}`)).toBe(true);
      expect(await story.acknowledge(leader, two)).toBe(true);
      leader = await story.failOver(leader);
      const info = JSON.parse(await story.api(leader, "CONSUMER.INFO.S.C", "", "ack_floor"));
      expect(info.num_ack_pending).toBe(1);
      expect(bodiesOf(await story.fetch(leader))).toEqual(delay === "1e30" ? [] : ["one"]);
    });
  });

  test("a delayed -NAK of the last delivery blocks the key at once if failures block", () => {
    const story = new ConsumerStory(replicas);
    return story.cluster.play(async () => {
      const metadata = { ...orderedByKey.metadata, "midge.order.on_failure": "block" };
      let leader = await story.create({ max_deliver: 1, ack_wait: hourNanos, metadata });
      await story.publish(leader, "bad", "good");
      await story.acknowledge(leader, (await story.fetch(leader))[0], delayedNak);
      leader = await story.failOver(leader);
      const info = JSON.parse(await story.api(leader, "CONSUMER.INFO.S.C", "", "key_order"));
      expect(info).toMatchObject({ num_ack_pending: 0, key_order: { blocked_keys: 1 } });
      expect(await story.fetch(leader)).toEqual([]);
    });
  });
});
