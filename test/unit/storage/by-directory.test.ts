import { expect, test } from "bun:test";
import { ByDirectory, directoriesAbove } from "../../../src/storage/by-directory.ts";

test("entries are found by their directory, and removed with it", () => {
  const files = new ByDirectory<number>();
  const paths = ["a/s/S1/meta", "a/s/S1/consumers/c/meta", "a/s/S10/meta", "b/s/S1/meta"];
  for (const [index, path] of paths.entries()) {
    files.set(path, index);
    files.set(path, index + 10);
  }
  expect([...directoriesAbove("a/s/S1/meta")]).toEqual(["a/s/S1", "a/s", "a"]);
  expect(
    ["a", "a/s/S1", "a/s/S1/consumers", "a/s/S2", "a/s/S"].map((directory) =>
      files.hasWithin(directory),
    ),
  ).toEqual([true, true, true, false, false]);
  files.deleteWithin("a/s/S1");
  expect([...files.values()]).toEqual([12, 13]);
  expect(files.hasWithin("a/s/S1")).toBe(false);
  files.delete("a/s/S10/meta");
  files.delete("a/s/S10/meta");
  expect(files.hasWithin("a")).toBe(false);
  expect(files.get("b/s/S1/meta")).toBe(13);
});
