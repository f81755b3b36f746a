import { describe, expect, test } from "bun:test";
import { Fields, parseJson, parseJsonObject } from "../../../src/formats/json-fields.ts";

test("JSON may be nested 1000 levels deep, and brackets in strings do not count", () => {
  const nested = (depth: number): string => "[".repeat(depth) + "]".repeat(depth);
  expect(parseJson(nested(1000)).ok).toBe(true);
  expect(parseJson(nested(1001))).toEqual({ ok: false, refusal: "exceeded max depth" });
  expect(parseJson(JSON.stringify([`"${nested(2000)}`])).ok).toBe(true);
  expect(parseJson(`["\\\\",${nested(2000)}]`).ok).toBe(false);
});

describe("fields of a JSON object", () => {
  test("are read by type, with a default for absent and null fields", () => {
    const fields = new Fields({ a: "x", b: true, c: 5, d: 1.5, e: { f: 1 }, g: ["h"], i: null });
    expect(fields.string("a", "")).toBe("x");
    expect(fields.boolean("b", false)).toBe(true);
    expect(fields.integer("c", 0)).toBe(5);
    expect(fields.number("d", 0)).toBe(1.5);
    expect(fields.object("e")).toEqual({ f: 1 });
    expect(fields.strings("g")).toEqual(["h"]);
    expect(fields.string("i", "none")).toBe("none");
    expect(fields.string("z", null)).toBeNull();
    expect(fields.array("z")).toEqual([]);
    expect(fields.has("i")).toBe(false);
    expect(fields.problem).toBeNull();
  });

  test("match case-insensitively, and the last one that is not null wins", () => {
    expect(new Fields({ user: "a", User: "b", USER: null }).string("user", "")).toBe("b");
    expect(new Fields({ User: "a", user: "b" }).string("user", "")).toBe("b");
    expect(new Fields({ USER: "a" }).string("user", "")).toBe("a");
    expect(new Fields({}).string("constructor", "none")).toBe("none");
  });

  test("record the first type error", () => {
    const fields = new Fields({ a: 5, b: "x", c: 1.5, d: [1] });
    expect(fields.string("a", "none")).toBe("none");
    expect(fields.problem).toBe('field "a" must be of type string, not number');
    expect(fields.boolean("b", false)).toBe(false);
    expect(fields.integer("c", 7)).toBe(7);
    expect(fields.strings("d")).toEqual([]);
    expect(fields.problem).toBe('field "a" must be of type string, not number');
  });

  test("are parsed from text that contains an object", () => {
    expect(parseJsonObject('{"a":1}')).toEqual({ ok: true, value: { a: 1 } });
    expect(parseJsonObject("[]").ok).toBe(false);
    expect(parseJsonObject("null").ok).toBe(false);
    expect(parseJson("{").ok).toBe(false);
    expect(parseJson("5")).toEqual({ ok: true, value: 5 });
  });
});
