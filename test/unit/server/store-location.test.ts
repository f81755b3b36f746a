import { expect, test } from "bun:test";
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { BunHost } from "../../../src/host/bun-host.ts";
import { mayHaveData } from "../../../src/server/store-location.ts";
import { temporaryDirectory } from "../../support/nats-stores/kept-stores.ts";

const { disk } = new BunHost("test");

test.each([
  [".DS_Store", false],
  ["jetstream/.reserve", false],
  ["jetstream/.3.spare", false],
  ["jetstream/A/streams/.gone-1/meta", false],
  ["jetstream/A/streams/S/meta", true],
  ["jetstream/._A/streams/S/meta", true],
  ["jetstream/.files.0", true],
  ["jetstream/.deletions", true],
  ["jetstream/notes.txt", true],
  ["jetstream-cluster/meta/founding", true],
  ["midge-data/original", true],
])("whether a store with the file %s may have data: %p", (file, expected) => {
  using directory = temporaryDirectory();
  const path = join(directory.path, file);
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, "");
  expect(mayHaveData(disk, directory.path)).toBe(expected);
  expect(mayHaveData(disk, directory.path, true)).toBe(expected && !file.endsWith(".deletions"));
});
