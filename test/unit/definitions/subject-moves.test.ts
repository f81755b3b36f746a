import { expect, test } from "bun:test";
import { accepted, refused } from "../../../src/base/result.ts";
import {
  mayDiscardReturned,
  movesIn,
  returnSubjects,
} from "../../../src/definitions/subject-moves.ts";
import { changesBetween, nameOf, storedStreams } from "./stored-streams.ts";

/** Expands `A=a,b B=c` to the streams A and B with these subjects. */
function streams(text: string): string {
  return text.replace(/(\w+)=(\S+)/g, (_, name, subjects) => {
    return `{ name: ${name}, subjects: ${JSON.stringify(subjects.split(","))} },`;
  });
}

test.each([
  ["A=a,b", "A=a B=b", ["b A B"]],
  ["A=a,b B=c", "A=a B=b,c", ["b A B"]],
  ["A=a.>", "A=a.x B=a.y,b", ["a.y A B"]],
  ["A=a,b.x", "A=a B=b.*", ["b.x A B"]],
  ["A=a,b.*.x", "A=a B=b.y.>", ["b.y.x A B"]],
  ["A=a,b", "A=a B=c", []],
  ["A=a.x", "A=a.* B=a.x", []],
])("from %s to %s, the moves are %j", (stored, wanted, expected) => {
  const moves = movesIn(changesBetween(streams(stored), streams(wanted)));
  expect(moves.map(({ subject, from, to }) => `${subject} ${nameOf(from)} ${nameOf(to)}`)).toEqual(
    expected,
  );
});

/** Every change of B has failed. The server has the streams `after`, and may reject the return. */
async function returned(stored: string, wanted: string, after: string, isRejected = false) {
  const failure = { code: null, description: "no" };
  const outcomes = changesBetween(streams(stored), streams(wanted)).map((change) => ({
    change,
    failure: nameOf(change) === "B" ? failure : null,
    overridden: [],
  }));
  const configs = storedStreams(streams(after));
  const updates: string[] = [];
  const results = await returnSubjects(outcomes, async (operation, body) => {
    const [, verb, name = ""] = operation.split(".");
    if (verb === "UPDATE") {
      updates.push(`${name}=${body?.["subjects"]}`);
    }
    const config = configs.get(name);
    return config && !(isRejected && body) ? accepted(config) : refused(failure);
  });
  return { updates, texts: results.flatMap((one) => one.returned ?? []) };
}

test.each([
  ["B was not created", "A=a,b", "A=a B=b", "A=a", ["A=a,b"]],
  ["B was not updated", "A=a,b B=c", "A=a B=b,c", "A=a B=c", ["A=a,b"]],
  ["B exists without a consumer", "A=a,b", "A=a B=b", "A=a B=b", []],
  ["A was not updated", "A=a,b", "A=a B=b", "A=a,b", []],
  ["C has taken another part", "A=a.*", "A=a.x B=a.y C=a.z", "A=a.x C=a.z", ["A=a.x,a.y"]],
  ["C has taken the same subject", "A=a,b", "A=a B=b C=b", "A=a C=b", []],
  ["B overlaps what A keeps", "A=a.*", "A=a.x B=a.>", "A=a.x", ["A=a.*"]],
])("if %s, the updates are right", async (_, stored, wanted, after, updates) => {
  const result = await returned(stored, wanted, after);
  expect(result.updates).toEqual(updates);
  expect(result.texts).toHaveLength(updates.length);
});

test.each([
  ["is rejected", "A=a"],
  ["cannot read the stream", ""],
])("a return that %s is reported", async (_, after) => {
  expect((await returned("A=a,b", "A=a B=b", after, true)).texts).toEqual([
    expect.stringMatching(/^subject b may have no stream.*stream A: no$/),
  ]);
});

const interestA = "{ name: A, retention: interest }";
const copyOf = (origin: string) => `{ name: C, sources: [{ name: ${origin} }] }`;
const noCopy = "{ name: C, sources: [] }";

test.each([
  ["A changes to interest retention", "{ name: A }", interestA, true],
  ["A loses a copy", `${interestA}, ${copyOf("A")}`, `${interestA}, ${noCopy}`, true],
  [
    "the copy of A gets a lower limit",
    `${interestA}, ${copyOf("A")}`,
    `${interestA}, { name: C, max_msgs: 5, sources: [{ name: A }] }`,
    true,
  ],
  ["another stream loses a copy", `${interestA}, ${copyOf("X")}`, `${interestA}, ${noCopy}`, false],
  ["A has limits retention", `{ name: A }, ${copyOf("A")}`, `{ name: A }, ${noCopy}`, false],
  ["A gets a lower limit", interestA, "{ name: A, retention: interest, max_msgs: 5 }", true],
  ["A gets a lower limit with limits retention", "{ name: A }", "{ name: A, max_msgs: 5 }", true],
  [
    "A gets a transform",
    interestA,
    "{ name: A, retention: interest, subject_transform: { src: a, dest: b } }",
    true,
  ],
  ["A gets a higher limit", "{ name: A, max_msgs: 5 }", "{ name: A, max_msgs: 9 }", false],
  [
    "B gets a lower limit",
    "{ name: A }, { name: B }",
    "{ name: A }, { name: B, max_msgs: 5 }",
    false,
  ],
])("if %s, the risk of a return to A is detected correctly", (_, stored, wanted, expected) => {
  const config = storedStreams(wanted).get("A") ?? {};
  expect(mayDiscardReturned("A", config, changesBetween(stored, wanted))).toBe(expected);
});
