// Tests that the overlay disk, which keeps writes in memory, behaves like any other disk and never
// modifies the underlying one.

import { afterAll, beforeAll, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path/posix";
import { BunDisk } from "../../../src/host/disk/bun-disk.ts";
import { UntouchedDisk } from "../../../src/storage/file/untouched-disk.ts";
import { diskContract, fileContract } from "./disk-contract.ts";

const below = new BunDisk();
const disk = new UntouchedDisk(below);
let directory = "";

beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), "midge-untouched-"));
  below.makeDirectory(join(directory, "there/deep"));
  below.writeText(join(directory, "there/a"), "x".repeat(10_000));
  below.writeText(join(directory, "there/deep/b"), "b");
});

afterAll(() => {
  rmSync(directory, { recursive: true, force: true });
});

diskContract("a disk to look at", disk, () => directory);
fileContract("files of a disk to look at", disk, () => directory);

test("changes, renames and removals are visible through the overlay and never reach the real disk", () => {
  const there = join(directory, "there");
  const look = new UntouchedDisk(below);
  using file = look.openFile(join(there, "a"), "update");
  file.write(new TextEncoder().encode("changed"), 0, 7, 5000);
  file.truncate(6000);
  look.rename(there, join(directory, "moved"));
  expect(look.exists(join(there, "a"))).toBe(false);
  expect(look.list(join(directory, "moved"))).toEqual(["a", "deep"]);
  expect(look.readText(join(directory, "moved/deep/b"))).toBe("b");
  const text = look.readText(join(directory, "moved/a"));
  expect([text.length, text.slice(4998, 5009)]).toEqual([6000, "xxchangedxx"]);
  look.remove(join(directory, "moved/deep/b"));
  expect(look.list(join(directory, "moved/deep"))).toEqual([]);
  look.removeDirectory(join(directory, "moved"));
  look.makeDirectory(there);
  expect(look.list(there)).toEqual([]);

  expect(below.list(there)).toEqual(["a", "deep"]);
  expect(below.readText(join(there, "a"))).toBe("x".repeat(10_000));
  expect(below.readText(join(there, "deep/b"))).toBe("b");
});
