import { expect, test } from "bun:test";
import * as fc from "fast-check";
import {
  filterOf,
  interestOf,
  subjectOfTopic,
  topicOfSubject,
} from "../../../src/mqtt/message/topics.ts";
import { PatternTrie } from "../../../src/subjects/pattern-trie.ts";
import { isValidLiteral, isValidSubject } from "../../../src/subjects/subject.ts";

const level = fc.string({
  unit: fc.constantFrom("a", ".", " ", "*", ">", "$", "20", "2A", "é", "上"),
  maxLength: 3,
});
const topic = fc
  .array(level, { minLength: 1, maxLength: 4 })
  .map((levels) => levels.join("/"))
  .filter((text) => text !== "");

test.each([
  ["a/b", "a.b"],
  ["/a", "/.a"],
  ["a/", "a./"],
  ["a//b", "a./.b"],
  ["a.b/c", "a//b.c"],
  ["/", "/./"],
  ["a*/b>", "a*.b>"],
  ["a b/*", "a/20b./2A"],
])("the topic %j is the subject %j", (name, subject) => {
  expect([subjectOfTopic(name), topicOfSubject(subject)]).toEqual([subject, name]);
});

test("every topic becomes a literal subject, and comes back unchanged", async () => {
  const isValid = (name: string): boolean => {
    const subject = subjectOfTopic(name) ?? "";
    return isValidSubject(subject) && isValidLiteral(subject) && topicOfSubject(subject) === name;
  };
  await fc.assert(fc.property(topic, isValid), { seed: 1, numRuns: 2000 });
});

test.each(["", "a/+", "a#", "a\tb", "a\r\nPUB x", "\x7f", "\x85", "\uffff"])(
  "%j is not a topic",
  (name) => {
    expect(subjectOfTopic(name)).toBeNull();
  },
);

test.each(["a.+", "#", "a.\udcff", "a\0", "/"])("the subject %j has no topic", (subject) => {
  expect(topicOfSubject(subject)).toBeNull();
});

test.each(["a/#/b", "a+", "a/b#", "$share/g", "$share/g/", "$share/+/a", "a/".repeat(256)])(
  "%j is not a filter",
  (filter) => {
    expect(interestOf(filter)).toBeNull();
  },
);

/** The rules of the standard, on topics. */
function matches(filter: readonly string[], name: readonly string[]): boolean {
  const [first, ...rest] = filter;
  return (
    first === "#" ||
    (first === undefined || name.length === 0
      ? first === name[0]
      : (first === "+" || first === name[0]) && matches(rest, name.slice(1)))
  );
}

test("the filter index matches as the standard says, also after removals", async () => {
  const levels = (...names: string[]): fc.Arbitrary<string[]> =>
    fc.array(fc.constantFrom(...names), { minLength: 1, maxLength: 3 });
  const filter = fc
    .tuple(levels("a", "$b", "*", "+"), fc.boolean())
    .map(([some, hasTail]) => (hasTail ? some.with(-1, "#") : some).join("/"));
  const check = (filters: string[], name: string[]): void => {
    const index = new PatternTrie<string>();
    for (const one of filters) {
      index.add(interestOf(one)?.subject ?? "", one);
    }
    for (const one of filters.slice(0, 3)) {
      index.remove(interestOf(one)?.subject ?? "", one);
    }
    const expected = filters
      .slice(3)
      .filter((one) => matches(one.split("/"), name) && !(name[0] === "$b" && /^[+#]/.test(one)));
    expect(index.matchTopic(subjectOfTopic(name.join("/")) ?? "").toSorted()).toEqual(
      expected.toSorted(),
    );
  };
  await fc.assert(
    fc.property(fc.uniqueArray(filter, { maxLength: 12 }), levels("a", "$b", "*"), check),
    {
      seed: 1,
      numRuns: 500,
    },
  );
});

test.each(["a/+/#", "v1.0/a b//*/>", "/", "$share/a.b:c/jobs/#"])(
  "the filter %s is recovered from its subject and queue group",
  (filter) => {
    expect(filterOf(interestOf(filter) ?? { subject: "", queue: "" })).toBe(filter);
  },
);
