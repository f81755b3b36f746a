// Defines the tests that every disk implementation must pass, including the simulated one.

import { describe, expect, test } from "bun:test";
import { DiskError } from "../../../src/base/server-error.ts";
import type { Disk, DiskFile } from "../../../src/ports/disk.ts";

const ascii = (text: string): Uint8Array => new TextEncoder().encode(text);

function codeOf(action: () => unknown): string {
  try {
    action();
  } catch (thrown) {
    return thrown instanceof DiskError ? thrown.code : "another error";
  }
  return "none";
}

/** Tests the operations that stores need: positional reads and writes, syncs and locks. */
export function fileContract(name: string, disk: Disk, directory: () => string): void {
  describe(name, () => {
    const at = (file: string): string => `${directory()}/${file}`;
    const textOf = (file: DiskFile): string => {
      const bytes = new Uint8Array(file.size());
      expect(file.read(bytes, 0, bytes.length, 0)).toBe(bytes.length);
      return new TextDecoder().decode(bytes);
    };

    test("a file is written and read at offsets", () => {
      using file = disk.openFile(at("places"), "create");
      file.write(ascii("..hello.."), 2, 5, 0);
      file.write(ascii("J"), 0, 1, 0);
      file.writeAll([ascii(" wor"), ascii(""), ascii("ld")], 5);
      expect(file.size()).toBe(11);
      expect(textOf(file)).toBe("Jello world");
      const into = new Uint8Array(8).fill(46);
      expect(file.read(into, 2, 4, 6)).toBe(4);
      expect(new TextDecoder().decode(into)).toBe("..worl..");
      expect(file.path).toBe(at("places"));
    });

    test("concurrent overwrites change only their blocks, where the file system supports them", async () => {
      using file = disk.openFile(at("overwritten"), "create");
      file.writeAll([ascii("a".repeat(4 * 4096))], 0);
      file.syncNow();
      // On a real disk, the first rounds may use the thread pool, and later ones the kernel's
      // queue.
      for (const letter of file.canOverwrite() ? "bcdef" : "") {
        const bytes = disk.alignedBytes(8192).fill(letter.charCodeAt(0));
        const writes = [3, 1].map(
          (block) => new Promise((resolve) => file.overwrite(bytes, 4096, block * 4096, resolve)),
        );
        expect(await Promise.all(writes)).toEqual([null, null]);
        expect(textOf(file)).toBe(("a".repeat(4096) + letter.repeat(4096)).repeat(2));
      }
    });

    test("reading past the end returns fewer bytes, or none", () => {
      using file = disk.openFile(at("short"), "create");
      file.write(ascii("abc"), 0, 3, 0);
      const into = new Uint8Array(10);
      expect(file.read(into, 0, 10, 1)).toBe(2);
      expect(file.read(into, 0, 10, 3)).toBe(0);
      expect(file.read(into, 0, 10, 99)).toBe(0);
    });

    test("the gap left by writing past the end reads as zeros", () => {
      using file = disk.openFile(at("hole"), "create");
      file.write(ascii("x"), 0, 1, 4);
      const into = new Uint8Array(5).fill(7);
      expect(file.read(into, 0, 5, 0)).toBe(5);
      expect([...into]).toEqual([0, 0, 0, 0, 120]);
    });

    test("a file can be truncated and extended", () => {
      using file = disk.openFile(at("cut"), "create");
      file.write(ascii("hello"), 0, 5, 0);
      file.truncate(2);
      expect(textOf(file)).toBe("he");
      file.truncate(4);
      expect(file.size()).toBe(4);
      expect(textOf(file)).toBe("he\0\0");
    });

    test("opening to create truncates an existing file, and opening to read or update requires one", () => {
      using made = disk.openFile(at("again"), "create");
      made.write(ascii("old"), 0, 3, 0);
      using update = disk.openFile(at("again"), "update");
      expect(textOf(update)).toBe("old");
      update.write(ascii("O"), 0, 1, 0);
      using read = disk.openFile(at("again"), "read");
      expect(textOf(read)).toBe("Old");
      using anew = disk.openFile(at("again"), "create");
      expect(anew.size()).toBe(0);
      expect(codeOf(() => disk.openFile(at("nowhere"), "update"))).toBe("ENOENT");
      expect(codeOf(() => disk.openFile(at("nowhere"), "read"))).toBe("ENOENT");
      // Windows opens a directory, and fails only the reads and writes.
      if (process.platform !== "win32") {
        expect(codeOf(() => disk.openFile(directory(), "update"))).toBe("EISDIR");
      }
    });

    test("a sync of a file or directory completes asynchronously", async () => {
      using file = disk.openFile(at("synced"), "create");
      file.write(ascii("x"), 0, 1, 0);
      file.syncNow();
      disk.syncDirectoryNow(directory());
      disk.syncVolumeNow(directory());
      const told: string[] = [];
      await new Promise<void>((resolve) => {
        const count = (what: string, failure: DiskError | null): void => {
          told.push(failure === null ? what : failure.message);
          if (told.length === 2) {
            resolve();
          }
        };
        file.sync((failure) => {
          count("file", failure);
        });
        disk.syncDirectory(directory(), (failure) => {
          count("folder", failure);
        });
        expect(told).toEqual([]);
      });
      expect(told.sort()).toEqual(["file", "folder"]);
      expect(codeOf(() => disk.syncDirectoryNow(at("nowhere")))).toBe("ENOENT");
    });

    test("syncs of one file can overlap, even when its name now belongs to another file", async () => {
      using file = disk.openFile(at("twice"), "create");
      const answers: Promise<DiskError | null>[] = [];
      const sync = (): void => {
        answers.push(
          new Promise((resolve) => {
            file.sync(resolve);
          }),
        );
      };
      file.write(ascii("x"), 0, 1, 0);
      sync();
      sync();
      disk.rename(at("twice"), at("twice.moved"));
      sync();
      disk.writeText(at("twice"), "another");
      sync();
      expect(await Promise.all(answers)).toEqual([null, null, null, null]);
      expect(textOf(file)).toBe("x");
    });

    test("an open file stays usable after it is renamed or removed", () => {
      using file = disk.openFile(at("moved"), "create");
      disk.rename(at("moved"), at("moved.there"));
      file.write(ascii("x"), 0, 1, 0);
      expect(disk.size(at("moved.there"))).toBe(1);
      disk.remove(at("moved.there"));
      file.write(ascii("y"), 0, 1, 1);
      expect(textOf(file)).toBe("xy");
    });

    test("a directory is removed recursively, and removing a missing one succeeds", () => {
      disk.makeDirectory(at("tree/inner"));
      disk.writeText(at("tree/inner/a"), "a");
      disk.removeDirectory(at("tree"));
      expect(disk.exists(at("tree"))).toBe(false);
      disk.removeDirectory(at("tree"));
    });

    test("a directory is removed recursively in the background, including large files", async () => {
      disk.makeDirectory(at("wide/inner"));
      disk.writeText(at("wide/inner/a"), "a");
      disk.writeText(at("wide/large"), "x".repeat(2 * 1024 * 1024));
      for (const path of ["wide", "wide/inner"]) {
        const failure = await new Promise<DiskError | null>((resolve) => {
          disk.removeInBackground(at(path), resolve);
        });
        expect(failure).toBeNull();
        expect(disk.exists(at("wide"))).toBe(false);
      }
    });

    test.each([
      ["a range of a file", "fetched", 1, 600_000],
      ["a range beyond the end of a file", "fetched", 999_999, 2 ** 40],
      ["a missing file", "missing", 0, 1],
    ])("a prefetch of %s calls back later", async (_what, file, position, length) => {
      disk.writeText(at("fetched"), "x".repeat(1_000_000));
      const hadReturned = await new Promise((resolve) => {
        let hasReturned = false;
        disk.prefetch(at(file), position, length, () => resolve(hasReturned));
        hasReturned = true;
      });
      expect([hadReturned, disk.exists(at("missing"))]).toEqual([true, false]);
    });

    test("loads call back later, even beyond the end, and their ranges are then cached", async () => {
      disk.writeText(at("loaded"), "0123456789".repeat(100_000));
      using file = disk.openFile(at("loaded"), "read");
      let hasReturned = false;
      const loads = [1, 300_003, 999_998, 2 ** 33].map(
        (position) =>
          new Promise((resolve) => file.load(position, 200_000, 4096, () => resolve(hasReturned))),
      );
      hasReturned = true;
      expect(await Promise.all(loads)).toEqual([true, true, true, true]);
      const bytes = Buffer.from("........");
      expect(file.readCached(bytes.subarray(1), 1, 3, 300_003)).toBe(3);
      expect(file.readCached(bytes, 5, 3, 999_998)).toBe(2);
      expect(bytes.toString()).toBe("..34589.");
    });

    test("a lock has one owner until it is released", () => {
      const lock = disk.lock(at("lock"));
      expect(codeOf(() => disk.lock(at("lock")))).toBe("EWOULDBLOCK");
      lock[Symbol.dispose]();
      lock[Symbol.dispose]();
      using again = disk.lock(at("lock"));
      expect(again).toBeDefined();
    });

    test.if(Boolean(disk.preallocation))("a preallocated file grows and shrinks", () => {
      const [space, path, unit] = [disk.preallocation, at("reserve"), 64 * 1024];
      expect(space?.allocatedBytes(path)).toBe(0);
      space?.grow(path, unit);
      space?.grow(path, 3 * unit);
      expect(space?.allocatedBytes(path)).toBe(3 * unit);
      space?.shrink(path, 2 * unit);
      expect(space?.allocatedBytes(path)).toBe(2 * unit);
      disk.remove(path);
      expect(space?.allocatedBytes(path)).toBe(0);
    });

    test("a volume's free space is less than its total size", () => {
      const { free, total } = disk.space(directory());
      expect(free).toBeGreaterThan(0);
      expect(total).toBeGreaterThanOrEqual(free);
    });

    test("a measurement in the background finds the same volume", async () => {
      const space = await new Promise((resolve) => disk.measureSpace(directory(), resolve));
      expect(space).toMatchObject({ total: disk.space(directory()).total });
    });
  });
}

export function diskContract(name: string, disk: Disk, directory: () => string): void {
  describe(name, () => {
    const at = (file: string): string => `${directory()}/${file}`;

    test("written data is read back, as text and as bytes", () => {
      disk.writeText(at("a.txt"), "grüße\n");
      expect(disk.readText(at("a.txt"))).toBe("grüße\n");
      expect(disk.readBytes(at("a.txt"))).toEqual(ascii("grüße\n"));
      expect(disk.size(at("a.txt"))).toBe(8);
    });

    test("a text that Windows saved in UTF-16 reads like any other", () => {
      using file = disk.openFile(at("wide.txt"), "create");
      file.write(Uint8Array.of(0xff, 0xfe, 0x61, 0, 0xe9, 0), 0, 6, 0);
      expect(disk.readText(at("wide.txt"))).toBe("a\u00e9");
    });

    test("a missing file fails with the system's ENOENT error", () => {
      let failure: unknown;
      try {
        disk.readText(at("missing"));
      } catch (thrown) {
        failure = thrown;
      }
      expect(failure).toBeInstanceOf(DiskError);
      expect((failure as DiskError).code).toBe("ENOENT");
      expect((failure as DiskError).message).toBe(
        `open ${at("missing")}: no such file or directory`,
      );
    });

    test("appending keeps the existing content and counts its size", () => {
      disk.writeText(at("b.log"), "old\n");
      const file = disk.append(at("b.log"));
      expect(file.size).toBe(4);
      file.write("new\n");
      expect(file.size).toBe(8);
      file[Symbol.dispose]();
      file[Symbol.dispose]();
      expect(disk.readText(at("b.log"))).toBe("old\nnew\n");
    });

    test("a renamed file exists only under its new name, and a removed one not at all", () => {
      disk.writeText(at("c"), "c");
      disk.rename(at("c"), at("d"));
      expect([disk.exists(at("c")), disk.exists(at("d"))]).toEqual([false, true]);
      disk.remove(at("d"));
      expect(disk.exists(at("d"))).toBe(false);
      expect(() => disk.remove(at("d"))).toThrow(DiskError);
    });

    test("a directory lists its files by name", () => {
      disk.makeDirectory(at("inner/most"));
      disk.makeDirectory(at("inner/most"));
      disk.writeText(at("inner/z"), "");
      disk.writeText(at("inner/a"), "");
      expect(disk.list(at("inner"))).toEqual(["a", "most", "z"]);
      expect(disk.isDirectory(at("inner"))).toBe(true);
      expect(disk.isDirectory(at("inner/a"))).toBe(false);
      expect(disk.isDirectory(at("nowhere"))).toBe(false);
      expect(disk.isDirectory(at("inner/a/below"))).toBe(false);
    });

    test("a relative path is resolved against the directory of another file, and an absolute one is kept", () => {
      expect(disk.resolveFrom("/etc/nats/main.conf", "users.conf")).toBe("/etc/nats/users.conf");
      expect(disk.resolveFrom("/etc/nats/main.conf", "../users.conf")).toBe("/etc/users.conf");
      expect(disk.resolveFrom("/etc/nats/main.conf", "/srv/users.conf")).toBe("/srv/users.conf");
      expect(disk.absolute("x")).toMatch(/^(?:[A-Za-z]:)?\/[^\\]*x$/);
    });
  });
}
