import { expect, test } from "bun:test";
import { DiskError } from "../../../../src/base/server-error.ts";
import { OpenFiles } from "../../../../src/storage/file/open-files.ts";
import { storageRig } from "../storage-rig.ts";

function filesWith(limit: number, names: readonly string[]): OpenFiles {
  const { disk } = storageRig();
  for (const name of names) {
    disk.writeText(`/data/${name}`, name);
  }
  return new OpenFiles(disk, limit);
}

test("open files are limited, and the least recently used one is closed", () => {
  const files = filesWith(2, ["a", "b", "c"]);
  const first = files.file("/data/a");
  files.file("/data/b");
  expect(files.file("/data/a")).toBe(first);
  files.file("/data/c");
  expect(files.size).toBe(2);
  expect(files.file("/data/a")).toBe(first);
});

test("a pinned file stays open until it is unpinned, and can then be evicted", () => {
  const files = filesWith(1, ["a", "b"]);
  const pinned = files.pin("/data/a");
  files.file("/data/b");
  expect(files.size).toBe(2);
  expect(files.file("/data/a")).toBe(pinned);
  files.file("/data/b");
  files.unpin(pinned);
  expect(files.size).toBe(1);
});

test("a pinned file that was closed is no longer returned for its path", () => {
  const files = filesWith(4, ["a"]);
  const pinned = files.pin("/data/a");
  files.close("/data/a");
  expect(files.size).toBe(0);
  const other = files.pin("/data/a");
  expect(other).not.toBe(pinned);
  files.unpin(pinned);
  expect(files.file("/data/a")).toBe(other);
  files.unpin(other);
  files.close("/data/a");
  expect(files.size).toBe(0);
});

test("opening to create empties the file that was open", () => {
  const files = filesWith(4, ["a"]);
  expect(files.file("/data/a").size()).toBe(1);
  expect(files.file("/data/a", "create").size()).toBe(0);
  expect(files.size).toBe(1);
  files.closeAll();
  expect(files.size).toBe(0);
});

test("a missing file fails with the disk's error", () => {
  expect(() => filesWith(1, []).file("/data/a")).toThrow(DiskError);
});

test("when the system runs out of descriptors, the least recently used file is closed", () => {
  const { disk } = storageRig();
  for (const name of ["a", "b", "c"]) {
    disk.writeText(`/data/${name}`, name);
  }
  const files = new OpenFiles(disk, 100);
  const first = files.file("/data/a");
  files.file("/data/b");
  disk.fault = (action) => (action === "open" && files.size >= 2 ? "EMFILE" : null);
  files.file("/data/c");
  expect(files.size).toBe(2);
  expect(files.file("/data/a")).not.toBe(first);
});

test("a failed read is retried once with the file reopened", () => {
  const { disk } = storageRig();
  disk.writeText("/data/a", "text");
  const files = new OpenFiles(disk, 100);
  const former = files.file("/data/a");
  const into = new Uint8Array(4);
  let failures = 1;
  disk.fault = (action) => (action === "read" && failures-- > 0 ? "EIO" : null);
  expect(files.read("/data/a", into, 0, 4, 0)).toBe(4);
  expect(new TextDecoder().decode(into)).toBe("text");
  expect(files.file("/data/a")).not.toBe(former);
  failures = 2;
  expect(() => files.read("/data/a", into, 0, 4, 0)).toThrow(DiskError);
});
