import { expect, test } from "bun:test";
import type { Change } from "../../../src/definitions/comparison.ts";
import { hasPendingRetention } from "../../../src/definitions/pending-retention.ts";
import { planOf, type Readers, type Step, type Write } from "../../../src/definitions/plan.ts";
import { changesBetween, definitionsIn, interest, nameOf, pending } from "./stored-streams.ts";

function writeText({ change, config, pauseMillis }: Write): string {
  const name = `${nameOf(change)}${hasPendingRetention(config) ? " pending" : ""}`;
  return change.kind === "missing"
    ? `create ${name}${pauseMillis ? ` paused for ${Math.floor(pauseMillis / 1000)}s` : ""}`
    : `update ${name} (${change.differences.map(({ field }) => field).join(" ")})`;
}

function readersText(verb: string, change: Change, { consumers, copies }: Readers): string {
  const names = [...consumers.map(nameOf), ...copies.map(({ copy }) => copy)];
  return [`${verb} ${nameOf(change)}`, ...names].join(" if ");
}

function textOf(step: Step): string {
  switch (step.kind) {
    case "write":
      return step.writes.map(writeText).join(", ");
    case "open":
      return step.openings.map((one) => readersText("open", one.update.change, one)).join(", ");
    case "complete":
    case "resume":
      return step.completions.map((one) => readersText(step.kind, one.change, one)).join(", ");
    default:
      return `on nats-server, complete ${step.completions.map(({ change }) => nameOf(change)).join(" ")}`;
  }
}

function stepsBetween(
  stored: string,
  wanted: string,
  createOnly: readonly string[] = [],
): string[] {
  const changes = changesBetween(stored, wanted);
  return planOf(changes, definitionsIn(wanted), new Set(createOnly)).steps.map(textOf);
}

const queue = "retention: workqueue, consumers: [{ name: c }]";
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
    ["create S.c", "open S if S.c"],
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
    "the consumer of an added subject precedes the update",
    "{ name: S, subjects: [a], retention: interest }",
    `{ name: S, subjects: [a, b], ${interest} }`,
    ["create S.c", "open S if S.c"],
  ],
  [
    "a consumer that inherits new limits follows those, and precedes the subject",
    "{ name: S, subjects: [a], retention: interest }",
    `{ name: S, subjects: [a, b], consumer_limits: { max_ack_pending: 5 }, ${interest} }`,
    ["update S (consumer_limits)", "create S.c", "open S if S.c"],
  ],
  [
    "a consumer gets a renamed subject before its stream does, and loses the former one last",
    "{ name: S, subjects: [a], retention: interest, consumers: [{ name: c, filter_subject: a }] }",
    "{ name: S, subjects: [b], consumers: [{ name: c, filter_subject: b }] }",
    ["update S.c (filter_subject)", "open S if S.c", "update S.c (filter_subject)"],
  ],
  [
    "a consumer of an interest stream gives up a subject after another one has taken it",
    "{ name: S, retention: interest, consumers: [{ name: c, filter_subjects: [a, b] }] }",
    "{ name: S, consumers: [{ name: c, filter_subjects: [a] }, { name: d, filter_subject: b }] }",
    ["create S.d", "update S.c (filter_subjects)"],
  ],
  [
    "an origin gets its subject after a copy has got its source, which follows its consumer",
    "{ name: S, subjects: [a], retention: interest }, { name: T, retention: interest }",
    `{ name: S, subjects: [a, b] }, { name: T, ${fromS}, ${interest} }`,
    ["create T.c", "open T if T.c", "open S if T.c if T"],
  ],
  [
    "the workers of a queue precede its copy, and are paused until it has connected",
    "",
    `{ name: A, ${fromS} }, { name: S, ${queue} }`,
    ["create S", "create S.c paused for 30s", "create A", "resume S.c if A"],
  ],
  [
    "the workers of a new queue wait longer for an existing copy",
    `{ name: A, ${fromS} }`,
    `{ name: A, ${fromS} }, { name: S, ${queue} }`,
    ["create S", "create S.c paused for 85s", "resume S.c if A"],
  ],
  [
    "a worker is not paused if its queue already has the copy",
    `{ name: A, ${fromS} }, { name: S, retention: workqueue }`,
    `{ name: A, ${fromS} }, { name: S, ${queue} }`,
    ["create S.c"],
  ],
  [
    "an existing worker is not paused for a new copy",
    `{ name: S, ${queue} }`,
    `{ name: A, ${fromS} }, { name: S, ${queue} }`,
    ["create A"],
  ],
  [
    "a stream does not wait for the copy of an external stream with its name",
    "",
    '{ name: S, retention: interest }, { name: A, mirror: { name: S, external: { api: "$JS.hub.API" } } }',
    ["create S", "create A"],
  ],
  [
    "a new origin is completed after its copies, except on nats-server",
    "",
    `{ name: FAR, mirror: { name: ALL } }, { name: ALL, ${fromS} }, { name: S, ${interest} }`,
    [
      "create S pending",
      "create S.c",
      "on nats-server, complete S",
      "create FAR, create ALL",
      "complete S if S.c if ALL",
    ],
  ],
  [
    "a copy frees its subject first, and is scaled and connected after its origin exists",
    "{ name: OLD, subjects: [a, b], num_replicas: 3 }",
    `{ name: OLD, subjects: [a], num_replicas: 1, ${fromS} }, { name: S, subjects: [b], ${interest} }`,
    [
      "update OLD (subjects)",
      "create S pending",
      "create S.c",
      "on nats-server, complete S",
      "update OLD (subjects num_replicas sources)",
      "complete S if S.c if OLD",
    ],
  ],
  [
    "interest streams that source each other do not wait for each other",
    "",
    `{ name: S, sources: [{ name: T }], ${interest} }, { name: T, ${fromS}, ${interest} }`,
    [
      "create S pending, create T pending",
      "create S.c, create T.c",
      "on nats-server, complete S T",
      "complete S if S.c if T.c if T, complete T if T.c if S.c if S",
    ],
  ],
])("%s", (_, stored, wanted, steps) => {
  expect(stepsBetween(stored, wanted)).toEqual(steps);
});

test("an interest stream that the user may not update is created at once", () => {
  expect(stepsBetween("", `{ name: S, ${interest} }`, ["S"])).toEqual(["create S", "create S.c"]);
});
