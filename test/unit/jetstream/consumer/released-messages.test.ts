// Checks when an interest stream removes a message that reached `max_deliver`. The expectations are
// those of nats-server 2.15.1.

import { expect, test } from "bun:test";
import { ConsumerRig, type Received, seconds } from "./consumer-rig.ts";

/**
 * Stores three messages, lets the first reach `max_deliver`, and returns the delivery of the
 * second.
 */
function secondAfterGivingUp(rig: ConsumerRig): Received | undefined {
  const inbox = rig.start().store(3).inbox("in");
  rig.pull(inbox, { batch: 1 });
  rig.time.advance(1100);
  rig.pull(inbox, { batch: 1 });
  expect(rig.consumer.status().ackPending).toBe(1);
  return inbox.take()[1];
}

const config = { maxDeliver: 1, ackWaitNanos: seconds(1) };

test("with ack policy all, acknowledging a later message keeps one that reached max_deliver", () => {
  const rig = new ConsumerRig({ ...config, ackPolicy: "all" }, { retention: "interest" });
  rig.ack(secondAfterGivingUp(rig));
  expect(rig.rig.sequences).toEqual([1, 3]);
});

test("a reset removes a message below the ack floor that reached max_deliver", () => {
  const rig = new ConsumerRig(config, { retention: "interest" });
  rig.ack(secondAfterGivingUp(rig));
  expect(rig.rig.sequences).toEqual([1, 3]);
  rig.consumer.reset(0n, () => undefined);
  rig.time.turn();
  expect(rig.rig.sequences).toEqual([3]);
});

test("a filter change keeps a message below the ack floor that reached max_deliver", () => {
  const rig = new ConsumerRig(config, { retention: "interest" });
  rig.ack(secondAfterGivingUp(rig));
  rig.update({ ...config, filterSubject: "s.3" });
  expect(rig.rig.sequences).toEqual([1, 3]);
});
