// Tests that the tiers leave out no test file, and that the fast tier covers every module.

import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { filesOfTier, matchesAny, sampleFiles, slowFiles } from "../support/tiers.ts";
import { filesBelow, root } from "./source-files.ts";

const full: readonly string[] = filesOfTier("full");
const fast: readonly string[] = filesOfTier("fast");

test("the lists of the tiers name only files that exist", () => {
  const isStale = (pattern: string): boolean => !full.some((path) => matchesAny([pattern], path));
  expect([...slowFiles, ...sampleFiles].filter(isStale)).toEqual([]);
});

test("the fast tier and the rest add up to the full tier, and only scaled files run in both", () => {
  const rest = filesOfTier("rest");
  expect([...new Set([...fast, ...rest])].sort()).toEqual([...full]);
  expect(rest).toContain("test/simulation/raft/raft-runs.test.ts");
  // This file takes its seeds through the contract that it imports.
  expect(rest).toContain("test/contract/message-store/memory-store.test.ts");
  expect(rest).not.toContain("test/architecture/layers.test.ts");
});

test("the fast tier has tests of every module and of every kind of simulation", () => {
  const texts = fast.map((path) => readFileSync(join(root, path), "utf8"));
  const modules = new Set(filesBelow("src", ".ts").map(({ path }) => path.split("/")[1]));
  expect(
    [...modules].filter((name) => !texts.some((text) => text.includes(`/src/${name}`))),
  ).toEqual([]);
  const kindsOf = (paths: readonly string[]): Set<string | undefined> =>
    new Set(
      paths.filter((path) => path.startsWith("test/simulation/")).map((path) => path.split("/")[2]),
    );
  expect(kindsOf(fast)).toEqual(kindsOf(full));
});
