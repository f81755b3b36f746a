import { describe, expect, test } from "bun:test";
import * as fc from "fast-check";
import { atOnce } from "../../../src/base/gradual.ts";
import { matches } from "../../../src/subjects/overlap.ts";
import { PatternSteps } from "../../../src/subjects/pattern-steps.ts";
import { SubjectTree } from "../../../src/subjects/subject-tree.ts";
import { type SubjectVisit, WalkPosition } from "../../../src/subjects/subject-walk.ts";
import { BytesSource, bytesOf } from "../../support/byte-snapshots.ts";
import { scaled } from "../../support/seeds.ts";

type Entry = readonly [string, number];

function allOf(tree: SubjectTree): readonly Entry[] {
  const found: Entry[] = [];
  tree.each((handle, subject) => {
    found.push([subject.text, tree.messages(handle)]);
    return true;
  });
  return found;
}

function matching(tree: SubjectTree, ...patterns: readonly string[]): readonly string[] {
  const found: string[] = [];
  tree.match(new PatternSteps(patterns), (_, subject) => {
    found.push(subject.text);
    return true;
  });
  return found;
}

function sorted(plain: ReadonlyMap<string, number>): readonly Entry[] {
  return [...plain].sort(([one], [other]) => (one < other ? -1 : 1));
}

function treeOf(...subjects: readonly string[]): SubjectTree {
  const tree = new SubjectTree();
  for (const subject of subjects) {
    tree.set(tree.insert(subject), 1, 1, 1);
  }
  return tree;
}

/**
 * Checks that a walk gives the same result in one pass as when it is restarted after every subject
 * or node.
 */
function alsoInParts(
  walk: (visit: SubjectVisit, position?: WalkPosition) => void,
): readonly string[] {
  const whole: string[] = [];
  walk((_, subject) => {
    whole.push(subject.text);
    return true;
  });
  const parts: string[] = [];
  let count: number;
  do {
    count = parts.length;
    walk(
      (_, subject) => {
        parts.push(subject.text);
        return false;
      },
      new WalkPosition(parts.at(-1)),
    );
  } while (parts.length > count);
  expect(parts).toEqual(whole);
  const stepped: string[] = [];
  for (const position = new WalkPosition(); !position.isComplete;) {
    walk((_, subject) => stepped.push(subject.text) > 0, position.allow(1));
  }
  expect(stepped).toEqual(whole);
  return whole;
}

const letters = fc.constantFrom("a", "b", "ab", "abc", "*", ">", "a*", "\xff", "0");
const token = fc.oneof(
  letters,
  fc
    .integer({ min: 0, max: 255 })
    .map((byte) => `k${String.fromCharCode(byte === 46 ? 47 : byte)}`),
);
const subjectText = fc.array(token, { minLength: 1, maxLength: 4 }).map((all) => all.join("."));
const patternText = fc
  .tuple(
    fc.array(fc.oneof(letters, fc.constant("*")), { minLength: 0, maxLength: 3 }),
    fc.boolean(),
  )
  .filter(([tokens, isOpen]) => tokens.length > 0 || isOpen)
  .map(([tokens, isOpen]) => {
    const fixed = tokens.map((one) => (one === ">" ? "*" : one));
    return [...fixed, ...(isOpen ? [">"] : [])].join(".");
  });

describe("a tree of subjects", () => {
  test("knows the common prefix of all its subjects", async () => {
    await fc.assert(
      fc.property(
        fc.array(subjectText, { minLength: 1, maxLength: 6 }),
        fc.array(subjectText, { maxLength: 3 }),
        fc.nat(8),
        (stays, goes, length) => {
          const tree = treeOf(...stays, ...goes);
          for (const subject of goes.filter((one) => !stays.includes(one))) {
            tree.remove(subject);
          }
          const prefix = stays[0]?.slice(0, length) ?? "";
          expect(tree.allBegin(prefix)).toBe(stays.every((one) => one.startsWith(prefix)));
        },
      ),
    );
    expect([new SubjectTree().allBegin("a"), treeOf("a").allBegin(null)]).toEqual([false, false]);
  });

  test("gives the lower bound that a walk finds, or a safe one if it gives up", async () => {
    const entries = fc.array(fc.tuple(subjectText, fc.nat(99), fc.nat(9)), { maxLength: 60 });
    const patterns = fc.array(patternText, { minLength: 1, maxLength: 2 });
    const wide = Array.from({ length: 0x7f }, (_, code) => String.fromCharCode(code + 1));
    const base = fc.constantFrom(0, 2 ** 32 - 50);
    await fc.assert(
      fc.property(entries, patterns, fc.nat(99), base, (all, wanted, distance, offset) => {
        const tree = new SubjectTree();
        const dense = offset > 0 ? wide.map((subject, at) => [subject, 200 - at, 0] as const) : [];
        for (const [subject, first, span] of [...dense, ...all]) {
          tree.set(tree.insert(subject), 1, offset + first, offset + first + span);
        }
        const [steps, from] = [new PatternSteps(wanted), offset + distance];
        let lowest = Number.POSITIVE_INFINITY;
        tree.match(steps, (handle) => {
          const { first, last } = tree.entry(handle);
          lowest = last < from ? lowest : Math.min(lowest, Math.max(first, from));
          return true;
        });
        expect(tree.lowerBound(steps, from, 10_000)).toBe(lowest);
        expect([from, lowest]).toContain(tree.lowerBound(steps, from, 3));
      }),
    );
  });

  test("can be walked starting from any subject", async () => {
    await fc.assert(
      fc.property(
        fc.array(subjectText, { maxLength: 60 }),
        patternText,
        subjectText,
        (subjects, pattern, other) => {
          const tree = treeOf(...subjects);
          alsoInParts((visit, after) => tree.match(new PatternSteps([pattern]), visit, after));
          const all = alsoInParts((visit, after) => tree.each(visit, after));
          const behind: string[] = [];
          // A walk can also resume after a subject that is not in the tree.
          tree.each((_, subject) => {
            behind.push(subject.text);
            return true;
          }, new WalkPosition(other));
          expect(behind).toEqual(all.filter((subject) => subject > other));
        },
      ),
    );
  });

  test("contains what a map would, in order of bytes, after any inserts and removes", async () => {
    const step = fc.record({ subject: subjectText, removes: fc.boolean() });
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 120 }), (steps) => {
        const tree = new SubjectTree();
        const plain = new Map<string, number>();
        for (const [index, { subject, removes }] of steps.entries()) {
          if (removes) {
            expect(tree.remove(subject)).toBe(plain.delete(subject));
          } else {
            tree.set(tree.insert(subject), index, index, index);
            plain.set(subject, index);
          }
        }
        expect(tree.size).toBe(plain.size);
        expect(allOf(tree)).toEqual(sorted(plain));
        for (const { subject } of steps) {
          expect(tree.find(subject) !== 0).toBe(plain.has(subject));
        }
        const loaded = new SubjectTree();
        expect(atOnce(loaded.load(new BytesSource(bytesOf(tree.snapshot()))))).toBe(true);
        expect(allOf(loaded)).toEqual(sorted(plain));
      }),
      { numRuns: scaled(150) },
    );
  });

  test("a snapshot has the state of its moment, although the tree changes while it is read", () => {
    const tree = new SubjectTree();
    const subjectOf = (n: number): string =>
      `orders.${Math.imul(n, 0x9e3779b1) >>> 0}.${"x".repeat(n % 40)}`;
    let next = 0;
    const change = (): void => {
      for (const end = next + 4000; next < end; next++) {
        tree.set(tree.insert(subjectOf(next)), next + 1, next, next);
        tree.setStale(tree.insert(subjectOf(next >>> 1)), true, false);
        tree.set(tree.insert(subjectOf(Math.floor(next / 3))), next, next, next);
        tree.insert(subjectOf(next >>> 2).slice(0, 10 + (next % 6)));
        tree.remove(subjectOf(Math.floor(next * 0.9) & ~3));
        tree.remove(subjectOf(next >>> 3).slice(0, 10 + (next % 5)));
      }
    };
    const contentOf = (one: SubjectTree): string => {
      const lines: string[] = [];
      one.each(
        (entry, { text }) =>
          lines.push(`${text} ${one.first(entry)} ${one.isFirstStale(entry)}`) > 0,
      );
      return lines.join("\n");
    };
    while (tree.memoryBytes < 3 << 20) {
      change();
    }
    const expected = contentOf(tree);
    const loaded = new SubjectTree();
    expect(atOnce(loaded.load(new BytesSource(bytesOf(tree.snapshot(), change))))).toBe(true);
    expect(contentOf(loaded) === expected).toBe(true);
    expect(contentOf(tree) === expected).toBe(false);
  });

  test("matches according to the wildcard rules, each subject once and in order", async () => {
    await fc.assert(
      fc.property(
        fc.array(subjectText, { maxLength: 60 }),
        fc.array(patternText, { minLength: 1, maxLength: 3 }),
        (subjects, patterns) => {
          const expected = [...new Set(subjects)]
            .filter((subject) => patterns.some((pattern) => matches(pattern, subject)))
            .sort((one, other) => (one < other ? -1 : 1));
          expect(matching(treeOf(...subjects), ...patterns)).toEqual(expected);
        },
      ),
      { numRuns: scaled(300) },
    );
  });

  test("a subject may be a prefix of another", () => {
    const tree = treeOf("orders.1", "orders", "orders.12.new", "orders.12");
    expect(matching(tree, ">")).toEqual(["orders", "orders.1", "orders.12", "orders.12.new"]);
    expect(matching(tree, "orders.*")).toEqual(["orders.1", "orders.12"]);
    expect(matching(tree, "orders.>")).toEqual(["orders.1", "orders.12", "orders.12.new"]);
    expect(matching(tree, "orders")).toEqual(["orders"]);
    expect(tree.remove("orders")).toBe(true);
    expect(tree.remove("orders.12")).toBe(true);
    expect(matching(tree, ">")).toEqual(["orders.1", "orders.12.new"]);
  });

  test("numbers keep their 53 bits, and stale flags change nothing else", () => {
    const tree = new SubjectTree();
    const handle = tree.insert("a.b");
    const max = Number.MAX_SAFE_INTEGER;
    tree.set(handle, 2 ** 40 + 3, max - 1, max);
    tree.setStale(handle, true, false);
    expect([tree.messages(handle), tree.first(handle), tree.last(handle)]).toEqual([
      2 ** 40 + 3,
      max - 1,
      max,
    ]);
    expect([tree.isFirstStale(handle), tree.isLastStale(handle)]).toEqual([true, false]);
    tree.insert("a.c");
    expect(tree.isFirstStale(tree.find("a.b"))).toBe(true);
    expect(tree.last(tree.find("a.b"))).toBe(max);
  });

  test("finds a subject given as a range of a larger buffer", () => {
    const tree = treeOf("abc.d", "abc.e");
    const bytes = new TextEncoder().encode("..abc.e..");
    expect(tree.findAt(bytes, 2, 5)).toBe(tree.find("abc.e"));
    expect(tree.removeAt(bytes, 2, 5)).toBe(true);
    expect(tree.findAt(bytes, 2, 5)).toBe(0);
    expect(tree.size).toBe(1);
  });

  test("returns no stale result after a subject is moved or removed, or the tree is cleared", () => {
    const tree = treeOf("abc.d");
    tree.set(tree.find("abc.d"), 1, 7, 7);
    tree.insert("abc.dd");
    expect(tree.last(tree.find("abc.d"))).toBe(7);
    expect(tree.remove("abc.dd")).toBe(true);
    expect(tree.find("abc.dd")).toBe(0);
    expect(tree.last(tree.find("abc.d"))).toBe(7);
    expect(tree.findAt(new TextEncoder().encode("abc.e"), 0, 5)).toBe(0);
    tree.clear();
    expect(tree.find("abc.d")).toBe(0);
  });

  test("very long subjects are kept whole", () => {
    const long = `x.${"y".repeat(70_000)}`;
    const tree = treeOf(long, `${long}.z`, `${long}q`);
    expect(tree.find(long)).not.toBe(0);
    expect(matching(tree, "x.*")).toEqual([long, `${long}q`]);
  });

  test("a visit may end the walk", () => {
    const seen: string[] = [];
    const visit = (_: number, subject: { readonly text: string }): boolean => {
      seen.push(subject.text);
      return seen.length % 2 !== 0;
    };
    treeOf("a", "b", "c").each(visit);
    treeOf("a.1", "a.2", "a.3").match(new PatternSteps(["a.*"]), visit);
    expect(seen).toEqual(["a", "b", "a.1", "a.2"]);
  });

  test("two hundred thousand subjects take less than 100 bytes each, and all the memory is released", () => {
    const tree = new SubjectTree();
    const count = 200_000;
    for (let index = 0; index < count; index++) {
      tree.insert(`orders.${(index * 7919) % 1_000_003}.shipped.eu`);
    }
    expect(tree.size).toBe(count);
    expect(tree.memoryBytes / count).toBeLessThan(100);
    for (let index = 0; index < count - 1000; index++) {
      tree.remove(`orders.${(index * 7919) % 1_000_003}.shipped.eu`);
    }
    expect(tree.size).toBe(1000);
    expect(tree.memoryBytes).toBeLessThan(2_100_000);
    expect(matching(tree, "orders.*.shipped.*").length).toBe(1000);
    tree.clear();
    expect(tree.memoryBytes).toBeLessThan(1000);
  });
});

test("a tree of any depth is walked and compacted", () => {
  // Each subject is a prefix of the one before it, so each adds a level at the top of the tree.
  const depth = 15_000;
  const longest = "a".repeat(depth);
  const tree = new SubjectTree();
  for (let length = depth; length > 0; length--) {
    tree.insert(longest.slice(0, length));
  }
  const others = Array.from({ length: 400 }, (_, at) => `${at}${longest}`);
  for (const other of others) {
    tree.insert(other);
  }
  const { memoryBytes } = tree;
  for (const other of others) {
    tree.remove(other);
  }
  expect(tree.memoryBytes).toBeLessThan(memoryBytes / 2);
  const lengths = (walk: (visit: SubjectVisit) => void): number[] => {
    const found: number[] = [];
    walk((_, subject) => found.push(subject.length) > 0);
    return found;
  };
  const all = Array.from({ length: depth }, (_, at) => at + 1);
  expect(lengths((visit) => tree.each(visit))).toEqual(all);
  expect(lengths((visit) => tree.match(new PatternSteps(["*"]), visit))).toEqual(all);
  expect(lengths((visit) => tree.match(new PatternSteps([longest]), visit))).toEqual([depth]);
});
