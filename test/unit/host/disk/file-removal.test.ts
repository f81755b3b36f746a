import { afterAll, expect, test } from "bun:test";
import { closeSync, existsSync, mkdtempSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { FileRemoval } from "../../../../src/host/disk/file-removal.ts";
import { lacks } from "../../../support/system-features.ts";

const directory = mkdtempSync(join(tmpdir(), "midge-removal-"));
afterAll(() => rmSync(directory, { recursive: true }));

function fileOf(name: string, bytes: number): string {
  const path = join(directory, name);
  writeFileSync(path, "");
  truncateSync(path, bytes);
  return path;
}

/** Each close completes only when the test calls its pending callback. */
function rig(): { removal: FileRemoval; pending: (() => void)[] } {
  const pending: (() => void)[] = [];
  const removal = new FileRemoval(20_000, (descriptor, onClosed) => {
    pending.push(() => {
      closeSync(descriptor);
      onClosed();
    });
  });
  return { removal, pending };
}

test.skipIf(lacks("unlinking of open files"))(
  "large files are unlinked immediately, and their space is freed one file at a time",
  () => {
    const { removal, pending } = rig();
    const paths = ["a", "b", "c"].map((name) => fileOf(name, 2_000_000));
    for (const path of paths) {
      removal.remove(path);
    }
    expect(paths.filter(existsSync)).toEqual([]);
    let closed = 0;
    for (let close = pending.shift(); close !== undefined; close = pending.shift()) {
      expect(pending).toBeEmpty();
      close();
      closed++;
    }
    expect(closed).toBe(3);
  },
);

test("a small file is removed directly", () => {
  const { removal, pending } = rig();
  const path = fileOf("small", 100);
  removal.remove(path);
  expect(existsSync(path)).toBe(false);
  expect(pending).toBeEmpty();
});

test.skipIf(lacks("unlinking of open files"))(
  "when the removal queue is full, the next file is removed immediately",
  () => {
    const { removal, pending } = rig();
    for (let count = 0; count < 1030; count++) {
      removal.remove(fileOf("one-of-many", 1_048_576));
    }
    let closed = 0;
    for (let close = pending.shift(); close !== undefined; close = pending.shift()) {
      close();
      closed++;
    }
    expect(closed).toBe(1025);
  },
);

test("a missing file and a directory fail with the system's errors", () => {
  const { removal } = rig();
  expect(() => removal.remove(join(directory, "missing"))).toThrow("ENOENT");
  expect(() => removal.remove(directory)).toThrow();
  expect(existsSync(directory)).toBe(true);
});
