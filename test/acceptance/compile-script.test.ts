// Tests the script that builds the executable, on a copy without sources so that nothing is built.

import { expect, test } from "bun:test";
import { cpSync } from "node:fs";
import { join, resolve } from "node:path";
import { temporaryDirectory } from "../support/nats-stores/kept-stores.ts";

const root: string = resolve(import.meta.dir, "../..");

test("--ordered reaches the compiler in a clone that has no build directory", () => {
  using clone = temporaryDirectory();
  for (const file of ["scripts/compile.ts", "scripts/targets.ts", "src/host/build-commit.ts"]) {
    cpSync(join(root, file), join(clone.path, file));
  }
  const command = [process.execPath, "scripts/compile.ts", "--ordered"];
  const { stderr } = Bun.spawnSync(command, { cwd: clone.path });
  expect(stderr.toString()).toContain("compile: bun build failed");
});
