import { describe, expect, test } from "bun:test";
import { atOnce } from "../../../../src/base/gradual.ts";
import { ConfigSources } from "../../../../src/config/syntax/include.ts";
import { parseFile } from "../../../../src/config/syntax/parser.ts";
import {
  type ConfigEntries,
  type ConfigNode,
  locationOf,
  valueUnder,
} from "../../../../src/config/syntax/tree.ts";
import { fileName, memoryDisk, messageOf } from "../loading.ts";

type Files = Readonly<Record<string, string>>;

function parse(text: string, files: Files = {}, environment: Files = {}): ConfigEntries {
  const disk = memoryDisk({ [fileName]: text, ...files });
  return atOnce(parseFile(fileName, new ConfigSources(disk, (name) => environment[name])));
}

function plain(node: ConfigNode): unknown {
  const content = node.content;
  switch (content.kind) {
    case "array":
      return content.items.map(plain);
    case "map":
      return plainMap(content.entries);
    case "string":
    case "date":
      return content.text;
    case "null":
      return null;
    case "integer":
      return Number(content.value);
    default:
      return content.value;
  }
}

function plainMap(entries: ConfigEntries): unknown {
  return Object.fromEntries(entries.map((node) => [node.key, plain(node)]));
}

function values(text: string, files: Files = {}, environment: Files = {}): unknown {
  return plainMap(parse(text, files, environment));
}

function fault(text: string, files: Files = {}, environment: Files = {}): string {
  return messageOf(() => parse(text, files, environment));
}

describe("the parser", () => {
  test("builds nested maps and arrays", () => {
    expect(values("a { b [ {c: 1}\n {c: 2} ]\n d { e: true } }")).toEqual({
      a: { b: [{ c: 1 }, { c: 2 }], d: { e: true } },
    });
  });

  test("reads a JSON file as a whole", () => {
    const json = { port: 4222, nested: { list: ["a", "b", { c: false }], text: 'q"\n' } };
    expect(values(JSON.stringify(json))).toEqual(json);
    expect(values(JSON.stringify(json, null, 2))).toEqual(json);
  });

  test("rejects text in a legacy code page with its location, except in comments", () => {
    expect(values("a: 1 # gr\ufffdn")).toEqual({ a: 1 });
    expect(fault('a: 1\nb: "gr\ufffdn"')).toBe(
      "t.conf:2:5: invalid UTF-8: save the file with UTF-8 encoding",
    );
    expect(values('{"a": "\\ufffd"}')).toEqual({ a: "\ufffd" });
  });

  test("skips Unicode spaces before a value", () => {
    expect(values("a:\u00a0b\nc\u00a0= \u3000d")).toEqual({ a: "b", c: "d" });
  });

  test("lets the last of equal keys win", () => {
    expect(parse("a: 1\nb: 2\na: 3").map(({ key }) => key)).toEqual(["b", "a"]);
    expect(values("a: 1\nb: 2\na: 3")).toEqual({ a: 3, b: 2 });
  });

  test("keeps the case of keys", () => {
    expect(values("Port: 1\nport: 2")).toEqual({ Port: 1, port: 2 });
  });

  const sizes: readonly (readonly [string, number])[] = [
    ["8k", 8000],
    ["8kb", 8192],
    ["8KiB", 8192],
    ["8m", 8_000_000],
    ["8MB", 8 * 1024 * 1024],
    ["1g", 1e9],
    ["1gi", 1024 ** 3],
    ["1t", 1e12],
    ["-1", -1],
  ];
  test.each(sizes)("counts %j as %d", (text, expected) => {
    expect(values(`a: ${text}`)).toEqual({ a: expected });
  });

  test("rejects impossible dates", () => {
    expect(values("a: 2024-02-29T23:59:59Z")).toEqual({ a: "2024-02-29T23:59:59Z" });
    expect(valueUnder("a", parse("a: 2024-02-29T23:59:59Z"))?.content.kind).toBe("date");
    for (const date of ["2023-02-29T00:00:00Z", "2023-13-01T00:00:00Z", "2023-01-01T24:00:00Z"]) {
      expect(valueUnder("a", parse(`a: ${date}`))?.content.kind).toBe("string");
    }
  });

  test("reads integers beyond 64 bits as strings", () => {
    expect(values("a: 9223372036854775807")).toEqual({ a: Number("9223372036854775807") });
    expect(values("a: 9223372036854775808, b: 10e")).toEqual({
      a: "9223372036854775808",
      b: "10e",
    });
  });

  test("refuses a key without a value at the end, but not a closing brace", () => {
    expect(fault("listen")).toBe("config is invalid (t.conf:1:6)");
    expect(fault("a: 1\nb  \n")).toBe("config is invalid (t.conf:3:1)");
    expect(values("a: 1\n}\n")).toEqual({ a: 1 });
  });

  test("locates map values by their key, and array values by their own position", () => {
    const entries = parse("a {\n  b: [ x\n    y ]\n}");
    const map = valueUnder("a", entries)?.content;
    const list = map?.kind === "map" ? valueUnder("b", map.entries) : undefined;
    const items = list?.content.kind === "array" ? list.content.items : [];
    expect([list, ...items].map((node) => node && locationOf(node))).toEqual([
      "t.conf:2:3",
      "t.conf:2:8",
      "t.conf:3:5",
    ]);
  });
});

describe("variables", () => {
  test("are looked for in the enclosing maps, the innermost first", () => {
    expect(values("x: 1\na { x: 2, b { y: $x } }\nc: $x")).toEqual({
      x: 1,
      a: { x: 2, b: { y: 2 } },
      c: 1,
    });
  });

  test("must be defined before they are used", () => {
    expect(fault("a: $x\nx: 1")).toBe("variable reference for 'x' on line 1 can not be found");
  });

  test("can contain maps and arrays", () => {
    expect(values("x { y: [a\nb] }\nz: $x")).toEqual({
      x: { y: ["a", "b"] },
      z: { y: ["a", "b"] },
    });
  });

  test("from the environment are parsed as configuration, not as strings", () => {
    const environment = { PORT: "4333", ON: "yes", LIST: "[a, b]", NEXT: "$PORT", SIZE: "8MB" };
    expect(values("a: $PORT, b: $ON, c: $LIST, d: $NEXT, e: $SIZE", {}, environment)).toEqual({
      a: 4333,
      b: true,
      c: ["a", "b"],
      d: 4333,
      e: 8 * 1024 * 1024,
    });
  });

  test("from the environment are a single value, unless they start as a list, block or quote", () => {
    const texts = ["a, b", "a #b", "it's", "a]b}c", "1.5#x", "C:\\dir", "a\\q b", "x\ny", "007x"];
    for (const text of texts) {
      expect(values("a: $TEXT", {}, { TEXT: ` ${text}\n` }), text).toEqual({ a: text });
    }
    expect(values("a: $TEXT", {}, { TEXT: "a\\tb\\\\" })).toEqual({ a: "a\tb\\" });
    expect(values("a: $TEXT", {}, { TEXT: "'a, b'" })).toEqual({ a: "a, b" });
    expect(values("a: $TEXT", {}, { TEXT: "" })).toEqual({ a: "" });
  });

  test("from the environment cannot refer to themselves", () => {
    expect(fault("a: $X", {}, { X: "$Y", Y: "$X" })).toBe(
      "variable reference for 'X' on line 1 could not be parsed: variable reference for 'Y' on line 1 could not be parsed: variable reference for 'X' on line 1 could not be parsed: variable reference cycle for 'X'",
    );
  });

  test("are not looked up for an unquoted password hash", () => {
    expect(values("a: $2a$11$abc, b: $2y$11$d")).toEqual({ a: "$2a$11$abc", b: "$2y$11$d" });
  });

  test("cannot be expanded until memory is exhausted", () => {
    const piles = Array.from(
      { length: 60 },
      (_, index) => `x${index + 1}: [ $x${index}\n$x${index} ]`,
    );
    expect(fault(`x0: 1\n${piles.join("\n")}`)).toContain("More than 1000000 values.");
  });

  test("mark the value that they refer to as used", () => {
    const entries = parse("x: 1\ny: 2\nz: $x");
    expect(entries.map((node) => node.isUsedVariable)).toEqual([true, false, false]);
  });
});

describe("include", () => {
  test("inserts a file's keys at its position", () => {
    const files = { "i.conf": "b: 2\nc: 3" };
    expect(values("a { include i.conf }\ninclude 'i.conf'", files)).toEqual({
      a: { b: 2, c: 3 },
      b: 2,
      c: 3,
    });
  });

  test("can be a JSON key with a value, except in blocks with user-defined keys", () => {
    const files = { "i.conf": "b: 2" };
    expect(values('{"a": {"include": "i.conf"}, "Include": "i.conf"}', files)).toEqual({
      a: { b: 2 },
      b: 2,
    });
    const mappings = { mappings: { include: "x" } };
    expect(values(JSON.stringify(mappings), files)).toEqual(mappings);
    expect(fault('{"include": "no.conf"}')).toBe(
      "error parsing include file 'no.conf', open no.conf: no such file or directory",
    );
  });

  test("is relative to the file that contains it", () => {
    const files = { "d/one.conf": "include two.conf", "d/two.conf": "a: 1" };
    expect(values("include d/one.conf", files)).toEqual({ a: 1 });
  });

  test("resolves an absolute path against the directory first, as nats-server does", () => {
    expect(values("include /x.conf", { "x.conf": "a: 1", "/x.conf": "a: 2" })).toEqual({ a: 1 });
    expect(values("include /x.conf", { "/x.conf": "a: 2" })).toEqual({ a: 2 });
  });

  test("exports variables to the including file, but inherits none", () => {
    expect(values("include i.conf\nb: $x", { "i.conf": "x: 1" })).toEqual({ x: 1, b: 1 });
    expect(fault("x: 1\ninclude i.conf", { "i.conf": "b: $x" })).toBe(
      "error parsing include file 'i.conf', variable reference for 'x' on line 1 can not be found",
    );
  });

  test("says which file could not be read or parsed", () => {
    expect(fault("include no.conf")).toBe(
      "error parsing include file 'no.conf', open no.conf: no such file or directory",
    );
    expect(fault("include i.conf", { "i.conf": "a:\n1" })).toBe(
      "error parsing include file 'i.conf', Parse error on line 2: 'Expected value but found new line'",
    );
  });

  test("cannot form a cycle", () => {
    const files = { "i.conf": "include j.conf", "j.conf": "include i.conf" };
    expect(fault("include i.conf", files)).toContain("i.conf includes itself");
    expect(fault(`include ${fileName}`)).toContain("t.conf includes itself");
  });

  test("a very long chain of includes is rejected", () => {
    const chain = Array.from({ length: 200 }, (_, at) => [
      `i${at}.conf`,
      `include i${at + 1}.conf`,
    ]);
    expect(fault("include i0.conf", Object.fromEntries(chain))).toContain(
      "more than 100 levels deep",
    );
  });

  test("may name one file twice", () => {
    expect(values("a {include i.conf}\nb {include i.conf}", { "i.conf": "x: 1" })).toEqual({
      a: { x: 1 },
      b: { x: 1 },
    });
  });
});
