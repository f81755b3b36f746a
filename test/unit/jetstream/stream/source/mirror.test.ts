import { expect, spyOn, test } from "bun:test";
import { MemoryStores } from "../../../../../src/jetstream/store/memory/memory-stores.ts";
import { MessageView } from "../../../../../src/jetstream/store/message-view.ts";
import type { StreamSourceConfig } from "../../../../../src/jetstream/stream/config/stream-config.ts";
import type { Stream } from "../../../../../src/jetstream/stream/stream.ts";
import { headerEntries } from "../../../../../src/protocol/headers.ts";
import { OriginTwin } from "../origin-twin.ts";
import { AccountRig, type plainConfig } from "../stream-rig.ts";

const origin: StreamSourceConfig = {
  name: "O",
  optStartSequence: 0n,
  optStartTimeNanos: null,
  filterSubject: "",
  subjectTransforms: [],
  external: null,
  consumer: null,
};

class MirrorRig extends AccountRig {
  readonly origin: OriginTwin;
  stream: Stream;

  constructor(
    source: Partial<StreamSourceConfig> = {},
    before = (_origin: OriginTwin): void => {},
  ) {
    super();
    this.origin = new OriginTwin(this);
    before(this.origin);
    this.stream = this.open(this.config(source));
    this.time.advance(200);
  }

  config(source: Partial<StreamSourceConfig> = {}): Partial<typeof plainConfig> {
    return { name: "M", subjects: [], mirror: { ...origin, ...source }, duplicateWindowNanos: 0n };
  }

  get sequences(): readonly number[] {
    return this.stored(this.stream).map(({ sequence }) => sequence);
  }

  get status() {
    return this.stream.origins.mirrorStatus();
  }
}

test("a mirror creates its own consumer on the origin", () => {
  const rig = new MirrorRig();
  expect(rig.origin.requests).toHaveLength(1);
  expect(rig.origin.last.subject).toBe("$JS.API.CONSUMER.CREATE.O");
  expect(rig.origin.last.config).toMatchObject({
    name: "JS_MIRROR_#3",
    deliver_policy: "all",
    ack_policy: "none",
    ack_wait: 79200000000000,
    max_deliver: 1,
    flow_control: true,
    idle_heartbeat: 1000000000,
    inactive_threshold: 10000000000,
    direct: true,
    sourcing: true,
    metadata: { "_nats.mirror.acc": "A", "_nats.mirror.stream": "M" },
  });
  expect(rig.origin.deliverSubject).toMatch(/^\$JS\.M\.[0-9A-Za-z]{14}$/);
});

test("messages keep their sequence, time, subject, headers and body", () => {
  const rig = new MirrorRig();
  rig.origin.deliver({
    streamSequence: 1,
    consumerSequence: 1,
    subject: "o.x",
    headers: { "Nats-Msg-Id": "id", "Nats-Expected-Stream": "O", "Nats-Batch-Id": "b", X: "1" },
  });
  const view = new MessageView();
  expect(rig.stream.store.read(1, view)).toBe(true);
  expect(view.timeNanos).toBe(1_700_000_000_123_456_789n);
  expect(rig.stored(rig.stream)).toEqual([
    { sequence: 1, subject: "o.x", headers: { "Nats-Msg-Id": "id", X: "1" }, body: "m1" },
  ]);
});

test("gaps in the origin are preserved in the mirror", () => {
  const rig = new MirrorRig();
  rig.origin.deliver({ streamSequence: 3, consumerSequence: 1 });
  rig.origin.deliver({ streamSequence: 7, consumerSequence: 2 });
  expect(rig.sequences).toEqual([3, 7]);
  expect(rig.stream.store.state.lastSequence).toBe(7);
  expect(rig.origin.requests).toHaveLength(1);
});

test("the audit notices a message that is taken without being stored", () => {
  const rig = new MirrorRig();
  spyOn(rig.stream.publishing, "storeCopy").mockReturnValue(null);
  expect(() => rig.origin.deliver({ streamSequence: 1, consumerSequence: 1 })).toThrow(
    "the position is not that of the last message taken",
  );
});

test("an origin with a high first sequence is mirrored from that sequence", () => {
  const rig = new MirrorRig({}, (twin) => {
    twin.deliveredSequence = 1_000_000;
  });
  rig.origin.deliver({ streamSequence: 1_000_001, consumerSequence: 1 });
  expect(rig.sequences).toEqual([1_000_001]);
});

test("messages of a re-created origin are appended after the existing ones", () => {
  const rig = new MirrorRig({}, (twin) => {
    twin.identity = "one";
    twin.lastSequence = 5;
  });
  const again = (): void => {
    rig.stream.stop();
    rig.time.turn();
    rig.stream = rig.open(rig.config());
    rig.time.advance(200);
  };
  rig.origin.deliver({ streamSequence: 4, consumerSequence: 1 });
  rig.origin.deliver({ streamSequence: 5, consumerSequence: 2 });
  rig.origin.identity = "two";
  again();
  expect(rig.origin.last).toMatchObject({ identity: "", config: { deliver_policy: "all" } });
  rig.origin.revealNewHistory(1);
  rig.origin.deliver({ streamSequence: 1, consumerSequence: 1 });
  rig.origin.deliver({ streamSequence: 3, consumerSequence: 2 });
  expect(rig.sequences).toEqual([4, 5, 6, 8]);
  again();
  expect(rig.origin.last).toMatchObject({ identity: "two", config: { opt_start_seq: 4 } });
  rig.origin.deliver({ streamSequence: 4, consumerSequence: 1 });
  expect(rig.sequences).toEqual([4, 5, 6, 8, 9]);
});

test("a mirror whose start sequence is ahead of its origin waits for that sequence", () => {
  const rig = new MirrorRig({ optStartSequence: 1000n }, (twin) => {
    twin.identity = "one";
    twin.lastSequence = 5;
    twin.deliveredSequence = 999;
  });
  rig.stream.stop();
  rig.time.turn();
  rig.stream = rig.open(rig.config({ optStartSequence: 1000n }));
  rig.time.advance(200);
  expect(rig.origin.requests).toHaveLength(2);
  expect(rig.origin.last).toMatchObject({ position: 0, config: { opt_start_seq: 1000 } });
  rig.origin.deliver({ streamSequence: 1000, consumerSequence: 1 });
  expect(rig.sequences).toEqual([1000]);
});

test("a skipped sequence is not stored if it is delivered later", () => {
  const rig = new MirrorRig({}, (twin) => {
    twin.deliveredSequence = 999;
  });
  rig.stream.stop();
  rig.time.turn();
  rig.origin.deliveredSequence = 0;
  rig.stream = rig.open(rig.config());
  rig.time.advance(200);
  rig.origin.deliver({ streamSequence: 1, consumerSequence: 1 });
  rig.origin.deliver({ streamSequence: 1000, consumerSequence: 2 });
  expect(rig.sequences).toEqual([1000]);
});

test("after a missed delivery, the mirror resumes from its last stored message", () => {
  const rig = new MirrorRig();
  rig.origin.deliver({ streamSequence: 1, consumerSequence: 1 });
  rig.origin.deliver({ streamSequence: 3, consumerSequence: 3 });
  expect(rig.sequences).toEqual([1]);
  rig.time.advance(1200);
  expect(rig.origin.last.config).toMatchObject({
    deliver_policy: "by_start_sequence",
    opt_start_seq: 2,
  });
  rig.origin.deliver({ streamSequence: 2, consumerSequence: 1 });
  rig.origin.deliver({ streamSequence: 3, consumerSequence: 2 });
  expect(rig.sequences).toEqual([1, 2, 3]);
});

test("duplicates, redeliveries and messages from another consumer are ignored", () => {
  const rig = new MirrorRig();
  rig.origin.deliver({ streamSequence: 1, consumerSequence: 1, consumer: "former" });
  rig.origin.deliver({ streamSequence: 1, consumerSequence: 1, deliveries: 2 });
  expect(rig.sequences).toEqual([]);
  rig.origin.deliver({ streamSequence: 2, consumerSequence: 1 });
  rig.origin.deliver({ streamSequence: 1, consumerSequence: 2 });
  rig.origin.deliver({ streamSequence: 3, consumerSequence: 3 });
  expect(rig.sequences).toEqual([2, 3]);
  expect(rig.origin.requests).toHaveLength(1);
});

test("a heartbeat that reveals missed messages restarts the consumer", () => {
  const rig = new MirrorRig();
  rig.origin.deliver({ streamSequence: 1, consumerSequence: 1 });
  rig.origin.heartbeat(1, 1);
  rig.time.advance(1500);
  expect(rig.origin.requests).toHaveLength(1);
  rig.origin.heartbeat(2, 2);
  rig.time.advance(1500);
  expect(rig.origin.requests).toHaveLength(2);
});

test("silence restarts the consumer, and heartbeats prevent that", () => {
  const rig = new MirrorRig();
  for (let second = 0; second < 30; second++) {
    rig.time.advance(1000);
    rig.origin.heartbeat(0, 0);
  }
  expect(rig.origin.requests).toHaveLength(1);
  rig.time.advance(25_000);
  expect(rig.origin.requests.length).toBeGreaterThan(1);
});

test("flow control is answered with the current position once the received messages are durable", () => {
  const rig = new MirrorRig();
  rig.origin.deliver({ streamSequence: 5, consumerSequence: 1 });
  rig.origin.flowControl();
  rig.origin.heartbeat(1, 5, { "Nats-Consumer-Stalled": "$JS.FC.O.c.x" });
  const expected = [
    ["Nats-Last-Consumer", "1"],
    ["Nats-Last-Stream", "5"],
    ["Midge-Reader", rig.client.serverId],
  ];
  expect(rig.origin.flow.map(({ headers }) => headerEntries(headers))).toEqual([
    [...expected, ["Midge-Arrival", "1200"]] as never,
    expected as never,
  ]);
});

test.each(["$JS.API.STREAM.PURGE.V", "orders.new", "$JS.FCX.a", "$JS.FC.a b", "$JS.FC.*"])(
  "flow control is not answered on %s",
  (subject) => {
    const rig = new MirrorRig();
    const heard: string[] = [];
    rig.client.subscribe(">", { deliver: (message) => heard.push(message.subject) });
    rig.origin.flowControl(subject);
    rig.origin.heartbeat(0, 0, { "Nats-Consumer-Stalled": subject });
    rig.origin.flowControl();
    expect(heard.filter((one) => one !== rig.origin.deliverSubject)).toEqual(["$JS.FC.O.c.x"]);
  },
);

test("an origin stalled on flow control is reported until it resumes", () => {
  const rig = new MirrorRig();
  const errors = [1, 2, 3].map(() => {
    rig.time.advance(1000);
    rig.origin.heartbeat(0, 0, { "Nats-Consumer-Stalled": "$JS.FC.O.c.x" });
    return rig.status?.error?.errCode;
  });
  expect(errors).toEqual([undefined, undefined, 10_228]);
  rig.origin.deliver({ streamSequence: 1, consumerSequence: 1 });
  expect(rig.status?.error).toBeNull();
});

test("a flow control response that waits for the mirror's own disk is not reported as lost", () => {
  const rig = new MirrorRig();
  using _ = spyOn(MemoryStores.prototype, "commitTurn").mockImplementation(() => undefined);
  rig.origin.deliver({ streamSequence: 1, consumerSequence: 1 });
  rig.origin.flowControl();
  for (let second = 0; second < 5; second++) {
    rig.time.advance(1000);
    rig.origin.heartbeat(1, 1, { "Nats-Consumer-Stalled": "$JS.FC.O.c.x" });
  }
  expect(rig.origin.flow).toEqual([]);
  expect(rig.status?.error).toBeNull();
  expect(rig.origin.requests).toHaveLength(1);
});

test("an error from the origin is reported, and the request is retried with backoff", () => {
  const refusal = { code: 404, err_code: 10059, description: "stream not found" };
  const rig = new MirrorRig({}, (twin) => {
    twin.refusals.push(refusal, refusal, refusal);
  });
  expect(rig.status).toMatchObject({
    name: "O",
    lag: 0,
    activeNanos: null,
    error: { code: 404, errCode: 10059, description: "stream not found" },
  });
  rig.time.advance(1100);
  expect(rig.origin.requests).toHaveLength(2);
  rig.time.advance(1100);
  expect(rig.origin.requests).toHaveLength(2);
  rig.time.advance(1000);
  expect(rig.origin.requests).toHaveLength(3);
  rig.time.advance(5000);
  expect(rig.origin.requests).toHaveLength(4);
  expect(rig.status?.error).toBeNull();
});

test("an older server that rejects the request is sent the legacy form", () => {
  const rig = new MirrorRig({}, (twin) => {
    twin.refusals.push({ code: 400, err_code: 10025, description: "invalid JSON" });
  });
  expect(rig.origin.requests).toHaveLength(2);
  expect(rig.origin.last.config["sourcing"]).toBeUndefined();
  expect(rig.origin.last.config["name"]).toStartWith("JS_MIRROR_#3_");
});

test("lag and time are those of the last message", () => {
  const rig = new MirrorRig();
  rig.origin.deliver({ streamSequence: 1, consumerSequence: 1, pending: 12 });
  rig.time.advance(500);
  expect(rig.status).toMatchObject({ lag: 12, activeNanos: 500_000_000n, error: null });
  rig.origin.deliver({ streamSequence: 2, consumerSequence: 2, pending: 0 });
  expect(rig.status?.lag).toBe(0);
});

test("an empty mirror starts at its configured position", () => {
  const sequence = new MirrorRig({ optStartSequence: 18_446_744_073_709_551_615n });
  expect(sequence.origin.last.config["deliver_policy"]).toBe("by_start_sequence");
  const time = new MirrorRig({ optStartTimeNanos: 1_700_000_000_123_456_789n });
  expect(time.origin.last.config).toMatchObject({
    deliver_policy: "by_start_time",
    opt_start_time: "2023-11-14T22:13:20.123456789Z",
  });
  time.origin.deliver({ streamSequence: 9, consumerSequence: 1 });
  time.stream.stop();
  time.open(time.config({ optStartTimeNanos: 1n }));
  time.time.advance(200);
  expect(time.origin.last.config).toMatchObject({
    deliver_policy: "by_start_sequence",
    opt_start_seq: 10,
  });
});

test("filters are sent to the origin, and subject transforms are applied locally", () => {
  const one = new MirrorRig({ filterSubject: "o.a" });
  expect(one.origin.last.subject).toBe("$JS.API.CONSUMER.CREATE.O.JS_MIRROR_#3.o.a");
  expect(one.origin.last.config["filter_subject"]).toBe("o.a");
  const several = new MirrorRig({
    subjectTransforms: [
      { src: "o.*", dest: "x.{{wildcard(1)}}" },
      { src: "p.>", dest: "" },
    ],
  });
  expect(several.origin.last.subject).toBe("$JS.API.CONSUMER.CREATE.O");
  expect(several.origin.last.config["filter_subjects"]).toEqual(["o.*", "p.>"]);
  several.origin.deliver({ streamSequence: 1, consumerSequence: 1, subject: "o.a" });
  several.origin.deliver({ streamSequence: 2, consumerSequence: 2, subject: "p.a" });
  expect(several.stored(several.stream).map(({ subject }) => subject)).toEqual(["x.a", "p.a"]);
});

test("an origin in another account is reached through the external prefixes", () => {
  const rig = new AccountRig();
  const twin = new OriginTwin(rig, "there.API");
  rig.open({
    name: "M",
    subjects: [],
    mirror: { ...origin, external: { api: "there.API", deliver: "mine" } },
  });
  rig.time.advance(200);
  expect(twin.last.subject).toBe("there.API.CONSUMER.CREATE.O");
  expect(twin.deliverSubject).toStartWith("mine.M.");
});

test("an existing consumer is reset, and must have ack policy flow_control", () => {
  const consumer = { name: "C", deliverSubject: "to.me" };
  const wrong = new MirrorRig({ consumer });
  expect(wrong.origin.last.subject).toBe("$JS.API.CONSUMER.RESET.O.C");
  expect(wrong.status?.error?.errCode).toBe(10214);
  const right = new MirrorRig({ consumer }, (twin) => {
    twin.ackPolicy = "flow_control";
  });
  expect(right.status?.error).toBeNull();
  expect(right.accountClient.hasInterest("to.me")).toBe(true);
  right.stream.stop();
  expect(right.accountClient.hasInterest("to.me")).toBe(false);
});

test("a promoted mirror stops following its origin and accepts publishes", () => {
  const rig = new MirrorRig();
  rig.origin.deliver({ streamSequence: 4, consumerSequence: 1 });
  const { consumerName } = rig.origin;
  rig.stream.update({ ...rig.stream.config, mirror: null, subjects: ["o.>"] });
  rig.time.turn();
  expect(rig.origin.last.subject).toBe(`$JS.API.CONSUMER.DELETE.O.${consumerName}`);
  expect(rig.repliesTo("o.a", {}, "own")).toEqual(['{"stream":"M","seq":5}']);
  expect(rig.status).toBeNull();
});

test("a stopped mirror leaves no timers and no subscriptions", () => {
  const rig = new MirrorRig();
  const { deliverSubject } = rig.origin;
  rig.stream.stop();
  rig.time.advance(100_000);
  expect(rig.accountClient.hasInterest(deliverSubject)).toBe(false);
  expect(rig.time.armedCount).toBe(0);
  expect(rig.origin.requests).toHaveLength(1);
});

test("a nearly caught-up mirror answers direct gets for its origin", () => {
  const rig = new AccountRig();
  const twin = new OriginTwin(rig);
  twin.pending = 30;
  const config = { name: "M", subjects: [], mirror: origin, mirrorDirect: true };
  const stream = rig.open({ ...config, duplicateWindowNanos: 0n });
  rig.time.advance(200);
  const get = (): readonly string[] => {
    twin.requests.length = 1;
    return rig.repliesTo("$JS.API.DIRECT.GET.O", {}, '{"seq":5}');
  };
  twin.deliver({ streamSequence: 5, consumerSequence: 1, pending: 10 });
  expect(get()).toEqual([]);
  twin.deliver({ streamSequence: 6, consumerSequence: 2, pending: 9 });
  expect(get()).toEqual(["m5"]);
  stream.update({ ...stream.config, mirrorDirect: false });
  expect(get()).toEqual([]);
});

test("a mirror whose sequences differ from its origin's does not answer direct gets for it", () => {
  const rig = new AccountRig();
  const twin = new OriginTwin(rig);
  const config = { name: "M", subjects: [], mirror: origin, mirrorDirect: true };
  const open = (): Stream => {
    const stream = rig.open({ ...config, duplicateWindowNanos: 0n });
    rig.time.advance(200);
    return stream;
  };
  twin.identity = "one";
  twin.lastSequence = 5;
  const first = open();
  twin.deliver({ streamSequence: 5, consumerSequence: 1 });
  first.stop();
  twin.identity = "two";
  const second = open();
  twin.revealNewHistory(5);
  twin.deliver({ streamSequence: 5, consumerSequence: 1 });
  expect(second.store.state.lastSequence).toBe(6);
  expect(rig.repliesTo("$JS.API.DIRECT.GET.O", {}, '{"seq":5}')).toEqual([]);
});

test("a follower stops answering for the origin as soon as it applies an offset", () => {
  const rig = new MirrorRig();
  const replies = (): readonly unknown[] => rig.repliesTo("$JS.API.DIRECT.GET.O", {}, '{"seq":1}');
  rig.origin.deliver({ streamSequence: 1, consumerSequence: 1 });
  rig.stream.direct.serveOrigin("O");
  expect(replies()).toHaveLength(1);
  rig.stream.origins.applied([0, [], ["two", 1]]);
  expect(replies()).toEqual([]);
});

test("the offset that release 1.7 stored still applies, and is reported", () => {
  const rig = new MirrorRig();
  rig.origin.deliver({ streamSequence: 5, consumerSequence: 1 });
  rig.stream.stop();
  rig.stream.origins.applied([0, [], ["two", 3]]);
  rig.time.turn();
  rig.stream = rig.open(rig.config());
  rig.time.advance(200);
  expect(rig.origin.last).toMatchObject({ identity: "two", config: { opt_start_seq: 3 } });
  expect(rig.status?.offset).toBe(3);
});
