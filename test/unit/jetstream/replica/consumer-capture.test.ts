import { expect, test } from "bun:test";
import { atOnce } from "../../../../src/base/gradual.ts";
import { entriesOf } from "../../../../src/jetstream/replica/log/consumer-recorder.ts";
import { StreamReplica } from "../../../../src/jetstream/replica/stream-replica.ts";
import { ConsumerRig } from "../consumer/consumer-rig.ts";

test("a capture has the consumers as they were at its start", () => {
  const { consumer, rig, time } = new ConsumerRig({}).start();
  const clock = { now: time.monotonicMillis(), wallMillis: time.wallMillis() };
  const replica = new StreamReplica(rig.stream, clock);
  let index = 0;
  const log = (): boolean =>
    atOnce(entriesOf([consumer.logged])).every((entry) => replica.apply(++index, entry));
  expect(log()).toBe(true);
  const before = [...replica.captureConsumers()];
  const capture = replica.captureConsumers();
  consumer.reset(7n, () => undefined);
  expect(log()).toBe(true);
  expect([...replica.captureConsumers()]).not.toEqual(before);
  expect([...capture]).toEqual(before);
});
