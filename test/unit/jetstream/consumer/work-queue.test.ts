// Checks which jobs the recovery of a work queue removes: all that are known to be acknowledged,
// and no others.

import { expect, spyOn, test } from "bun:test";
import { snapshotOf } from "../../../../src/jetstream/consumer/state/consumer-state.ts";
import { ConsumerRig, type Received } from "./consumer-rig.ts";

function queueOf(jobs: number): ConsumerRig {
  return new ConsumerRig({ maxDeliver: 1 }, { retention: "workqueue" }).start().store(jobs);
}

function take(rig: ConsumerRig, batch = 1): readonly Received[] {
  const inbox = rig.inbox("in");
  rig.pull(inbox, { batch, no_wait: true });
  inbox.close();
  return inbox.take().filter(({ status }) => status === "");
}

/** Acknowledges a job, whose removal is lost as in a crash. */
function ackWithoutRemoval(rig: ConsumerRig, job: Received | undefined): void {
  using _removal = spyOn(rig.rig.stream, "acknowledged").mockReturnValue();
  rig.ack(job);
}

/** Returns the sequence at which delivery continues. */
function reset(rig: ConsumerRig, sequence = 0): number {
  let start = 0;
  rig.consumer.reset(BigInt(sequence), (_, startsFrom) => {
    start = startsFrom;
  });
  rig.time.turn();
  rig.time.turn();
  return start;
}

/** Returns the jobs that remain. */
async function recover(rig: ConsumerRig): Promise<readonly number[]> {
  await rig.restart();
  rig.rig.stream.reconcile();
  return rig.rig.sequences;
}

test.each([
  ["a later job is acknowledged", "+ACK", 3, [1, 3]],
  ["the next job is pending", "+WPI", 2, [1, 2, 3]],
  ["the next job is given up too", "-NAK", 3, [1, 2, 3]],
])("a plain reset passes and keeps a job that was given up if %s", async (_, word, start, kept) => {
  const rig = queueOf(3);
  rig.ack(take(rig)[0], "-NAK");
  rig.ack(take(rig)[0], word);
  expect(reset(rig)).toBe(start);
  expect(rig.consumer.status().redelivered).toBe(0);
  expect(await recover(rig)).toEqual(kept);
  reset(rig, 1);
  expect(take(rig, 3).map(({ stream }) => stream)).toEqual(kept);
});

test("recovery removes the jobs that were acknowledged after a reset, but no skipped one", async () => {
  const rig = queueOf(5);
  take(rig);
  reset(rig, 3);
  ackWithoutRemoval(rig, take(rig)[0]);
  ackWithoutRemoval(rig, take(rig, 2)[1]);
  expect(rig.rig.sequences).toEqual([1, 2, 3, 4, 5]);
  expect(await recover(rig)).toEqual([1, 2, 4]);
});

test("a reset that skips nothing does not hide earlier acknowledgements", async () => {
  const rig = queueOf(3);
  ackWithoutRemoval(rig, take(rig, 2)[0]);
  expect(reset(rig)).toBe(2);
  expect(await recover(rig)).toEqual([2, 3]);
});

test("recovery removes a skipped job once it is delivered and acknowledged", async () => {
  const rig = queueOf(4);
  reset(rig, 4);
  reset(rig, 2);
  ackWithoutRemoval(rig, take(rig)[0]);
  expect(await recover(rig)).toEqual([1, 3, 4]);
});

test("a worker can acknowledge a job that a reset has skipped meanwhile", () => {
  const rig = queueOf(3);
  const [job] = take(rig);
  reset(rig, 3);
  rig.ack(job);
  expect(rig.rig.sequences).toEqual([2, 3]);
});

test("an acknowledgement does not remove a skipped job of another subject", () => {
  const rig = new ConsumerRig({ filterSubject: "s.1" }, { retention: "workqueue" });
  const [job] = take(rig.start().store(3));
  reset(rig, 3);
  rig.say(job?.reply.replace(".C.1.1.", ".C.1.2.") ?? "", "+ACK");
  rig.time.turn();
  expect(rig.rig.sequences).toEqual([1, 2, 3]);
});

test("a state of release 1.9 proves only the acknowledgements above its ack floor", () => {
  const rig = queueOf(4);
  reset(rig, 2);
  ackWithoutRemoval(rig, take(rig, 2)[1]);
  const { ledger, clock } = rig.consumer.logged;
  rig.takeOver(snapshotOf(ledger, clock, 0).slice(0, -1));
  rig.rig.stream.reconcile();
  expect(rig.rig.sequences).toEqual([1, 2, 4]);
});
