import { expect, test } from "bun:test";
import { FollowerConsumer } from "../../../../src/jetstream/assets/leader-consumers.ts";
import { ConsumerReplica } from "../../../../src/jetstream/replica/consumer-replica.ts";
import { ConsumerRig } from "../consumer/consumer-rig.ts";

test("a follower reports the priority group of a consumer as the leader does", () => {
  const { consumer, rig, time } = new ConsumerRig({
    priorityPolicy: "overflow",
    priorityGroups: ["jobs"],
  }).start();
  const clock = { now: time.monotonicMillis(), wallMillis: time.wallMillis() };
  const replica = new ConsumerReplica("C", rig.stream, clock, new Set());
  const { priorityGroups } = new FollowerConsumer("C", consumer.config, replica, clock).status();
  expect(priorityGroups).toMatchObject([{ group: "jobs" }]);
  expect(priorityGroups).toEqual(consumer.status().priorityGroups);
});
