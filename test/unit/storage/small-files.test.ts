import { expect, spyOn, test } from "bun:test";
import { readWhole } from "../../../src/storage/file/atomic-file.ts";
import { directoriesAbove } from "../../../src/storage/file/directories.ts";
import { JournalFile } from "../../../src/storage/file/journal-file.ts";
import { ByDirectory, SmallFiles } from "../../../src/storage/small-files.ts";
import { type StorageRig, storageRig } from "./storage-rig.ts";

const directory = "/data";
const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

function filesOf({ deps }: StorageRig): SmallFiles {
  return new SmallFiles(deps, directory, () => undefined);
}

async function replaceAll(
  rig: StorageRig,
  files: SmallFiles,
  paths: readonly string[],
): Promise<unknown[]> {
  const told: unknown[] = [];
  for (const path of paths) {
    files.replace(`${directory}/${path}`, bytes(path), (failure) => told.push(failure));
  }
  expect(told).toEqual([]);
  await rig.time.until(() => told.length === paths.length);
  return told;
}

const many: readonly string[] = Array.from({ length: 300 }, (_, at) => `a/${at}/meta`);

test("files that are replaced in one turn wait for one sync", async () => {
  const rig = storageRig();
  const files = filesOf(rig);
  await replaceAll(rig, files, ["a/first/meta"]);
  const before = rig.deps.group.syncs;
  expect(new Set(await replaceAll(rig, files, many))).toEqual(new Set([null]));
  expect(rig.deps.group.syncs - before).toBe(1);
});

test("a start after a power failure rewrites the missing files", async () => {
  const rig = storageRig();
  await replaceAll(rig, filesOf(rig), many);
  rig.disk.syncDirectoryNow("/");
  const later = storageRig(0, { before: rig });
  const there = (): number =>
    many.filter((path) => later.disk.exists(`${directory}/${path}`)).length;
  expect(there()).toBeLessThan(many.length);
  filesOf(later);
  expect(there()).toBe(many.length);
});

test("a long journal is rewritten once its files are synced", async () => {
  const rig = storageRig(0, { smallFilesBytes: 4000 });
  const files = filesOf(rig);
  const journalBytes = (): number =>
    [0, 1]
      .map((turn) => `${directory}/.files.${turn}`)
      .reduce((sum, path) => sum + (rig.disk.exists(path) ? rig.disk.size(path) : 0), 0);
  await replaceAll(rig, files, many);
  expect(journalBytes()).toBeGreaterThan(4000);
  await rig.time.until(() => journalBytes() < 500);
  rig.disk.syncDirectoryNow("/");
  const disk = rig.disk.losePower(rig.time);
  for (const path of many) {
    expect(readWhole({ ...rig.deps, disk }, `${directory}/${path}`)).toEqual(bytes(path));
  }
});

test("thousands of files that arrive during the syncs are not copied or dropped in one turn", async () => {
  const rig = storageRig(0, { smallFilesBytes: 4000 });
  const files = filesOf(rig);
  const later = Array.from({ length: 2500 }, (_, at) => `b/${at % 50}/${at}`);
  const isJournaled = (path?: string): boolean => files.isJournaled(`${directory}/${path}`);
  await replaceAll(rig, files, many);
  using rewrites = spyOn(JournalFile.prototype, "replace");
  await replaceAll(rig, files, later);
  let isIdle = false;
  rig.deps.timers.after(60_000, () => {
    isIdle = true;
  });
  await rig.time.until(() => isIdle);
  expect(rewrites.mock.calls.length).toBe(0);
  await replaceAll(rig, files, many);
  await rig.time.until(() => !isJournaled(later.at(-1)));
  expect(rewrites.mock.calls.map(([snapshot]) => snapshot.length)).toEqual([0]);
  expect(isJournaled(later[0])).toBe(true);
  await rig.time.until(() => !later.some(isJournaled));
  rig.disk.syncDirectoryNow("/");
  const disk = rig.disk.losePower(rig.time);
  for (const path of later) {
    expect(readWhole({ ...rig.deps, disk }, `${directory}/${path}`)).toEqual(bytes(path));
  }
});

test("a failed sync is reported to its waiters, and not to later callers", async () => {
  const rig = storageRig();
  const files = filesOf(rig);
  await replaceAll(rig, files, ["a/kept"]);
  rig.disk.fault = (action) => (action === "sync" ? "EIO" : null);
  const [failure] = await replaceAll(rig, files, ["a/failed"]);
  expect(failure).toContain("input/output error");
  expect(rig.disk.exists(`${directory}/a/failed`)).toBe(false);
  rig.disk.fault = () => null;
  expect(await replaceAll(rig, files, ["a/later"])).toEqual([null]);
  expect(rig.disk.list(`${directory}/a`)).toEqual(["kept", "later"]);
});

test("entries are found by their directory, and removed with it", () => {
  const files = new ByDirectory<number>();
  const paths = ["a/s/S1/meta", "a/s/S1/consumers/c/meta", "a/s/S10/meta", "b/s/S1/meta"];
  for (const [index, path] of paths.entries()) {
    files.set(path, index);
    files.set(path, index + 10);
  }
  expect([...directoriesAbove("a/s/S1/meta")]).toEqual(["a/s/S1", "a/s", "a"]);
  expect(
    ["a", "a/s/S1", "a/s/S1/consumers", "a/s/S2", "a/s/S"].map((path) => files.hasWithin(path)),
  ).toEqual([true, true, true, false, false]);
  files.deleteWithin("a/s/S1");
  expect([...files.values()]).toEqual([12, 13]);
  expect(files.hasWithin("a/s/S1")).toBe(false);
  files.delete("a/s/S10/meta");
  files.delete("a/s/S10/meta");
  expect(files.hasWithin("a")).toBe(false);
  expect(files.get("b/s/S1/meta")).toBe(13);
});
