// Tests that the tiers leave out no test file, and that the fast tier covers every module.

import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { filesOfTier, isSeeded, jitFiles, sampleFiles, slowFiles } from "../support/tiers.ts";
import { filesBelow, root } from "./source-files.ts";

const full: readonly string[] = filesOfTier("full");
const fast: readonly string[] = filesOfTier("fast");

test("the lists of the tiers name only files that exist", () => {
  expect(
    [...slowFiles, ...sampleFiles, ...jitFiles].filter((path) => !full.includes(path)),
  ).toEqual([]);
});

test("every simulation that draws random numbers is explored", () => {
  expect(isSeeded("test/simulation/mqtt/users.test.ts")).toBe(true);
  expect(isSeeded("test/simulation/storage/compaction.test.ts")).toBe(true);
  expect(isSeeded("test/architecture/layers.test.ts")).toBe(false);
});

test("the tiers of CI add up to the full tier, and overlap only with the fast tier", () => {
  const script = readFileSync(join(root, ".ci", "run"), "utf8");
  const parts = ["processes", "compiled", "rest"] as const;
  expect(parts.filter((tier) => !script.includes(`scripts/test.ts ${tier}`))).toEqual([]);
  const rest = parts.flatMap(filesOfTier);
  expect([...new Set([...fast, ...rest])].sort()).toEqual([...full]);
  expect(new Set(rest).size).toBe(rest.length);
  expect(rest).toContain("test/simulation/raft/raft-runs.test.ts");
  expect(rest).toContain("test/fuzz/parser.test.ts");
  expect(rest).toContain("test/contract/message-store/memory-store.test.ts");
  expect(rest).not.toContain("test/architecture/layers.test.ts");
});

test("the fast tier has tests of every module", () => {
  const texts = fast.map((path) => readFileSync(join(root, path), "utf8"));
  const modules = new Set(filesBelow("src", ".ts").map(({ path }) => path.split("/")[1]));
  expect(
    [...modules].filter((name) => !texts.some((text) => text.includes(`/src/${name}`))),
  ).toEqual([]);
});

test("the fast tier has a file from every directory of unit tests and every simulation suite", () => {
  const directoriesOf = (paths: readonly string[]): Set<string> =>
    new Set(paths.flatMap((path) => /^test\/(?:unit.*|simulation\/[^/]+)\//.exec(path)?.[0] ?? []));
  expect([...directoriesOf(full).difference(directoriesOf(fast))]).toEqual([]);
});
