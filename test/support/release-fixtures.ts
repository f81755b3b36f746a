// Reads and adds the fixtures in release-stores/: compressed tar archives of files that earlier
// releases wrote. A fixture's name begins with the commit that wrote it. `written-millis.json` has
// the times at which they were written, for the tests that set a clock.

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const directory: string = join(import.meta.dir, "release-stores");
const timesPath: string = join(directory, "written-millis.json");

function pathOf(name: string): string {
  return join(directory, `${name}.tar.gz`);
}

function readTimes(): Record<string, number> {
  return JSON.parse(readFileSync(timesPath, "utf8"));
}

/** Returns the content of a fixture's files, by their relative paths. */
export async function readFixture(name: string): Promise<Map<string, Uint8Array>> {
  const files = new Map<string, Uint8Array>();
  for (const [path, file] of await new Bun.Archive(readFileSync(pathOf(name))).files()) {
    files.set(path, await file.bytes());
  }
  return files;
}

export function writtenMillisOf(name: string): number {
  const millis = readTimes()[name];
  if (millis === undefined) {
    throw new Error(`${timesPath} has no time for the fixture ${name}`);
  }
  return millis;
}

/** Fails if the fixture exists, because every later release must read the original bytes. */
export async function addFixture(
  name: string,
  files: Record<string, Uint8Array | string>,
  writtenMillis: number = Date.now(),
): Promise<void> {
  const archive = await new Bun.Archive(files, { compress: "gzip", level: 9 }).bytes();
  writeFileSync(pathOf(name), archive, { flag: "wx" });
  const times = { ...readTimes(), [name]: writtenMillis };
  writeFileSync(timesPath, `${JSON.stringify(times, null, 2)}\n`);
}
