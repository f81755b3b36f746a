import { expect, test } from "bun:test";
import * as fc from "fast-check";
import {
  accountDirectoryName,
  accountOfDirectory,
  directoryName,
  nameOfDirectory,
} from "../../../src/storage/asset-names.ts";

test("any name round-trips through its directory name, and two names never share a directory", async () => {
  await fc.assert(
    fc.property(fc.string({ unit: "binary", maxLength: 20 }), (name) => {
      const directory = directoryName(name);
      expect(nameOfDirectory(directory)).toBe(name);
      expect(accountOfDirectory(accountDirectoryName(name))).toBe(name);
      expect(directory).toMatch(/^[\w$=@+,~.%-]*$/);
      expect(directory.startsWith(".")).toBe(false);
    }),
  );
});

test("ordinary names are kept, and others are escaped numerically", () => {
  expect(directoryName("ORDERS_2-eu")).toBe("ORDERS_2-eu");
  expect(directoryName("$G")).toBe("$G");
  expect(directoryName("..")).toBe("%2E.");
  expect(directoryName("a/b*c")).toBe("a%2Fb%2Ac");
  expect(directoryName("ü€")).toBe("%C3%BC%E2%82%AC");
  expect(accountDirectoryName("ü€")).toBe("%FC%u20AC");
  expect(directoryName("100%")).toBe("100%25");
});

test("every stream or consumer name has a directory name of at most 255 bytes", () => {
  for (const unit of ["%", "%25", "%2Ax", "é", "日", "😀", ":", "x"]) {
    for (let name = unit; Buffer.byteLength(name) <= 255; name += unit) {
      const directory = directoryName(name);
      expect(Buffer.byteLength(directory)).toBeLessThanOrEqual(255);
      expect(nameOfDirectory(directory)).toBe(name);
      expect(accountOfDirectory(accountDirectoryName(name))).toBe(name);
    }
  }
});

test("foreign directories do not decode to a name", () => {
  for (const directory of [".gone-1", "a b", "%2e", "lost+found/"]) {
    expect(nameOfDirectory(directory)).toBeNull();
  }
});
