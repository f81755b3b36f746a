import { expect, test } from "bun:test";
import { DirectoryRemoval } from "../../../../src/storage/file/directory-removal.ts";
import { storageRig } from "../storage-rig.ts";

const { disk, time } = storageRig();
const removal = new DirectoryRemoval(disk, time);

function fill(directory: string, files: number, bytes: number): void {
  disk.makeDirectory(directory);
  for (let count = 0; count < files; count++) {
    disk.writeText(`${directory}/${count}`, "x".repeat(bytes));
  }
}

/** Returns the number of directories left in /data after each change of that number. */
async function countsUntilGone(): Promise<number[]> {
  const counts: number[] = [];
  while (counts.at(-1) !== 0) {
    const { length } = disk.list("/data");
    if (length !== counts.at(-1)) {
      counts.push(length);
    }
    await time.advance(1);
  }
  return counts;
}

test("a directory disappears immediately, and its contents are removed in the background, one directory at a time", async () => {
  const names = ["a", "b", "c"];
  const answers: (string | null)[] = [];
  for (const name of names) {
    fill(`/data/${name}/inner`, 100, 10);
  }
  for (const name of names) {
    removal.remove("/data", name, (failure) => answers.push(failure));
    expect(disk.exists(`/data/${name}`)).toBe(false);
  }
  expect(await countsUntilGone()).toEqual([3, 2, 1, 0]);
  expect(answers).toEqual([null, null, null]);
});

test("a directory that cannot be removed does not block the others", async () => {
  fill("/data/stays", 1, 1);
  fill("/data/goes", 1, 1);
  let syncs = 0;
  disk.fault = (operation): string | null => {
    syncs += operation === "sync" ? 1 : 0;
    return operation === "sync" && syncs === 3 ? "EIO" : null;
  };
  removal.remove("/data", "stays", () => undefined);
  removal.remove("/data", "goes", () => undefined);
  await time.advance(1000);
  expect(disk.list("/data")).toHaveLength(1);
  disk.fault = (): null => null;
  removal.sweep("/data");
  await time.advance(1000);
  expect(disk.list("/data")).toEqual([]);
});

test("leftovers from a power failure are removed at the next start", async () => {
  fill("/data/.gone-7", 3, 10);
  removal.sweep("/data");
  expect(await countsUntilGone()).toEqual([1, 0]);
});

test("removing a missing directory succeeds", async () => {
  const answers: (string | null)[] = [];
  removal.remove("/data", "missing", (failure) => answers.push(failure));
  expect(answers).toEqual([]);
  await time.advance(1);
  expect(answers).toEqual([null]);
});
