// Tests that a confirmed acknowledgement has taken effect, even if its server fails just before or
// after it.

import { expect, test } from "bun:test";
import { bodiesOf, ConsumerStory, orderedByKey } from "../support/consumer-story.ts";

const verbs = ["+ACK", "+TERM", "+WPI", '-NAK {"delay":60000000000}'];
const push = { deliver_subject: "out", flow_control: true, idle_heartbeat: 5e9 };

test.each(verbs)("%s is not confirmed for a message that was recovered as backlogged", (verb) => {
  const story = new ConsumerStory(1);
  const { cluster } = story;
  return cluster.play(async () => {
    await story.create(orderedByKey, { retention: "workqueue" });
    await story.publish(0, "deposit", "withdraw");
    const [first] = await story.fetch(0, 2);
    expect(await story.acknowledge(0, first)).toBe(true);
    const [second] = await story.fetch(0);
    cluster.kill(0);
    story.start(0);
    await story.leader(0);
    expect(await story.acknowledge(0, second, verb)).toBe(false);
    const again = await story.fetch(0);
    expect(bodiesOf(again)).toEqual(["withdraw"]);
    expect(await story.acknowledge(0, again[0], verb)).toBe(true);
    expect(await story.fetch(0)).toEqual([]);
  });
});

test.each(["explicit", "all"])(
  "with flow control and ack policy %s, a forgotten delivery is not confirmed",
  (policy) => {
    const story = new ConsumerStory(1);
    const { cluster } = story;
    return cluster.play(async () => {
      await story.create({ ...push, ack_policy: policy });
      await story.publish(0, "one");
      const reply = "$JS.ACK.S.C.1.1.1.0.0";
      expect(await story.acknowledge(0, { subject: "", headers: "", body: "", reply })).toBe(false);
    });
  },
);

test("with ack policy all, an acknowledgement takes effect after that of a redelivery", () => {
  const story = new ConsumerStory(1);
  return story.cluster.play(async () => {
    await story.create({ ack_policy: "all", ack_wait: 1e9 });
    await story.publish(0, "one", "two", "three");
    const [one, two] = await story.fetch(0, 3);
    await story.acknowledge(0, one, "-NAK");
    expect(await story.acknowledge(0, (await story.fetch(0))[0])).toBe(true);
    expect(await story.acknowledge(0, two)).toBe(true);
    expect(bodiesOf(await story.fetch(0, 3, 1500))).toEqual(["three"]);
  });
});

for (const replicas of [1, 3] as const) {
  test.each(verbs)(`with ${replicas} replicas, a confirmed %s survives a power failure`, (verb) => {
    const story = new ConsumerStory(replicas);
    const { cluster } = story;
    return cluster.play(async () => {
      const leader = await story.create({ ack_wait: 5e9 });
      await story.publish(leader, "one");
      const [message] = await story.fetch(leader);
      await cluster.pause(4900);
      cluster.delayAll(5);
      expect(await story.acknowledge(leader, message, verb)).toBe(true);
      cluster.cutOffUnaware(leader);
      cluster.losePower(leader);
      story.start(leader);
      const at = (leader + 1) % replicas;
      cluster.client(at).ping();
      await story.leader(at, replicas === 1 ? -1 : leader);
      expect(await story.fetch(at, 1, 1000)).toEqual([]);
    });
  });
}
