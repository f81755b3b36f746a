import { expect, test } from "bun:test";
import { accepted, refused } from "../../../src/base/result.ts";
import { blockedByLaterRound, execute } from "../../../src/definitions/executor.ts";
import { planSteps } from "../../../src/definitions/plan.ts";
import type { JsonObject } from "../../../src/formats/json-fields.ts";
import { type ApiError, apiErrors } from "../../../src/jetstream/api-error.ts";
import { changesBetween, interest, nameOf, pending, storedStreams } from "./stored-streams.ts";

/** The server rejects the first request for each operation in `errors`, and accepts the others. */
async function run(stored: string, wanted: string, errors: Readonly<Record<string, ApiError>>) {
  const configs = new Map<string, JsonObject>(storedStreams(stored));
  const sent: string[] = [];
  const steps = planSteps(changesBetween(stored, wanted), new Set());
  const outcomes = await execute(steps, async (operation, body) => {
    const error = sent.includes(operation) ? undefined : errors[operation];
    sent.push(operation);
    if (error !== undefined) {
      return refused({ code: error.errCode, description: "rejected" });
    }
    const name = operation.split(".").slice(2).join(".");
    configs.set(name, body ?? configs.get(name) ?? {});
    return accepted(configs.get(name) ?? {});
  });
  const failures = [...outcomes.values()].flatMap(({ change, failure }) =>
    failure === null ? [] : [`${nameOf(change)}: ${failure.description}`],
  );
  const blocked = blockedByLaterRound([...outcomes.values()]).map(nameOf);
  return { sent, failures, blocked };
}

const invalid = apiErrors.invalidJson("");
const newStream = `{ name: S, ${interest} }`;

test("a stream that was not created gets no consumer and is not completed", async () => {
  expect(await run("", `${newStream}, { name: T }`, { "STREAM.CREATE.S": invalid })).toEqual({
    sent: ["STREAM.CREATE.S", "STREAM.CREATE.T"],
    failures: ["S: rejected", "S.c: its stream was not created"],
    blocked: [],
  });
});

test("a stream whose consumer was rejected keeps limits retention", async () => {
  expect(await run("", newStream, { "CONSUMER.CREATE.S.c": invalid })).toMatchObject({
    sent: ["STREAM.CREATE.S", "CONSUMER.CREATE.S.c"],
    failures: ["S: it has limits retention until all its consumers exist", "S.c: rejected"],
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

test.each([
  [{}, []],
  [{ "CONSUMER.CREATE.S.c": invalid }, ["CONSUMER.CREATE.S.c"]],
])("an early consumer is sent again only if it has failed (%#)", async (errors, again) => {
  const stored = "{ name: S, subjects: [a], retention: interest }";
  expect(await run(stored, `{ name: S, subjects: [a, b], ${interest} }`, errors)).toMatchObject({
    sent: ["CONSUMER.CREATE.S.c", "STREAM.UPDATE.S", ...again],
    failures: [],
  });
});

test.each([
  ["STREAM.CREATE.S", apiErrors.maximumStreamsLimit],
  ["STREAM.CREATE.S", apiErrors.insufficientResources],
  ["STREAM.CREATE.S", apiErrors.memoryResourcesExceeded],
  ["STREAM.CREATE.S", apiErrors.storageResourcesExceeded],
  ["STREAM.CREATE.S", apiErrors.clusterNoPeers("")],
  ["CONSUMER.CREATE.S.c", apiErrors.consumerInvalidPolicy("")],
])("a failure of %s with %j blocks the stream and its consumer", async (operation, error) => {
  expect((await run("", newStream, { [operation]: error })).blocked).toEqual(["S", "S.c"]);
});
