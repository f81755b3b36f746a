// Tests the wrapping of comments in scripts/comments.ts, which `bun run check` uses.

import { expect, test } from "bun:test";
import { wideCommentLines, wrapComments } from "../../scripts/comments.ts";

/** Each word takes ten columns, with its space. */
const words = (count: number): string => Array(count).fill("ninechars").join(" ");

test.each([
  ["a paragraph", [`// ${words(11)}`, "// end"], [`// ${words(9)}`, `// ${words(2)} end`]],
  [
    "a doc comment of one line",
    [`  /** ${words(10)} */`],
    ["  /**", `   * ${words(9)}`, `   * ${words(1)}`, "   */"],
  ],
  [
    "a list item",
    [` * - ${words(10)}`, " *   end", " * - next"],
    [` * - ${words(9)}`, ` *   ${words(1)} end`, " * - next"],
  ],
  [
    "a line before its code span",
    [`// ${words(9)} \`ab cdefg\``],
    [`// ${words(9)}`, "// `ab cdefg`"],
  ],
  [
    "a paragraph without the directive that follows",
    [`// ${words(10)}`, `// biome-ignore lint: ${words(10)}`],
    [`// ${words(9)}`, `// ${words(1)}`, `// biome-ignore lint: ${words(10)}`],
  ],
])("wraps %s", (_name, before, after) => {
  for (const newline of ["\n", "\r\n"]) {
    const fileOf = (lines: readonly string[]): string => lines.join(newline) + newline;
    expect(wideCommentLines(fileOf(before))).toEqual([1]);
    expect(wrapComments(fileOf(before))).toBe(fileOf(after));
    expect(wideCommentLines(fileOf(after))).toEqual([]);
  }
});

test("reports tables and code examples, and changes neither them nor code", () => {
  const lines = [
    `//   ${words(10)}`,
    `// name   ${words(10)}`,
    " * ```ts",
    ` * ${words(10)}`,
    " * ```",
    `const text = "// ${words(10)}";`,
    "// short",
    "// lines",
  ];
  expect(wrapComments(lines.join("\n"))).toBe(lines.join("\n"));
  expect(wideCommentLines(lines.join("\n"))).toEqual([1, 2, 4]);
});
