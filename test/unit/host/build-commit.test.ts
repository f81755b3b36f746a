import { expect, test } from "bun:test";
import { mkdirSync, writeFileSync } from "node:fs";
import { commitOfSources } from "../../../src/host/build-commit.ts";
import { temporaryDirectory } from "../../support/nats-stores/kept-stores.ts";

test("the commit of a package from a git URL is read from the installer's records", () => {
  using modules = temporaryDirectory();
  const root = `${modules.path}/midge`;
  mkdirSync(root);
  const installedFrom = (resolved: string): string => {
    writeFileSync(
      `${modules.path}/.package-lock.json`,
      JSON.stringify({ packages: { "node_modules/midge": { resolved } } }),
    );
    return commitOfSources(root);
  };
  expect(commitOfSources(root)).toBe("");
  expect(installedFrom("file:midge-1.1.0.tgz")).toBe("");
  expect(installedFrom(`git+file:///midge#${"ab".repeat(20)}`)).toBe("abababab");
  writeFileSync(`${root}/.bun-tag`, "owner-midge-0123abc");
  expect(commitOfSources(root)).toBe("0123abc");
});
