import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { goJson } from "../../../src/formats/go-json.ts";
import {
  GradualList,
  GradualValue,
  GradualWords,
  isGradual,
  jsonPieces,
} from "../../../src/formats/gradual-json.ts";

const values: readonly object[] = [
  { a: 1, list: new GradualList([], String) },
  { list: new GradualList([1, 2], (id) => ({ id, text: "<line\nbreak>", none: undefined })) },
  {
    first: undefined,
    outer: new GradualList(["x", "y"], (name) => ({
      name,
      inner: new GradualList([1, 2, 3], (id) => id),
      plain: { deep: [1, { more: null }], empty: {} },
    })),
    last: "&",
  },
  new GradualList([undefined], () => ({ gone: undefined, list: undefined })),
  { some: new GradualList([0, 1, 2, 3], (id) => (id % 2 === 0 ? undefined : id)) },
  { none: new GradualList([1, 2], () => undefined) },
  new GradualValue(function* () {
    yield;
    return { found: [1, 2], list: new GradualList([3], String) };
  }),
  { none: new GradualWords([]), deep: new GradualList([1], () => new GradualWords(["a b", "c"])) },
  { plain: true },
];

test("the pieces concatenate to the same text as one-shot serialization", () => {
  for (const value of values) {
    for (const indent of ["", "  "]) {
      expect([...jsonPieces(value, indent)].join("")).toBe(goJson(value, indent));
    }
  }
  expect(values.map(isGradual)).toEqual([...values.slice(1).map(() => true), false]);
});

test("members are produced lazily, one at a time", () => {
  const made: number[] = [];
  const list = new GradualList([1, 2, 3], (id) => {
    made.push(id);
    return id;
  });
  const pieces = jsonPieces({ list });
  while (made.length === 0) {
    pieces.next();
  }
  expect(made).toEqual([1]);
  expect([...pieces].join("")).toEndWith("3]}");
  expect(made).toEqual([1, 2, 3]);
});

/** Makes lists of even length lazy, and the objects that have one member. */
function lazy(value: unknown): unknown {
  if (Array.isArray(value)) {
    return value.length % 2 === 0 ? new GradualList(value, lazy) : value;
  }
  if (typeof value !== "object" || value === null) {
    return value;
  }
  const members = Object.entries(value).map(([key, member]) => [key, lazy(member)]);
  if (members.length !== 1) {
    return Object.fromEntries(members);
  }
  return new GradualValue(function* () {
    yield;
    return Object.fromEntries(members);
  });
}

test("any document has the same text when parts of it are lazy", async () => {
  const documents = fc.array(fc.jsonValue({ depthSize: "medium", maxDepth: 4 }));
  await fc.assert(
    fc.property(documents, fc.constantFrom("", "  ", "\t"), (list, indent) => {
      const pieces = jsonPieces(new GradualList(list, lazy), indent);
      expect([...pieces].join("")).toBe(goJson(list, indent));
    }),
    { seed: 1, numRuns: 200 },
  );
});

test("a long list has the same text, whichever of its items are lazy or omitted", async () => {
  const item = fc.oneof(fc.jsonValue({ maxDepth: 2 }), fc.constant(undefined));
  const lists = fc.array(item, { maxLength: 100, size: "max" });
  await fc.assert(
    fc.property(
      lists,
      fc.constantFrom("", "  "),
      fc.constantFrom(1, 7),
      (list, indent, perStep) => {
        const pieces = jsonPieces({ list: new GradualList(list, lazy, perStep) }, indent);
        const plain = { list: list.filter((one) => one !== undefined) };
        expect([...pieces].join("")).toBe(goJson(plain, indent));
      },
    ),
    { seed: 1, numRuns: 200 },
  );
});

test("a piece has many small items, but only one large item", () => {
  const maxItemsPerPiece = (length: number): number => {
    const items = Array.from({ length: 200 }, () => `#${"x".repeat(length)}`);
    const pieces = jsonPieces(new GradualList(items, String));
    return Math.max(...pieces.map((piece) => piece.split("#").length - 1));
  };
  expect([10, 10_000].map(maxItemsPerPiece)).toEqual([64, 1]);
});

test("words have the same text as a list of strings, whatever they contain", () => {
  const words = [
    "a.>",
    '"',
    "\\",
    "\\n",
    "é",
    "\udc80",
    "\u2028",
    "1e+21",
    "x".repeat(300),
    "\ud83d",
  ];
  const lines = [words.slice(0, 4).join(" "), words.slice(4).join(" "), "last"];
  for (const indent of ["", "  "]) {
    const pieces = jsonPieces({ list: new GradualWords(lines) }, indent);
    expect([...pieces].join("")).toBe(goJson({ list: [...words, "last"] }, indent));
  }
});
