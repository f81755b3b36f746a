import { expect, test } from "bun:test";
import { accepted, refused } from "../../../src/base/result.ts";
import { execute } from "../../../src/definitions/executor.ts";
import { planOf } from "../../../src/definitions/plan.ts";
import type { JsonObject } from "../../../src/formats/json-fields.ts";
import { type ApiError, apiErrors } from "../../../src/jetstream/api-error.ts";
import {
  changesBetween,
  definitionsIn,
  interest,
  nameOf,
  pending,
  storedStreams,
} from "./stored-streams.ts";

/**
 * The server rejects the first request for each operation in `errors`, and accepts the others. A
 * copy has connected once `connectMillis` have been waited.
 */
async function run(
  stored: string,
  wanted: string,
  errors: Readonly<Record<string, ApiError>> = {},
  connectMillis = 0,
) {
  const configs = new Map<string, JsonObject>(storedStreams(stored));
  const sent: string[] = [];
  /** Each update of a stream, with its subjects. */
  const updates: string[] = [];
  let waitedMillis = 0;
  const changes = changesBetween(stored, wanted);
  const outcomes = await execute(changes, planOf(changes, definitionsIn(wanted), new Set()), {
    isOwnServer: true,
    probe: async () => null,
    warn: () => undefined,
    pause: async (millis) => {
      waitedMillis += millis;
    },
    describe: async (stream) => {
      sent.push(`STREAM.INFO.${stream}`);
      const active = waitedMillis >= connectMillis ? 0 : -1;
      return accepted({ config: configs.get(stream), sources: [{ name: "S", active }] });
    },
    send: async (operation, body = {}) => {
      const error = sent.includes(operation) ? undefined : errors[operation];
      sent.push(operation);
      if (error !== undefined) {
        return refused({ code: error.errCode, description: "rejected" });
      }
      const name = operation.split(".").slice(2).join(".");
      configs.set(name, body);
      if (operation.startsWith("STREAM.UPDATE.")) {
        updates.push(`${name} ${body["subjects"]}`);
      }
      return accepted(body);
    },
  });
  const failures = outcomes.flatMap(({ change, failure }) =>
    failure === null ? [] : [`${nameOf(change)}: ${failure.description}`],
  );
  return { sent, failures, updates };
}

const invalid = apiErrors.invalidJson("");
const newStream = `{ name: S, ${interest} }`;

test("a stream that was not created gets no consumer and is not completed", async () => {
  expect(await run("", `${newStream}, { name: T }`, { "STREAM.CREATE.S": invalid })).toEqual({
    sent: ["STREAM.CREATE.S", "STREAM.CREATE.T"],
    failures: ["S: rejected", "S.c: its stream was not created"],
    updates: [],
  });
});

test("a stream whose consumer was rejected keeps limits retention", async () => {
  expect(await run("", newStream, { "CONSUMER.CREATE.S.c": invalid })).toMatchObject({
    sent: ["STREAM.CREATE.S", "CONSUMER.CREATE.S.c"],
    failures: [
      "S: it has limits retention until all its consumers exist, and lacks consumer S > c",
      "S.c: rejected",
    ],
  });
});

test("an interrupted creation is completed after a rejected update, which is reported", async () => {
  const wanted = `{ name: S, max_msgs: 5, ${interest} }`;
  const errors = { "STREAM.UPDATE.S": invalid };
  expect(await run(`{ name: S, ${pending} }`, wanted, errors)).toMatchObject({
    sent: ["STREAM.UPDATE.S", "CONSUMER.CREATE.S.c", "STREAM.INFO.S", "STREAM.UPDATE.S"],
    failures: ["S: rejected"],
  });
});

test("an update whose subject was still in use is repeated after the others", async () => {
  const stored = "{ name: A, subjects: [a] }, { name: B, subjects: [b, c] }";
  const wanted = "{ name: A, subjects: [a, c] }, { name: B, subjects: [b] }";
  const errors = { "STREAM.UPDATE.A": apiErrors.streamSubjectOverlap };
  expect(await run(stored, wanted, errors)).toMatchObject({
    sent: ["STREAM.UPDATE.A", "STREAM.UPDATE.B", "STREAM.UPDATE.A"],
    failures: [],
  });
});

const beforeMove =
  "{ name: OLD, subjects: [a, b, 订单] }, { name: S, subjects: [s], retention: interest }";
const afterMove = `{ name: OLD, subjects: [a] }, { name: S, subjects: [s, b, 订单],
  consumers: [{ name: b, filter_subject: b }, { name: c, filter_subject: 订单 }] }`;

test("a moved subject leaves its stream after the consumers exist, directly before it is added", async () => {
  expect(await run(beforeMove, afterMove)).toEqual({
    sent: ["CONSUMER.CREATE.S.b", "CONSUMER.CREATE.S.c", "STREAM.UPDATE.OLD", "STREAM.UPDATE.S"],
    updates: ["OLD a", "S s,b,订单"],
    failures: [],
  });
});

test("only the subject of a rejected consumer stays in its former stream", async () => {
  expect(await run(beforeMove, afterMove, { "CONSUMER.CREATE.S.c": invalid })).toMatchObject({
    updates: ["OLD a,订单", "S s,b"],
    failures: [
      "OLD: it keeps 订单 until stream S can take it",
      "S: it does not get 订单 yet, because it would discard messages without consumer S > c",
      "S.c: rejected",
    ],
  });
});

test("a consumer that lacked the stream of its dead letters gets its subject in the same run", async () => {
  const errors = { "CONSUMER.CREATE.S.c": apiErrors.consumerInvalidPolicy("") };
  const { updates, failures } = await run(beforeMove, afterMove, errors);
  expect([updates.slice(-2), failures]).toEqual([["OLD a", "S s,b,订单"], []]);
});

test.each([
  ["a new stream", "", "S: it has limits retention until all its consumers exist, and lacks"],
  [
    "an existing stream",
    "{ name: S, subjects: [a], retention: interest }",
    "S: it does not get b yet, because it would discard messages without",
  ],
])("%s waits a limited time for its copy to connect", async (_, stored, failure) => {
  const wanted =
    "{ name: S, subjects: [a, b], retention: interest }, { name: A, sources: [{ name: S }] }";
  expect(await run(stored, wanted, {}, 5000)).toMatchObject({ updates: ["S a,b"], failures: [] });
  expect(await run(stored, wanted, {}, 60_000)).toMatchObject({
    updates: [],
    failures: [`${failure} its copy A (it has not connected in time)`],
  });
});

test.each([
  ["STREAM.CREATE.S", apiErrors.maximumStreamsLimit],
  ["STREAM.CREATE.S", apiErrors.insufficientResources],
  ["STREAM.CREATE.S", apiErrors.memoryResourcesExceeded],
  ["STREAM.CREATE.S", apiErrors.storageResourcesExceeded],
  ["STREAM.CREATE.S", apiErrors.clusterNoPeers("")],
  ["CONSUMER.CREATE.S.c", apiErrors.consumerInvalidPolicy("")],
])("a failure of %s with %j is followed by another attempt", async (operation, error) => {
  const { sent, failures } = await run("", newStream, { [operation]: error });
  expect([sent.filter((one) => one === operation).length, failures]).toEqual([2, []]);
});

const beforeHandover =
  "{ name: S, subjects: [a, b], retention: interest, consumers: [{ name: c, filter_subjects: [a, b] }] }";
const narrowed = "{ name: c, filter_subjects: [a] }";

test("a consumer keeps the subject that a rejected consumer was to take over", async () => {
  const wanted = `{ name: S, consumers: [${narrowed}, { name: d, filter_subject: b }] }`;
  expect(await run(beforeHandover, wanted, { "CONSUMER.CREATE.S.d": invalid })).toMatchObject({
    sent: ["CONSUMER.CREATE.S.d"],
    failures: [
      "S.c: it keeps its former subjects, because its stream would discard messages without consumer S > d",
      "S.d: rejected",
    ],
  });
});

test("a consumer gives up a subject after a new copy has connected", async () => {
  const wanted = `{ name: S, consumers: [${narrowed}] }, { name: T, sources: [{ name: S }] }`;
  expect(await run(beforeHandover, wanted, {}, 10)).toMatchObject({
    sent: ["STREAM.CREATE.T", "STREAM.INFO.T", "STREAM.INFO.T", "CONSUMER.CREATE.S.c"],
    failures: [],
  });
});

test.each(["subjects: [a]", "retention: limits"])(
  "a consumer keeps a subject if its stream's update to %s fails",
  async (update) => {
    const wanted = `{ name: S, ${update}, consumers: [${narrowed}] }`;
    expect(await run(beforeHandover, wanted, { "STREAM.UPDATE.S": invalid })).toMatchObject({
      sent: ["STREAM.UPDATE.S"],
      failures: ["S: rejected", "S.c: it keeps its former subjects until its stream is updated"],
    });
  },
);

test("an origin does not get a subject whose consumer on its interest copy was rejected", async () => {
  const copy = "name: T, retention: interest, sources: [{ name: S }]";
  const stored = `{ name: S, subjects: [a], retention: interest }, { ${copy} }`;
  const wanted = `{ name: S, subjects: [a, b] }, { ${copy}, consumers: [{ name: c, filter_subject: b }] }`;
  expect(await run(stored, wanted, { "CONSUMER.CREATE.T.c": invalid })).toMatchObject({
    updates: [],
    failures: [
      "S: it does not get b yet, because it would discard messages without consumer T > c",
      "T.c: rejected",
    ],
  });
});
