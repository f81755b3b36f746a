import { expect, test } from "bun:test";
import { HeadReader } from "../../../src/host/upgrade-head.ts";

function headerIn(line: string): string | number | undefined {
  const head = new HeadReader().take(Buffer.from(`GET / HTTP/1.1\r\n${line}\r\n\r\n`));
  return typeof head === "number" ? head : head?.headers.get("x");
}

test("a header value is trimmed, however many spaces it has", () => {
  const spaces = " ".repeat(300_000);
  expect(headerIn("X: \t a b\t ")).toBe("a b");
  expect(headerIn(`X:${spaces}a${spaces}b${spaces}`)).toBe(`a${spaces}b`);
  expect(headerIn(`X:${spaces}\nb`)).toBe(400);
});
