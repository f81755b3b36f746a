import { expect, test } from "bun:test";
import { accepted, refused } from "../../../src/base/result.ts";
import { withdrawUnconsumed } from "../../../src/definitions/unconsumed-subjects.ts";
import type { JsonObject } from "../../../src/formats/json-fields.ts";
import { changesBetween, nameOf } from "./stored-streams.ts";

const rejection = { code: null, description: "no" };

/** The interest stream S has gained the subject 订单, and its consumer for that was rejected. */
async function run(listed: readonly JsonObject[] | null, fields: JsonObject, isRejected = false) {
  const outcomes = changesBetween(
    "{ name: S, subjects: [a], retention: interest }",
    '{ name: S, subjects: [a, "订单"], consumers: [{ name: c, filter_subject: "订单" }] }',
  ).map((change) => ({
    change,
    failure: nameOf(change) === "S" ? null : rejection,
    overridden: [],
  }));
  const config = { subjects: ["a", "订单"], retention: "interest", ...fields };
  const updates: unknown[] = [];
  const [stream] = await withdrawUnconsumed(
    outcomes,
    async (_, body) => {
      if (body !== undefined) {
        updates.push(body["subjects"]);
      }
      return body && isRejected ? refused(rejection) : accepted(config);
    },
    async () => listed,
  );
  return { updates, error: stream?.failure?.description ?? null };
}

test("a subject that no listed consumer matches is removed", async () => {
  expect(await run([{ filter_subject: "a" }], {})).toEqual({
    updates: [["a"]],
    error: expect.stringContaining("it does not keep 订单"),
  });
});

test.each<[name: string, listed: JsonObject[] | null, fields: JsonObject]>([
  ["the consumers cannot be listed", null, {}],
  ["the stream has a transform", [], { subject_transform: { src: ">", dest: "t.>" } }],
  ["the stream has limits retention", [], { retention: "limits" }],
])("the subject stays if %s", async (_, listed, fields) => {
  expect(await run(listed, fields)).toEqual({ updates: [], error: null });
});

test("a rejected removal says that the stream discards messages", async () => {
  expect((await run([], {}, true)).error).toMatch(/^it discards the messages of 订单.*: no$/);
});
