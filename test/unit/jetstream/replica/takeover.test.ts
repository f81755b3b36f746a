// Tests a stream taken over by a server that never led it, with a store built only from log
// entries.

import { expect, test } from "bun:test";
import { StreamReplica } from "../../../../src/jetstream/replica/stream-replica.ts";
import { MemoryStore } from "../../../../src/jetstream/store/memory/memory-store.ts";
import { MemoryJournal } from "../../../../src/jetstream/store/memory/memory-stores.ts";
import type {
  StreamConfig,
  StreamSourceConfig,
} from "../../../../src/jetstream/stream/config/stream-config.ts";
import { Stream } from "../../../../src/jetstream/stream/stream.ts";
import type { StreamDeps } from "../../../../src/jetstream/stream/stream-deps.ts";
import type { SimulatedTime } from "../../../simulation/host/simulated-time.ts";
import { endFollowing, entriesOf } from "../../../support/jetstream/replica-gate.ts";
import { ConsumerRig, seconds } from "../consumer/consumer-rig.ts";
import { OriginTwin } from "../stream/origin-twin.ts";
import { AccountRig, type Headers } from "../stream/stream-rig.ts";

const origin: StreamSourceConfig = {
  name: "O",
  optStartSequence: 0n,
  optStartTimeNanos: null,
  filterSubject: "",
  subjectTransforms: [],
  external: null,
  consumer: null,
};

/** Builds a stopped stream from the log entries of `former`. */
function replicaOf(former: Stream, deps: StreamDeps, time: SimulatedTime): StreamReplica {
  const store = new MemoryStore({
    firstSequence: former.config.firstSequence,
    cost: former.config.storage,
    onWritten: () => time.endOfTurn(() => store.settle()),
  });
  const clock = { now: time.monotonicMillis(), wallMillis: time.wallMillis() };
  const replica = new StreamReplica(new Stream({ ...deps, store }), clock);
  for (const [at, entry] of entriesOf(former).entries()) {
    expect(replica.apply(at + 1, entry)).toBe(true);
  }
  return replica;
}

/** Stops the stream, and lets one that followed its entries take its place. */
function takeOver(rig: AccountRig, former: Stream): Stream {
  const { time } = rig;
  const openOrigins = (): MemoryJournal =>
    new MemoryJournal({
      keeps: true,
      recovered: null,
      onWritten: (journal) => time.endOfTurn(() => journal.settle()),
    });
  const batchTotals = { atomic: 0, fast: 0 };
  const { stream } = replicaOf(
    former,
    { ...rig.deps(former.config), openOrigins, batchTotals },
    time,
  );
  former.stop();
  time.turn();
  stream.start();
  time.advance(200);
  return stream;
}

function sourcing(config: Partial<StreamConfig>): [AccountRig, OriginTwin, Stream] {
  const rig = new AccountRig();
  const twin = new OriginTwin(rig);
  twin.identity = "one";
  twin.lastSequence = 100;
  const stream = rig.open({ subjects: [], ...config });
  rig.time.advance(200);
  return [rig, twin, stream];
}

test("a new leader resumes a source after the last sourced message, even if that message was removed", () => {
  const [rig, twin, stream] = sourcing({ sources: [origin] });
  twin.deliver({ streamSequence: 7, consumerSequence: 1 });
  twin.deliver({ streamSequence: 9, consumerSequence: 2 });
  stream.purge({ filter: "", sequence: 0, keep: 0 }, () => {});
  rig.time.turn();
  const next = takeOver(rig, stream);
  expect(twin.requests.at(-2)?.config["opt_start_seq"]).toBe(10);
  expect(twin.last.identity).toBe("one");
  // The former leader had not recorded the timestamps yet, so they are read again.
  twin.deliver({ streamSequence: 7, consumerSequence: 1 });
  twin.deliver({ streamSequence: 9, consumerSequence: 2 });
  twin.deliver({ streamSequence: 10, consumerSequence: 3 });
  expect(rig.stored(next).map(({ sequence, body }) => [sequence, body])).toEqual([[3, "m10"]]);
});

test("a re-created origin is not mistaken for the previous one", () => {
  const [rig, twin, stream] = sourcing({ sources: [origin] });
  twin.deliver({ streamSequence: 90, consumerSequence: 1 });
  twin.identity = "two";
  twin.lastSequence = 3;
  stream.stop();
  rig.time.turn();
  stream.start();
  rig.time.advance(5000);
  const { opt_start_seq: asked } = twin.last.config;
  takeOver(rig, stream);
  expect(twin.last.identity).not.toBe("one");
  expect(twin.last.config["opt_start_seq"]).toBe(asked);
});

test("a mirror of a re-created origin appends after its existing messages", () => {
  const [rig, twin, stream] = sourcing({ mirror: origin });
  twin.deliver({ streamSequence: 5, consumerSequence: 1 });
  twin.identity = "two";
  twin.lastSequence = 3;
  stream.stop();
  rig.time.turn();
  stream.start();
  rig.time.advance(200);
  twin.revealNewHistory(1);
  twin.deliver({ streamSequence: 1, consumerSequence: 1 });
  expect(rig.stored(stream).map(({ sequence }) => sequence)).toEqual([5, 6]);
  const next = takeOver(rig, stream);
  expect(twin.last.identity).toBe("two");
  twin.deliver({ streamSequence: 2, consumerSequence: 1 });
  expect(rig.stored(next).map(({ sequence, body }) => [sequence, body])).toEqual([
    [5, "m5"],
    [6, "m1"],
    [7, "m2"],
  ]);
});

test("a schedule fires once across leader changes", () => {
  const rig = new AccountRig();
  const stream = rig.open({ allowSchedules: true, allowMessageTtl: true, allowRollup: true });
  const at = new Date(rig.time.wallMillis() + 10_000).toISOString();
  rig.repliesTo("s.plan", { "Nats-Schedule": `@at ${at}`, "Nats-Schedule-Target": "s.out" }, "now");
  const next = takeOver(rig, stream);
  rig.time.advance(20_000);
  expect(rig.stored(next).map(({ subject, body }) => [subject, body])).toEqual([["s.out", "now"]]);
  expect(rig.stored(stream).map(({ subject }) => subject)).toEqual(["s.plan"]);
});

test("a fast batch resumes after its stored messages, and the publisher is told the position", () => {
  const rig = new AccountRig();
  const stream = rig.open({ allowBatched: true });
  const heard: string[] = [];
  const decoder = new TextDecoder();
  rig.client.subscribe("inbox.>", {
    deliver: (message) => heard.push(decoder.decode(message.body)),
  });
  const send = (sequence: number, operation: number): void => {
    const reply = `inbox.b.10.fail.${sequence}.${operation}.$FI`;
    rig.client.publish("s.a", `m${sequence}`, { reply });
    rig.time.turn();
  };
  send(1, 0);
  send(2, 1);
  send(3, 1);
  heard.length = 0;
  takeOver(rig, stream);
  expect(heard).toEqual(['{"type":"ack","seq":3,"msgs":10}']);
  send(4, 1);
  send(5, 2);
  expect(heard.at(-1)).toBe('{"stream":"S","seq":5,"batch":"b","count":5}');
});

test("an incomplete atomic batch is discarded, and the publisher gets an error when it continues", () => {
  const rig = new AccountRig();
  const stream = rig.open({ allowAtomic: true });
  const send = (sequence: number, more: Headers = {}): readonly string[] =>
    rig.repliesTo("s.a", { "Nats-Batch-Id": "b", "Nats-Batch-Sequence": `${sequence}`, ...more });
  send(1);
  send(2);
  const next = takeOver(rig, stream);
  expect(send(3, { "Nats-Batch-Commit": "1" })[0]).toContain('"err_code":10176');
  expect(rig.stored(next)).toEqual([]);
});

test("a consumer keeps its pending messages, and redelivers NAKed ones immediately", () => {
  const rig = new ConsumerRig({ ackWaitNanos: seconds(30) }).start().store(4);
  const inbox = rig.inbox("in");
  rig.pull(inbox, { batch: 3, no_wait: true });
  const [first, second, third] = inbox.take();
  rig.ack(first);
  rig.ack(third, "-NAK");
  const { rig: streams, time } = rig;
  const replica = replicaOf(streams.stream, streams.deps(streams.stream.config), time);
  endFollowing(streams.stream);
  streams.stream.stop();
  streams.stream = replica.stream;
  streams.stream.start();
  rig.takeOver(replica.consumers.get("C")?.snapshot() ?? new Uint8Array(0));
  time.advance(10);
  rig.pull(inbox, { batch: 5, no_wait: true });
  expect(inbox.brief()).toEqual([3, 4, "404 No Messages"]);
  rig.ack(second, "+ACK", inbox);
  expect(inbox.take()).toHaveLength(1);
  expect(rig.consumer.status()).toMatchObject({ ackPending: 2, ackFloor: { streamSequence: 2 } });
});
