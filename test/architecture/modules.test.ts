// Tests that the committed WASM modules were built from the current assembly/, and that set-up
// detects stale ones.

import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { appendFileSync, cpSync, mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { areModulesCurrent } from "../../scripts/modules.ts";
import { root } from "./source-files.ts";

const installedStamp = "node_modules/.midge-installed";
let directory = "";
beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), "midge-modules-"));
});
afterAll(() => rmSync(directory, { recursive: true }));

function copyOfProject(name: string): string {
  const copy = join(directory, name);
  mkdirSync(copy);
  for (const part of [
    "scripts",
    "assembly",
    "wasm",
    "asconfig.json",
    "package.json",
    "bun.lock",
    installedStamp,
  ]) {
    cpSync(join(root, part), join(copy, part), { recursive: true });
  }
  return copy;
}

function setUp(copy: string): { readonly code: number | null; readonly said: string } {
  const done = Bun.spawnSync([process.execPath, "scripts/setup.ts"], { cwd: copy, stderr: "pipe" });
  return { code: done.exitCode, said: done.stderr.toString() };
}

describe("the shipped WASM modules", () => {
  test("are built from the current assembly/", () => {
    expect(areModulesCurrent()).toBe(true);
  });

  test("make set-up succeed silently while they are current", () => {
    expect(setUp(copyOfProject("same"))).toEqual({ code: 0, said: "" });
  });

  test.each([
    ["the sources changed", "assembly/fabric.ts"],
    ["a merge took the wrong module", "wasm/checksum.wasm"],
    ["a conflict was left in the digests", "wasm/sums.txt"],
  ])("stop set-up with the command to run when %s", (_, changed) => {
    const copy = copyOfProject(changed.replaceAll("/", "-"));
    appendFileSync(join(copy, changed), "\n");
    const { code, said } = setUp(copy);
    expect(code).toBe(1);
    expect(said).toContain('run "bun run build"');
  });
});
