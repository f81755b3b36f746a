// Bundles the program and the child process of midge/node into one file each, so that an installed
// package starts faster. The bundles are created for packing and removed afterwards, so a clone
// always runs its sources.

import { rmSync } from "node:fs";
import { join, resolve } from "node:path";
import { commitDefinition } from "../src/host/build-commit.ts";

const root: string = resolve(import.meta.dir, "..");
const directory: string = join(root, "dist", "package");

rmSync(directory, { recursive: true, force: true });
const { success, logs } = await Bun.build({
  entrypoints: [join(root, "src/cli/main.ts"), join(root, "src/node/child.ts")],
  outdir: directory,
  naming: "[name].[ext]",
  target: "bun",
  define: commitDefinition(),
  minify: true,
  splitting: true,
});
if (!success) {
  process.stderr.write(`${logs.join("\n")}\n`);
  process.exitCode = 1;
}
