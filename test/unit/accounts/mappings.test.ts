import { describe, expect, test } from "bun:test";
import { lost, Mappings } from "../../../src/accounts/mappings.ts";
import type { MappingDestination, MappingOptions } from "../../../src/config/options/options.ts";
import type { Random } from "../../../src/ports/random.ts";
import { seededRandom } from "./account-options.ts";

function to(destination: string, weight = 100, cluster: string | null = null): MappingDestination {
  return { destination, weight, cluster };
}

function compile(mappings: readonly MappingOptions[], random: Random = seededRandom()): Mappings {
  const compiled = Mappings.compile(mappings, random);
  if (!compiled.ok) {
    throw new Error(compiled.refusal);
  }
  return compiled.value;
}

function refusal(...mappings: readonly MappingOptions[]): string {
  const compiled = Mappings.compile(mappings, seededRandom());
  return compiled.ok ? "" : compiled.refusal;
}

/** Counts each outcome over random draws that cover every percentile once. */
function shares(
  mappings: readonly MappingOptions[],
  subject: string,
  cluster = "",
): Record<string, number> {
  let next = 0;
  const random: Random = { below: () => next++ % 100, bytes: () => new Uint8Array(0) };
  const compiled = compile(mappings, random);
  const counts: Record<string, number> = {};
  for (let i = 0; i < 100; i++) {
    const chosen = compiled.select(subject, cluster);
    const name = chosen === lost ? "lost" : chosen;
    counts[name] = (counts[name] ?? 0) + 1;
  }
  return counts;
}

describe("mappings", () => {
  test("rewrite literals and wildcards, and leave other subjects alone", () => {
    const mappings = compile([
      { source: "a", destinations: [to("b")] },
      { source: "x.*.*", destinations: [to("y.$2.{{wildcard(1)}}")] },
      { source: "t.>", destinations: [to("u.>")] },
    ]);
    expect(mappings.select("a")).toBe("b");
    expect(mappings.select("x.1.2")).toBe("y.2.1");
    expect(mappings.select("t.1.2")).toBe("u.1.2");
    expect(mappings.select("other")).toBe("other");
    expect(mappings.sources).toEqual(["a", "x.*.*", "t.>"]);
  });

  test("apply the first match", () => {
    const mappings = compile([
      { source: "a.*", destinations: [to("star")] },
      { source: "a.b", destinations: [to("literal")] },
    ]);
    expect(mappings.select("a.b")).toBe("star");
  });

  test("distribute messages by weight", () => {
    const mappings = [{ source: "a", destinations: [to("b", 20), to("c", 80)] }];
    expect(shares(mappings, "a")).toEqual({ b: 20, c: 80 });
  });

  test("send the remainder to the source subject if the weights total less than 100", () => {
    const mappings = [{ source: "a.*", destinations: [to("b.$1", 30)] }];
    expect(shares(mappings, "a.1")).toEqual({ "b.1": 30, "a.1": 70 });
  });

  test("drop the remainder if the source itself is listed as a destination", () => {
    const mappings = [{ source: "a", destinations: [to("a", 60), to("b", 10)] }];
    expect(shares(mappings, "a")).toEqual({ a: 60, b: 10, lost: 30 });
  });

  test("drop every message if the source is listed with weight 0", () => {
    expect(shares([{ source: "a", destinations: [to("a", 0)] }], "a")).toEqual({ lost: 100 });
  });

  test("for a cluster apply in that cluster and replace the general ones", () => {
    const mappings = [{ source: "a", destinations: [to("b"), to("west", 50, "W")] }];
    expect(shares(mappings, "a")).toEqual({ b: 100 });
    expect(shares(mappings, "a", "W")).toEqual({ west: 50, a: 50 });
  });

  test("for other clusters only leave the subject unchanged", () => {
    expect(shares([{ source: "a", destinations: [to("w", 100, "W")] }], "a")).toEqual({ a: 100 });
  });

  test("send the same key to the same partition", () => {
    const mappings = compile([{ source: "o.*", destinations: [to("o.{{partition(3,1)}}.$1")] }]);
    expect(mappings.select("o.key")).toBe(mappings.select("o.key"));
    expect(mappings.select("o.key")).toMatch(/^o\.[012]\.key$/);
  });

  test("use the first of several that match", () => {
    const mappings = compile([
      { source: "o.*", destinations: [to("first")] },
      { source: "o.a", destinations: [to("second")] },
      { source: "*", destinations: [to("last")] },
    ]);
    expect(["o.a", "o.b", "a"].map((subject) => mappings.select(subject))).toEqual([
      "first",
      "first",
      "last",
    ]);
  });

  test("are rejected with the error texts that operators know", () => {
    expect(refusal({ source: "a", destinations: [to("b", 60), to("c", 60)] })).toBe(
      'Error adding mapping for "a" : total weight needs to be <= 100',
    );
    expect(refusal({ source: "a", destinations: [to("b", 60), to("b", 20)] })).toBe(
      'Error adding mapping for "a" : duplicate entry for "b"',
    );
    expect(refusal({ source: "a.*", destinations: [to("b.$2")] })).toBe(
      'Error adding mapping for "a.*" to "b.$2" : invalid mapping destination: wildcard index out of range in $2: [2]',
    );
    expect(refusal({ source: "a..*", destinations: [to("b")] })).toBe(
      'Subject "a..*" is not a valid subject',
    );
  });
});

describe("a subject that is mapped again and again", () => {
  const repeated = (mappings: Mappings, cluster = ""): ReadonlySet<string | typeof lost> =>
    new Set(Array.from({ length: 200 }, () => mappings.select("s.x", cluster)));

  test("follows the mappings of its own account", () => {
    const one = compile([{ source: "s.*", destinations: [to("one.$1")] }]);
    const other = compile([{ source: "s.*", destinations: [to("other.$1")] }]);
    const none = compile([{ source: "t.*", destinations: [to("none.$1")] }]);
    const results = [one, other, none, one].map((mappings) => [...repeated(mappings)]);
    expect(results).toEqual([["one.x"], ["other.x"], ["s.x"], ["one.x"]]);
  });

  test("follows the cluster", () => {
    const destinations = [to("all.$1"), to("west.$1", 100, "west")];
    const mappings = compile([{ source: "s.*", destinations }]);
    expect([...repeated(mappings), ...repeated(mappings, "west")]).toEqual(["all.x", "west.x"]);
  });

  test("keeps its weights", () => {
    const destinations = [to("v1.$1", 80), to("v2.$1", 20)];
    expect(shares([{ source: "s.*", destinations }], "s.x")).toEqual({ "v1.x": 80, "v2.x": 20 });
  });

  test("gets a new random token each time", () => {
    const mappings = compile([{ source: "s.*", destinations: [to("{{random(3)}}.$1")] }]);
    repeated(mappings);
    expect(repeated(mappings)).toEqual(new Set(["0.x", "1.x", "2.x"]));
  });
});
