// Checks that the tables in docs/internals/limits.md match the constants in the source.

import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { limitsPage, withCurrentValues } from "../../scripts/limits.ts";

test("the limits page is current; `bun scripts/limits.ts` updates it", () => {
  const page = readFileSync(limitsPage, "utf8");
  expect(page).toBe(withCurrentValues(page));
});

test("every row of the limits page has the form that the script updates", () => {
  const rows = readFileSync(limitsPage, "utf8")
    .split("\n")
    .filter((line) => line.startsWith("| `"));
  expect(rows.length).toBeGreaterThan(0);
  expect(rows.filter((row) => !/^\| `\w+` \| `[^`]+` \| \d/.test(row))).toEqual([]);
});

test("an outdated value is replaced, and a missing constant is an error", () => {
  const row = (name: string, value: string): string =>
    `| \`${name}\` | \`assembly/memory/layout.ts\` | ${value} | Text. |`;
  expect(withCurrentValues(row("SLOT_BYTES", "1 KiB"))).toBe(row("SLOT_BYTES", "256 bytes"));
  expect(() => withCurrentValues(row("MISSING", "1"))).toThrow("no numeric constant MISSING");
});
