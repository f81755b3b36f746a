// Fuzzes the configuration loader. It must terminate on any text and throw nothing but a
// ConfigError.

import { describe, expect, spyOn, test } from "bun:test";
import * as fc from "fast-check";
import { ConfigError } from "../../src/config/config-error.ts";
import { type ConfigPorts, loadOptionsFromText } from "../../src/config/load.ts";
import { checkConfig } from "../../src/config/report/check.ts";
import { formatConfig } from "../../src/config/report/show.ts";
import { Cursor } from "../../src/config/syntax/cursor.ts";
import { validateOptions } from "../../src/config/validate.ts";
import { scaled } from "../support/seeds.ts";
import { fileName, memoryPorts } from "../unit/config/loading.ts";

const runs: number = scaled(1500);

const environment: Readonly<Record<string, string>> = {
  NUM: "12",
  TEXT: "abc",
  LIST: "[a, b]",
  SELF: "$SELF",
  BROKEN: "{",
};

function portsFor(text: string): ConfigPorts {
  const others = { "other.conf": "debug: true\ninclude t.conf", "good.conf": "x: 1" };
  return memoryPorts({ [fileName]: text, ...others }, environment);
}

/** Returns the error message, or null if the configuration was accepted. */
function outcome(text: string): string | null {
  return refusalOf(() =>
    validateOptions(loadOptionsFromText(text, fileName, portsFor(text)).options),
  );
}

function refusalOf(work: () => unknown): string | null {
  try {
    work();
    return null;
  } catch (error) {
    if (error instanceof ConfigError) {
      return error.message;
    }
    throw error;
  }
}

/**
 * Loads the text, and counts the characters that the lexer consumed, also repeatedly, and how often
 * it looked at one.
 */
function readingCost(text: string): { readonly consumed: number; readonly looks: number } {
  const { take, skip } = Cursor.prototype;
  let consumed = 0;
  function counted<T>(cursor: Cursor, move: () => T): T {
    const start = cursor.mark();
    const result = move();
    consumed += cursor.mark() - start;
    return result;
  }
  using takes = spyOn(Cursor.prototype, "take");
  using skips = spyOn(Cursor.prototype, "skip");
  using peeks = spyOn(Cursor.prototype, "peek");
  using units = spyOn(Cursor.prototype, "unitAt");
  takes.mockImplementation(function (this: Cursor) {
    return counted(this, () => take.call(this));
  });
  skips.mockImplementation(function (this: Cursor, pattern) {
    counted(this, () => skip.call(this, pattern));
  });
  outcome(text);
  const looks = skips.mock.calls.length + peeks.mock.calls.length + units.mock.calls.length;
  return { consumed, looks };
}

const words: readonly string[] =
  `accounts authorization users user password token nkey permissions publish subscribe allow deny allow_responses max
  expires exports imports stream service account subject to prefix share latency sampling threshold response mappings
  dest weight cluster limits max_connections max_payload default_permissions port listen http host server_tags
  server_metadata feature_flags ping_interval write_deadline lame_duck_duration jetstream tls websocket timeout debug
  logfile no_auth_user system_account include other.conf good.conf constructor __proto__`.split(
    /\s+/,
  );

const scalars: readonly string[] = [
  "$NUM",
  "$TEXT",
  "$LIST",
  "$SELF",
  "$BROKEN",
  "$x",
  "$2a$11$abc",
  "1",
  "-1",
  "8MB",
  "1.5",
  "true",
  "off",
  '"a b"',
  "'x'",
  "(\nx\n)\n",
  "2006-01-02T15:04:05Z",
  "127.0.0.1:4222",
  "30s",
  "a.b.>",
  "a..b",
  "foo q1",
  "$1",
  "\u00e9",
  "\0",
  "9223372036854775808",
  '"\\x41"',
  '"\\q"',
];

const signs: readonly string[] = [
  "{",
  "}",
  "[",
  "]",
  "(",
  ")",
  ":",
  "=",
  ",",
  ";",
  "\n",
  "\r\n",
  " ",
  "\t",
  "#",
  "//",
  "/",
  '"',
  "'",
  "\\",
  "-",
  ".",
];

const soup: fc.Arbitrary<string> = fc
  .array(fc.constantFrom(...words, ...scalars, ...signs, ...signs, " ", " ", "\n"), {
    maxLength: 60,
  })
  .map((parts) => parts.join(""));

/** Well-formed texts, so that the sections are reached with values of every type. */
const { block }: { readonly block: fc.Arbitrary<string> } = fc.letrec<{
  value: string;
  block: string;
}>((tie) => ({
  value: fc.oneof(
    { maxDepth: 4, depthIdentifier: "value" },
    fc.constantFrom(...scalars.filter((scalar) => !"()\0\n".includes(scalar[0] ?? ""))),
    fc.constantFrom(...words),
    fc.array(tie("value"), { maxLength: 3 }).map((items) => `[\n${items.join("\n")}\n]`),
    tie("block").map((text) => `{\n${text}\n}`),
  ),
  block: fc
    .array(fc.tuple(fc.constantFrom(...words), tie("value")), { maxLength: 5 })
    .map((entries) => entries.map(([key, text]) => `${key}: ${text}`).join("\n")),
}));

describe("for any input text", () => {
  test("random characters are accepted or rejected", async () => {
    await fc.assert(
      fc.property(fc.string({ unit: "binary", maxLength: 200 }), (text) => {
        outcome(text);
      }),
      { numRuns: runs },
    );
  });

  test("configuration fragments in any order are accepted or rejected", async () => {
    await fc.assert(
      fc.property(soup, (text) => {
        outcome(text);
      }),
      { numRuns: runs },
    );
  });

  test("well-formed blocks with any values are accepted or rejected", async () => {
    await fc.assert(
      fc.property(block, (text) => {
        outcome(text);
      }),
      { numRuns: runs },
    );
  });

  test("config check finds errors in rejected input, and config show prints accepted input", async () => {
    await fc.assert(
      fc.property(fc.oneof(soup, block), (text) => {
        const isTaken = outcome(text) === null;
        const flags = { config: fileName };
        const { remarks: diagnostics } = checkConfig(flags, portsFor(text));
        expect(diagnostics.every(({ severity }) => severity !== "error")).toBe(isTaken);
        expect(refusalOf(() => formatConfig(flags, portsFor(text))) === null).toBe(isTaken);
      }),
      { numRuns: Math.ceil(runs / 5) },
    );
  });

  test("the same text always has the same outcome", async () => {
    await fc.assert(
      fc.property(block, (text) => {
        expect(outcome(text)).toBe(outcome(text));
      }),
      { numRuns: Math.ceil(runs / 5) },
    );
  });

  const repeated = (count: number): readonly string[] =>
    [...signs, "{a ", "a{", "a: {\n", "$x", "a: 1\n", "\\n"].flatMap((sign) => [
      sign.repeat(count),
      `a: ${sign.repeat(count)}`,
    ]);

  test("a long repetition is accepted or rejected without overflowing the stack", () => {
    for (const text of repeated(20_000)) {
      outcome(text);
    }
  });

  // An architecture test proves that each regular expression of the lexer matches in linear time.
  test("a text of one character, repeated, is read in one pass", () => {
    const maxLooksPerCharacter = 8;
    for (const text of repeated(500)) {
      const { consumed, looks } = readingCost(text);
      const start = JSON.stringify(text.slice(0, 12));
      expect(consumed, start).toBeLessThanOrEqual(text.length);
      expect(looks, start).toBeLessThanOrEqual(maxLooksPerCharacter * text.length);
    }
    const valid = "port: 1\n".repeat(500);
    expect(readingCost(valid).consumed).toBe(valid.length);
  });
});
