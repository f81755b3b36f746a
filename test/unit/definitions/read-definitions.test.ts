import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { consumerFields, streamFields } from "../../../src/definitions/fields.ts";
import {
  readDefinitionsFile,
  readDefinitionsObject,
} from "../../../src/definitions/read-definitions.ts";
import { decodeText } from "../../../src/formats/decode-text.ts";
import { memoryPorts } from "../config/loading.ts";

function read(text: string, others: Record<string, string> = {}) {
  return readDefinitionsFile("d.conf", memoryPorts({ "d.conf": text, ...others }));
}

const givenIn = (fields: string): string =>
  JSON.stringify(read(`streams: [{ name: S, ${fields} }]`).assets[0]?.given);

test.each([
  ["max_age: 5m", '{"max_age":300000000000}'],
  ['max_age: "1w2d12h"', '{"max_age":820800000000000}'],
  ["max_age: 1.5d", '{"max_age":129600000000000}'],
  ["max_age: 365d", '{"max_age":31536000000000000}'],
  ["max_age: 31536000000000001", '{"max_age":31536000000000001}'],
  ["max_age: 6.048e+14", '{"max_age":604800000000000}'],
  ["max_age: 1500000000", '{"max_age":1500000000}'],
  ["max_age: 604.8ms", '{"max_age":604800000}'],
  ["max_age: -1, replicas: 3", '{"max_age":0,"num_replicas":3}'],
  ["max_bytes: 1GB", '{"max_bytes":1073741824}'],
  ['max_bytes: "1.5 KiB"', '{"max_bytes":1536}'],
  ["max_msgs: 0, num_replicas: 0", '{"max_msgs":-1}'],
  ["subjects: a.b, description: 12", '{"subjects":["a.b"],"description":"12"}'],
  [
    'mirror { name: T, opt_start_time: "2030-01-31 12:00:00+02:00" }',
    '{"mirror":{"name":"T","opt_start_time":"2030-01-31T12:00:00+02:00"}}',
  ],
  ['metadata { "include": "x", "_nats.ver": "2" }', '{"metadata":{"include":"x"}}'],
])("%s is sent as %s", (fields, sent) => {
  expect(givenIn(fields)).toBe(sent);
});

test.each([50, 120, 250, 333, 450, 750, 1250])("the nanoseconds of %d ms are an age", (millis) => {
  expect(givenIn(`max_age: ${millis * 1e6}`)).toBe(`{"max_age":${millis * 1e6}}`);
});

test("the milliseconds of up to 120 hours or days are not an age", () => {
  for (let count = 1; count <= 120; count++) {
    expect(() => givenIn(`max_age: ${count * 3_600_000}`)).toThrow("add a unit");
    expect(() => givenIn(`max_age: ${count * 86_400_000}`)).toThrow("add a unit");
  }
});

test.each([
  [
    "streams: [{ name: S\n max_ag: 1h }]",
    'd.conf:2:2: unknown field "max_ag" (did you mean "max_age"?)',
  ],
  ["stream: []", 'd.conf:1:0: unknown field "stream" (did you mean "streams"?)'],
  ["streams: [{ name: S, placement { tag: a } }]", 'unknown field "tag"'],
  ["streams: [{ name: S, consumers: [{ name: c, ack_wait: 30 }] }]", "would be 30 nanoseconds"],
  [
    "buckets: [{ name: b, ttl: 604800000 }]",
    '"ttl" would be 604.8ms, because a plain number is nanoseconds: add a unit, as in "7d" for 604800000 milliseconds or "7000d" for 604800000 seconds',
  ],
  ["streams: [{ name: S, max_age: 157680000 }]", '"1825d" for 157680000 seconds'],
  ["name: S, consumers: [{ name: c, inactive_threshold: 3.6e+6 }]", '"1h" for 3600000 milli'],
  ["streams: [], consumers: [{ name: c }]", "a consumer belongs in its stream"],
  ["stream_name: S, name: c, config {}, created: now", "a consumer belongs in its stream"],
  ["name: S, buckets: []", 'a stream belongs in the list "streams"'],
  ["streams: [{ name: S, config { max_age: 1h } }]", 'unknown field "config"'],
  ["object_stores: [{ name: o, mirror { name: p } }]", 'unknown field "mirror"'],
  ["streams: [{ name: S, max_age: 1month }]", '"max_age" takes a duration'],
  ["streams: [{ name: S, max_msgs: 10.000 }]", '"max_msgs" takes a whole number'],
  ["streams: [{ name: S, max_age: 1h, max_age: 2h }]", '"max_age" is set twice'],
  ['streams: [{ name: "a b" }]', "must not contain whitespace"],
  ["streams: [\n{ subjects: a\n}]", 'd.conf:2:3: the stream has no "name"'],
  ["streams: [{ name: KV_b }], buckets: [{ name: b }]", "bucket b is defined twice"],
  ["buckets: [{ name: b, history: 65 }]", "the history must be from 1 to 64"],
  ["buckets: [{ name: b, ttl: 1h, max_age: 1h }]", "are the same setting"],
  ["streams: [", "d.conf: Parse error on line 1"],
  ["```json\n{}\n```", "remove the Markdown fence"],
  ["", "d.conf: the file defines nothing"],
  ['[{ "name": "S" }]', 'd.conf: the file must be an object, as in {"streams": [...]}'],
])("%j is rejected", (text, message) => {
  expect(() => read(text)).toThrow(message);
});

test("the lists of included files add up", () => {
  const { assets } = read("include a.conf\nstreams: [{ name: B }]", {
    "a.conf": "streams: [{ name: A }]",
  });
  expect(assets.map(({ stream }) => stream)).toEqual(["A", "B"]);
});

test("the files of the nats CLI, and a bracket on its own line, define the same stream", () => {
  const config = { name: "S", subjects: ["s.>"], max_age: 6e10, consumer_limits: {} };
  const info = { config, created: "2030-01-31T12:00:00Z", state: { messages: 1 }, sources: [] };
  const expected = readDefinitionsObject({ streams: [config] }, memoryPorts({}));
  for (const file of [config, info, { config }, { streams: [info] }]) {
    expect(read(JSON.stringify(file, null, 2))).toEqual(expected);
    expect(read(JSON.stringify(file, null, 2).replace(/ (?=[[{])/g, "\r\n"))).toEqual(expected);
  }
});

test("files of single streams are included inside the list, where they cannot be merged", () => {
  const files = { "a.json": '{"name": "A"}', "b.json": '{"name": "B"}' };
  expect(() => read("include a.json\ninclude b.json", files)).toThrow('in the list "streams"');
  const { assets } = read("streams: [{ include a.json }, { include b.json }]", files);
  expect(assets.map(({ stream }) => stream)).toEqual(["A", "B"]);
});

test("a variable may have the name of a field", () => {
  expect(read("name: S, streams: [{ name: $name }]").assets).toHaveLength(1);
  expect(givenIn("replicas: 3, max_consumers: $replicas")).toBe('{"max_consumers":3}');
  const [bucket] = read("buckets: [{ name: b, replicas: 3, history: $replicas }]").assets;
  expect(bucket?.given["num_replicas"]).toBeDefined();
  expect(givenIn("replicas: 3, num_replicas: $replicas")).toBe('{"num_replicas":3}');
  expect(
    givenIn("replicas: 1, num_replicas: 3, consumers: [{ name: c, num_replicas: $replicas }]"),
  ).toBe('{"num_replicas":3}');
});

test("a bucket's mirror and sources become those that the client libraries create", () => {
  const own = { name: "PLAIN", subject_transforms: [{ src: "a.>", dest: "$KV.all.>" }] };
  const buckets = [
    { name: "copy", mirror: { name: "carts" }, ttl: "30s", max_bucket_size: "1KB" },
    { name: "all", sources: [{ name: "KV_carts" }, own] },
    { name: "promoted", mirror: null },
  ];
  const { assets } = readDefinitionsObject({ buckets }, memoryPorts({}));
  const transform = { src: "$KV.carts.>", dest: "$KV.all.>" };
  expect(assets.map(({ initial, given }) => ({ ...initial, ...given }))).toMatchObject([
    {
      mirror: { name: "KV_carts" },
      subjects: undefined,
      mirror_direct: true,
      max_msgs_per_subject: 1,
      max_bytes: 1024,
      duplicate_window: 30e9,
    },
    {
      subjects: ["$KV.all.>"],
      sources: [{ name: "KV_carts", subject_transforms: [transform] }, own],
      duplicate_window: 120e9,
    },
    { mirror: null },
  ]);
  expect(assets[2]?.given["subjects"]).toEqual(["$KV.promoted.>"]);
});

test("the manual's example means the same as an object, and as Windows saves it", () => {
  const [, json = ""] =
    /```json\n(.*?)```/s.exec(readFileSync("docs/definitions.md", "utf8")) ?? [];
  const expected = readDefinitionsObject(JSON.parse(json), memoryPorts({}));
  expect(expected.assets.map(({ label }) => label)).toEqual([
    "stream ORDERS",
    "consumer ORDERS > billing",
    "stream DEAD",
    "bucket carts",
    "object store invoices",
  ]);
  const saved = `\ufeff// Orders\r\n${json.replaceAll("\n", "\r\n").replaceAll('" }]', '", },]')}`;
  for (const encoding of ["utf8", "utf16le"] as const) {
    expect(read(decodeText(Buffer.from(saved, encoding)))).toEqual(expected);
  }
});

test("the tables have every field of the JetStream API that a user may set", () => {
  const fieldsIn = (path: string, start: string): string[] => {
    const source = readFileSync(`src/jetstream/${path}-config-json.ts`, "utf8");
    const table = source.slice(source.indexOf(start)).split("\n}")[0] ?? "";
    return [...table.matchAll(/: (?:field|optional)\("(\w+)"/g)]
      .map(([, name = ""]) => name)
      .sort();
  };
  expect(Object.keys(streamFields).sort()).toEqual(
    fieldsIn("stream/config/stream", "const streamFields"),
  );
  expect([...Object.keys(consumerFields), "direct", "sourcing"].sort()).toEqual(
    fieldsIn("consumer/config/consumer", "const configRecord"),
  );
});

test("an unknown key of megabytes is reported in a short line", () => {
  expect(() => givenIn(`${"k".repeat(3_000_000)}: 1`)).toThrow(
    /^d\.conf:1:\d+: unknown field "k{1,256}\[\d+ characters omitted\]k{1,256}"$/,
  );
});
