import { expect, test } from "bun:test";
import { hasPendingRetention } from "../../../src/definitions/pending-retention.ts";
import { planRetry, planSteps, type Step, type Write } from "../../../src/definitions/plan.ts";
import { changesBetween, interest, nameOf, pending } from "./stored-streams.ts";

function writeText({ change, config }: Write): string {
  const name = `${nameOf(change)}${hasPendingRetention(config) ? " pending" : ""}`;
  return change.kind === "missing"
    ? `create ${name}`
    : `update ${name} (${change.differences.map(({ field }) => field).join(" ")})`;
}

function textOf(step: Step): string {
  const parts =
    step.kind === "write"
      ? step.writes.map(writeText)
      : step.completions.map(({ change, consumers }) =>
          [`complete ${nameOf(change)}`, ...consumers.map(nameOf)].join(" if "),
        );
  return parts.join(", ");
}

const fromS = "sources: [{ name: S }]";

test.each<[name: string, stored: string, wanted: string, steps: string[]]>([
  ["a file that matches needs no step", "{ name: A }", "{ name: A }", []],
  [
    "updates precede new streams, which precede their copies and consumers",
    "{ name: A, max_msgs: 1 }",
    "{ name: M, mirror: { name: B } }, { name: B, consumers: [{ name: c }] }, { name: A, max_msgs: 2 }",
    ["update A (max_msgs)", "create B", "create M", "create B.c"],
  ],
  [
    "a stream changes to interest retention after its consumers exist",
    "{ name: S }",
    `{ name: S, ${interest} }`,
    ["create S.c", "update S (retention)"],
  ],
  [
    "a new interest stream has limits retention until its consumers exist",
    "",
    `{ name: S, ${interest} }`,
    ["create S pending", "create S.c", "complete S if S.c"],
  ],
  [
    "an interest stream without consumers is created at once",
    "",
    "{ name: S, retention: interest }",
    ["create S"],
  ],
  [
    "a counter stream is created at once",
    "",
    `{ name: S, allow_msg_counter: true, ${interest} }`,
    ["create S", "create S.c"],
  ],
  [
    "an interrupted creation needs only its remaining steps",
    `{ name: S, ${pending} }`,
    `{ name: S, ${interest} }`,
    ["create S.c", "complete S if S.c"],
  ],
  [
    "an update of an interrupted creation keeps limits retention",
    `{ name: S, ${pending} }`,
    `{ name: S, max_msgs: 5, ${interest} }`,
    ["update S pending (retention max_msgs)", "create S.c", "complete S if S.c"],
  ],
  [
    "the consumer of an added subject precedes the update, and has a second chance after it",
    "{ name: S, subjects: [a], retention: interest }",
    `{ name: S, subjects: [a, b], ${interest} }`,
    ["create S.c", "update S (subjects)", "create S.c"],
  ],
  [
    "a consumer that inherits new limits follows the update",
    "{ name: S, subjects: [a], retention: interest }",
    `{ name: S, subjects: [a, b], consumer_limits: { max_ack_pending: 5 }, ${interest} }`,
    ["update S (subjects consumer_limits)", "create S.c"],
  ],
  [
    "copies wait until their origin has interest retention, which waits for no failed consumer",
    "",
    `{ name: FAR, mirror: { name: ALL } }, { name: ALL, ${fromS} }, { name: S, ${interest} }`,
    ["create S pending", "create S.c", "complete S", "create FAR, create ALL"],
  ],
  [
    "a copy frees its subject first, and is scaled and connected after its origin is complete",
    "{ name: OLD, subjects: [a, b], num_replicas: 3 }",
    `{ name: OLD, subjects: [a], num_replicas: 1, ${fromS} }, { name: S, subjects: [b], ${interest} }`,
    [
      "update OLD (subjects)",
      "create S pending",
      "create S.c",
      "complete S",
      "update OLD (subjects num_replicas sources)",
    ],
  ],
  [
    "interest streams that source each other do not wait for each other",
    "",
    `{ name: S, sources: [{ name: T }], ${interest} }, { name: T, ${fromS}, ${interest} }`,
    ["create S pending, create T pending", "create S.c, create T.c", "complete S, complete T"],
  ],
])("%s", (_, stored, wanted, steps) => {
  expect(planSteps(changesBetween(stored, wanted), new Set()).map(textOf)).toEqual(steps);
});

test("an interest stream that the user may not update is created at once", () => {
  const changes = changesBetween("", `{ name: S, ${interest} }`);
  expect(planSteps(changes, new Set(["S"])).map(textOf)).toEqual(["create S", "create S.c"]);
});

test.each<[name: string, others: string, steps: string[]]>([
  ["a plan of one round has no second attempt", "{ name: A }", []],
  [
    "the second attempt creates an origin at once, because its copy exists",
    `{ name: A, ${fromS} }`,
    ["create S", "create S.c"],
  ],
  [
    "the second attempt creates another interest stream in steps",
    "{ name: T, retention: interest }, { name: A, mirror: { name: T } }",
    ["create S pending", "create S.c", "complete S if S.c"],
  ],
])("%s", (_, others, steps) => {
  const changes = changesBetween("", `{ name: S, ${interest} }, ${others}`);
  const blocked = changes.filter(({ definition }) => definition.stream === "S");
  expect(planRetry(changes, blocked, new Set()).map(textOf)).toEqual(steps);
});
