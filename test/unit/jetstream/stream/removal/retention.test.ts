import { expect, spyOn, test } from "bun:test";
import { encodeConsumerDescription } from "../../../../../src/jetstream/consumer/config/consumer-config-json.ts";
import { ConsumerReplica } from "../../../../../src/jetstream/replica/consumer-replica.ts";
import { consumerChange } from "../../../../../src/jetstream/replica/log/entry-layout.ts";
import { UnreadableError } from "../../../../../src/jetstream/store/unreadable.ts";
import { askedConfig } from "../../consumer/consumer-rig.ts";
import { StreamRig, TestListener } from "../stream-rig.ts";

/** A worker that has acknowledged every job. */
class Worker extends TestListener {
  override needsAll = false;

  provesAcknowledged(): boolean {
    return true;
  }
}

function queueWithJob(): readonly [StreamRig, Worker] {
  const rig = new StreamRig({ retention: "workqueue" });
  const worker = new Worker();
  rig.stream.listen(worker);
  rig.client.publish("s.a", "job");
  rig.time.turn();
  return [rig, worker];
}

test("a work queue removes no job while a copy's consumer may still be recovered", () => {
  const [{ stream, store }, worker] = queueWithJob();
  stream.suspendRetention();
  stream.acknowledged(worker, 1);
  expect(store.state.messages).toBe(1);
  stream.resumeRetention();
  expect(store.state.messages).toBe(0);
});

test.each([
  [true, 1],
  [false, 0],
])(
  "a new leader's unstarted consumer with sourcing %p keeps %d finished jobs",
  (sourcing, kept) => {
    const [{ stream, store }, worker] = queueWithJob();
    const replica = new ConsumerReplica("C", stream, { now: 0, wallMillis: 0 }, new Set());
    const description = { name: "C", config: { ...askedConfig, sourcing }, createdNanos: 0n };
    expect(replica.apply(consumerChange.configured, encodeConsumerDescription(description))).toBe(
      true,
    );
    stream.acknowledged(worker, 1);
    expect(store.state.messages).toBe(kept);
  },
);

test.each([
  ["is retried while the stream runs", false, 0],
  ["is not retried after a stop, because a consumer may be missing by then", true, 1],
])("a removal that could not read its message %s", (_, stops, kept) => {
  const { stream, store, client, time } = new StreamRig({ retention: "interest" });
  const worker = new TestListener("s.a");
  stream.listen(worker);
  const other = stream.listen(new TestListener("s.*"));
  client.publish("s.a", "job");
  time.turn();
  worker.needsAll = false;
  const unreadable = spyOn(store, "describe").mockImplementation(() => {
    throw new UnreadableError("read: input/output error");
  });
  stream.acknowledged(worker, 1);
  unreadable.mockRestore();
  if (stops) {
    stream.stop();
  }
  other[Symbol.dispose]();
  stream.start();
  expect(store.state.messages).toBe(1);
  time.advance(60_000);
  expect(store.state.messages).toBe(kept);
});
