import { afterAll, describe, expect, test } from "bun:test";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { constants, tmpdir } from "node:os";
import { join } from "node:path";
import { DiskError } from "../../../../src/base/server-error.ts";
import { BunDisk, SharedSyncs } from "../../../../src/host/disk/bun-disk.ts";
import { BunFileLock } from "../../../../src/host/disk/file-lock.ts";
import { system } from "../../../../src/host/system/system.ts";
import type { OnSynced } from "../../../../src/ports/disk.ts";
import { lacks } from "../../../support/system-features.ts";

interface Stage {
  /** Requests a sync of `key` under a name. Returns whether a separate sync was started. */
  readonly want: (key: string, name: string) => boolean;
  /** The syncs in progress, by the name of the request that started them. */
  readonly running: Map<string, OnSynced>;
  readonly told: string[];
}

function stage(): Stage {
  const syncs = new SharedSyncs();
  const running = new Map<string, OnSynced>();
  const told: string[] = [];
  const want = (key: string, name: string): boolean =>
    syncs.join(
      key,
      (onSynced) => running.set(name, onSynced),
      (failure) => told.push(failure === null ? name : `${name}: ${failure.message}`),
    );
  return { want, running, told };
}

function end(running: Map<string, OnSynced>, name: string, failure: DiskError | null = null): void {
  const onSynced = running.get(name);
  running.delete(name);
  onSynced?.(failure);
}

describe("a shared sync", () => {
  test("starts immediately if none is running for its key", () => {
    const { want, running } = stage();
    expect([want("a", "one"), want("b", "two")]).toEqual([true, true]);
    expect([...running.keys()]).toEqual(["one", "two"]);
  });

  test("is not satisfied by a sync that started before it was requested", () => {
    const { want, running, told } = stage();
    want("a", "one");
    expect([want("a", "two"), want("a", "three"), want("a", "four")]).toEqual([true, false, false]);
    expect([...running.keys()]).toEqual(["one"]);
    end(running, "one");
    expect(told).toEqual(["one"]);
    expect([...running.keys()]).toEqual(["two"]);
    want("a", "five");
    end(running, "two");
    expect(told).toEqual(["one", "two", "three", "four"]);
    end(running, "five");
    expect(told.at(-1)).toBe("five");
    expect(want("a", "six")).toBe(true);
    expect([...running.keys()]).toEqual(["six"]);
  });

  test("reports its failure only to the callers that waited for it", () => {
    const { want, running, told } = stage();
    for (const name of ["one", "two", "three"]) {
      want("a", name);
    }
    end(running, "one");
    want("a", "four");
    end(running, "two", new DiskError("sync", "gone"));
    end(running, "four");
    expect(told).toEqual([
      "one",
      expect.stringMatching(/^two: /),
      expect.stringMatching(/^three: /),
      "four",
    ]);
  });
});

const directory = mkdtempSync(join(tmpdir(), "midge-lock-"));
const path = join(directory, ".lock");
const { errno } = constants;
afterAll(() => rmSync(directory, { recursive: true }));

test("a lock that has another owner is reported as taken", () => {
  using first = new BunFileLock(path);
  expect(first.isExclusive).toBe(true);
  expect(() => new BunFileLock(path)).toThrow("held by another process");
});

describe.skipIf(lacks("/proc"))("a lock that lasts until the exit", () => {
  test("is mapped while it is in use, and can be released earlier", () => {
    {
      using _first = new BunFileLock(path, { isUntilExit: true });
      expect(readFileSync("/proc/self/maps", "utf8")).toContain(path);
    }
    using second = new BunFileLock(path);
    expect(second.isExclusive).toBe(true);
  });

  test("waits for a predecessor", () => {
    const codes = [errno.EWOULDBLOCK, errno.EINTR, errno.EWOULDBLOCK];
    using lock = new BunFileLock(
      path,
      { isUntilExit: true, waitMillis: 60_000 },
      () => codes.shift() ?? 0,
    );
    expect(lock.isExclusive).toBe(true);
    expect(codes).toEqual([]);
  });
});

test("a file system without locks blocks no one, and that is reported", () => {
  for (const code of [errno.ENOLCK, errno.ENOTSUP, errno.ENOSYS]) {
    using lock = new BunFileLock(path, {}, () => code);
    expect(lock.isExclusive).toBe(false);
  }
});

test("an interrupted call is retried, and other failures are reported unchanged", () => {
  const codes = [errno.EINTR, 0];
  using lock = new BunFileLock(path, {}, () => codes.shift() ?? 0);
  expect(lock.isExclusive).toBe(true);
  expect(() => new BunFileLock(path, {}, () => errno.EIO)).toThrow("input/output error");
});

test.skipIf(lacks("/proc"))(
  "a directory that the file system cannot sync counts as synced",
  async () => {
    const disk = new BunDisk();
    disk.syncDirectoryNow("/proc");
    const { promise, resolve } = Promise.withResolvers<unknown>();
    disk.syncDirectory("/proc", resolve);
    expect(await promise).toBeNull();
  },
);

test("the disk can preallocate the reserve on Linux, and nowhere else", () => {
  expect(Boolean(new BunDisk().preallocation)).toBe(system.isLinux);
});
