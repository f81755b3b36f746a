import { expect, test } from "bun:test";
import { shortenedLines } from "../../../src/base/shortened-lines.ts";

test("only very long lines lose their middle", () => {
  const kept = "a".repeat(4096);
  const end = "k".repeat(255);
  expect(shortenedLines(`${kept}\n<${"k".repeat(10_000)}>\n${kept}`)).toBe(
    `${kept}\n<${end}[9490 characters omitted]${end}>\n${kept}`,
  );
});

test("a cut leaves no half of a surrogate pair", () => {
  expect(shortenedLines(`a${"🙂".repeat(5000)}a`).isWellFormed()).toBe(true);
});
