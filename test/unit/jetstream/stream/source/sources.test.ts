import { expect, spyOn, test } from "bun:test";
import { MemoryStore } from "../../../../../src/jetstream/store/memory/memory-store.ts";
import { UnreadableError } from "../../../../../src/jetstream/store/unreadable.ts";
import type {
  StreamConfig,
  StreamSourceConfig,
} from "../../../../../src/jetstream/stream/config/stream-config.ts";
import { SourceDelivery } from "../../../../../src/jetstream/stream/source/source-delivery.ts";
import {
  formerName,
  parseSourceHeader,
  sourceHeader,
  sourceIndexName,
} from "../../../../../src/jetstream/stream/source/source-header.ts";
import {
  newPosition,
  positionsState,
  rowsIn,
} from "../../../../../src/jetstream/stream/source/stored-position.ts";
import type { Stream } from "../../../../../src/jetstream/stream/stream.ts";
import { OriginTwin } from "../origin-twin.ts";
import { AccountRig } from "../stream-rig.ts";

const origin: StreamSourceConfig = {
  name: "O",
  optStartSequence: 0n,
  optStartTimeNanos: null,
  filterSubject: "",
  subjectTransforms: [],
  external: null,
  consumer: null,
};

const hashOf = (name: string): string => `#${name.length}`;

class SourceRig extends AccountRig {
  readonly origin: OriginTwin = new OriginTwin(this);
  stream: Stream;
  readonly #config: Partial<StreamConfig>;

  constructor(source: Partial<StreamSourceConfig> = {}, config: Partial<StreamConfig> = {}) {
    super();
    this.#config = { subjects: [], sources: [{ ...origin, ...source }], ...config };
    this.stream = this.open(this.#config);
    this.time.advance(200);
  }

  restart(changes: Partial<StreamConfig> = {}): void {
    this.stream.stop();
    this.time.turn();
    this.stream = this.open({ ...this.#config, ...changes });
    this.time.advance(200);
  }

  get headers(): readonly (string | undefined)[] {
    return this.stored(this.stream).map(({ headers }) => headers["Nats-Stream-Source"]);
  }

  get status() {
    return this.stream.origins.sourceStatus();
  }
}

test("sourced messages get local sequences and a header that names their origin", () => {
  const rig = new SourceRig();
  expect(rig.origin.last.config).toMatchObject({
    name: "JS_SRC_#2",
    deliver_policy: "all",
    metadata: { "_nats.src.acc": "A", "_nats.src.stream": "S" },
  });
  rig.origin.deliver({ streamSequence: 7, consumerSequence: 1, subject: "o.x" });
  rig.origin.deliver({
    streamSequence: 9,
    consumerSequence: 2,
    headers: { "Nats-Stream-Source": "elsewhere 1 > > a", "Nats-Expected-Last-Sequence": "99" },
  });
  expect(rig.stored(rig.stream)).toEqual([
    { sequence: 1, subject: "o.x", headers: { "Nats-Stream-Source": "O 7 > > o.x" }, body: "m7" },
    { sequence: 2, subject: "o.a", headers: { "Nats-Stream-Source": "O 9 > > o.a" }, body: "m9" },
  ]);
});

test("the source header includes the source's filter and destination", () => {
  const rig = new SourceRig({ subjectTransforms: [{ src: "o.*", dest: "n.{{wildcard(1)}}" }] });
  expect(rig.origin.last.subject).toBe("$JS.API.CONSUMER.CREATE.O.JS_SRC_#2.o.*");
  rig.origin.deliver({ streamSequence: 7, consumerSequence: 1, subject: "o.x" });
  expect(rig.headers).toEqual(["O 7 o.* n.{{wildcard(1)}} o.x"]);
  expect(rig.stored(rig.stream)[0]?.subject).toBe("n.x");
});

test("after a restart a source resumes after its last stored message", () => {
  const rig = new SourceRig();
  rig.origin.deliver({ streamSequence: 7, consumerSequence: 1 });
  rig.restart();
  expect(rig.origin.last.config).toMatchObject({
    deliver_policy: "by_start_sequence",
    opt_start_seq: 8,
  });
});

test("a source sends no request while its position cannot be read", () => {
  const rig = new SourceRig();
  rig.origin.deliver({ streamSequence: 7, consumerSequence: 1 });
  const first = rig.origin.last;
  const failing = spyOn(MemoryStore.prototype, "previous").mockImplementation(() => {
    throw new UnreadableError("input/output error");
  });
  // The stream was not stopped first, so its position was not saved.
  rig.open({ subjects: [], sources: [origin] });
  rig.time.advance(200);
  expect(rig.origin.last).toBe(first);
  failing.mockRestore();
  rig.time.advance(10_000);
  expect(rig.origin.last.config["opt_start_seq"]).toBe(8);
});

test("a source resumes from its position even if the sourced messages were removed", () => {
  const rig = new SourceRig();
  rig.origin.deliver({ streamSequence: 7, consumerSequence: 1 });
  rig.time.advance(1500);
  rig.stream.purge({ filter: "", sequence: 0, keep: 0 }, () => {});
  rig.time.turn();
  rig.restart();
  expect(rig.origin.last.config["opt_start_seq"]).toBe(8);
});

test("a source's position is persisted when the stream closes", async () => {
  const rig = new SourceRig();
  rig.origin.deliver({ streamSequence: 7, consumerSequence: 1 });
  rig.stream.purge({ filter: "", sequence: 0, keep: 0 }, () => {});
  rig.time.turn();
  await rig.stream.close();
  rig.open({ subjects: [], sources: [origin] });
  rig.time.advance(200);
  expect(rig.origin.last.config["opt_start_seq"]).toBe(8);
});

test("a source in a non-ASCII domain resumes from the header that nats-server wrote", () => {
  // The rig hashes a name to its length, so the first prefix yields nats-server's hash of the
  // second.
  const [ascii, api] = ["$JS.zurich.API", "$JS.zürich.API"];
  const rig = new SourceRig();
  const [first, remote] = [new OriginTwin(rig, ascii), new OriginTwin(rig, api)];
  rig.restart({ sources: [{ ...origin, external: { api: ascii, deliver: "" } }] });
  first.deliver({ streamSequence: 7, consumerSequence: 1 });
  rig.restart({ sources: [{ ...origin, external: { api, deliver: "" } }] });
  expect(remote.last.config["opt_start_seq"]).toBe(8);
});

test("a re-created origin is sourced from its beginning", () => {
  const rig = new SourceRig();
  rig.origin.identity = "one";
  rig.origin.lastSequence = 7;
  rig.restart();
  expect(rig.origin.last.identity).toBe("");
  rig.origin.deliver({ streamSequence: 7, consumerSequence: 1 });
  expect(rig.headers).toEqual(["O 7 > > o.a one"]);
  expect(rig.status[0]?.sequence).toBe(7);
  rig.origin.identity = "two";
  rig.restart();
  const [refused, taken] = rig.origin.requests.slice(-2);
  expect(refused).toMatchObject({ identity: "one", position: 7, config: { opt_start_seq: 8 } });
  expect(taken).toMatchObject({ identity: "", position: 0, config: { deliver_policy: "all" } });
  rig.origin.revealNewHistory(1);
  expect(rig.warnings.at(-1)).toContain("was recreated");
  rig.origin.deliver({ streamSequence: 1, consumerSequence: 1 });
  expect(rig.headers).toEqual(["O 7 > > o.a one", "O 1 > > o.a two"]);
  rig.restart();
  expect(rig.origin.last).toMatchObject({ identity: "two", position: 1 });
});

test("an origin that lost its last messages is sourced from its new end", () => {
  const rig = new SourceRig();
  rig.origin.identity = "one";
  rig.origin.lastSequence = 7;
  rig.restart();
  rig.origin.deliver({ streamSequence: 7, consumerSequence: 1 });
  rig.origin.lastSequence = 4;
  rig.restart();
  rig.origin.revealNewHistory(5);
  expect(rig.origin.last).toMatchObject({ position: 4, config: { opt_start_seq: 5 } });
  rig.origin.deliver({ streamSequence: 5, consumerSequence: 1, body: "anew" });
  expect(rig.stored(rig.stream).map(({ body }) => body)).toEqual(["m7", "anew"]);
});

test("without a stored identity, an origin with a lower last sequence is treated as re-created", () => {
  const rig = new SourceRig();
  rig.origin.deliver({ streamSequence: 7, consumerSequence: 1 });
  rig.origin.identity = "two";
  rig.origin.lastSequence = 3;
  rig.restart();
  expect(rig.origin.last).toMatchObject({ position: 0, config: { deliver_policy: "all" } });
});

test("a re-created origin is also detected through an existing consumer", () => {
  const rig = new SourceRig({ consumer: { name: "C", deliverSubject: "to.me" } });
  rig.origin.ackPolicy = "flow_control";
  rig.origin.identity = "one";
  rig.restart();
  rig.origin.identity = "two";
  rig.restart();
  const asked = rig.origin.requests.map(({ subject, identity }) => `${subject} ${identity}`);
  const reset = "$JS.API.CONSUMER.RESET.O.C";
  expect(asked).toEqual([`${reset} `, `${reset} `, `${reset} one`, `${reset} `]);
  expect(rig.status[0]?.error).toBeNull();
});

test("a position from a backup of release 1.7 applies to an origin that was restored too", () => {
  const rig = new SourceRig();
  rig.stream.stop();
  rig.stream.origins.applied([0, [["O > >", 7, "one", 1_700_000_001_000]]]);
  rig.origin.identity = "two";
  rig.origin.lastSequence = 7;
  rig.restart();
  rig.origin.deliver({ streamSequence: 7, consumerSequence: 1 });
  rig.time.advance(200);
  expect(rig.origin.last).toMatchObject({ identity: "two", config: { opt_start_seq: 8 } });
});

test("legacy source headers are sufficient when nothing else is stored", () => {
  const rig = new AccountRig();
  const twin = new OriginTwin(rig);
  // A mirror stores headers unchanged.
  const mirror = rig.open({ subjects: [], mirror: origin });
  rig.time.advance(200);
  const header = "$JS.ACK.O.c.1.33.1.1700000000123456789.0";
  twin.deliver({
    streamSequence: 1,
    consumerSequence: 1,
    headers: { "Nats-Stream-Source": header },
  });
  twin.deliver({ streamSequence: 2, consumerSequence: 2 });
  mirror.stop();
  rig.open({ subjects: [], sources: [origin, { ...origin, name: "P" }] });
  rig.time.advance(200);
  const starts = twin.requests.map(({ stream, config }) => [stream, config["opt_start_seq"]]);
  expect(starts.slice(1)).toEqual([
    ["O", 34],
    ["P", undefined],
  ]);
});

test("several sources of the same stream are tracked separately", () => {
  const rig = new SourceRig(
    {},
    {
      sources: [
        { ...origin, filterSubject: "o.a" },
        { ...origin, filterSubject: "o.bb" },
      ],
    },
  );
  const names = rig.origin.requests.map(({ config }) => config["name"]);
  expect(new Set(names).size).toBe(2);
  expect(rig.status.map(({ filterSubject }) => filterSubject)).toEqual(["o.a", "o.bb"]);
});

test("an update starts added sources, stops removed ones and leaves the rest running", () => {
  const rig = new SourceRig();
  rig.origin.deliver({ streamSequence: 7, consumerSequence: 1 });
  const { consumerName } = rig.origin;
  rig.stream.update({ ...rig.stream.config, sources: [origin, { ...origin, name: "P" }] });
  rig.time.advance(200);
  expect(rig.origin.requests.map(({ stream }) => stream)).toEqual(["O", "P"]);
  rig.stream.update({ ...rig.stream.config, sources: [{ ...origin, name: "P" }] });
  rig.time.advance(200);
  expect(rig.origin.last.subject).toBe(`$JS.API.CONSUMER.DELETE.O.${consumerName}`);
  expect(rig.status.map(({ name }) => name)).toEqual(["P"]);
  rig.stream.update({ ...rig.stream.config, sources: [origin] });
  rig.time.advance(200);
  expect(rig.origin.last.config["opt_start_seq"]).toBe(8);
});

test("deleting a stream deletes its consumers on the origins, but stopping it does not", () => {
  const rig = new SourceRig();
  const { consumerName } = rig.origin;
  rig.stream.stop();
  rig.time.turn();
  expect(rig.origin.requests).toHaveLength(1);
  rig.stream = rig.open({ subjects: [], sources: [origin] });
  // The stream has sent no request since it was reopened.
  rig.stream.abandon();
  expect(rig.origin.last.subject).toBe("$JS.API.CONSUMER.DELETE.O.JS_SRC_#2");
  rig.stream = rig.open({ subjects: [], sources: [origin] });
  rig.time.advance(200);
  rig.stream.abandon();
  expect(rig.origin.last.subject).toBe(`$JS.API.CONSUMER.DELETE.O.${consumerName}`);
});

test("a durable consumer has nats-server's name, and replaces that of an earlier release", () => {
  const rig = new SourceRig();
  rig.origin.ackPolicy = "flow_control";
  rig.restart();
  // nats-server hashes "S A" twice, and earlier releases did so once.
  expect(rig.origin.requests.slice(1)).toMatchObject([
    { config: { name: "JS_SRC_#2" } },
    { subject: "$JS.API.CONSUMER.DELETE.O.JS_SRC_#3" },
  ]);
});

/** Restarts with durable positions that have this consumer name. */
function restartWithStoredName(rig: SourceRig, consumer: string): void {
  rig.stream.stop();
  rig.time.turn();
  const { sources } = rig.stream.config;
  const position = { ...newPosition(7), isDurable: true, consumer };
  const positions = new Map(sources.map((one) => [sourceIndexName(one, hashOf), position]));
  rig.stream.origins.applied(positionsState(positions, 0));
  rig.origin.ackPolicy = "flow_control";
  rig.origin.requests.length = 0;
  rig.restart();
}

test("a restored source neither uses nor deletes the consumer of a stream in another domain", () => {
  const rig = new SourceRig();
  restartWithStoredName(rig, "JS_SRC_other");
  expect(rig.origin.requests[0]?.config).toMatchObject({ name: "JS_SRC_#2" });
  expect(rig.status).toMatchObject([{ sequence: 7 }]);
  expect(JSON.stringify(rig.origin.requests)).not.toContain("JS_SRC_other");
});

test("the consumer of a formerly only source is deleted after all sources have their own", () => {
  const sources = ["o.a", "o.bb"].map((filterSubject) => ({ ...origin, filterSubject }));
  const rig = new SourceRig({}, { sources });
  const subjects = (): readonly string[] => rig.origin.requests.map(({ subject }) => subject);
  const deletion = "$JS.API.CONSUMER.DELETE.O.JS_SRC_#2";
  rig.origin.refusals.push({ code: 503, err_code: 10008, description: "unavailable" });
  restartWithStoredName(rig, "");
  expect(subjects()).toHaveLength(2);
  expect(subjects()).not.toContain(deletion);
  rig.time.advance(2000);
  expect(subjects()).toContain(deletion);
});

test("a source requests its consumer again when the deliver prefix is corrected", () => {
  const rig = new SourceRig({ external: { api: "$JS.API", deliver: "wrong" } });
  rig.origin.deliver({ streamSequence: 7, consumerSequence: 1 });
  const sources = [{ ...origin, external: { api: "$JS.API", deliver: "right" } }];
  rig.stream.update({ ...rig.stream.config, sources });
  rig.time.advance(200);
  expect(rig.origin.last.config["deliver_subject"]).toStartWith("right.");
  expect(rig.origin.last.config["opt_start_seq"]).toBe(8);
});

test("a work queue proposes only the details of the source that has moved", () => {
  const sources = Array.from({ length: 16 }, (_, at) => ({ ...origin, name: `O${at}` }));
  const rig = new SourceRig({}, { retention: "workqueue", sources });
  const applied = spyOn(rig.stream.origins, "applied");
  rig.origin.deliver({ streamSequence: 7, consumerSequence: 1 });
  rig.time.advance(100);
  const detailed = (state: readonly unknown[]): number =>
    rowsIn(state).filter((row) => typeof row[5] === "object").length;
  expect(applied.mock.calls.map(([state]) => detailed(state))).toEqual([1]);
  rig.stream.purge({ filter: "", sequence: 0, keep: 0 }, () => {});
  rig.restart();
  const kept = rig.stream.origins.state() ?? [];
  expect(JSON.stringify(kept).match(/"consumer":"JS_SRC/g)).toHaveLength(16);
  expect(rowsIn(kept).filter((row) => row[1] === 7)).toHaveLength(1);
});

test("a source keeps the positions of its origin's four latest predecessors", () => {
  const former = [1, 2, 3, 4, 5, 6].map((micros) => formerName("O > >", micros));
  const positions = new Map(former.map((name) => [name, { ...newPosition(1), isRemoved: true }]));
  positions.set("P a.b >", { ...newPosition(1), isRemoved: true });
  const names = rowsIn(positionsState(positions, 0)).map(([name]) => name);
  expect(names).toEqual([...former.slice(2), "P a.b >"]);
});

test("a message with a duplicate id is skipped", () => {
  const rig = new SourceRig();
  const headers = { "Nats-Msg-Id": "id" };
  rig.origin.deliver({ streamSequence: 1, consumerSequence: 1, headers });
  rig.origin.deliver({ streamSequence: 2, consumerSequence: 2, headers });
  rig.origin.deliver({ streamSequence: 3, consumerSequence: 3 });
  expect(rig.stored(rig.stream).map(({ body }) => body)).toEqual(["m1", "m3"]);
});

test("a full stream requests again the messages that it could not store", () => {
  const rig = new SourceRig({}, { maxMessages: 1, discard: "new" });
  rig.origin.deliver({ streamSequence: 1, consumerSequence: 1 });
  rig.origin.deliver({ streamSequence: 2, consumerSequence: 2 });
  expect(rig.warnings).toEqual([]);
  rig.stream.purge({ filter: "", sequence: 0, keep: 0 }, () => {});
  rig.time.advance(1500);
  expect(rig.origin.last.config["opt_start_seq"]).toBe(2);
  rig.origin.deliver({ streamSequence: 2, consumerSequence: 1 });
  expect(rig.stored(rig.stream).map(({ body }) => body)).toEqual(["m2"]);
});

test("a message that never fits is retried with backoff", () => {
  const rig = new SourceRig({}, { maxMessageSize: 40 });
  const counts: number[] = [];
  for (let second = 0; second < 20; second++) {
    rig.origin.deliver({ streamSequence: 1, consumerSequence: 1, body: "x".repeat(50) });
    rig.time.advance(1000);
    counts.push(rig.origin.requests.length);
  }
  expect(counts.at(-1)).toBeLessThan(8);
  expect(rig.warnings[0]).toContain("could not store message 1 from its source O");
});

test("counters of several origins add up, each origin's total once", () => {
  const rig = new SourceRig({}, { allowCounter: true, subjects: ["o.>"] });
  const total = (value: number): { body: string; headers: { "Nats-Incr": string } } => ({
    body: `{"val":"${value}"}`,
    headers: { "Nats-Incr": "1" },
  });
  rig.origin.deliver({ streamSequence: 1, consumerSequence: 1, ...total(5) });
  rig.repliesTo("o.a", { "Nats-Incr": "100" });
  // The intermediate totals were lost at the origin.
  rig.origin.deliver({ streamSequence: 4, consumerSequence: 2, ...total(8) });
  const last = rig.stored(rig.stream).at(-1);
  expect(last?.body).toBe('{"val":"108"}');
  expect(last?.headers).toEqual({
    "Nats-Stream-Source": "O 4 > > o.a",
    "Nats-Incr": "3",
    "Nats-Counter-Sources": '{"O":{"o.a":"8"}}',
  });
});

test("a source's index name includes every setting that identifies it", () => {
  const name = (changes: Partial<StreamSourceConfig>): string =>
    sourceIndexName({ ...origin, ...changes }, hashOf);
  expect(name({})).toBe("O > >");
  expect(name({ filterSubject: "a" })).toBe("O a >");
  expect(name({ external: { api: "a.b", deliver: "" } })).toBe("O:#3 > >");
  expect(name({ consumer: { name: "cc", deliverSubject: "x" } })).toBe("O:C=#2 > >");
  const subjectTransforms = [
    { src: "a", dest: "b" },
    { src: "", dest: "" },
  ];
  expect(name({ subjectTransforms })).toBe("O a\f> b\f>");
});

test("the header is written and read back in all its forms", () => {
  const text = sourceHeader("O a >", 12, "a", "");
  expect(text).toBe("O 12 a > a");
  const location = { stream: "O", indexName: "O a >", sequence: 12, identity: "" };
  expect(parseSourceHeader(text)).toEqual(location);
  const whole = sourceHeader("O a >", 12, "a", "83UQhC0V");
  expect(whole).toBe("O 12 a > a 83UQhC0V");
  expect(parseSourceHeader(whole)).toEqual({ ...location, identity: "83UQhC0V" });
  expect(parseSourceHeader("O 12 a >")).toEqual(location);
  const former = { ...location, indexName: "" };
  expect(parseSourceHeader("O 12")).toEqual(former);
  const short = "$JS.ACK.O.c.1.12.3.1700000000123456789.0";
  const long = "$JS.ACK.dom.hash.O.c.1.12.3.1700000000123456789.0.more";
  for (const reply of [short, long]) {
    expect(parseSourceHeader(reply)).toEqual(former);
  }
  expect(parseSourceHeader("O 12 a")).toBeNull();
  expect(parseSourceHeader("$JS.ACK.O.c")).toBeNull();
});

test("delivery metadata is parsed from both forms of the reply subject", () => {
  const delivery = new SourceDelivery();
  const read = (text: string): boolean => {
    const bytes = new TextEncoder().encode(`xx${text}yy`);
    return delivery.read(bytes, 2, text.length);
  };
  expect(read("$JS.ACK.O.con.2.12.3.1700000000123456789.5")).toBe(true);
  expect(delivery).toMatchObject({
    deliveries: 2,
    streamSequence: 12,
    consumerSequence: 3,
    timeMicros: 1_700_000_000_123_456,
    restNanos: 789,
    pending: 5,
  });
  expect(delivery.isOf("con")).toBe(true);
  expect(delivery.isOf("cot")).toBe(false);
  expect(delivery.isOf("co")).toBe(false);
  expect(read("$JS.ACK.dom.hash.O.con.1.12.3.1700000000123456789.5.token")).toBe(true);
  expect(delivery.isOf("con")).toBe(true);
  expect(delivery.pending).toBe(5);
  for (const text of [
    "",
    "$JS.ACK.O.con.2",
    "$JS.NAK.O.con.2.12.3.17.5",
    "$JS.ACK.O.c.1.x.3.1.0",
  ]) {
    expect([text, read(text)]).toEqual([text, false]);
  }
});
