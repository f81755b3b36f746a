import { afterAll, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { constants, tmpdir } from "node:os";
import { join } from "node:path";
import { BunDisk } from "../../../src/host/bun-disk.ts";
import { BunFileLock } from "../../../src/host/bun-file-lock.ts";

const directory = mkdtempSync(join(tmpdir(), "midge-lock-"));
const path = join(directory, ".lock");
const { errno } = constants;
afterAll(() => rmSync(directory, { recursive: true }));

test("a lock that another owner holds is reported as held", () => {
  using first = new BunFileLock(path);
  expect(first.isExclusive).toBe(true);
  expect(() => new BunFileLock(path)).toThrow("held by another process");
});

test("a file system without locks blocks no one, and that is reported", () => {
  for (const code of [errno.ENOLCK, errno.ENOTSUP, errno.ENOSYS]) {
    using lock = new BunFileLock(path, () => code);
    expect(lock.isExclusive).toBe(false);
  }
});

test("an interrupted call is retried, and other failures are reported unchanged", () => {
  const codes = [errno.EINTR, 0];
  using lock = new BunFileLock(path, () => codes.shift() ?? 0);
  expect(lock.isExclusive).toBe(true);
  expect(() => new BunFileLock(path, () => errno.EIO)).toThrow("input/output error");
});

test.skipIf(process.platform !== "linux")(
  "a directory that the file system cannot sync counts as synced",
  async () => {
    const disk = new BunDisk();
    disk.syncDirectoryNow("/proc");
    const { promise, resolve } = Promise.withResolvers<unknown>();
    disk.syncDirectory("/proc", resolve);
    expect(await promise).toBeNull();
  },
);
